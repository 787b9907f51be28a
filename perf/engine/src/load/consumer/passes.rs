//! A replay consumer: it repeatedly reads from a start position to the log end, concurrently with any other load. It parses only batch
//! headers and accepts records from any producer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::sleep;

use serde::{Deserialize, Serialize};

use super::reader::{Position, ReadPlan, Reader};
use super::retries::{RETRY_DELAY, RetryStreak};
use crate::input::replay_from::ReplayFrom;
use crate::kafka::client::batches::whole_batches;
use crate::kafka::client::cluster::{BrokerAddress, Topic};
use crate::kafka::client::error::ClientError;
use crate::kafka::client::failure::Failure;
use crate::kafka::client::fetch::FetchLimits;
use crate::kafka::client::offsets::OffsetAt;
use crate::load::live::Live;
use crate::probe::clock::Clock;

/// Identifies a replay consumer among those of its topic: it is number `index` of `count`.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct ConsumerRank {
    /// Counts from 0 and is less than `count`.
    pub index: u32,
    pub count: u32,
}

impl ConsumerRank {
    /// The consumer's start offset with [`ReplayFrom::Spread`], which spaces the consumers evenly over the partition.
    fn spread_start(self, start_offset: i64, end_offset: i64) -> i64 {
        let skipped =
            i128::from(end_offset - start_offset) * i128::from(self.index) / i128::from(self.count);
        start_offset + skipped as i64
    }
}

/// The partitions that one thread repeatedly reads from one broker.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PassesPlan {
    pub topic: String,
    pub leader: BrokerAddress,
    /// The brokers to ask for metadata after a leader change.
    pub brokers: Vec<BrokerAddress>,
    pub partitions: Vec<usize>,
    #[serde(with = "crate::input::replay_from::as_written")]
    pub from: ReplayFrom,
    pub rank: ConsumerRank,
    /// Stop after one pass from the start position to the log end.
    pub once: bool,
    pub limits: FetchLimits,
}

impl PassesPlan {
    /// Returns one plan per leader of the topic. Together, the plans form one consumer that reads the whole topic.
    pub fn of(
        topic: &Arc<Topic>,
        from: ReplayFrom,
        rank: ConsumerRank,
        once: bool,
        limits: FetchLimits,
    ) -> impl Iterator<Item = Self> {
        let by_leader = topic.partitions_by_leader().into_iter();
        by_leader.map(move |(leader, partitions)| Self {
            topic: topic.name.clone(),
            leader: leader.clone(),
            brokers: topic.brokers.clone(),
            partitions,
            from,
            rank,
            once,
            limits,
        })
    }

