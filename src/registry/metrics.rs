//! The registry's metrics, which the admin listener exports.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

use crate::rules::Store;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetricKind {
    Counter,
    Gauge,
}

/// The value of one metric.
#[derive(Clone, Copy, Debug)]
pub struct MetricValue {
    /// The metric's name without the prefix `corelog_schema_registry_`.
    pub name: &'static str,
    pub help: &'static str,
    pub kind: MetricKind,
    pub value: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Metrics {
    requests: AtomicU64,
    refusals: AtomicU64,
    failures: AtomicU64,
    pub conflicts: AtomicU64,
    pub skipped_records: AtomicU64,
    pub is_following: AtomicBool,
    pub is_backup_failing: AtomicBool,
}

/// Gives access to the `backup_failing` metric, which a broker with a remote store exports even if it runs no registry.
#[derive(Clone, Debug)]
pub struct BackupMetrics(pub(crate) Arc<Metrics>);

impl BackupMetrics {
    pub fn metric_value(&self) -> MetricValue {
        self.0.backup_metric()
    }
}

impl Metrics {
    fn backup_metric(&self) -> MetricValue {
        MetricValue {
            name: "backup_failing",
            help: "1 if this broker's last attempt to back up _schemas to the remote store failed",
            kind: MetricKind::Gauge,
            value: self.is_backup_failing.load(Relaxed).into(),
        }
    }

    pub(crate) fn count_response(&self, status: u16) {
        self.requests.fetch_add(1, Relaxed);
        self.refusals
            .fetch_add(matches!(status, 401 | 403).into(), Relaxed);
        self.failures
            .fetch_add(matches!(status, 429 | 500..).into(), Relaxed);
    }

    pub(crate) fn metric_values(&self, store: &Store) -> Vec<MetricValue> {
        let counter = |name, help, value: &AtomicU64| MetricValue {
            name,
            help,
            kind: MetricKind::Counter,
            value: value.load(Relaxed),
        };
        let gauge = |name, help, value: usize| MetricValue {
            name,
            help,
            kind: MetricKind::Gauge,
            value: value as u64,
        };
        let state = store.read_partial();
        let schema_count = state
            .contexts()
            .map(|(_, context)| context.schema_count())
            .sum();
        vec![
            counter(
                "requests",
                "Requests to the schema registry",
                &self.requests,
            ),
            counter(
                "refusals",
                "Schema registry requests that lacked a login or an ACL",
                &self.refusals,
            ),
            counter(
                "failures",
                "Schema registry requests that got the status 429 or 5xx",
                &self.failures,
            ),
            counter(
                "write_conflicts",
                "Appends to _schemas that another append preceded, and that were planned again",
                &self.conflicts,
            ),
            counter(
                "skipped_records",
                "Unreadable records of _schemas",
                &self.skipped_records,
            ),
            gauge(
                "available",
                "0 if this node's last attempt to read _schemas failed",
                self.is_following.load(Relaxed).into(),
            ),
            self.backup_metric(),
            gauge("schemas", "Schema ids in use", schema_count),
            gauge(
                "versions",
                "Versions of all subjects, including soft-deleted ones",
                state.version_count(),
            ),
            gauge(
                "memory_bytes",
                "Estimated memory of the schemas and subjects",
                state.size_bytes(),
            ),
            gauge(
                "memory_limit_bytes",
                "The memory at which registrations are refused",
                store.memory_bytes_max,
            ),
        ]
    }
}
