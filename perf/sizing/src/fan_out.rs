//! The CPU time that depends on how a load spreads over partitions and shards.
//!
//! A request with keys has a batch for each of many partitions. It wakes every shard that owns one,
//! and each of those shards serves consumers and followers. The costs in `cpu` cover a request's
//! first batch, shard and consumer. The costs here cover the others.

use serde::Serialize;

use crate::broker_capacity::BrokerCapacity;
use crate::cpu::CPU_UNITS_PER_NS_PER_S;
use crate::demand::Demand;
use crate::source::Source;

/// With at least this many cores, a broker gives one to the controller.
const CORES_FOR_OWN_CONTROLLER: u64 = 4;

/// The default costs per request were measured with this many shards.
const DEFAULT_COSTS_SHARDS: f64 = 2.0;

/// A unit of work that has a CPU cost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    /// A leader appends a further batch of a request.
    Batch,
    /// A request wakes a further shard.
    Shard,
    /// A consumer group that keeps up reads a further batch.
    FetchBatch,
    /// That group reads from a further shard.
    FetchShard,
    /// A further consumer of that group gets a response.
    Consumer,
    /// A follower gets a further batch. The leader and the follower each pay half.
    ReplicaBatch,
    /// A further shard exchanges frames with a follower. They also each pay half.
    ReplicaShard,
    /// A replica with new records writes and syncs them, once a second.
    ActiveReplica,
    /// A shard with such a replica does its periodic work, for a second.
    ActiveShard,
}

impl Work {
    pub const ALL: [Self; 9] = [
        Self::Batch,
        Self::Shard,
        Self::FetchBatch,
        Self::FetchShard,
        Self::Consumer,
        Self::ReplicaBatch,
        Self::ReplicaShard,
        Self::ActiveReplica,
        Self::ActiveShard,
    ];

    /// `scripts/benchmark cores --cases size` fits these costs. They are the mean of two runs.
    pub fn default_ns(self) -> f64 {
        match self {
            Self::Batch => 8_400.0,
            Self::Shard => 16_000.0,
            Self::FetchBatch => 4_900.0,
            Self::FetchShard => 42_000.0,
            Self::Consumer => 40_000.0,
            Self::ReplicaBatch => 19_000.0,
            Self::ReplicaShard => 110_000.0,
            Self::ActiveReplica => 430_000.0,
            Self::ActiveShard => 470_000.0,
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Batch => "c_batch",
            Self::Shard => "c_shard",
            Self::FetchBatch => "c_fetch_batch",
            Self::FetchShard => "c_fetch_shard",
            Self::Consumer => "c_consumer",
            Self::ReplicaBatch => "c_replica_batch",
            Self::ReplicaShard => "c_replica_shard",
            Self::ActiveReplica => "c_active_replica",
            Self::ActiveShard => "c_active_shard",
        }
    }

    /// Whether the work follows the time, and not the requests.
    pub fn is_periodic(self) -> bool {
        matches!(self, Self::ActiveReplica | Self::ActiveShard)
    }

    /// The cost on `broker`. A measured or given `c_lead` includes the periodic work.
    pub fn ns(self, broker: &BrokerCapacity) -> f64 {
        if self.is_periodic() && !has_default_costs(broker) {
            return 0.0;
        }
        self.default_ns() * broker.cost.fan_out_factor.value
    }
}

/// What the fan-out of a planned or a measured load depends on.
#[derive(Clone, Copy, Debug)]
pub struct Traffic {
    pub requests_per_s: f64,
    pub batches_per_request: f64,
    pub partitions: f64,
    /// The partitions that one broker leads.
    pub led_partitions: f64,
    pub shards_per_broker: u64,
    /// How much more often a request's first partition is on another shard than its connection,
    /// compared with the broker on which the costs per request were measured.
    pub first_hops: f64,
    /// The consumer groups that keep up, and the consumers of each.
    pub groups: f64,
    pub consumers_per_group: u64,
    pub followers: f64,
}

/// What the average Produce request touches on its leader.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct FanOut {
    pub batches: f64,
    pub shards: f64,
    /// Of each consumer group.
    pub consumers: f64,
}

impl Traffic {
    /// The peak of `demand` on brokers that each hold the fraction `held` of the partitions.
    pub fn planned(demand: &Demand, broker: &BrokerCapacity, held: f64) -> Self {
        let request_bytes = demand.sized_request_bytes() as f64 / demand.compression_ratio.value;
        let partitions = demand.busy_partitions() as f64;
        let consumers = demand.consumers_per_group.as_ref();
        let shards_per_broker = shard_count(broker.cores.value);
        let first_hops = if has_default_costs(broker) {
            DEFAULT_COSTS_SHARDS.recip() - (shards_per_broker as f64).recip()
        } else {
            0.0
        };
        Self {
            requests_per_s: demand.peak_requests_per_s() as f64,
            batches_per_request: request_bytes / demand.stored_batch_bytes() as f64,
            partitions,
            led_partitions: partitions * held / demand.replication_factor.value as f64,
            shards_per_broker,
            first_hops: first_hops.max(0.0),
            groups: (demand.reader_groups.value - demand.cold_reader_groups.value).count(),
            consumers_per_group: consumers
                .map_or_else(|| demand.consumer_group_partitions(), |count| count.value),
            followers: demand.followers().count(),
        }
    }

