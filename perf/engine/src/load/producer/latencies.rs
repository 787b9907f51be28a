//! The latencies of a producer's records. The final result counts only the measured window, and the per-second timeline counts all records.

use super::Window;
use crate::load::live::Live;
use crate::probe::histogram::LatencyHistogram;

/// A producer's latencies, kept apart by whether the record was scheduled inside the measured window (the time after the warm-up).
/// `publish` passes all of them to the per-second timeline, but only those inside the window count in the final result.
pub struct Latencies {
    window: Window,
    within: LatencyHistogram,
    within_since_published: LatencyHistogram,
    outside_since_published: LatencyHistogram,
}

impl Latencies {
    pub fn new(window: Window) -> Self {
        Self {
            window,
            within: LatencyHistogram::new(),
            within_since_published: LatencyHistogram::new(),
            outside_since_published: LatencyHistogram::new(),
        }
    }

    /// Records the latency of `record_count` records with the same intended time.
    pub fn record(&mut self, intended_ns: u64, acked_ns: u64, record_count: u64) {
        let side = match self.window.contains(intended_ns) {
            true => &mut self.within_since_published,
            false => &mut self.outside_since_published,
        };
        side.record_many_ns(acked_ns.saturating_sub(intended_ns), record_count);
    }

    /// For records that were never acked, records the time until `ended_ns` as their latency. It counts in the final result, but not in the
    /// per-second timeline.
    pub fn record_unacked(&mut self, intended_ns: u64, ended_ns: u64, record_count: u64) {
        if self.window.contains(intended_ns) {
            self.within
                .record_many_ns(ended_ns.saturating_sub(intended_ns), record_count);
        }
    }

    pub fn publish(&mut self, live: &Live) {
        if !self.within_since_published.is_empty() {
            self.within.merge(&self.within_since_published);
        }
        live.publish(&mut self.within_since_published);
        live.publish(&mut self.outside_since_published);
    }

    /// Returns the latencies of the records that were scheduled inside the measured window, which excludes the warm-up.
    pub fn into_histogram(mut self) -> LatencyHistogram {
        self.within.merge(&self.within_since_published);
        self.within
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn latencies() -> Latencies {
        Latencies::new(Window {
            start_ns: 1000,
            end_ns: 2000,
        })
    }

    fn count_of(live: &Live) -> u64 {
        let latencies = live.take_interval().latencies;
        latencies.map_or(0, |latencies| latencies.inner().len())
    }

    #[test]
    fn the_timeline_gets_every_latency_once_and_the_result_those_of_the_window() {
        let (mut latencies, live) = (latencies(), Live::default());
        for (intended_ns, record_count) in [(999, 1), (1000, 10), (1999, 100), (2000, 1000)] {
            latencies.record(intended_ns, 5000, record_count);
            latencies.publish(&live);
        }
        assert_eq!(count_of(&live), 1111);
        latencies.publish(&live);
        assert_eq!(count_of(&live), 0);
        let within = latencies.into_histogram();
        assert_eq!(within.summary().unwrap().count, 110);
        assert_eq!(within.inner().count_at(3001), 100);
    }

    #[test]
    fn the_result_includes_unpublished_and_unacked_latencies() {
        let mut latencies = latencies();
        latencies.record(1500, 5000, 3);
        latencies.record_unacked(1500, 6000, 1);
        latencies.record_unacked(2000, 6000, 1);
        assert_eq!(latencies.into_histogram().summary().unwrap().count, 4);
    }
}
