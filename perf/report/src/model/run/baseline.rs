//! What the machine's disk, network and memory do without a broker.

use corelog_perf_engine::baseline::disk::DiskBaseline;
use corelog_perf_engine::baseline::memory::MemoryBaseline;
use corelog_perf_engine::baseline::network::NetworkBaseline;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Baseline {
    pub seconds_each: f64,
    pub disk: DiskOutcome,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub network: Option<NetworkBaseline>,
    pub memory: MemoryBaseline,
    /// The result of producing to the null broker, which discards all records. None if `BaselinePlan::load` was None.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub null_broker: Option<NullLoadOutcome>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NullLoadOutcome {
    Measured(NullLoadBaseline),
    NotMeasured { reason: String },
}

impl Baseline {
    pub fn null_load(&self) -> Option<&NullLoadBaseline> {
        match self.null_broker.as_ref()? {
            NullLoadOutcome::Measured(measured) => Some(measured),
            NullLoadOutcome::NotMeasured { .. } => None,
        }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DiskOutcome {
    Measured(Box<DiskBaseline>),
    NotMeasured { reason: String },
}

impl DiskOutcome {
    pub fn measured(&self) -> Option<&DiskBaseline> {
        match self {
            Self::Measured(disk) => Some(disk),
            Self::NotMeasured { .. } => None,
        }
    }
}

impl Default for DiskOutcome {
    fn default() -> Self {
        Self::NotMeasured {
            reason: "the report has none".to_owned(),
        }
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct NullLoadBaseline {
    pub producers: u32,
    pub seconds: f64,
    /// The rate of acknowledged payload.
    pub mb_per_s: f64,
    /// The CPU cost of this process, excluding the null broker's threads.
    pub client_cpu_s_per_gb: f64,
    pub null_broker_cpu_s_per_gb: f64,
}
