//! The live metrics of the load threads: counters for the progress bar and the timeline, and the latencies and failures of the current
//! interval.

use std::collections::BTreeMap;
use std::mem;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering::Relaxed};

use serde::{Deserialize, Serialize};

use crate::kafka::client::connection::Traffic;
use crate::kafka::client::failure::Failure;
use crate::load::load_stage::LoadStage;
use crate::probe::histogram::LatencyHistogram;

/// The live counters and latencies, shared by all load threads of a run. All counters except `requests_in_flight` only grow.
#[derive(Default)]
pub struct Live {
    pub sent_records: AtomicU64,
    pub sent_bytes: AtomicU64,
    /// The bytes of complete Produce requests, as written to the sockets.
    pub wire_bytes: AtomicU64,
    pub produce_requests: AtomicU64,
    /// All bytes on the load's sockets.
    pub network_sent_bytes: AtomicU64,
    pub network_received_bytes: AtomicU64,
    pub acked_records: AtomicU64,
    pub acked_bytes: AtomicU64,
    /// The acknowledged records, each counted once for every subscription of its topic.
    pub records_to_consume: AtomicU64,
    pub failed_records: AtomicU64,
    pub consumed_records: AtomicU64,
    pub consumed_bytes: AtomicU64,
    /// The number of offsets that the broker deleted before a consumer reached them.
    pub missed_records: AtomicU64,
    /// Fetch responses that consumers received, including empty responses.
    pub fetches: AtomicU64,
    /// Records read by the replay consumers, which reread old data during the load. `replayed_bytes` counts whole batches, not payload.
    pub replayed_records: AtomicU64,
    pub replayed_bytes: AtomicU64,
    pub requests_in_flight: AtomicU64,
    /// The sums of `throttle_time_ms` in the responses to producers and to consumers.
    pub produce_throttle_ms: AtomicU64,
    pub fetch_throttle_ms: AtomicU64,
    /// The times of the first and last ack since `take_interval` was last called, or 0 if there was no ack.
    first_ack_ns: AtomicU64,
    last_ack_ns: AtomicU64,
    interval: Mutex<Interval>,
    /// Set once, by Ctrl-C or by an error. Producers then send no new records, and the replay consumers and the final audit stop reading.
    stop: AtomicBool,
    /// The current `LoadStage`, as returned by `LoadStage::code`.
    stage: AtomicU8,
}

/// The latencies and failures since the last `take_interval`.
#[derive(Default)]
pub struct Interval {
    pub latencies: Option<LatencyHistogram>,
    pub failures: Failures,
    pub first_ack_ns: Option<u64>,
    pub last_ack_ns: Option<u64>,
}

/// An interval's failures, counted by Kafka error name or other cause.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Failures {
    /// Records that failed.
    pub errors: BTreeMap<String, u64>,
    /// Records that a producer queued for a retry.
    pub resent: BTreeMap<String, u64>,
    /// The consumers' failed fetches and connections.
    pub consumer_errors: BTreeMap<String, u64>,
    /// Requests that consumers repeated while a leader or coordinator moved.
    pub consumer_retries: BTreeMap<String, u64>,
}

impl Failures {
    /// Whether a producer or consumer had a failure. Retries do not count.
    pub fn has_errors(&self) -> bool {
        !self.errors.is_empty() || !self.consumer_errors.is_empty()
    }

    pub fn add(&mut self, other: &Self) {
        for (all, more) in [
            (&mut self.errors, &other.errors),
            (&mut self.resent, &other.resent),
            (&mut self.consumer_errors, &other.consumer_errors),
            (&mut self.consumer_retries, &other.consumer_retries),
        ] {
            for (name, count) in more {
                *all.entry(name.clone()).or_default() += count;
            }
        }
    }
}

impl Live {
    pub fn add(counter: &AtomicU64, count: u64) {
        counter.fetch_add(count, Relaxed);
    }

    pub fn subtract(counter: &AtomicU64, count: u64) {
        counter.fetch_sub(count, Relaxed);
    }

    pub fn moved(&self, traffic: Traffic) {
        Self::add(&self.network_sent_bytes, traffic.sent_bytes);
        Self::add(&self.network_received_bytes, traffic.received_bytes);
    }

    pub fn stop(&self) {
        self.stop.store(true, Relaxed);
    }

    pub fn is_stopped(&self) -> bool {
        self.stop.load(Relaxed)
    }

    /// Switches to another `LoadStage`. The load threads react when they next read it.
    pub fn enter(&self, stage: LoadStage) {
        self.stage.store(stage.code(), Relaxed);
    }

    pub fn stage(&self) -> LoadStage {
        LoadStage::of_code(self.stage.load(Relaxed)).expect("only `enter` stores it")
    }

    /// Moves the latencies that one thread has recorded into the shared histogram, which the next `take_interval` returns.
    pub fn publish(&self, latencies: &mut LatencyHistogram) {
        if latencies.is_empty() {
            return;
        }
        self.lock()
            .latencies
            .get_or_insert_with(LatencyHistogram::new)
            .merge(latencies);
        latencies.clear();
    }

