//! The released paths below `corelog::health`.

pub use corelog_metadata::health::{
    AffectedPartition, ClusterState, ConnectionFlags, DiskState, HealthReport, METADATA_AGE_MAX,
    NEARLY_FULL_RATIO, NodeFault, PartitionState, Problem, ProblemKind, Remedy, StopReport,
    TopicState, Verdict, assess, can_stop, shell_word,
};

pub mod detailed {
    pub use corelog_metadata::health::detailed::{
        AffectedPartition, ClusterState, HealthReport, PartitionState, Problem, ProblemKind,
        StalledUploads, StopReport, TopicState, allow_for_own_fault, assess, assess_with_faults,
        can_stop, can_stop_with_faults,
    };
}
