//! Merges the per-second samples of several thread groups (one per load-generating process) into one timeline.

use std::collections::VecDeque;

use crate::load::thread_group::Sample;

/// The per-second samples that one thread group (the producers and consumers of one process) has reported.
#[derive(Default)]
struct ReportedSamples {
    /// Samples that are not merged yet.
    waiting: VecDeque<Sample>,
    last: Option<Sample>,
    has_ended: bool,
}

/// Merges the thread groups' samples second by second. A second is complete when every running thread group has reported it.
pub struct SampleMerger(Vec<ReportedSamples>);

impl SampleMerger {
    pub fn new(thread_group_count: usize) -> Self {
        Self(
            (0..thread_group_count)
                .map(|_| ReportedSamples::default())
                .collect(),
        )
    }

    pub fn reported(&mut self, thread_group: usize, sample: Sample) {
        self.0[thread_group].waiting.push_back(sample);
    }

    /// Marks the thread group as finished. Its last counters remain part of the totals.
    pub fn ended(&mut self, thread_group: usize) {
        self.0[thread_group].has_ended = true;
    }

    /// Returns the merged sample of the next second, once every running thread group has reported it.
    pub fn next(&mut self) -> Option<Sample> {
        let is_missing =
            |reported: &ReportedSamples| reported.waiting.is_empty() && !reported.has_ended;
        if self.0.iter().any(is_missing)
            || self.0.iter().all(|reported| reported.waiting.is_empty())
        {
            return None;
        }
        let mut all: Option<Sample> = None;
        for reported in &mut self.0 {
            let sample = match reported.waiting.pop_front() {
                Some(sample) => {
                    reported.last = Some(sample.standing());
                    sample
                }
                None => match &reported.last {
                    Some(last) => last.clone(),
                    None => continue,
                },
            };
            match &mut all {
                None => all = Some(sample),
                Some(all) => all.merge(&sample),
            }
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::load::live::Live;

    fn sample(elapsed_ns: u64, acked_records: u64) -> Sample {
        let live = Live::default();
        Live::add(&live.acked_records, acked_records);
        let mut latency = crate::probe::histogram::LatencyHistogram::new();
        latency.record_ns(acked_records);
        live.publish(&mut latency);
        Sample::take(0, elapsed_ns, &live)
    }

    #[test]
    fn a_second_waits_for_every_thread_group_and_sums_their_samples() {
        let mut seconds = SampleMerger::new(2);
        seconds.reported(0, sample(1000, 5));
        assert!(seconds.next().is_none());
        seconds.reported(1, sample(1010, 7));
        let second = seconds.next().expect("both have reported");
        assert_eq!((second.elapsed_ns, second.totals.acked_records), (1010, 12));
        assert_eq!(second.latency.summary().expect("two latencies").count, 2);
        assert!(seconds.next().is_none());
    }

    #[test]
    fn a_finished_thread_group_keeps_its_counters_and_its_latencies_count_once() {
        let mut seconds = SampleMerger::new(2);
        seconds.reported(0, sample(1000, 5));
        seconds.ended(0);
        seconds.reported(1, sample(1000, 7));
        seconds.reported(1, sample(2000, 9));
        assert_eq!(seconds.next().expect("a second").totals.acked_records, 12);
        let second = seconds.next().expect("another");
        assert_eq!((second.elapsed_ns, second.totals.acked_records), (2000, 14));
        assert_eq!(second.latency.summary().expect("a latency").count, 1);
        assert!(seconds.next().is_none());
    }
}
