//! How many disk operations a load causes. `src/writer/README.md` describes the writes that are counted here.
//!
//! The result errs on the high side: a busy broker merges the journal writes of several requests.

use crate::demand::Demand;

/// Cloud volumes count a larger read or write as several operations.
const OPERATION_BYTES_MAX: u64 = 256 * 1024;

/// The default of `log.journal.bypass.bytes`: smaller batches are written to the journal first.
const JOURNAL_BYPASS_BYTES: u64 = 24 * 1024;

/// Write operations per second for one replica of every partition, at the peak.
pub fn writes_per_s(demand: &Demand, shards: u64) -> u128 {
    let bytes = u128::from(demand.peak_bytes_per_s());
    let requests = u128::from(demand.peak_requests_per_s());
    let batch_bytes = demand.stored_batch_bytes();
    let batches = bytes.div_ceil(u128::from(batch_bytes));
    // A request writes to the journal of each shard that it reaches. A large batch writes only its last page there.
    let reached_shards = u128::from(shards.min(demand.partitions.value));
    let journal = batches.min(requests * reached_shards);
    if batch_bytes >= JOURNAL_BYPASS_BYTES {
        return journal + batches * u128::from(batch_bytes.div_ceil(OPERATION_BYTES_MAX));
    }
    let write_back = in_large_operations(bytes);
    journal.max(write_back) + write_back
}

/// The operations that transfer `bytes` sequentially.
pub fn in_large_operations(bytes: u128) -> u128 {
    bytes.div_ceil(u128::from(OPERATION_BYTES_MAX))
}
