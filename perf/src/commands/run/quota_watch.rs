//! Reads the quotas during a step, because an operator or a cloud service can change them.

use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::Duration;

use super::Run;
use crate::kafka::client::quotas::Quotas;

const INTERVAL: Duration = Duration::from_secs(1);

/// Its thread ends when this is dropped, so that a slow broker cannot delay the step.
pub struct QuotaWatch {
    changes: Receiver<(f64, Quotas)>,
    _is_running: Sender<()>,
}

impl QuotaWatch {
    /// The quotas before the step and after each change, with the seconds since the step's start.
    pub fn readings(self) -> Vec<(f64, Quotas)> {
        self.changes.try_iter().collect()
    }
}

impl Run<'_> {
    /// The reader returns None if the brokers do not show which quotas apply.
    pub(super) fn quota_reader(&self) -> impl Fn() -> Option<Quotas> + use<> {
        let (cluster, producer, consumer) = (
            self.cluster.clone(),
            self.plan.client_id,
            self.plan.fetch.client_id,
        );
        move || cluster.quotas(producer, consumer).ok().flatten()
    }

    /// `start_ns` is the step's start on the run's clock. Unreadable quotas give no readings.
    pub(super) fn watch_quotas(&self, start_ns: u64) -> QuotaWatch {
        let ((changed, changes), (sender, is_running)) = (channel(), channel());
        if let Some(mut last) = self.quotas {
            let (read, clock) = (self.quota_reader(), self.clock);
            changed.send((0.0, last)).expect("the receiver is here");
            let watch = move || {
                while is_running.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
                    let Some(quotas) = read().filter(|now| *now != last) else {
                        continue;
                    };
                    last = quotas;
                    let at_s = clock.now_ns().saturating_sub(start_ns) as f64 / 1e9;
                    if changed.send((at_s, quotas)).is_err() {
                        return;
                    }
                }
            };
            let thread = thread::Builder::new()
                .name("quotas".to_owned())
                .spawn(watch);
            thread.expect("the system has room for a thread");
        }
        QuotaWatch {
            changes,
            _is_running: sender,
        }
    }
}
