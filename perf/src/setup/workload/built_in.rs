//! The OpenMessaging Benchmark's well-known workloads, adapted to short runs on one machine, plus a few of our own. `--duration` replaces
//! their 5 or 15 minutes, and a half-random payload replaces their payload files.

use super::Workload;
use crate::input::quantity::Rate;
use crate::load::keys::KeyDistributor;
use crate::load::payload::Payload;

/// The default workload.
pub const DEFAULT: &str = "1-topic-1-partition-1kb";

/// The parameters of a built-in workload.
pub struct BuiltIn {
    pub name: &'static str,
    topics: u32,
    partitions_per_topic: u32,
    message_size: u64,
    producers_per_topic: u32,
    subscriptions_per_topic: u32,
    consumer_per_subscription: u32,
    rate: Rate,
}

/// Producers per topic, subscriptions per topic, and consumers per subscription.
struct Clients(u32, u32, u32);

const ONE: Clients = Clients(1, 1, 1);
const FOUR: Clients = Clients(4, 1, 4);

/// The maximum rate. Built-in workloads use it where the OpenMessaging Benchmark has an unreachable 10,000,000 messages per second, or the rate 0,
/// which there asks for a rate search.
const MAX: Rate = Rate::Max;

const fn one_topic(
    name: &'static str,
    partitions: u32,
    message_size: u64,
    clients: Clients,
    rate: Rate,
) -> BuiltIn {
    topics(1, name, partitions, message_size, clients, rate)
}

const fn topics(
    topics: u32,
    name: &'static str,
    partitions_per_topic: u32,
    message_size: u64,
    Clients(producers_per_topic, subscriptions_per_topic, consumer_per_subscription): Clients,
    rate: Rate,
) -> BuiltIn {
    BuiltIn {
        name,
        topics,
        partitions_per_topic,
        message_size,
        producers_per_topic,
        subscriptions_per_topic,
        consumer_per_subscription,
        rate,
    }
}

/// A rate in thousands of messages per second.
const fn k(thousands: u64) -> Rate {
    Rate::Records((thousands * 1000) as f64)
}

