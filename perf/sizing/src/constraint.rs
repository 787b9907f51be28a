//! What limits a cluster: how much of a resource leaders and followers take, and how much of it one broker has.

use corelog_perf_engine::input::quantity::Percent;
use serde::Serialize;

use crate::broker_capacity::BrokerCapacity;
use crate::cpu::CPU_UNITS_PER_CORE;
use crate::cpu_curve::CpuCurve;
use crate::demand::Demand;
use crate::disk_writes::{DiskWrites, in_large_operations};
use crate::resource::Resource;
use crate::source::Sourced;
use crate::spread::{Failure, Share, Spread};

#[derive(Clone, Copy, Debug)]
pub struct Constraint {
    pub resource: Resource,
    /// For leading all partitions.
    leader_needs: u128,
    /// For one follower of every partition.
    follower_needs: u128,
    pub cluster_needs: u128,
    pub broker_has: u128,
    /// Turns the needs into a broker's use. Only CPU is not proportional.
    curve: CpuCurve,
    /// The disks among which `broker_has` is divided. 1 for a resource that all replicas of a broker share.
    pub(crate) disks: u64,
}

impl Constraint {
    fn new(
        resource: Resource,
        demand: &Demand,
        [leader_needs, follower_needs]: [u128; 2],
        broker_has: impl Into<u128>,
    ) -> Self {
        let following =
            follower_needs.saturating_mul(u128::from(demand.replication_factor.value - 1));
        Self {
            resource,
            leader_needs,
            follower_needs,
            cluster_needs: leader_needs.saturating_add(following),
            broker_has: broker_has.into(),
            curve: CpuCurve::PROPORTIONAL,
            disks: 1,
        }
    }

    fn on_disks_of(self, broker: &BrokerCapacity) -> Self {
        if !self.resource.is_per_disk() {
            return self;
        }
        let disks = broker.disk_count.value;
        Self { disks, ..self }
    }

    /// The same on a broker that has given up one of its several disks.
    pub(crate) fn without_one_disk(self) -> Self {
        let disks = self.disks - 1;
        Self {
            broker_has: self.broker_has * u128::from(disks) / u128::from(self.disks),
            disks,
            ..self
        }
    }

    /// A rate of which every replica takes the ingest once.
    pub fn of_all_replicas(resource: Resource, demand: &Demand, bytes_per_s: u64) -> Self {
        let peak = u128::from(demand.peak_bytes_per_s());
        Self::new(resource, demand, [peak; 2], bytes_per_s)
    }

    /// None without a disk size.
    pub fn disk_space(demand: &Demand, broker: &BrokerCapacity) -> Option<Self> {
        let (needs, has) = ([demand.disk_bytes(); 2], broker.disk_bytes.as_ref()?.value);
        Some(Self::new(Resource::DiskSpace, demand, needs, has).on_disks_of(broker))
    }

