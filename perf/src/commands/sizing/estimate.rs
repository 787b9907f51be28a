//! The size of a cluster: how many brokers, what binds, and what follows for refilling, partitions and segments.

use serde::Serialize;

use super::broker_capacity::BrokerCapacity;
use super::constraint::{BrokerCounts, Constraint, ConstraintReport, Resource, binding};
use super::cross_rack::CrossRack;
use super::demand::Demand;
use super::notation;
use super::source::{Source, Sourced};
use crate::input::quantity::Percent;

pub const SCHEMA: &str = "corelog-perf-sizing";
pub const SCHEMA_VERSION: u32 = 1;

/// What a database on one server is often assumed to write, row by row.
pub const DATABASE_WRITES_PER_S: u64 = 5_000;

/// How far the fullest broker may be above the mean before it is worth a remark.
const UNEVEN: f64 = 0.1;

/// Why counting copies as database writes gives a wrong number.
pub const DATABASE_MODEL_WRONG: &str = "misleading, because a log writes many records in one sequential write; its limit is bytes per second, not records per second";

/// Everything that the text, the JSON and the page show.
#[derive(Clone, Debug, Serialize)]
pub struct Estimate {
    pub schema: &'static str,
    pub schema_version: u32,
    pub demand: Demand,
    pub broker: BrokerCapacity,
    pub headroom_percent: Percent,
    pub constraints: Vec<ConstraintReport>,
    pub binding: Resource,
    pub brokers: BrokerCounts,
    /// The number that all figures for each broker are for.
    pub chosen_brokers: Sourced<u64>,
    pub refill: Refill,
    pub cache: Cache,
    pub cross_rack: CrossRack,
    pub consumer_group: ConsumerGroup,
    pub database_model: DatabaseModel,
    pub remarks: Vec<String>,
}

/// Copying everything that a lost broker held to an empty one.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Refill {
    pub broker_bytes: f64,
    /// The slower of its disk and its network.
    pub bytes_per_s: u64,
    pub seconds: f64,
    /// If it takes its share of the new writes meanwhile; None if those leave nothing.
    pub seconds_beside_new_writes: Option<f64>,
    /// What is copied last would already have to be deleted.
    pub longer_than_retention: bool,
}

impl Refill {
    pub fn of(
        broker_bytes: f64,
        bytes_per_s: u64,
        new_writes_bytes_per_s: f64,
        retention_s: u64,
    ) -> Self {
        let seconds = broker_bytes / bytes_per_s as f64;
        let left = bytes_per_s as f64 - new_writes_bytes_per_s;
        Self {
            broker_bytes,
            bytes_per_s,
            seconds,
            seconds_beside_new_writes: (left > 0.0).then_some(broker_bytes / left),
            longer_than_retention: seconds > retention_s as f64,
        }
    }
}

/// How far behind a consumer can fall and still be served from memory. The times are upper bounds: chunks are not completely full,
/// and blocks that were read from disk share the cache.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Cache {
    /// The broker's default: half of its memory.
    pub broker_bytes: u64,
    /// What one broker appends on average. Leader and follower replicas both pass through the cache.
    pub append_bytes_per_s: f64,
    pub lag_seconds_max: f64,
    pub lag_seconds_max_at_peak: f64,
}

impl Cache {
    pub fn of(demand: &Demand, memory_bytes: u64, brokers: u64) -> Self {
        let broker_bytes = memory_bytes / 2;
        let appended = |ingest: u64| ingest as f64 * demand.copies.value as f64 / brokers as f64;
        // A consumer cannot read records that retention has deleted.
        let lag_seconds = |ingest: u64| {
            (broker_bytes as f64 / appended(ingest)).min(demand.retention_s.value as f64)
        };
        Self {
            broker_bytes,
            append_bytes_per_s: appended(demand.average_bytes_per_s()),
            lag_seconds_max: lag_seconds(demand.average_bytes_per_s()),
            lag_seconds_max_at_peak: lag_seconds(demand.peak_bytes_per_s()),
        }
    }
}

/// The busiest topic, read by a group of consumer servers.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct ConsumerGroup {
    /// One for each server that the group needs to keep up.
    pub partitions_needed: u64,
    pub partitions: u64,
    pub leaders_per_broker_least: u64,
    pub leaders_per_broker_most: u64,
    pub partition_bytes_per_s: f64,
    pub segment_seconds: f64,
    /// What moving one partition to another broker copies.
    pub partition_bytes: f64,
}

impl ConsumerGroup {
    pub fn of(demand: &Demand, brokers: u64) -> Self {
        let partitions = demand.topic_partitions();
        let partition_bytes_per_s = demand.partition_bytes_per_s();
        Self {
            partitions_needed: demand.consumer_group_partitions(),
            partitions,
            leaders_per_broker_least: partitions / brokers,
            leaders_per_broker_most: partitions.div_ceil(brokers),
            partition_bytes_per_s,
            segment_seconds: demand.segment_bytes.value as f64 / partition_bytes_per_s,
            partition_bytes: partition_bytes_per_s * demand.retention_s.value as f64,
        }
    }

