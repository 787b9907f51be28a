//! The inputs of the reference estimate (the example in `docs/sizing.md`): its load, and its brokers' write rate, which is their only limit.

use crate::constraint::Constraint;
use crate::defaults::{BATCH_BYTES, NIC_BYTES_PER_S};
use crate::demand::{Demand, LostBroker, WritePath};
use crate::groups::Groups;
use crate::notation::bytes_per_s;
use crate::resource::Resource;
use crate::source::{Source, Sourced};

pub const MESSAGES_PER_S: u64 = 1_000_000;
pub const MESSAGE_BYTES: u64 = 1_000;
pub const RETENTION_DAYS: u64 = 7;
pub const REPLICATION_FACTOR: u64 = 3;
pub const SEGMENT_BYTES: u64 = 1_000_000_000;
/// The rate of the busiest topic, and the rate that one consumer can process.
pub const TOPIC_BYTES_PER_S: u64 = 500_000_000;
pub const CONSUMER_BYTES_PER_S: u64 = 50_000_000;
/// A day rounded for mental arithmetic, and an exact day.
pub const ROUNDED_DAY_S: u64 = 100_000;
pub const DAY_S: u64 = 86_400;

/// The load of the reference estimate, with days of `day_s` seconds.
pub fn demand(day_s: u64) -> Demand {
    Demand {
        ingest_bytes_per_s: Sourced::text(MESSAGES_PER_S * MESSAGE_BYTES),
        message_bytes: Sourced::text(MESSAGE_BYTES),
        peak_factor: Sourced::text(1.0),
        compression_ratio: Sourced::text(1.0),
        framing_factor: Sourced::text(1.0),
        write_path: Sourced::new(WritePath::AckBuffer, Source::Default),
        lost_broker: Sourced::text(LostBroker::Heal),
        lost_broker_count: Sourced::text(1),
        rebuild_s_max: None,
        replication_factor: Sourced::text(REPLICATION_FACTOR),
        racks: Sourced::new(REPLICATION_FACTOR, Source::Default),
        retention_s: Sourced::text(RETENTION_DAYS * day_s),
        reader_groups: Sourced::text(Groups::ONE),
        cold_reader_groups: Sourced::text(Groups::NONE),
        consumers_per_group: None,
        request_bytes: Sourced::new(BATCH_BYTES, Source::Default),
        batch_bytes: None,
        topic_ingest_bytes_per_s: Sourced::text(TOPIC_BYTES_PER_S),
        consumer_bytes_per_s: Sourced::text(CONSUMER_BYTES_PER_S),
        partitions: Sourced::text(TOPIC_BYTES_PER_S.div_ceil(CONSUMER_BYTES_PER_S)),
        quiet: None,
        segment_bytes: Sourced::text(SEGMENT_BYTES),
        cached_s: Sourced::text(1),
        tiering: None,
        commit_interval_ms: None,
        topics: None,
    }
}

/// The constraint on a broker's write rate: its disk or its network, whichever is slower, because it must receive all that it writes.
pub fn writes(demand: &Demand, disk_bytes_per_s: u64) -> Constraint {
    if disk_bytes_per_s <= NIC_BYTES_PER_S {
        Constraint::of_all_replicas(Resource::DiskBandwidth, demand, disk_bytes_per_s)
    } else {
        Constraint::of_all_replicas(Resource::NetworkIn, demand, NIC_BYTES_PER_S)
    }
}

/// Describes the write rate that limits one broker.
pub fn limit(writes: &Constraint) -> String {
    let rate = bytes_per_s(writes.broker_has as f64);
    match writes.resource {
        Resource::NetworkIn => format!("{rate} (the network, which is slower than the disk)"),
        _ => rate,
    }
}
