//! The errors of `corelog-perf unit-costs`.

use corelog_client::security::SecurityConfigError;
use corelog_report::write::OccupiedError;

use crate::commands::run::RunError;
use crate::input::quantity::Bytes;
use crate::kafka::client::error::ClientError;

#[derive(Debug, thiserror::Error)]
pub enum UnitCostsError {
    #[error("--{flag} must be greater than 0")]
    Zero { flag: &'static str },
    #[error(transparent)]
    Occupied(#[from] OccupiedError),
    #[error(transparent)]
    Security(#[from] SecurityConfigError),
    #[error("cannot start run '{name}': {reason}")]
    CommandLine { name: String, reason: String },
    #[error("run '{name}': {source}")]
    Run { name: String, source: RunError },
    #[error(
        "the broker's maximum rate was {takes_mb_per_s:.1} MB/s, too low to separate the cost of bytes from the cost of \
         requests; the broker or its machine is busy with other work"
    )]
    TakesTooLittle { takes_mb_per_s: f64 },
    #[error(
        "--rate {asked_mb_per_s:.1}MB/s is too high: with batches of {batch} and one consumer, the broker's maximum is \
         {takes_mb_per_s:.1} MB/s; use at most --rate {most_mb_per_s:.0}MB/s, or omit --rate"
    )]
    RateTooHigh {
        asked_mb_per_s: f64,
        takes_mb_per_s: f64,
        most_mb_per_s: f64,
        batch: Bytes,
    },
    #[error(
        "run '{name}' missed its rate in every attempt: the broker acknowledged {took_mb_per_s:.1} of {offered_mb_per_s:.1} MB/s; lower --rate"
    )]
    RateMissed {
        name: String,
        took_mb_per_s: f64,
        offered_mb_per_s: f64,
    },
    #[error("run '{name}' is unusable: {reason}")]
    NotValid { name: String, reason: String },
    #[error(
        "some partitions received no batch in {attempts} attempts to complete their disk writes; lower --rate"
    )]
    FlushIncomplete { attempts: usize },
    #[error(
        "cannot measure the broker's CPU and memory: every broker needs a readable process on this machine, \
         or its endpoint in --broker-metrics"
    )]
    NoCpu,
    #[error(
        "--broker-metrics must name each broker's endpoint once: the cluster has {broker_count}, but {page_count} are named"
    )]
    PageCount {
        broker_count: usize,
        page_count: usize,
    },
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error("interrupted")]
    Interrupted,
}

impl UnitCostsError {
    /// Whether this is a usage error, caused by the command-line arguments.
    pub fn is_usage(&self) -> bool {
        match self {
            Self::Zero { .. }
            | Self::Occupied(_)
            | Self::Security(_)
            | Self::PageCount { .. }
            | Self::RateTooHigh { .. }
            | Self::CommandLine { .. } => true,
            Self::Run { source, .. } => source.is_usage(),
            _ => false,
        }
    }
}