    /// Records the time of an ack.
    pub fn acked_at(&self, now_ns: u64) {
        if self.first_ack_ns.load(Relaxed) == 0 {
            // Ignore a failed compare-and-swap: another thread has then stored almost the same time.
            let _ = self
                .first_ack_ns
                .compare_exchange(0, now_ns, Relaxed, Relaxed);
        }
        self.last_ack_ns.fetch_max(now_ns, Relaxed);
    }

    pub fn failed(&self, failure: Failure, records: u64) {
        Self::add(&self.failed_records, records);
        count(&mut self.lock().failures.errors, failure, records);
    }

    pub fn will_be_resent(&self, failure: Failure, records: u64) {
        count(&mut self.lock().failures.resent, failure, records);
    }

    pub fn consumer_failed(&self, failure: Failure) {
        count(&mut self.lock().failures.consumer_errors, failure, 1);
    }

    pub fn consumer_retried(&self, failure: Failure) {
        count(&mut self.lock().failures.consumer_retries, failure, 1);
    }

    /// Returns and resets the latencies, failures and ack times that were recorded since the last call.
    pub fn take_interval(&self) -> Interval {
        let ack_ns = |at_ns: &AtomicU64| Some(at_ns.swap(0, Relaxed)).filter(|at_ns| *at_ns > 0);
        Interval {
            first_ack_ns: ack_ns(&self.first_ack_ns),
            last_ack_ns: ack_ns(&self.last_ack_ns),
            ..mem::take(&mut *self.lock())
        }
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Interval> {
        self.interval
            .lock()
            .expect("no thread panics while it adds to an interval")
    }

    pub fn totals(&self) -> Totals {
        Totals {
            sent_records: self.sent_records.load(Relaxed),
            sent_bytes: self.sent_bytes.load(Relaxed),
            wire_bytes: self.wire_bytes.load(Relaxed),
            produce_requests: self.produce_requests.load(Relaxed),
            network_sent_bytes: self.network_sent_bytes.load(Relaxed),
            network_received_bytes: self.network_received_bytes.load(Relaxed),
            acked_records: self.acked_records.load(Relaxed),
            acked_bytes: self.acked_bytes.load(Relaxed),
            records_to_consume: self.records_to_consume.load(Relaxed),
            failed_records: self.failed_records.load(Relaxed),
            consumed_records: self.consumed_records.load(Relaxed),
            consumed_bytes: self.consumed_bytes.load(Relaxed),
            missed_records: self.missed_records.load(Relaxed),
            fetches: self.fetches.load(Relaxed),
            replayed_records: self.replayed_records.load(Relaxed),
            replayed_bytes: self.replayed_bytes.load(Relaxed),
            requests_in_flight: self.requests_in_flight.load(Relaxed),
            produce_throttle_ms: self.produce_throttle_ms.load(Relaxed),
            fetch_throttle_ms: self.fetch_throttle_ms.load(Relaxed),
        }
    }
}

fn count(counts: &mut BTreeMap<String, u64>, failure: Failure, more: u64) {
    *counts.entry(failure.to_string()).or_default() += more;
}

/// The counters at one instant.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Totals {
    pub sent_records: u64,
    pub sent_bytes: u64,
    pub wire_bytes: u64,
    pub produce_requests: u64,
    pub network_sent_bytes: u64,
    pub network_received_bytes: u64,
    pub acked_records: u64,
    pub acked_bytes: u64,
    pub records_to_consume: u64,
    pub failed_records: u64,
    pub consumed_records: u64,
    pub consumed_bytes: u64,
    pub missed_records: u64,
    pub fetches: u64,
    pub replayed_records: u64,
    pub replayed_bytes: u64,
    pub requests_in_flight: u64,
    pub produce_throttle_ms: u64,
    pub fetch_throttle_ms: u64,
}

impl Totals {
    /// The records that consumers have either read or missed because the broker deleted them.
    pub fn passed_records(&self) -> u64 {
        self.consumed_records + self.missed_records
    }

    /// Adds the counters of another load generator process that takes part in the same load.
    pub fn add(&mut self, other: &Self) {
        // Destructure, so that the compiler catches a missing counter.
        let Self {
            sent_records,
            sent_bytes,
            wire_bytes,
            produce_requests,
            network_sent_bytes,
            network_received_bytes,
            acked_records,
            acked_bytes,
            records_to_consume,
            failed_records,
            consumed_records,
            consumed_bytes,
            missed_records,
            fetches,
            replayed_records,
            replayed_bytes,
            requests_in_flight,
            produce_throttle_ms,
            fetch_throttle_ms,
        } = other;
        self.sent_records += sent_records;
        self.sent_bytes += sent_bytes;
        self.wire_bytes += wire_bytes;
        self.produce_requests += produce_requests;
        self.network_sent_bytes += network_sent_bytes;
        self.network_received_bytes += network_received_bytes;
        self.acked_records += acked_records;
        self.acked_bytes += acked_bytes;
        self.records_to_consume += records_to_consume;
        self.failed_records += failed_records;
        self.consumed_records += consumed_records;
        self.consumed_bytes += consumed_bytes;
        self.missed_records += missed_records;
        self.fetches += fetches;
        self.replayed_records += replayed_records;
        self.replayed_bytes += replayed_bytes;
        self.requests_in_flight += requests_in_flight;
        self.produce_throttle_ms += produce_throttle_ms;
        self.fetch_throttle_ms += fetch_throttle_ms;
    }
}
