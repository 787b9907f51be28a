//! What the reference estimate is given: its load, and the one limit of its brokers.

use crate::constraint::Constraint;
use crate::defaults::{NIC_BYTES_PER_S, REQUEST_BYTES};
use crate::demand::{Demand, LostBroker, WritePath};
use crate::groups::Groups;
use crate::notation::bytes_per_s;
use crate::resource::Resource;
use crate::source::{Source, Sourced};

pub const MESSAGES_PER_S: u64 = 1_000_000;
pub const MESSAGE_BYTES: u64 = 1_000;
pub const RETENTION_DAYS: u64 = 7;
pub const COPIES: u64 = 3;
pub const SEGMENT_BYTES: u64 = 1_000_000_000;
/// Its busiest topic, and what one consumer server processes.
pub const TOPIC_BYTES_PER_S: u64 = 500_000_000;
pub const CONSUMER_BYTES_PER_S: u64 = 50_000_000;
/// A day for a quick estimate, and a day.
pub const ROUNDED_DAY_S: u64 = 100_000;
pub const DAY_S: u64 = 86_400;

/// The text's load, with days of this length.
pub fn demand(day_s: u64) -> Demand {
    Demand {
        ingest_bytes_per_s: Sourced::text(MESSAGES_PER_S * MESSAGE_BYTES),
        message_bytes: Sourced::text(MESSAGE_BYTES),
        peak_factor: Sourced::text(1.0),
        compression_ratio: Sourced::text(1.0),
        framing_factor: Sourced::text(1.0),
        write_path: Sourced::new(WritePath::AckBuffer, Source::Default),
        lost_broker: Sourced::text(LostBroker::Heal),
        copies: Sourced::text(COPIES),
        racks: Sourced::new(COPIES, Source::Default),
        retention_s: Sourced::text(RETENTION_DAYS * day_s),
        reader_groups: Sourced::text(Groups::ONE),
        cold_reader_groups: Sourced::text(Groups::NONE),
        request_bytes: Sourced::new(REQUEST_BYTES, Source::Default),
        batch_bytes: None,
        topic_ingest_bytes_per_s: Sourced::text(TOPIC_BYTES_PER_S),
        consumer_bytes_per_s: Sourced::text(CONSUMER_BYTES_PER_S),
        partitions: Sourced::text(TOPIC_BYTES_PER_S.div_ceil(CONSUMER_BYTES_PER_S)),
        segment_bytes: Sourced::text(SEGMENT_BYTES),
        cached_s: Sourced::text(1),
        tiering: None,
    }
}

/// What a broker writes comes in over its network first: the slower of the two limits it.
pub fn writes(demand: &Demand, disk_bytes_per_s: u64) -> Constraint {
    if disk_bytes_per_s <= NIC_BYTES_PER_S {
        Constraint::of_all_replicas(Resource::DiskBandwidth, demand, disk_bytes_per_s)
    } else {
        Constraint::of_all_replicas(Resource::NetworkIn, demand, NIC_BYTES_PER_S)
    }
}

/// How much of it one broker takes in.
pub fn limit(writes: &Constraint) -> String {
    let rate = bytes_per_s(writes.broker_has as f64);
    match writes.resource {
        Resource::NetworkIn => format!("{rate} (the network, which is slower than the disk)"),
        _ => rate,
    }
}
