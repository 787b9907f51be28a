//! The messages between the coordinator (the `corelog-perf run` process) and a load-generating worker.
//!
//! The coordinator sends a greeting and the worker answers. Each load step then has `Clock` exchanges, `Prepare` and `Ready`, `Begin`, and
//! `News` until `Ended`. Any change to a message must raise [`PROTOCOL_VERSION`].

use std::fmt;

use corelog_report::model::run::Machine;
use serde::{Deserialize, Serialize};

use crate::load::audit::Scan;
use crate::load::ledger_part::LedgerPart;
use crate::load::load_stage::LoadStage;
use crate::load::thread_group::{LoadEvent, LoadOrder, LoadResult};
use crate::probe::cpu::{CpuUse, MachineShare};
use crate::results::provenance::this_tool;

pub const PROTOCOL_VERSION: u32 = 10;

/// Identifies a build. Coordinator and worker must be the same build, so that their records and results have the same meaning.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ToolVersion {
    pub version: String,
    pub commit: String,
    pub protocol: u32,
}

impl ToolVersion {
    pub fn this() -> Self {
        let tool = this_tool();
        Self {
            version: tool.version.to_owned(),
            commit: tool.commit.to_owned(),
            protocol: PROTOCOL_VERSION,
        }
    }
}

impl fmt::Display for ToolVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            version,
            commit,
            protocol,
        } = self;
        write!(f, "corelog-perf {version} ({commit}, protocol {protocol})")
    }
}

/// The first frame, from the coordinator. Every protocol version can parse this frame and `GreetingAnswer`.
#[derive(Debug, Serialize, Deserialize)]
pub struct Greeting {
    pub coordinator: ToolVersion,
    /// An id shared by runs that may use the worker at the same time. It is not a consumer group.
    pub group: Option<u64>,
}

/// The second frame, from the worker.
#[derive(Debug, Serialize, Deserialize)]
pub struct GreetingAnswer {
    pub worker: ToolVersion,
    /// The reason, if the worker rejects the coordinator.
    pub refused: Option<String>,
}

/// Describes the worker's machine. This is the third frame, sent if the worker accepts the coordinator.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct WorkerHost {
    pub hostname: String,
    pub machine: Machine,
    /// The worker's wall-clock time at the origin of its monotonic clock.
    pub origin_unix_ns: i64,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum ToWorker {
    Alive,
    /// Asks for the worker's current time, to measure its clock offset.
    Clock,
    /// The run's payload file follows this frame, as raw bytes. It precedes the first `Prepare`.
    PayloadFile {
        size_bytes: usize,
    },
    /// Connects the producers of this load. The worker stamps records as if its clock had started at `origin_unix_ns`, so that all workers
    /// use the coordinator's wall clock.
    Prepare {
        order: Box<LoadOrder>,
        origin_unix_ns: i64,
        /// The coordinator's `security.protocol`. The worker must connect to the brokers with the same protocol, using its own credentials.
        security_protocol: String,
    },
    /// The load starts at this instant of the worker's clock.
    Begin {
        start_ns: u64,
    },
    /// Switches the load to another stage, such as building or draining a consumer backlog.
    Enter {
        stage: LoadStage,
    },
    Stop,
    Release,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum FromWorker {
    Alive,
    /// The time of this response on the worker's clock.
    Clock {
        at_ns: u64,
    },
    Ready,
    /// The worker cannot set up the load that `Prepare` asked for.
    CannotPrepare {
        reason: String,
    },
    News(LoadEvent),
    Ledger(LedgerPart),
    Scan(Box<Scan>),
    /// All load threads have exited, and all `Ledger` and `Scan` messages were sent.
    Ended(Box<Ended>),
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Ended {
    /// The load's results without the audit data (which records were acknowledged and read). That is sent in `Ledger` and `Scan` messages.
    pub load: LoadResult,
    /// None if the worker could not read its own process statistics.
    pub cpu: Option<CpuUse>,
    pub machine: MachineShare,
}
