//! The released paths below `corelog::metrics`.

pub use corelog_base::metrics::{
    ApiFigures, BudgetPart, Counter, Deletion, DirectoryFigures, DirectorySpace, Gauge,
    GroupSample, LOG_LINES_DROPPED, LOG_LINES_SUPPRESSED, Latency, LatencyHistogram, LeaderSample,
    LineCount, MetricsRegistry, ReplicaSample, SampleReply, ShardFigures, ShardMetrics,
    ShardSample, Stage, TieredSample, Traffic,
};
