//! A tailing consumer. It measures the end-to-end latency from a record's intended send time to its arrival.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, OnceLock};
use std::thread::{self, sleep};
use std::time::Duration;

use super::reader::{Fetched, ReadPlan, Reader};
use super::retries::{RETRY_DELAY, RetryStreak};
use super::scans::Scans;
use crate::kafka::client::batches::whole_batches;
use crate::kafka::client::error::{ClientError, ErrorCode};
use crate::kafka::client::failure::Failure;
use crate::load::live::Live;
use crate::load::load_stage::LoadStage;
use crate::load::producer::Window;
use crate::load::record::{RunId, Stamp};
use crate::probe::clock::Clock;
use crate::probe::histogram::LatencyHistogram;

/// How often a paused consumer checks whether it may resume.
const PAUSE_TICK: Duration = Duration::from_millis(10);

const BEHIND_LOG_START: &str =
    "OFFSET_OUT_OF_RANGE: the broker deleted records before they were consumed";

/// The state that all consumers of a load step share.
#[derive(Clone)]
pub struct Following {
    pub run: RunId,
    pub clock: Clock,
    pub live: Arc<Live>,
    /// Set when the load begins. Consumers may start earlier.
    pub begun: Arc<OnceLock<Begun>>,
    pub scans: Arc<Scans>,
}

impl Following {
    /// The time since the start of the load. None until `begun` is set.
    pub fn elapsed(&self) -> Option<Duration> {
        let start_ns = self.begun.get()?.start_ns;
        let elapsed_ns = self.clock.now_ns().saturating_sub(start_ns);
        Some(Duration::from_nanos(elapsed_ns))
    }
}

/// The load's start time and its measurement window, on the clock that the load threads of this process share.
#[derive(Clone, Copy, Debug)]
pub struct Begun {
    pub start_ns: u64,
    pub window: Window,
}

/// Tracks which offsets a consumer has received.
pub trait OffsetTracker: Sync {
    /// Returns the lowest offset at or after `first` that neither this consumer nor a member of its group in this process has received yet.
    fn first_new(&self, partition: usize, first: i64) -> i64;
    fn received(&self, partition: usize, offsets: Range<i64>);
    /// Records that the broker deleted these offsets before the consumer reached them.
    fn missed(&self, partition: usize, offsets: Range<i64>);
}

/// An `OffsetTracker` that records nothing. It is for a consumer with a fixed assignment, which has no rebalances.
pub struct Assigned;

impl OffsetTracker for Assigned {
    fn first_new(&self, _partition: usize, first: i64) -> i64 {
        first
    }

    fn received(&self, _partition: usize, _offsets: Range<i64>) {}

    fn missed(&self, _partition: usize, _offsets: Range<i64>) {}
}

pub struct TailResult {
    pub end_to_end: LatencyHistogram,
    /// Failed fetches and connections, by cause.
    pub errors: BTreeMap<String, u64>,
}

/// Consumes until `is_over` returns true or the plan's end offsets are reached. If the leader fails, the consumer retries until that broker
/// is back or another broker leads. If the partitions then have different leaders, it starts one thread per leader. While the benchmark
/// deliberately builds up consumer lag, the consumer pauses and closes its connection, which would otherwise stay idle for too long.
pub fn tail(
    mut plan: ReadPlan,
    following: &Following,
    tracker: &impl OffsetTracker,
    is_over: &(impl Fn() -> bool + Sync),
) -> TailResult {
    let live = &following.live;
    let mut result = TailResult::new();
    let mut streak = RetryStreak::default();
    let scanned_topic = plan.is_scanned.then(|| plan.topic.clone());
    while !is_over() {
        if live.stage() == LoadStage::Building {
            sleep(PAUSE_TICK);
            continue;
        }
        let read = Reader::open(plan.clone()).and_then(|mut reader| {
            let mut step = Ok(true);
            while matches!(step, Ok(true)) && !is_over() && live.stage() != LoadStage::Building {
                step = reader.step(|fetched| {
                    if fetched.is_deleted {
                        result.miss(fetched, live, tracker);
                    } else {
                        result.take(fetched, scanned_topic.as_deref(), following, tracker);
                    }
                });
                if step.is_ok() {
                    streak.end();
                }
                live.moved(reader.take_traffic());
                Live::add(&live.fetch_throttle_ms, reader.take_throttle_ms());
                Live::add(&live.fetches, u64::from(step.is_ok()));
            }
            plan.positions = reader.positions().to_vec();
            step
        });
        let error = match read {
            Ok(true) => continue,
            Ok(false) => break,
            Err(error) => error,
        };
        result.back_off(&error, &mut streak, live);
        match <[_; 1]>::try_from(plan.with_current_leaders()) {
            Ok([only]) => plan = only,
            Err(parts) => {
                thread::scope(|scope| {
                    let read = |part| scope.spawn(|| tail(part, following, tracker, is_over));
                    for reader in parts.into_iter().map(read).collect::<Vec<_>>() {
                        result.merge(reader.join().expect("no reader panics"));
                    }
                });
                break;
            }
        }
    }
    result
}

