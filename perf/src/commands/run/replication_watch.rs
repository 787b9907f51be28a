//! Watches the followers from a thread of its own, so that a slow broker cannot delay the step.

use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use super::Run;
use crate::kafka::client::replication::{MissingReplicas, ReplicationProbe};
use crate::load::producer::frame::Acks;
use crate::probe::clock::Clock;

const INTERVAL: Duration = Duration::from_secs(1);

/// How long the next step waits for the followers. After that, it starts with their backlog.
const CATCH_UP_MAX: Duration = Duration::from_secs(300);

/// What the watch has seen so far.
#[derive(Clone, Default)]
pub struct Followers {
    /// Seconds since the step's start, and how far all high watermarks had advanced by then. The
    /// list ends when the ISR shrinks, because the high watermark then ignores the slow followers.
    pub committed: Vec<(f64, f64)>,
    /// The last entry of `committed`, by topic and partition.
    pub advances: Vec<Vec<i64>>,
    /// At the first and the last reading.
    pub missing: Option<(MissingReplicas, MissingReplicas)>,
    has_shrunk: bool,
}

/// The thread ends when this is dropped.
pub struct ReplicationWatch {
    seen: Arc<Mutex<Followers>>,
    _is_running: Sender<()>,
}

impl ReplicationWatch {
    pub fn seen(&self) -> MutexGuard<'_, Followers> {
        self.seen.lock().expect("nothing panics under this lock")
    }
}

struct Watcher {
    probe: ReplicationProbe,
    /// The high watermarks before the step. None if every ack already waits for the followers.
    starts: Option<Vec<Vec<i64>>>,
    clock: Clock,
    start_ns: u64,
    end_ns: u64,
    seen: Arc<Mutex<Followers>>,
}

impl Watcher {
    /// Reads just after each whole second of the step, like the load's own samples.
    fn run(mut self, is_running: &Receiver<()>) {
        let interval_ns = INTERVAL.as_nanos() as u64;
        loop {
            self.read();
            let elapsed_ns = self.clock.now_ns().saturating_sub(self.start_ns);
            let next_ns = self.start_ns + (elapsed_ns / interval_ns + 1) * interval_ns;
            let wait = Duration::from_nanos(next_ns.saturating_sub(self.clock.now_ns()));
            if next_ns > self.end_ns
                || is_running.recv_timeout(wait) != Err(RecvTimeoutError::Timeout)
            {
                return;
            }
        }
    }

    fn read(&mut self) {
        let asked_ns = self.clock.now_ns();
        let Some(reading) = self.probe.read(self.starts.is_some()) else {
            return;
        };
        let at_ns = u64::midpoint(asked_ns, self.clock.now_ns()).saturating_sub(self.start_ns);
        let mut seen = self.seen.lock().expect("nothing panics under this lock");
        let before = seen.missing.map_or(reading.missing, |(before, _)| before);
        seen.missing = Some((before, reading.missing));
        seen.has_shrunk |= reading.missing.dropped_since(before) > 0;
        let offsets = reading.high_watermarks.zip(self.starts.as_ref());
        if let Some((ends, starts)) = offsets.filter(|_| !seen.has_shrunk) {
            let advances = ends.iter().zip(starts).map(|(ends, starts)| {
                ends.iter()
                    .zip(starts)
                    .map(|(end, start)| end - start)
                    .collect()
            });
            seen.advances = advances.collect();
            let records: i64 = seen.advances.iter().flatten().sum();
            seen.committed.push((at_ns as f64 / 1e9, records as f64));
        }
    }
}

impl Run<'_> {
    fn replication_probe(&self) -> ReplicationProbe {
        let topics: Vec<_> = self.topics.iter().map(|topic| &**topic).collect();
        ReplicationProbe::new(&topics)
    }

    /// Whether a record can be acknowledged before the followers have it.
    pub(super) fn acks_before_followers(&self) -> bool {
        let mut parts = self.plan.parts().iter();
        parts.any(|part| part.replication > 1 && part.acks != Acks::All)
    }

    /// Watches from `start_ns` to `end_ns` on the run's clock. None if no topic has followers.
    pub(super) fn watch_replication(
        &self,
        starts: &[Vec<i64>],
        start_ns: u64,
        end_ns: u64,
    ) -> Option<ReplicationWatch> {
        if self.plan.parts().iter().all(|part| part.replication == 1) {
            return None;
        }
        let seen = Arc::default();
        let watcher = Watcher {
            probe: self.replication_probe(),
            starts: self.acks_before_followers().then(|| starts.to_vec()),
            clock: self.clock,
            start_ns,
            end_ns,
            seen: Arc::clone(&seen),
        };
        let (sender, is_running) = channel();
        thread::Builder::new()
            .name("followers".to_owned())
            .spawn(move || watcher.run(&is_running))
            .expect("the system has room for a thread");
        Some(ReplicationWatch {
            seen,
            _is_running: sender,
        })
    }

    /// Waits until the high watermarks rest and at most `out_of_sync_max` replicas are out of sync.
    pub(super) fn await_catch_up(&mut self, out_of_sync_max: u64) {
        self.progress.phase("waiting for the followers", None);
        let deadline = Instant::now() + CATCH_UP_MAX;
        let (mut probe, mut earlier) = (self.replication_probe(), None);
        while Instant::now() < deadline && !self.interrupt.is_asked() {
            if let Some(reading) = probe.read(true) {
                let is_at_rest = earlier.as_ref() == Some(&reading.high_watermarks);
                if is_at_rest && reading.missing.out_of_sync <= out_of_sync_max {
                    return;
                }
                earlier = Some(reading.high_watermarks);
            }
            sleep(INTERVAL);
        }
    }
}
