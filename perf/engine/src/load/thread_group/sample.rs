//! The counters and latencies that each load generator process reports every second.

use serde::{Deserialize, Serialize};

use crate::load::live::{Failures, Live, Totals};
use crate::load::load_stage::LoadStage;
use crate::probe::histogram::LatencyHistogram;

/// The counters at an instant, and the latencies since the previous sample.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Sample {
    /// The time of the sample, since the load's start.
    pub elapsed_ns: u64,
    /// The load's stage, such as building or draining a consumer backlog. It is the same for the whole time since the previous sample.
    pub stage: LoadStage,
    pub totals: Totals,
    pub latency: LatencyHistogram,
    pub failures: Failures,
    /// The times of the first and last ack in this sample, since the load's start. None if no ack arrived.
    pub first_ack_ns: Option<u64>,
    pub last_ack_ns: Option<u64>,
}

impl Sample {
    /// Takes a sample `elapsed_ns` into a load that began at `start_ns` on the thread group's clock.
    pub fn take(start_ns: u64, elapsed_ns: u64, live: &Live) -> Self {
        let totals = live.totals();
        let interval = live.take_interval();
        let since_start = |at_ns: u64| at_ns.saturating_sub(start_ns);
        Self {
            elapsed_ns,
            stage: live.stage(),
            totals,
            latency: interval.latencies.unwrap_or_default(),
            failures: interval.failures,
            first_ack_ns: interval.first_ack_ns.map(since_start),
            last_ack_ns: interval.last_ack_ns.map(since_start),
        }
    }

    /// Returns a copy with only the cumulative counters. It stands in for later samples of a process that has finished, so that the totals
    /// over all processes do not drop.
    pub fn standing(&self) -> Self {
        Self {
            elapsed_ns: self.elapsed_ns,
            stage: self.stage,
            totals: self.totals,
            latency: LatencyHistogram::new(),
            failures: Failures::default(),
            first_ack_ns: None,
            last_ack_ns: None,
        }
    }

    /// Adds another thread group's sample of the same second.
    pub fn merge(&mut self, other: &Self) {
        self.elapsed_ns = self.elapsed_ns.max(other.elapsed_ns);
        self.stage = self.stage.min(other.stage);
        self.totals.add(&other.totals);
        self.latency.merge(&other.latency);
        self.failures.add(&other.failures);
        let acks = [self.first_ack_ns, other.first_ack_ns];
        self.first_ack_ns = acks.into_iter().flatten().min();
        self.last_ack_ns = self.last_ack_ns.max(other.last_ack_ns);
    }
}
