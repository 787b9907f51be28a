//! The metrics of a comparison, and whether higher or lower is better for each.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A metric of one load step or read benchmark of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Metric {
    Throughput,
    /// The consume rate per subscription (set of consumers that reads the whole topic). It equals the throughput if the consumers keep up.
    Consumed,
    P50,
    P90,
    P99,
    #[serde(rename = "p99.9")]
    P999,
    Max,
    EndToEndP50,
    EndToEndP99,
    BrokerCpu,
    ClientCpu,
    WriteFactor,
    /// The rate of a read benchmark, from memory or from the log start.
    Fetch,
    Commits,
    CommitP99,
    /// The sustained write rate of the disk without a broker.
    DiskWrite,
}

impl Metric {
    pub const ALL: [Self; 16] = [
        Self::Throughput,
        Self::Consumed,
        Self::P50,
        Self::P90,
        Self::P99,
        Self::P999,
        Self::Max,
        Self::EndToEndP50,
        Self::EndToEndP99,
        Self::BrokerCpu,
        Self::ClientCpu,
        Self::WriteFactor,
        Self::Fetch,
        Self::Commits,
        Self::CommitP99,
        Self::DiskWrite,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::Throughput => "throughput",
            Self::Consumed => "consumed",
            Self::P50 => "p50",
            Self::P90 => "p90",
            Self::P99 => "p99",
            Self::P999 => "p99.9",
            Self::Max => "max",
            Self::EndToEndP50 => "end-to-end-p50",
            Self::EndToEndP99 => "end-to-end-p99",
            Self::BrokerCpu => "broker-cpu",
            Self::ClientCpu => "client-cpu",
            Self::WriteFactor => "write-factor",
            Self::Fetch => "fetch",
            Self::Commits => "commits",
            Self::CommitP99 => "commit-p99",
            Self::DiskWrite => "disk-write",
        }
    }

    pub fn unit(self) -> &'static str {
        match self {
            Self::Throughput | Self::Consumed | Self::Fetch | Self::DiskWrite => "MB/s",
            Self::BrokerCpu | Self::ClientCpu => "CPU-s/GB",
            Self::Commits => "1/s",
            Self::WriteFactor => "B/B",
            _ => "ms",
        }
    }

    pub fn more_is_better(self) -> bool {
        matches!(
            self,
            Self::Throughput | Self::Consumed | Self::Fetch | Self::Commits | Self::DiskWrite
        )
    }

    /// How much worse `value` is than `base`, as a fraction of `base`. Negative if `value` is better.
    pub fn worse_by(self, base: f64, value: f64) -> f64 {
        let change = value / base - 1.0;
        if self.more_is_better() {
            -change
        } else {
            change
        }
    }
}

impl fmt::Display for Metric {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}
