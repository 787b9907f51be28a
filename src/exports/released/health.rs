//! The released paths below `corelog::health`.

pub use corelog_metadata::health::released_names::{
    AffectedPartition, ClusterState, HealthReport, PartitionState, Problem, ProblemKind,
    StopReport, TopicState, assess, can_stop,
};
pub use corelog_metadata::health::{
    ConnectionFlags, DiskState, METADATA_AGE_MAX, NEARLY_FULL_RATIO, NodeFault, Remedy, Verdict,
    shell_word,
};

pub mod detailed {
    pub use corelog_metadata::health::released_names::detailed::{
        HealthReport, Problem, ProblemKind, StopReport, allow_for_own_fault, assess,
        assess_with_faults, can_stop, can_stop_with_faults,
    };
    pub use corelog_metadata::health::{
        AffectedPartition, ClusterState, PartitionState, StalledUploads, TopicState,
    };
}