    /// As people say it: `1 or 2`.
    pub fn leaders_per_broker(&self) -> String {
        let (least, most) = (self.leaders_per_broker_least, self.leaders_per_broker_most);
        if least == most {
            notation::count(least)
        } else {
            format!("{} or {}", notation::count(least), notation::count(most))
        }
    }
}

/// The estimate that takes a broker for a database.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct DatabaseModel {
    pub writes_per_s: f64,
    pub server_writes_per_s: u64,
    pub servers: u64,
    pub verdict: &'static str,
}

impl DatabaseModel {
    pub fn of(demand: &Demand) -> Self {
        let writes_per_s = demand.messages_per_s() * demand.copies.value as f64;
        Self {
            writes_per_s,
            server_writes_per_s: DATABASE_WRITES_PER_S,
            servers: (writes_per_s / DATABASE_WRITES_PER_S as f64).ceil() as u64,
            verdict: DATABASE_MODEL_WRONG,
        }
    }
}

impl Estimate {
    /// `brokers` is the number that somebody has in mind; without one it is what headroom and a lost broker ask for.
    pub fn of(
        demand: Demand,
        broker: BrokerCapacity,
        headroom: Percent,
        brokers: Option<u64>,
        mut remarks: Vec<String>,
    ) -> Self {
        let copies = demand.copies.value;
        let constraints = Constraint::all(&demand, &broker);
        let counts = BrokerCounts::of(&constraints, copies, headroom);
        let chosen = match brokers {
            Some(brokers) => Sourced::new(brokers, Source::Flag),
            None => Sourced::new(counts.at_headroom_one_lost, Source::Derived),
        };
        let new_writes = demand.average_bytes_per_s() as f64 * copies as f64 / chosen.value as f64;
        let refill = Refill::of(
            demand.kept_bytes() as f64 / chosen.value as f64,
            broker
                .disk_bytes_per_s
                .value
                .min(broker.nic_bytes_per_s.value),
            new_writes,
            demand.retention_s.value,
        );
        let cache = Cache::of(&demand, broker.memory_bytes.value, chosen.value);
        remarks.extend(own_remarks(&demand, &counts, chosen.value));
        if cache.lag_seconds_max_at_peak
            < demand.cached_s.value.min(demand.retention_s.value) as f64
        {
            remarks.push(format!(
                "The default cache holds at most {} of the peak load, less than the {} of --cached. Add memory or brokers, or raise \
                 log.tail.cache.bytes.",
                notation::seconds(cache.lag_seconds_max_at_peak),
                notation::seconds(demand.cached_s.value as f64)
            ));
        }
        Self {
            schema: SCHEMA,
            schema_version: SCHEMA_VERSION,
            headroom_percent: headroom,
            binding: binding(&constraints, copies),
            brokers: counts,
            refill,
            cache,
            cross_rack: CrossRack::of(&demand, chosen.value),
            consumer_group: ConsumerGroup::of(&demand, chosen.value),
            database_model: DatabaseModel::of(&demand),
            constraints: constraints
                .iter()
                .map(|constraint| ConstraintReport::at(constraint, chosen.value, headroom))
                .collect(),
            chosen_brokers: chosen,
            remarks,
            demand,
            broker,
        }
    }
}

/// From so many on, even the fullest broker is within `UNEVEN` of the mean: one copy more than its share is at most that.
fn partitions_to_spread(brokers: u64, copies: u64) -> u64 {
    let copies_each = (1.0 / UNEVEN).round() as u64;
    brokers.saturating_mul(copies_each).div_ceil(copies)
}

fn own_remarks(demand: &Demand, counts: &BrokerCounts, chosen: u64) -> Vec<String> {
    let mut remarks = Vec::new();
    if demand.copies.value == 1 {
        remarks.push(
            "With replication factor 1, the loss of a broker loses its records, however many brokers remain."
                .to_owned(),
        );
    }
    let copies = demand.partitions.value * demand.copies.value;
    let (mean, most) = (copies as f64 / chosen as f64, copies.div_ceil(chosen));
    let above_mean = most as f64 / mean - 1.0;
    if above_mean > UNEVEN {
        remarks.push(format!(
            "{} replicas do not spread evenly over {} brokers: some brokers hold {}, which is {} above the mean that this \
             estimate assumes. With {} partitions, no broker is more than {} above the mean.",
            notation::count(copies),
            notation::count(chosen),
            notation::count(most),
            notation::share(above_mean),
            notation::count(partitions_to_spread(chosen, demand.copies.value)),
            notation::share(UNEVEN),
        ));
    }
    if chosen < counts.at_full {
        remarks.push(format!(
            "--brokers {} is too few: the load needs {}.",
            notation::count(chosen),
            notation::count(counts.at_full)
        ));
    } else if chosen < counts.one_lost {
        remarks.push(format!(
            "With --brokers {}, the cluster cannot carry the load after the loss of one broker.",
            notation::count(chosen)
        ));
    }
    remarks
}
