//! What the batches of one command share while the shard handles them without yielding.

use crate::context::ShardContext;
use corelog_base::model::TimestampMs;
use corelog_io::clock::Monotonic;

/// The most bytes of one produce request that are validated without yielding. Their CRC takes under
/// 1 ms. A batch beyond this limit, or of unknown cost such as a compressed batch, is validated in
/// steps. Later batches of its partition wait for it.
const CHECKED_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Must not be kept across an await, because its times would be outdated.
pub struct AtOnce {
    /// How many more bytes may be validated.
    pub left_bytes: usize,
    pub now: Monotonic,
    pub stamping_time: TimestampMs,
}

impl AtOnce {
    pub fn begin(context: &ShardContext) -> Self {
        Self {
            left_bytes: CHECKED_BYTES_MAX,
            now: context.clock().monotonic(),
            stamping_time: context.stamping_time(),
        }
    }
}
