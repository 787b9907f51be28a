//! One shard's memory limits for everything that grows with its load. The memory is divided up once for the whole process.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryShare {
    /// Disk reads in flight. At the limit nothing is prefetched.
    pub read_blocks_bytes: usize,
    /// Free chunks that are kept; more goes back to the allocator.
    pub free_chunks_bytes: usize,
    /// Appended bytes that are not in their segments yet. Above half of it, the oldest are written. At the limit, acks wait.
    pub write_back_bytes: usize,
    /// Free receive buffers that are kept.
    pub free_buffers_bytes: usize,
    /// Requests that were received and not yet answered. At the limit connections are not read.
    pub request_bytes: usize,
    /// Batches of leaders that are on their way or not durable yet. At the limit leaders send no more.
    pub copy_bytes: usize,
    /// Replies that are not sent yet.
    pub reply_bytes: usize,
    /// Fetch sessions. At the limit consumers send full fetches.
    pub fetch_session_bytes: usize,
    /// Consumer groups and transactional ids. At the limit a request that needs more is refused.
    pub group_bytes: usize,
    /// What one batch may take while it is inflated (`InflateBounds`); more is refused to a producer.
    pub inflate_window_bytes: usize,
    /// Keys of the log that is being compacted; more keys take several passes.
    pub cleaner_key_bytes: usize,
}
