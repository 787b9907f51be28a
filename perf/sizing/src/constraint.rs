//! What limits a cluster: how much of a resource leaders and followers take, and how much of it one broker has.

use corelog_perf_engine::input::quantity::Percent;
use serde::Serialize;

use crate::broker_capacity::BrokerCapacity;
use crate::cpu::CPU_UNITS_PER_CORE;
use crate::cpu_curve::CpuCurve;
use crate::demand::Demand;
use crate::disk_writes::{DiskWrites, in_large_operations};
use crate::fan_out::cpu_needs;
use crate::rebuild;
use crate::resource::Resource;
use crate::skew::Skew;
use crate::source::Sourced;
use crate::spread::{Failure, Share, Spread};
use crate::topic_shares;

#[derive(Clone, Copy, Debug)]
pub struct Constraint {
    pub resource: Resource,
    /// The amount of the resource needed to lead all partitions.
    leader_needs: u128,
    /// The amount needed to run one follower of every partition.
    follower_needs: u128,
    pub cluster_needs: u128,
    pub broker_has: u128,
    /// Converts the fraction of a broker's resource that the model predicts into the utilization to expect. The two differ only for CPU.
    curve: CpuCurve,
    /// The number of disks among which `broker_has` is divided. It is 1 for a resource that all replicas on a broker share.
    pub(crate) disks: u64,
    /// None if all partitions are alike.
    skew: Option<Skew>,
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
            skew: None,
        }
    }

    fn with_skew(self, skew: Option<Skew>, demand: &Demand) -> Self {
        let Some(Skew { replicated, .. }) = skew else {
            return self;
        };
        let followers = replicated * demand.replication_factor.value as f64 - 1.0;
        let following = (self.follower_needs as f64 * followers).round() as u128;
        Self {
            cluster_needs: self.leader_needs.saturating_add(following),
            skew,
            ..self
        }
    }

    fn on_disks_of(self, broker: &BrokerCapacity) -> Self {
        if !self.resource.is_per_disk() {
            return self;
        }
        let disks = broker.disk_count.value;
        Self { disks, ..self }
    }

    /// Returns this constraint for a broker that has lost one of its several disks.
    pub(crate) fn without_one_disk(self) -> Self {
        let disks = self.disks - 1;
        Self {
            broker_has: self.broker_has * u128::from(disks) / u128::from(self.disks),
            disks,
            ..self
        }
    }

    /// A constraint in which every replica, leader or follower, needs the peak ingest rate, and each broker has `bytes_per_s`.
    pub fn of_all_replicas(resource: Resource, demand: &Demand, bytes_per_s: u64) -> Self {
        let peak = u128::from(demand.peak_bytes_per_s());
        Self::new(resource, demand, [peak; 2], bytes_per_s)
    }

    /// The constraint for disk space. None if the disk size is unknown.
    pub fn disk_space(demand: &Demand, broker: &BrokerCapacity) -> Option<Self> {
        let (needs, has) = ([demand.disk_bytes(); 2], broker.disk_bytes.as_ref()?.value);
        let space = Self::new(Resource::DiskSpace, demand, needs, has).on_disks_of(broker);
        Some(space.with_skew(topic_shares::skew(demand, Resource::DiskSpace), demand))
    }

    /// The deadline for a rebuild, if there is one. The needs are scaled so that the fullest broker
    /// of `spread` gets its rebuild time, so the constraint holds for no other spread.
    pub(crate) fn rebuild_time(
        demand: &Demand,
        broker: &BrokerCapacity,
        spread: &Spread,
    ) -> Option<Self> {
        let deadline_us = demand.rebuild_s_max.as_ref()?.value * 1_000_000;
        let time_s = rebuild::of(demand, broker, spread).seconds_beside_new_writes;
        let needs = (time_s.unwrap_or(f64::INFINITY) * 1e6 / spread.held_max()) as u128;
        Some(Self::new(
            Resource::RebuildTime,
            demand,
            [needs; 2],
            deadline_us,
        ))
    }

    /// All that limits the brokers of `spread`, if they must survive the failure `worst`.
    pub(crate) fn of_cluster(
        demand: &Demand,
        broker: &BrokerCapacity,
        spread: &Spread,
        worst: Failure,
    ) -> Vec<Self> {
        let mut all = Self::all(demand, broker, spread.held_after(worst));
        if worst != Failure::None {
            all.extend(Self::rebuild_time(demand, broker, spread));
        }
        all
    }

    /// One constraint for each resource whose amount per broker is known. The fullest broker holds
    /// the fraction `held` of all partitions, which decides how it writes.
    pub fn all(demand: &Demand, broker: &BrokerCapacity, held: f64) -> Vec<Self> {
        let wide = |amount: &Sourced<u64>| u128::from(amount.value);
        let of =
            |resource, needs, has: &Sourced<u64>| Self::new(resource, demand, needs, has.value);
        let known = |resource, needs, has: &Option<Sourced<u64>>| {
            has.as_ref().map(|has| of(resource, needs, has))
        };
        let peak = u128::from(demand.peak_bytes_per_s());
        let log = u128::from(demand.peak_log_bytes_per_s());
        let writes = DiskWrites::of(demand, broker, held);
        let derived = writes.bytes_per_mb(broker);
        let written_per_mb = derived.as_ref().unwrap_or(&broker.written_bytes_per_mb);
        let written = peak * wide(written_per_mb) / 1_000_000;
        let read = demand.disk_read_count().times(log);
        let received = log + demand.download_count().times(log);
        let shared_read = broker.disk_read_bytes_per_s.as_ref().map_or(read, |_| 0);
        let replicated = peak * wide(&broker.wire_bytes_per_mb) / 1_000_000;
        let sent = (demand.reader_groups.value + demand.upload_count()).times(log)
            + demand.followers().times(replicated);
        let cpu = cpu_needs(demand, broker, held);
        let partitions = wide(&demand.partitions);
        let memory =
            partitions * wide(&broker.partition_memory_bytes) + log * wide(&demand.cached_s);
        let writes = writes.operations_per_s;
        let operations = [writes + in_large_operations(read), writes];
        let disk = [written + shared_read, written];
        let of_traffic = topic_shares::skew(demand, Resource::DiskBandwidth);
        let skew = |resource| match resource {
            Resource::DiskSpace | Resource::Memory => None,
            Resource::Partitions | Resource::NetworkOut => topic_shares::skew(demand, resource),
            _ => of_traffic,
        };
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
        .map(|constraint| constraint.with_skew(skew(constraint.resource), demand))
        .collect()
    }

    /// The number of brokers needed if the load is spread evenly and each broker's utilization may be at most `used`.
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

    /// The highest utilization of this resource on any broker (1 is 100 %), with all brokers up or after any failure no worse than `worst`.
    pub fn utilisation(&self, spread: &Spread, worst: Failure) -> f64 {
        self.curve.use_at(self.load(spread, worst))
    }

    /// The busiest broker's load, divided by the load at which its utilization would reach the limit `allowed`. Above 1 means over the limit.
    pub(crate) fn excess(&self, spread: &Spread, worst: Failure, allowed: f64) -> f64 {
        self.load(spread, worst) / self.curve.load_at(allowed)
    }

    fn load(&self, spread: &Spread, worst: Failure) -> f64 {
        let needs = |share: Share| {
            let mut share = spread.at_fullest_disk(share, self.disks);
            if let Some(skew) = self.skew {
                let (skew, disks) = (
                    if spread.is_placed {
                        skew
                    } else {
                        skew.evened()
                    },
                    self.disks as f64,
                );
                let (led, held) =
                    skew.weighted(share.led / disks, (share.led + share.followed) / disks);
                (share.led, share.followed) = (led * disks, (held - led) * disks);
            }
            self.leader_needs as f64 * share.led + self.follower_needs as f64 * share.followed
        };
        spread.shares(worst).map(needs).fold(0.0, f64::max) / self.broker_has as f64
    }

    /// Formats the command-line flag that gives a broker `times` as much of this resource, such as `--cores 32`.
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