    pub fn fan_out(&self) -> FanOut {
        // The sizes are rounded, so a request of one batch can seem to have a little more.
        let batches = ((self.batches_per_request * 10.0).round() / 10.0).max(1.0);
        // Each batch is for another partition, even if the plan has chosen fewer.
        let partitions = self.led_partitions.max(batches);
        let reached = |owner_count: u64| {
            let owners = partitions.min(owner_count as f64);
            let missed = (1.0 - batches / partitions).powf(partitions / owners);
            (owners * (1.0 - missed)).max(1.0)
        };
        FanOut {
            batches,
            shards: reached(self.shards_per_broker),
            consumers: reached(self.consumers_per_group),
        }
    }

    /// The share of the requests that find a shard asleep. The others share an earlier wake-up.
    fn waking_share(&self, fan_out: FanOut) -> f64 {
        let shards = self.shards_per_broker as f64 * self.partitions / self.led_partitions;
        let requests_per_s = self.requests_per_s * fan_out.shards / shards;
        let awake_ns = Work::Shard.default_ns()
            + self.groups * Work::FetchShard.default_ns()
            + self.followers * Work::ReplicaShard.default_ns();
        (1.0 + requests_per_s * awake_ns / 1e9).recip()
    }

    /// How often a second all leaders do `work`, and how often one follower of every partition does.
    pub fn per_s(&self, work: Work) -> [f64; 2] {
        let fan_out = self.fan_out();
        let further = |count: f64| self.requests_per_s * (count - 1.0);
        let woken = |shards: f64| further(shards) * self.waking_share(fan_out);
        let halved = |per_s: f64| [self.followers * per_s / 2.0, per_s / 2.0];
        let active = self.partitions.min(self.requests_per_s * fan_out.batches);
        let held_partitions = self.led_partitions * (1.0 + self.followers);
        match work {
            Work::Batch => [further(fan_out.batches), 0.0],
            Work::Shard => [woken(fan_out.shards + self.first_hops), 0.0],
            Work::FetchBatch => [self.groups * further(fan_out.batches), 0.0],
            Work::FetchShard => [self.groups * woken(fan_out.shards + self.first_hops), 0.0],
            Work::Consumer => [self.groups * further(fan_out.consumers), 0.0],
            Work::ReplicaBatch => halved(further(fan_out.batches)),
            Work::ReplicaShard => halved(woken(fan_out.shards)),
            Work::ActiveReplica => [active; 2],
            Work::ActiveShard => {
                let shards_per_replica = self.shards_per_broker as f64 / held_partitions;
                [active.min(self.partitions * shards_per_replica); 2]
            }
        }
    }

    /// How often a second all brokers together do `work`.
    pub fn cluster_per_s(&self, work: Work) -> f64 {
        let [leaders, follower] = self.per_s(work);
        leaders + self.followers * follower
    }
}

/// The CPU use for leading all partitions, and for one follower of every partition, on brokers that
/// each hold the fraction `held` of the partitions.
pub(crate) fn cpu_needs(demand: &Demand, broker: &BrokerCapacity, held: f64) -> [u128; 2] {
    let traffic = Traffic::planned(demand, broker, held);
    let mut needs = [
        broker.cost.leader_cpu(demand),
        broker.cost.follower_cpu(demand),
    ];
    for work in Work::ALL {
        for (need, per_s) in needs.iter_mut().zip(traffic.per_s(work)) {
            let units = per_s * work.ns(broker) * CPU_UNITS_PER_NS_PER_S as f64;
            *need = need.saturating_add(units as u128);
        }
    }
    needs
}

fn has_default_costs(broker: &BrokerCapacity) -> bool {
    broker.cost.lead_ns_per_gb.source == Source::Default
}

/// The shards of a broker with `cores=auto`.
pub fn shard_count(cores: u64) -> u64 {
    cores - u64::from(cores >= CORES_FOR_OWN_CONTROLLER)
}

/// The batches of a request whose `records` have uniform keys over a broker's `partitions`.
pub fn keyed_batches(records: f64, partitions: f64) -> f64 {
    let partitions = partitions.max(1.0);
    (partitions * (1.0 - (1.0 - partitions.recip()).powf(records))).max(1.0)
}
