use std::io;
use std::net::SocketAddr;

use super::message::ToolVersion;
use super::wire::WireError;
use crate::load::ledger_part::DamagedLedger;

/// A worker's failure, as the coordinator (the `corelog-perf run` process) sees it.
#[derive(Debug, thiserror::Error)]
pub enum WorkerError {
    #[error("cannot connect to a worker at {address}: {source}")]
    Connect { address: String, source: io::Error },
    #[error("the server at {address} is not a corelog-perf worker: {source}")]
    NoWorker { address: String, source: WireError },
    #[error(
        "worker {address} runs {theirs}, but the coordinator runs {ours}; both must be the same build"
    )]
    OtherVersion {
        address: String,
        theirs: Box<ToolVersion>,
        ours: Box<ToolVersion>,
    },
    #[error("worker {address} refused the run: {reason}")]
    Refused { address: String, reason: String },
    #[error("worker {address} cannot start the load: {reason}")]
    CannotPrepare { address: String, reason: String },
    #[error("lost worker {address}: {source}")]
    Lost { address: String, source: WireError },
    #[error("worker {address} sent an unexpected message")]
    UnexpectedMessage { address: String },
    #[error("worker {address}: {source}")]
    Ledger {
        address: String,
        source: DamagedLedger,
    },
}

/// Why a worker cannot start.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    #[error("cannot listen on {address}: {source}")]
    Listen {
        address: SocketAddr,
        source: io::Error,
    },
}