impl Default for TailResult {
    fn default() -> Self {
        Self::new()
    }
}

impl TailResult {
    pub fn new() -> Self {
        Self {
            end_to_end: LatencyHistogram::new(),
            errors: BTreeMap::new(),
        }
    }

    fn miss(&mut self, deleted: Fetched, live: &Live, tracker: &impl OffsetTracker) {
        let first_new = tracker.first_new(deleted.partition, deleted.offsets.start);
        if first_new < deleted.offsets.end {
            Live::add(
                &live.missed_records,
                deleted.offsets.end.abs_diff(first_new),
            );
            live.consumer_failed(Failure::Code(ErrorCode::OFFSET_OUT_OF_RANGE));
            *self.errors.entry(BEHIND_LOG_START.to_owned()).or_default() += 1;
        }
        tracker.missed(deleted.partition, deleted.offsets);
    }

    fn take(
        &mut self,
        fetched: Fetched,
        scanned_topic: Option<&str>,
        following: &Following,
        tracker: &impl OffsetTracker,
    ) {
        let Following {
            run,
            clock,
            live,
            begun,
            scans,
        } = following;
        let now_unix_ns = clock.unix_ns(clock.now_ns());
        let is_measured = |intended_unix_ns| {
            let at_ns = clock.at_ns(intended_unix_ns);
            begun.get().is_some_and(|it| it.window.contains(at_ns))
        };
        let first_new = tracker.first_new(fetched.partition, fetched.offsets.start);
        let (mut records, mut value_bytes) = (0, 0);
        let mut consume = |offset: i64, stamp: Stamp, record_bytes: usize| {
            if stamp.run == *run && offset >= first_new {
                records += 1;
                value_bytes += record_bytes as u64;
                if is_measured(stamp.intended_unix_ns) {
                    let latency_ns = (now_unix_ns - stamp.intended_unix_ns).max(0);
                    self.end_to_end.record_ns(latency_ns as u64);
                }
            }
        };
        if let Some(mut scan) = scanned_topic.and_then(|topic| scans.lock(topic, fetched.partition))
        {
            scan.resume_at(fetched.offsets.start);
            if fetched.records.is_empty() {
                scan.skip_to(fetched.offsets.end);
            }
            whole_batches(fetched.records).for_each(|batch| scan.batch(&batch, &mut consume));
        } else {
            for batch in whole_batches(fetched.records) {
                let _ = batch.records(|offset, value| {
                    if let Ok(stamp) = Stamp::decode(value) {
                        consume(offset, stamp, value.len());
                    }
                });
            }
        }
        tracker.received(fetched.partition, fetched.offsets);
        Live::add(&live.consumed_records, records);
        Live::add(&live.consumed_bytes, value_bytes);
    }

    /// Adds the latencies and errors that the same consumer had in another period or with another broker.
    pub fn merge(&mut self, other: Self) {
        self.end_to_end.merge(&other.end_to_end);
        for (error, count) in other.errors {
            *self.errors.entry(error).or_default() += count;
        }
    }

    /// Counts the error as a retry or as a failure, and sleeps before the next attempt.
    pub fn back_off(&mut self, error: &ClientError, streak: &mut RetryStreak, live: &Live) {
        if streak.absorbs(error) {
            live.consumer_retried(Failure::from(error));
        } else {
            live.consumer_failed(Failure::from(error));
            *self.errors.entry(error.to_string()).or_default() += 1;
        }
        sleep(RETRY_DELAY);
    }
}