    /// Every resource whose amount is known, in a cluster of `brokers`.
    pub fn all(demand: &Demand, broker: &BrokerCapacity, brokers: u64) -> Vec<Self> {
        let wide = |amount: &Sourced<u64>| u128::from(amount.value);
        let of =
            |resource, needs, has: &Sourced<u64>| Self::new(resource, demand, needs, has.value);
        let known = |resource, needs, has: &Option<Sourced<u64>>| {
            has.as_ref().map(|has| of(resource, needs, has))
        };
        let peak = u128::from(demand.peak_bytes_per_s());
        let log = u128::from(demand.peak_log_bytes_per_s());
        let writes = DiskWrites::of(demand, broker, brokers);
        let derived = writes.bytes_per_mb(broker);
        let written_per_mb = derived.as_ref().unwrap_or(&broker.written_bytes_per_mb);
        let written = peak * wide(written_per_mb) / 1_000_000;
        let read = demand.disk_read_count().times(log);
        let received = log + demand.download_count().times(log);
        let shared_read = broker.disk_read_bytes_per_s.as_ref().map_or(read, |_| 0);
        let replicated = peak * wide(&broker.wire_bytes_per_mb) / 1_000_000;
        let sent = (demand.reader_groups.value + demand.upload_count()).times(log)
            + replicated * (wide(&demand.replication_factor) - 1);
        let cpu = [
            broker.cost.leader_cpu(demand),
            broker.cost.follower_cpu(demand),
        ];
        let partitions = wide(&demand.partitions);
        let memory =
            partitions * wide(&broker.partition_memory_bytes) + log * wide(&demand.cached_s);
        let writes = writes.operations_per_s;
        let operations = [writes + in_large_operations(read), writes];
        let disk = [written + shared_read, written];
        [
            Some(of(Resource::DiskBandwidth, disk, &broker.disk_bytes_per_s)),
            Self::disk_space(demand, broker),
            Some(of(
                Resource::NetworkIn,
                [received, replicated],
                &broker.nic_bytes_per_s,
            )),
            Some(of(Resource::NetworkOut, [sent, 0], &broker.nic_bytes_per_s)),
            Some(Self {
                curve: broker.cost.curve(),
                ..Self::new(Resource::Cpu, demand, cpu, broker.cpu_units())
            }),
            Some(of(
                Resource::Partitions,
                [partitions; 2],
                &broker.partitions_max,
            )),
            Some(of(Resource::Memory, [memory; 2], &broker.memory_bytes)),
            known(
                Resource::DiskReads,
                [read, 0],
                &broker.disk_read_bytes_per_s,
            ),
            known(Resource::DiskIops, operations, &broker.disk_iops),
            known(
                Resource::BrokerThroughput,
                throughput_needs(broker, cpu).unwrap_or([peak; 2]),
                &broker.stored_bytes_per_s_max,
            ),
        ]
        .into_iter()
        .flatten()
        .map(|constraint| constraint.on_disks_of(broker))
        .collect()
    }

    /// The brokers that an even spread needs if each uses at most this share of what it has.
    pub fn brokers(&self, used: Percent) -> u64 {
        if self.curve != CpuCurve::PROPORTIONAL {
            let load_max = self.curve.load_at(f64::from(used.hundredths) / 10_000.0);
            return ((self.brokers_exact() / load_max).ceil() as u64).max(1);
        }
        let of_all = u128::from(Percent::ALL.hundredths);
        let brokers = self
            .cluster_needs
            .saturating_mul(of_all)
            .div_ceil(self.broker_has * u128::from(used.hundredths))
            .max(1);
        u64::try_from(brokers).unwrap_or(u64::MAX)
    }

    pub fn per_broker(&self, brokers: u64) -> f64 {
        self.cluster_needs as f64 / brokers as f64
    }

    /// The most that any broker uses of what it has, with all brokers up and after each failure up to `worst`: 1 is all.
    pub fn utilisation(&self, spread: &Spread, worst: Failure) -> f64 {
        self.curve.use_at(self.load(spread, worst))
    }

    /// By how many times the load exceeds the one at which a broker uses `allowed` of what it has.
    pub(crate) fn excess(&self, spread: &Spread, worst: Failure, allowed: f64) -> f64 {
        self.load(spread, worst) / self.curve.load_at(allowed)
    }

    fn load(&self, spread: &Spread, worst: Failure) -> f64 {
        let needs = |share: Share| {
            let share = spread.at_fullest_disk(share, self.disks);
            self.leader_needs as f64 * share.led + self.follower_needs as f64 * share.followed
        };
        spread.shares(worst).map(needs).fold(0.0, f64::max) / self.broker_has as f64
    }

    /// The flag that gives a broker `times` as much.
    pub(crate) fn flag_for(&self, times: f64) -> String {
        let each = self.broker_has as f64 * times / self.disks as f64;
        let (flag, value) = (self.resource.flag(), self.resource.flag_value(each));
        match self.disks {
            1 => format!("{flag} {value}"),
            disks => format!("{flag} {disks}x{value}"),
        }
    }

    /// The broker count without rounding up, to decide which of two constraints is tighter.
    pub fn brokers_exact(&self) -> f64 {
        self.cluster_needs as f64 / self.broker_has as f64
    }
}

