//! Counts the failed handshakes of one listener, and logs them at a limited rate.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use super::failure::{FailureCause, TlsFailure};

/// The minimum time between two log lines for the same failure cause. Causes are limited separately, so that a flood of one does not hide another.
const LINE_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct FailureLog(BTreeMap<FailureCause, Failures>);

#[derive(Default)]
struct Failures {
    count: u64,
    unlogged_count: u64,
    logged_at: Option<Instant>,
}

impl FailureLog {
    pub fn note(&mut self, listener: &str, peer: SocketAddr, failure: &TlsFailure) {
        let failures = self.0.entry(failure.cause).or_default();
        failures.count += 1;
        // Count but do not log a connection that just closed: health checks connect and close all the time.
        if failure.cause == FailureCause::Closed {
            return;
        }
        if failures
            .logged_at
            .is_some_and(|at| at.elapsed() < LINE_INTERVAL)
        {
            failures.unlogged_count += 1;
            return;
        }
        failures.logged_at = Some(Instant::now());
        let unlogged_before = std::mem::take(&mut failures.unlogged_count);
        tracing::warn!(listener, %peer, unlogged_before, "TLS handshake failed: {failure}");
    }

    /// The number of failed handshakes for each cause. Includes causes with a count of 0, so that a Prometheus `rate` detects the first failure.
    pub fn counts(&self) -> Vec<(FailureCause, u64)> {
        let count = |cause| {
            (
                cause,
                self.0.get(&cause).map_or(0, |failures| failures.count),
            )
        };
        FailureCause::ALL.map(count).into()
    }
}
