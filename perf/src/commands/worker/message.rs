//! What a coordinator and a worker say to each other.
//!
//! The coordinator greets, the worker answers. Then, for every load step: `Clock` back and forth, `Prepare` and
//! `Ready`, `Begin`, news until `Ended`. A change of any message raises [`PROTOCOL_VERSION`].

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::load::audit::Scan;
use crate::load::crew::{CrewNews, LoadOrder, LoadYield};
use crate::load::ledger_part::LedgerPart;
use crate::load::load_stage::LoadStage;
use crate::probe::cpu::{CpuUse, MachineShare};
use crate::results::report::provenance::{Machine, Tool};

pub const PROTOCOL_VERSION: u32 = 9;

/// Which build this is. Only the same builds work together, for records and figures mean the same only to them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ToolVersion {
    pub version: String,
    pub commit: String,
    pub protocol: u32,
}

impl ToolVersion {
    pub fn this() -> Self {
        let tool = Tool::this();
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

/// The first frame, from the coordinator. Every version can read it and the answer.
#[derive(Debug, Serialize, Deserialize)]
pub struct Greeting {
    pub coordinator: ToolVersion,
    /// Runs of the same group may use the worker at the same time.
    pub group: Option<u64>,
}

/// The second frame, from the worker.
#[derive(Debug, Serialize, Deserialize)]
pub struct GreetingAnswer {
    pub worker: ToolVersion,
    /// What keeps it from taking the coordinator's orders.
    pub refused: Option<String>,
}

/// Where the worker runs; its third frame, once it has accepted.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct WorkerHost {
    pub hostname: String,
    pub machine: Machine,
    /// What its wall clock showed at the zero of its clock.
    pub origin_unix_ns: i64,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum ToWorker {
    Alive,
    /// Asks for the time.
    Clock,
    /// Connects the producers of this load. Records are stamped as if the wall clock had shown `origin_unix_ns`
    /// at the zero of the worker's clock, so that all workers stamp by the coordinator's.
    Prepare {
        order: Box<LoadOrder>,
        origin_unix_ns: i64,
        /// The worker must connect in the same way, with its own credentials.
        security_protocol: String,
    },
    /// The load starts at this instant of the worker's clock.
    Begin {
        start_ns: u64,
    },
    /// The load goes on in another way.
    Enter {
        stage: LoadStage,
    },
    Stop,
    Release,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum FromWorker {
    Alive,
    /// The instant on the worker's clock at which it answered.
    Clock {
        at_ns: u64,
    },
    Ready,
    /// The order cannot be carried out.
    CannotPrepare {
        reason: String,
    },
    News(CrewNews),
    Ledger(LedgerPart),
    Scan(Box<Scan>),
    /// All threads have ended, and all ledgers and scans were sent.
    Ended(Box<Ended>),
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Ended {
    /// Without its ledgers and scans.
    pub load: LoadYield,
    /// None where the process could not be read.
    pub cpu: Option<CpuUse>,
    pub machine: MachineShare,
}
