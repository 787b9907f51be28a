//! The Kafka API keys of the requests for which a shard records per-stage metrics.

pub const PRODUCE: i16 = 0;
pub const FETCH: i16 = 1;