#[rustfmt::skip]
pub const BUILT_IN: &[BuiltIn] = &[
    one_topic("1-topic-1-partition-1kb", 1, 1024, ONE, k(50)),
    one_topic("1-topic-1-partition-100b", 1, 100, ONE, k(50)),
    one_topic("1-topic-3-partition-100b-3producers", 3, 100, Clients(3, 1, 1), MAX),
    one_topic("1-topic-6-partition-100b", 6, 100, ONE, k(50)),
    one_topic("1-topic-16-partition-100b", 16, 100, ONE, k(50)),
    one_topic("1-topic-16-partitions-1kb", 16, 1024, ONE, k(50)),
    one_topic("1-topic-100-partitions-1kb", 100, 1024, ONE, k(50)),
    one_topic("1-topic-100-partitions-1kb-4p-4c-200k", 100, 1024, FOUR, k(200)),
    one_topic("1-topic-100-partitions-1kb-4p-4c-500k", 100, 1024, FOUR, k(500)),
    one_topic("1-topic-100-partitions-1kb-4p-4c-1000k", 100, 1024, FOUR, k(1000)),
    one_topic("1-topic-100-partitions-1kb-4p-4c-2000k", 100, 1024, FOUR, k(2000)),
    one_topic("1-topic-1000-partitions-1kb", 1000, 1024, ONE, k(50)),
    one_topic("1-topic-10000-partitions-1kb", 10_000, 1024, ONE, k(50)),
    one_topic("1-topic-10000-partitions-1kb-4p-4c-200k", 10_000, 1024, FOUR, k(200)),
    one_topic("1-topic-10000-partitions-1kb-4p-4c-500k", 10_000, 1024, FOUR, k(500)),
    one_topic("1-topic-10000-partitions-1kb-4p-4c-1000k", 10_000, 1024, FOUR, k(1000)),
    one_topic("1-topic-10000-partitions-1kb-4p-4c-2000k", 10_000, 1024, FOUR, k(2000)),
    one_topic("max-rate-1-topic-1-partition-1p-1c-100b", 1, 100, ONE, MAX),
    one_topic("max-rate-1-topic-1-partition-1p-1c-1kb", 1, 1024, ONE, MAX),
    one_topic("max-rate-1-topic-1-partition-1p-1c-64kb", 1, 65_536, ONE, MAX),
    one_topic("max-rate-1-topic-1-partition-4p-1c-1kb", 1, 1024, Clients(4, 1, 1), MAX),
    one_topic("max-rate-1-topic-10-partitions-1p-1c-100b", 10, 100, ONE, MAX),
    one_topic("max-rate-1-topic-10-partitions-1p-1c-1kb", 10, 1024, ONE, MAX),
    one_topic("max-rate-1-topic-10-partitions-1p-1c-64kb", 10, 65_536, ONE, MAX),
    one_topic("max-rate-1-topic-10-partitions-10p-10c-100b", 10, 100, Clients(10, 1, 10), MAX),
    one_topic("max-rate-1-topic-10-partitions-10p-10c-1kb", 10, 1024, Clients(10, 1, 10), MAX),
    one_topic("max-rate-1-topic-10-partitions-10p-10c-64kb", 10, 65_536, Clients(10, 1, 10), MAX),
    one_topic("max-rate-1-topic-16-partitions-100b", 16, 100, ONE, MAX),
    one_topic("max-rate-1-topic-16-partitions-1kb", 16, 1024, ONE, MAX),
    one_topic("max-rate-1-topic-100-partitions-100b", 100, 100, ONE, MAX),
    one_topic("max-rate-1-topic-100-partitions-1kb", 100, 1024, ONE, MAX),
    one_topic("max-rate-1-topic-100-partitions-1p-1c-100b", 100, 100, ONE, MAX),
    one_topic("max-rate-1-topic-100-partitions-1p-1c-1kb", 100, 1024, ONE, MAX),
    topics(10, "10-topic-16-partition-1kb", 16, 1024, ONE, k(500)),
    topics(100, "100-topics-1-partitions-1kb", 1, 1024, Clients(1, 3, 1), k(150)),
    topics(10, "1m-10-topics-1-partition-100b", 1, 100, ONE, k(1000)),
    topics(10, "1m-10-topics-3-partitions-100b", 3, 100, ONE, k(1000)),
    topics(10, "1m-10-topics-16-partitions-100b", 16, 100, ONE, k(1000)),
    one_topic("simple-workload", 10, 1024, ONE, k(10)),
];

impl BuiltIn {
    pub fn workload(&self) -> Workload {
        Workload {
            name: self.name.to_owned(),
            topics: self.topics,
            partitions_per_topic: self.partitions_per_topic,
            message_size: self.message_size,
            size_mix: None,
            not_applied: Vec::new(),
            without_effect: Vec::new(),
            warnings: Vec::new(),
            payload: Payload::default(),
            key_distributor: KeyDistributor::NoKey,
            producers_per_topic: self.producers_per_topic,
            subscriptions_per_topic: self.subscriptions_per_topic,
            is_payload_default: true,
            classes: Vec::new(),
            consumer_per_subscription: self.consumer_per_subscription,
            in_groups: false,
            producer_rate: Some(self.rate),
            warmup: None,
            test_duration: None,
            backlog: None,
            batch_bytes: Some(usual_batch_bytes(self.topics * self.partitions_per_topic)),
        }
    }
}

/// The workload's default batch size. With more partitions, each gets fewer records within `linger.ms`, so the batches are smaller.
fn usual_batch_bytes(partitions: u32) -> u64 {
    match partitions {
        1 => 1_000_000,
        2..=16 => 131_072,
        _ => 16_384,
    }
}

/// Whether `name` is one of the benchmark's names for a backlog workload.
pub fn is_backlog(name: &str) -> bool {
    name.starts_with("backlog-") || name.ends_with("-backlog")
}

/// Strips the backlog prefix or suffix from a workload name.
pub fn without_backlog(name: &str) -> &str {
    let name = name.strip_prefix("backlog-").unwrap_or(name);
    name.strip_suffix("-backlog").unwrap_or(name)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn built_in_names_are_unique() {
        let names: BTreeSet<_> = BUILT_IN.iter().map(|known| known.name).collect();
        assert_eq!(names.len(), BUILT_IN.len());
    }
}
