//! The results of a thread group: the producer and consumer threads that one process runs for one load step.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::load::audit::Scan;
use crate::load::consumer::group::{MemberResult, ReceivedOffsets};
use crate::load::consumer::{PassesResult, TailResult};
use crate::load::live::Totals;
use crate::load::producer::ProducerResult;
use crate::load::producer::ledger::Ledger;
use crate::load::producer::transactions::TransactionResult;
use crate::probe::histogram::LatencyHistogram;

/// The measurements of one thread group in one load step.
#[derive(Debug, Serialize, Deserialize)]
pub struct LoadResult {
    pub measured: Edges,
    /// This and the following histograms are merged from the results of all producers and consumers.
    pub latency: LatencyHistogram,
    pub lag: LatencyHistogram,
    pub send_delay: LatencyHistogram,
    pub end_to_end: LatencyHistogram,
    pub errors: BTreeMap<String, u64>,
    pub consumer_errors: BTreeMap<String, u64>,
    /// The number of offsets that the broker deleted before a consumer reached them.
    pub missed_records: u64,
    /// The results of the consumer groups, by group name.
    pub groups: BTreeMap<String, GroupResult>,
    pub replay_passes: u64,
    pub replay_errors: BTreeMap<String, u64>,
    pub resent: BTreeMap<String, u64>,
    pub unsent_records: u64,
    pub transactions: TransactionResult,
    /// Each producer's account of its sent and acked records. They are too large for one message, so a worker (remote load generator) sends
    /// them separately, in parts.
    #[serde(skip)]
    pub ledgers: Vec<TopicLedger>,
    /// What consumers read and checked during the load, per partition. A worker sends these separately too, one per message.
    #[serde(skip)]
    pub scans: Vec<Scan>,
}

/// The counters at the start and end of the measured window, with both times relative to the load's start.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Edges {
    pub opened_ns: u64,
    pub closed_ns: u64,
    pub before: Totals,
    pub after: Totals,
}

/// The merged results of those members of one consumer group that ran in this process.
#[derive(Debug, Serialize, Deserialize)]
pub struct GroupResult {
    /// The index into `LoadOrder::topics`.
    pub topic: usize,
    #[serde(rename = "handed")]
    pub received_offsets: ReceivedOffsets,
    /// The generations that a member joined during the load.
    pub generations: BTreeSet<i32>,
    /// The time from giving up partitions in a rebalance to reading again.
    pub pause: LatencyHistogram,
    pub commits: u64,
    pub commit_latency: LatencyHistogram,
    /// The number of partitions in each member's last assignment.
    pub partitions: Vec<usize>,
}

/// One producer's account of its sent and acked records, with the topic that it wrote to.
#[derive(Debug)]
pub struct TopicLedger {
    /// The index into `LoadOrder::topics`.
    pub topic: usize,
    pub ledger: Ledger,
}

impl LoadResult {
    /// Merges the results of all producers and consumers. `topics` holds each producer's topic index.
    pub fn of(
        measured: Edges,
        topics: &[usize],
        produced: Vec<ProducerResult>,
        consumed: Consumed,
        replayed: &[PassesResult],
    ) -> Self {
        let Consumed {
            tails,
            members,
            missed_records,
        } = consumed;
        let consumed = || {
            tails
                .iter()
                .chain(members.iter().map(|member| &member.read))
        };
        let merged = |histograms: &mut dyn Iterator<Item = &LatencyHistogram>| {
            let mut all = LatencyHistogram::new();
            histograms.for_each(|histogram| all.merge(histogram));
            all
        };
        Self {
            measured,
            missed_records,
            scans: Vec::new(),
            latency: merged(&mut produced.iter().map(|producer| &producer.latency)),
            lag: merged(&mut produced.iter().map(|producer| &producer.lag)),
            send_delay: merged(&mut produced.iter().map(|producer| &producer.send_delay)),
            end_to_end: merged(&mut consumed().map(|consumer| &consumer.end_to_end)),
            errors: sum(produced.iter().map(|producer| &producer.errors)),
            consumer_errors: sum(consumed().map(|consumer| &consumer.errors)),
            groups: members.into_iter().fold(BTreeMap::new(), |groups, member| {
                with_group(groups, member.group.clone(), GroupResult::of(member))
            }),
            replay_passes: replayed.iter().map(|replay| replay.passes).sum(),
            replay_errors: sum(replayed.iter().map(|replay| &replay.errors)),
            resent: sum(produced.iter().map(|producer| &producer.resent)),
            unsent_records: produced
                .iter()
                .map(|producer| producer.unsent_records)
                .sum(),
            transactions: produced
                .iter()
                .map(|producer| &producer.transactions)
                .fold(TransactionResult::new(), TransactionResult::merged_with),
            ledgers: topics
                .iter()
                .zip(produced)
                .map(|(&topic, producer)| TopicLedger {
                    topic,
                    ledger: producer.ledger,
                })
                .collect(),
        }
    }