/// How much `Resource::BrokerThroughput` the leaders and one set of followers need, if CPU limited the benchmarked broker. It converts their
/// CPU needs `cpu` into the byte rate that cost as much CPU in the benchmark. So a follower's byte counts less, and a byte with many
/// consumers counts more.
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
    /// The brokers needed at 100 % utilization and, in the next field, at the utilization limit. Both assume an even spread.
    pub brokers_at_full: u64,
    pub brokers_at_headroom: u64,
    /// The utilization of the chosen cluster's fullest broker, or of that broker's fullest disk. 1 is 100 %.
    pub utilisation: f64,
    pub utilisation_one_lost: Option<f64>,
    /// The utilization after the loss of a rack or of a broker, whichever is worse.
    pub utilisation_rack_lost: Option<f64>,
    /// The utilization after the loss of several brokers. None if the plan allows for only one.
    pub utilisation_brokers_lost: Option<f64>,
    /// The utilization after the other brokers have taken over the lost brokers' replicas, even if
    /// the plan does not assume that they do. None if they cannot take them over.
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
    /// The utilization after the worst failure that the plan allows for. None for a single broker.
    pub fn utilisation_after_failure(&self) -> Option<f64> {
        let all = [
            self.utilisation_one_lost,
            self.utilisation_rack_lost,
            self.utilisation_brokers_lost,
        ];
        all.into_iter().flatten().reduce(f64::max)
    }

    pub fn at(
        constraint: &Constraint,
        spread: &Spread,
        healed: Option<(&Constraint, &Spread)>,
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
            utilisation_brokers_lost: (spread.shape.lost_broker_count > 1)
                .then(|| constraint.utilisation(&spread.without_rack_loss(), Failure::Brokers)),
            utilisation_healed: healed
                .map(|(constraint, healed)| constraint.utilisation(healed, Failure::Brokers)),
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
    /// The broker counts by simple division, as in the example calculation in `docs/sizing.md`. It assumes an even spread, one extra broker to
    /// make up for a lost one, and at least as many brokers as the replication factor.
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
