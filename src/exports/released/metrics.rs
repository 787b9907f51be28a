//! The released paths below `corelog::metrics`.

pub use corelog_base::metrics::{
    ApiMetrics as ApiFigures, BudgetPart, Counter, Deletion, DirectoryMetrics as DirectoryFigures,
    DirectorySpace, Gauge, GroupSample, LOG_LINES_DROPPED, LOG_LINES_SUPPRESSED, Latency,
    LatencyHistogram, LeaderSample, LineCount, MetricsRegistry, ReplicaSample, SampleReply,
    ShardMetricValues as ShardFigures, ShardMetrics, ShardSample, Stage, TieredSample, Traffic,
};
