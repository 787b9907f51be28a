//! One shard's memory limits for everything that grows with its load. The memory is divided up once for the whole process.
//! The shards pool their shares for groups, cleaner keys and fetch sessions, so that one job can use all of them.

use corelog_storage::transactions::transaction_state::TRANSACTIONAL_PRODUCERS_MAX;

/// The fewest idempotent producers that a shard has memory for.
const PRODUCER_COUNT_MIN: usize = 10_000;

/// The memory for the state of one idempotent producer, including its share of the hash table's free slots.
pub(crate) const PRODUCER_BYTES: usize = 400;

/// The memory that a partition needs to fence one transactional producer, including its share of the hash table's free slots.
pub(crate) const TRANSACTIONAL_PRODUCER_BYTES: usize = 200;

/// The cap on `CacheLoans::remote_index_bytes`. It holds the indexes of more than 100 remote segments of 1 GiB.
const REMOTE_INDEX_BYTES_MAX: usize = 32 * 1024 * 1024;

/// The cap on `CacheLoans::download_bytes`. It is enough for two consumers that prefetch from the remote store at full speed.
pub(crate) const DOWNLOAD_BYTES_MAX: usize = 256 * 1024 * 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryShare {
    /// Disk reads in flight. At the limit nothing is prefetched.
    pub read_blocks_bytes: usize,
    /// Free chunks (aligned write buffers) that are kept for reuse. The excess returns to the allocator.
    pub free_chunks_bytes: usize,
    /// Appended bytes that are not in their segment files yet. Above half of this limit, the oldest are written. At the limit, acks wait.
    pub write_back_bytes: usize,
    /// Free receive buffers that are kept for reuse.
    pub free_buffers_bytes: usize,
    /// Requests that were received and not yet answered. At the limit connections are not read.
    pub request_bytes: usize,
    /// Replication: batches from leaders that are in flight or not durable yet. At the limit, leaders stop sending.
    pub copy_bytes: usize,
    /// Replies that are not sent yet.
    pub reply_bytes: usize,
    /// Fetch sessions. At the limit consumers send full fetches.
    pub fetch_session_bytes: usize,
    /// Consumer groups and transactional ids. At the limit a request that needs more is refused.
    pub group_bytes: usize,
    /// The memory for decompressing one batch (`DecompressionLimits`). A produced batch that needs more waits for the larger decompression
    /// memory that all shards share, or is rejected.
    pub decompression_window_bytes: usize,
    /// The keys of the log that is being compacted. A log with more keys takes several passes.
    pub cleaner_key_bytes: usize,
}

/// A shard's shares for data that has no memory reserved for it, because it is usually small. When such data grows, the cache shrinks to make room.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CacheLoans {
    /// Cache buffers that stay allocated only because unsent records refer to a part of them. At the limit, reads copy their records instead.
    pub pinned_bytes: usize,
    /// The in-memory indexes of sealed segments. At the limit, the oldest indexes lose some of their entries, and are later dropped.
    pub index_bytes: usize,
    /// The in-memory indexes of active segments. At the limit, they lose some of their entries.
    pub active_index_bytes: usize,
    /// Idempotent producers. At the limit idle ones are forgotten, and then new ones are refused.
    pub producer_count: usize,
    /// Transactional producers. At the limit those that need no fencing any more are forgotten, and then new ones are refused.
    pub transactional_count: usize,
    /// Aborted-transaction indexes. At the limit new transactions are refused.
    pub aborted_bytes: usize,
    /// Cached metadata of the remote store: manifests (segment lists), their pages, and indexes. At the limit the least recently used are dropped.
    pub remote_index_bytes: usize,
    /// Data downloaded from the remote store that no reader has taken yet. At the limit nothing is prefetched, and readers wait in order.
    pub download_bytes: usize,
}

impl CacheLoans {
    /// `cache_bytes` is the shard's share of the cache. `memory.request_bytes` sets a floor, so that a small `log.tail.cache.bytes` on a large
    /// machine does not lower the limits.
    pub fn new(cache_bytes: usize, memory: MemoryShare) -> Self {
        let base_bytes = cache_bytes.max(2 * memory.request_bytes);
        Self {
            pinned_bytes: base_bytes / 4,
            index_bytes: base_bytes / 8,
            active_index_bytes: base_bytes / 8,
            producer_count: (base_bytes / 4 / PRODUCER_BYTES).max(PRODUCER_COUNT_MIN),
            transactional_count: (base_bytes / 8 / TRANSACTIONAL_PRODUCER_BYTES)
                .max(2 * TRANSACTIONAL_PRODUCERS_MAX),
            aborted_bytes: base_bytes / 4,
            remote_index_bytes: (base_bytes / 16).min(REMOTE_INDEX_BYTES_MAX),
            download_bytes: (base_bytes / 4).min(DOWNLOAD_BYTES_MAX),
        }
    }
}