/// If CPU limited the measured broker, a byte counts with the CPU that it takes: one that a broker only follows counts less than a measured
/// one, and one with many consumers counts more.
fn throughput_needs(broker: &BrokerCapacity, cpu: [u128; 2]) -> Option<[u128; 2]> {
    let reached = broker.stored_bytes_per_s_max.as_ref()?.value as f64;
    let used = broker.saturated_millicores? as f64 * (CPU_UNITS_PER_CORE / 1000) as f64;
    Some(cpu.map(|units| (units as f64 / used * reached).round() as u128))
}

/// A constraint, evaluated for a given broker count.
#[derive(Clone, Debug, Serialize)]
pub struct ConstraintReport {
    pub resource: Resource,
    pub formula: &'static str,
    pub unit: &'static str,
    pub cluster_needs: f64,
    pub broker_has: f64,
    /// Both assume an even spread.
    pub brokers_at_full: u64,
    pub brokers_at_headroom: u64,
    /// Of the fullest of the chosen brokers, or of its fullest disk: 1 is all.
    pub utilisation: f64,
    pub utilisation_one_lost: Option<f64>,
    /// After the loss of a rack or of a broker, whichever is worse.
    pub utilisation_rack_lost: Option<f64>,
    /// Once the other brokers have taken over a lost broker's replicas, whether the plan allows for that or not. None if they cannot.
    pub utilisation_healed: Option<f64>,
    #[serde(skip)]
    pub shown: Shown,
}

/// The amounts, formatted for display.
#[derive(Clone, Debug)]
pub struct Shown {
    pub cluster_needs: String,
    pub broker_has: String,
}

impl ConstraintReport {
    pub fn at(
        constraint: &Constraint,
        spread: &Spread,
        healed: Option<&Spread>,
        headroom: Percent,
    ) -> Self {
        let Constraint {
            resource,
            cluster_needs,
            broker_has,
            ..
        } = *constraint;
        let after = |failure| constraint.utilisation(spread, failure);
        let scale = match resource {
            Resource::Cpu => CPU_UNITS_PER_CORE as f64,
            _ => 1.0,
        };
        Self {
            resource,
            formula: resource.formula(),
            unit: resource.unit(),
            cluster_needs: cluster_needs as f64 / scale,
            broker_has: broker_has as f64 / scale,
            brokers_at_full: constraint.brokers(Percent::ALL),
            brokers_at_headroom: constraint.brokers(headroom),
            utilisation: after(Failure::None),
            utilisation_one_lost: (spread.shape.brokers > 1).then(|| after(Failure::Broker)),
            utilisation_rack_lost: spread
                .shape
                .survives_rack_loss()
                .then(|| after(Failure::Rack)),
            utilisation_healed: healed
                .map(|healed| constraint.utilisation(healed, Failure::Broker)),
            shown: Shown {
                cluster_needs: resource.amount(cluster_needs as f64),
                broker_has: resource.amount(broker_has as f64),
            },
        }
    }
}

/// The broker counts for different safety margins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct BrokerCounts {
    pub at_full: u64,
    pub one_lost: u64,
    pub at_headroom: u64,
    pub at_headroom_one_lost: u64,
}

impl BrokerCounts {
    /// The arithmetic of the reference estimate, for an even spread: one more broker makes up for a lost one, and each replica needs its own broker.
    pub(crate) fn even(
        constraints: &[Constraint],
        replication_factor: u64,
        headroom: Percent,
    ) -> Self {
        let most = |used: Percent| {
            let brokers = constraints
                .iter()
                .map(|constraint| constraint.brokers(used));
            brokers.max().unwrap_or(1)
        };
        let (full, roomy) = (most(Percent::ALL), most(headroom));
        Self {
            at_full: full.max(replication_factor),
            one_lost: full.saturating_add(1).max(replication_factor),
            at_headroom: roomy.max(replication_factor),
            at_headroom_one_lost: roomy.saturating_add(1).max(replication_factor),
        }
    }
}