    /// Splits the plan by the current leaders of its partitions.
    fn with_current_leaders(&self) -> Vec<Self> {
        let leaders =
            Topic::look_up(&self.topic, &self.brokers).map_or(Vec::new(), |topic| topic.leaders);
        let mut by_leader: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for &partition in &self.partitions {
            let leader = leaders.get(partition).unwrap_or(&self.leader);
            by_leader.entry(leader.clone()).or_default().push(partition);
        }
        let plan = |(leader, partitions)| Self {
            leader,
            partitions,
            ..self.clone()
        };
        by_leader.into_iter().map(plan).collect()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PassesResult {
    /// How many times the consumer has read from its start position to the log end. Each such pass uses the log end offset from when it began.
    pub passes: u64,
    pub fetches: u64,
    /// Failed fetches and connections, by cause.
    pub errors: BTreeMap<String, u64>,
}

#[derive(PartialEq)]
enum Pass {
    ToTheEnd,
    /// There are no records between the start position and the log end.
    Nothing,
    Ended,
}

/// Reads from the start position to the log end repeatedly, until `done` is set. After an error, it restarts the current pass and reads
/// from the partitions' current leaders, one leader after another.
pub fn passes(plan: &PassesPlan, clock: Clock, live: &Live, done: &AtomicBool) -> PassesResult {
    let mut result = PassesResult::default();
    let mut parts = vec![(plan.clone(), None)];
    let mut streak = RetryStreak::default();
    let is_ended = || done.load(Relaxed) || live.is_stopped();
    while !is_ended() {
        let fetches_before = result.fetches;
        let passed = parts
            .iter_mut()
            .try_fold(Pass::Nothing, |so_far, (part, reader)| {
                let passed = pass(reader, part, clock, live, &is_ended, &mut result)?;
                Ok::<_, ClientError>(if so_far == Pass::Ended || passed == Pass::Nothing {
                    so_far
                } else {
                    passed
                })
            });
        if passed.is_ok() || result.fetches > fetches_before {
            streak.end();
        }
        match passed {
            Ok(Pass::ToTheEnd) => {
                result.passes += 1;
                if plan.once {
                    break;
                }
            }
            Ok(Pass::Nothing) => sleep(RETRY_DELAY),
            Ok(Pass::Ended) => break,
            Err(error) => {
                if streak.absorbs(&error) {
                    live.consumer_retried(Failure::from(&error));
                } else {
                    *result.errors.entry(error.to_string()).or_default() += 1;
                }
                sleep(RETRY_DELAY);
                parts = plan
                    .with_current_leaders()
                    .into_iter()
                    .map(|part| (part, None))
                    .collect();
            }
        }
    }
    result
}

fn pass(
    reader: &mut Option<Reader>,
    plan: &PassesPlan,
    clock: Clock,
    live: &Live,
    is_ended: &impl Fn() -> bool,
    result: &mut PassesResult,
) -> Result<Pass, ClientError> {
    let reader = match reader {
        Some(reader) => reader,
        None => reader.insert(Reader::open(ReadPlan {
            topic: plan.topic.clone(),
            leader: plan.leader.clone(),
            brokers: Vec::new(),
            positions: Vec::new(),
            limits: plan.limits,
            is_scanned: false,
        })?),
    };
    let positions = positions(reader, plan, clock)?;
    if positions.is_empty() {
        return Ok(Pass::Nothing);
    }
    reader.rewind(positions);
    loop {
        let (mut records, mut bytes) = (0, 0);
        let more = reader.step(|fetched| {
            bytes += fetched.records.len() as u64;
            records += whole_batches(fetched.records)
                .map(|batch| batch.record_count.max(0) as u64)
                .sum::<u64>();
        })?;
        Live::add(&live.replayed_records, records);
        Live::add(&live.replayed_bytes, bytes);
        result.fetches += u64::from(more);
        if !more {
            return Ok(Pass::ToTheEnd);
        }
        if is_ended() {
            return Ok(Pass::Ended);
        }
    }
}

/// Returns each partition's start and end offset for the next pass (one read to the log end). Omits partitions that have nothing to read.
fn positions(
    reader: &mut Reader,
    plan: &PassesPlan,
    clock: Clock,
) -> Result<Vec<Position>, ClientError> {
    let ends = reader.offsets(&plan.partitions, OffsetAt::Latest)?;
    let at = match plan.from {
        ReplayFrom::Earliest | ReplayFrom::Offset(_) | ReplayFrom::Spread => OffsetAt::Earliest,
        ReplayFrom::Time(time) => OffsetAt::UnixMs(time.as_millisecond()),
        ReplayFrom::Ago(ago) => {
            let now_ms = clock.unix_ns(clock.now_ns()) / 1_000_000;
            OffsetAt::UnixMs(now_ms.saturating_sub_unsigned(ago.as_millis() as u64))
        }
    };
    let starts = reader.offsets(&plan.partitions, at)?;
    let between = |(partition, start): (usize, Option<i64>)| {
        let end_offset = ends.get(&partition).copied().flatten()?;
        // Skip the partition if no record is at or after the timestamp.
        let start = start?;
        let next_offset = match plan.from {
            ReplayFrom::Offset(offset) => start.max(offset),
            ReplayFrom::Spread => plan.rank.spread_start(start, end_offset),
            _ => start,
        };
        (next_offset < end_offset).then_some(Position {
            partition,
            next_offset,
            end_offset,
        })
    };
    Ok(starts.into_iter().filter_map(between).collect())
}

#[cfg(test)]
mod tests {
    use super::ConsumerRank;

    #[test]
    fn spread_consumers_start_evenly_apart_from_the_log_start_and_before_the_log_end() {
        let starts = |count, start_offset, end_offset| -> Vec<i64> {
            (0..count)
                .map(|index| ConsumerRank { index, count }.spread_start(start_offset, end_offset))
                .collect()
        };
        assert_eq!(starts(4, 100, 500), [100, 200, 300, 400]);
        assert_eq!(starts(1, 100, 500), [100]);
        assert_eq!(starts(3, 7, 8), [7, 7, 7]);
        assert_eq!(starts(2, 0, i64::MAX), [0, i64::MAX / 2]);
    }
}
