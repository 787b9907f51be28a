//! Retries for a limited time while a cluster is unavailable, for example during a broker restart.

use std::time::{Duration, Instant};

use super::cluster::Cluster;
use super::error::ClientError;

/// The backoff between retries.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// A transient error is reported only after this long, because leader and coordinator changes are brief. A dead broker is reported at once.
const REPORT_AFTER: Duration = Duration::from_secs(1);

/// Tracks one outage, which starts at the first error and ends at the next success. Retries stop once the outage has lasted for `limit`.
#[derive(Debug)]
pub struct Outage {
    limit: Duration,
    since: Option<Instant>,
    is_reported: bool,
}

impl Outage {
    pub fn new(limit: Duration) -> Self {
        Self {
            limit,
            since: None,
            is_reported: false,
        }
    }

    pub fn limit(&self) -> Duration {
        self.limit
    }

    /// Prepares a retry after `error`: backs off, and then reconnects or clears the cached routes. Returns the error if it is not retriable or
    /// the time limit has passed. Calls `report` at most once per outage.
    pub fn prepare_retry(
        &mut self,
        cluster: &mut Cluster,
        error: ClientError,
        report: impl FnOnce(&ClientError),
    ) -> Result<(), ClientError> {
        let is_outage = error.is_outage();
        if !is_outage && !error.is_transient() {
            return Err(error);
        }
        let lasted = self.since.get_or_insert_with(Instant::now).elapsed();
        if lasted >= self.limit || cluster.wait().is_over() {
            return Err(error);
        }
        if !self.is_reported && (is_outage || lasted >= REPORT_AFTER) {
            self.is_reported = true;
            report(&error);
        }
        if !cluster.wait().back_off(&error, RETRY_INTERVAL) {
            return Err(error);
        }
        match is_outage {
            // If no broker responds yet, the next request fails and reports that.
            true => drop(cluster.reconnect()),
            false => cluster.forget_routes(),
        }
        if cluster.wait().is_over() {
            return Err(error);
        }
        Ok(())
    }

    /// Call this after a successful request. Returns true if it ends an outage that was reported.
    pub fn end(&mut self) -> bool {
        self.since = None;
        std::mem::take(&mut self.is_reported)
    }
}
