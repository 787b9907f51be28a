//! Why a load cannot be sized.

use std::path::PathBuf;

use corelog_report::analysis::sizing::error::MeasuredError;
use corelog_sizing::groups::Groups;
use corelog_sizing::machines::MachinesError;
use corelog_sizing::notation::bytes;

/// Why the input cannot be sized.
#[derive(Debug, thiserror::Error)]
pub enum SizeError {
    #[error("--{flag} is required: {what}; `corelog-perf size --help` lists all flags")]
    Missing {
        flag: &'static str,
        what: &'static str,
    },
    #[error(
        "set {flags}: the --from report measured a remote broker, and describes only the load generator's machine. A run with \
         --broker-metrics records a Corelog broker's cores, memory and disk size"
    )]
    RemoteBroker { flags: String },
    #[error("--load {0}")]
    LoadFile(#[from] crate::input::settings_file::FileError),
    #[error("--load {path}: {reason}")]
    Capture { path: PathBuf, reason: String },
    #[error("--{flag} must be at least 1s")]
    Zero { flag: &'static str },
    #[error("--{flag} is too large: the maximum is {most}")]
    TooLarge {
        flag: &'static str,
        most: &'static str,
    },
    #[error("--{} has {} disks and --{} has {}: give both the same number", first.0, first.1, second.0, second.1)]
    DiskCountsDiffer {
        first: (&'static str, u64),
        second: (&'static str, u64),
    },
    #[error("--topic-ingest must not exceed --ingest, which is the total of all topics")]
    TopicAboveIngest,
    #[error(
        "--quiet-partitions must be below --partitions, which includes them; leave it out if all partitions are alike"
    )]
    NoBusyPartition,
    #[error(
        "the messages of the --quiet-partitions must be less than --ingest, which includes them; raise --ingest or --quiet-gap"
    )]
    QuietAboveIngest,
    #[error(
        "--cold-readers {cold} must not exceed --readers {readers}, which includes the cold readers"
    )]
    ColdAboveReaders { cold: Groups, readers: Groups },
    #[error(
        "--local-retention must not exceed --retention, which applies to the disks and the bucket together"
    )]
    LocalAboveRetention,
    #[error("--remote-readers must not exceed --cold-readers, which includes them")]
    RemoteAboveCold,
    #[error("--message-size must not exceed --segment-bytes")]
    MessageAboveSegment,
    #[error(
        "--partitions {got} is too few: --topic-ingest, --peak-factor and --consumer-rate require {needed}"
    )]
    TooFewPartitions { got: u64, needed: u64 },
    #[error(
        "--replication-factor {replication_factor} must not exceed --brokers {brokers}: each replica needs its own broker"
    )]
    ReplicationFactorAboveBrokers {
        replication_factor: u64,
        brokers: u64,
    },
    #[error(
        "--{flag} needs a --replication-factor above {lost_count}: with {replication_factor}, a partition can lose all its replicas"
    )]
    NoReplicaLeft {
        flag: String,
        lost_count: u64,
        replication_factor: u64,
    },
    #[error(
    "the compression ratio of {ratio:.2} was measured with batches of {} before compression, and this load has batches of {}, which \
     compress less; measure it with `run --batch-bytes {planned_bytes:.0}` and the same records, or set --compression-ratio",
    bytes(*measured_bytes), bytes(*planned_bytes)
)]
    CompressionOfLargerBatches {
        ratio: f64,
        measured_bytes: f64,
        planned_bytes: f64,
    },
    #[error(transparent)]
    Measured(#[from] MeasuredError),
    #[error(transparent)]
    Machines(#[from] MachinesError),
}