    /// Merges the results of two thread groups that ran concurrently.
    pub fn merged_with(mut self, other: Self) -> Self {
        self.measured.merge(other.measured);
        self.latency.merge(&other.latency);
        self.lag.merge(&other.lag);
        self.send_delay.merge(&other.send_delay);
        self.end_to_end.merge(&other.end_to_end);
        self.errors = sum([&self.errors, &other.errors].into_iter());
        self.consumer_errors = sum([&self.consumer_errors, &other.consumer_errors].into_iter());
        for (name, group) in other.groups {
            self.groups = with_group(self.groups, name, group);
        }
        self.replay_passes += other.replay_passes;
        self.replay_errors = sum([&self.replay_errors, &other.replay_errors].into_iter());
        self.resent = sum([&self.resent, &other.resent].into_iter());
        self.unsent_records += other.unsent_records;
        self.transactions = self.transactions.merged_with(&other.transactions);
        self.missed_records += other.missed_records;
        self.ledgers.extend(other.ledgers);
        self.scans.extend(other.scans);
        self
    }
}

/// The results of all consumers of a thread group.
pub struct Consumed {
    pub tails: Vec<TailResult>,
    pub members: Vec<MemberResult>,
    pub missed_records: u64,
}

impl GroupResult {
    fn of(member: MemberResult) -> Self {
        Self {
            topic: member.topic_place,
            received_offsets: member.received_offsets,
            generations: member.generations,
            pause: member.pause,
            commits: member.commits,
            commit_latency: member.commit_latency,
            partitions: vec![member.partitions],
        }
    }

    fn merge(&mut self, other: Self) {
        self.received_offsets.merge(other.received_offsets);
        self.generations.extend(other.generations);
        self.pause.merge(&other.pause);
        self.commits += other.commits;
        self.commit_latency.merge(&other.commit_latency);
        self.partitions.extend(other.partitions);
    }
}

fn with_group(
    mut groups: BTreeMap<String, GroupResult>,
    name: String,
    group: GroupResult,
) -> BTreeMap<String, GroupResult> {
    match groups.get_mut(&name) {
        Some(known) => known.merge(group),
        None => drop(groups.insert(name, group)),
    }
    groups
}

impl Edges {
    /// Merges another process's measurement: sums the counters, and keeps the earlier start and the later end of the measured window.
    fn merge(&mut self, other: Self) {
        self.opened_ns = self.opened_ns.min(other.opened_ns);
        self.closed_ns = self.closed_ns.max(other.closed_ns);
        self.before.add(&other.before);
        self.after.add(&other.after);
    }

    pub fn acked_bytes(&self) -> u64 {
        self.after.acked_bytes - self.before.acked_bytes
    }

    pub fn seconds(&self) -> f64 {
        self.closed_ns.saturating_sub(self.opened_ns) as f64 / 1e9
    }
}

fn sum<'a>(maps: impl Iterator<Item = &'a BTreeMap<String, u64>>) -> BTreeMap<String, u64> {
    let mut all = BTreeMap::new();
    for (name, count) in maps.flatten() {
        *all.entry(name.clone()).or_default() += count;
    }
    all
}
