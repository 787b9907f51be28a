//! The errors for invalid flags, files and combinations of them.

use corelog_client::security::SecurityConfigError;

use super::check::{IDEMPOTENT_IN_FLIGHT_MAX, ZIPF_EXPONENT_MAX};
use crate::input::settings_file::FileError;
use crate::load::keys::KeyDistributor;
use crate::load::record::STAMP_BYTES;
use crate::output::plural::counted;
use crate::setup::command_config::CommandConfigError;
use crate::setup::workload::WorkloadError;

#[derive(Debug, thiserror::Error)]
pub enum PlanError {
    #[error(transparent)]
    Workload(#[from] WorkloadError),
    #[error(transparent)]
    Driver(#[from] FileError),
    #[error(transparent)]
    Security(#[from] SecurityConfigError),
    #[error(transparent)]
    CommandConfig(#[from] CommandConfigError),
    #[error("{name} must be greater than 0")]
    Zero { name: &'static str },
    #[error(
        "a message size of {got} bytes is too small: the audit needs {STAMP_BYTES} bytes for a sequence number and a checksum"
    )]
    MessageTooSmall { got: u64 },
    #[error("{name}: {got} exceeds the maximum of {max}")]
    TooLarge {
        name: &'static str,
        got: u64,
        max: u64,
    },
    #[error("idempotence needs acks=all; add --acks all")]
    IdempotenceNeedsAcksAll,
    #[error(
        "idempotence allows at most {IDEMPOTENT_IN_FLIGHT_MAX} requests in flight, not {got}; lower --in-flight"
    )]
    IdempotenceInFlight { got: usize },
    #[error("idempotence needs retries, but a file sets retries=0")]
    IdempotenceNeedsRetries,
    #[error("transactions need idempotence, which is turned off")]
    TransactionsNeedIdempotence,
    #[error("--rate {percent}% needs 'max' before it, as in --rate max,{percent}%")]
    PercentWithoutMax { percent: f64 },
    #[error("--rate search cannot be combined with other rates")]
    SearchNotAlone,
    #[error(
        "--{flag} applies only to a search, as in --rate search --hold p99:10ms; this run's rate is {offered}"
    )]
    WithoutSearch { flag: &'static str, offered: String },
    #[error("--{flag} has no effect with the key distribution {distributor:?}")]
    WithoutKeys {
        flag: &'static str,
        distributor: KeyDistributor,
    },
    #[error("{setting} cannot be used with group.protocol={}", protocol.name())]
    OtherGroupProtocol {
        setting: &'static str,
        protocol: crate::load::consumer::group::GroupProtocol,
    },
    #[error("--{flag} has no effect {reason}")]
    WithoutEffect {
        flag: &'static str,
        reason: &'static str,
    },
    #[error("a backlog needs consumers to drain it; set --consumers")]
    BacklogWithoutConsumers,
    #[error("an end-to-end limit in --hold needs consumers; set --consumers")]
    HoldWithoutConsumers,
    #[error("a backlog needs a fixed rate, not a search; set --rate")]
    BacklogWithSearch,
    #[error("--producers 0 reads an existing topic; set --topic")]
    ReadsWithoutTopic,
    #[error("--producers 0 needs replay consumers; set --replay-consumers")]
    ReadsWithoutConsumers,
    #[error("--backlog-drain-ratio must be from 0 to 1, not {0}")]
    BacklogDrainRatio(f64),
    #[error("--zipf-exponent must be greater than 0 and at most {ZIPF_EXPONENT_MAX}, not {0}")]
    ZipfExponent(f64),
    #[error("the broker address '{0}' is not HOST:PORT")]
    Bootstrap(String),
    #[error("the worker address '{0}' is not HOST:PORT")]
    Worker(String),
    #[error("worker {0} is listed twice")]
    WorkerTwice(String),
    #[error(
        "each worker needs a producer, but the run has {workers} workers and {}; increase --producers", counted(.producers, "producer"))]
    MoreWorkersThanProducers { workers: usize, producers: u64 },
    #[error("--random-bytes-ratio must be from 0 to 1, not {0}")]
    RandomBytesRatio(f64),
    #[error("--{flag} cannot be used with a load file, or a workload that has classes")]
    NotWithClasses { flag: &'static str },
    #[error("the producerConfig of '{class}' has {name}, which the load does not apply")]
    ClassProperty { class: String, name: String },
    #[error(
        "a load file or a workload with classes needs --bootstrap, so that it cannot reach a production cluster by default"
    )]
    ClassesNeedBootstrap,
    #[error(
        "a latency limit in --fail-on needs a fixed --rate, because the rate max hides queueing delay"
    )]
    LatencyBoundInClosedLoop,
}
