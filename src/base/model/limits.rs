//! Defines the limits that several modules share, and says what happens when each is reached. A limit that only one module uses is defined
//! in that module.

/// Kafka's limit on the length of a topic name. A longer name is rejected with INVALID_TOPIC_EXCEPTION.
pub const TOPIC_NAME_BYTES_MAX: usize = 249;

/// The alignment for O_DIRECT. Every file position, length and buffer address of a segment write is a multiple of this size.
pub const PAGE_BYTES: usize = 4096;

/// The disk sector size. A crash can leave a write partly done, but only in whole sectors.
pub const SECTOR_BYTES: u64 = 512;

/// The size of the largest chunk. A chunk is an aligned buffer in which the newest batches of a log are collected, and from which they are
/// written, cached and sent. When a chunk is full, the log continues in the next chunk.
pub const CHUNK_BYTES_MAX: usize = 512 * 1024;

/// The lower and upper bound on how much memory a background thread pre-faults for future chunks (log write buffers). Within the bounds, it
/// pre-faults as much as chunks have used so far. If it falls behind, the thread that first uses a page takes the page fault.
pub const PREFAULT_BYTES_MIN: usize = 32 * 1024 * 1024;
pub const PREFAULT_BYTES_MAX: usize = 256 * 1024 * 1024;

/// The size of a record batch header, which is the whole fixed part of a batch.
pub const RECORD_BATCH_HEADER_BYTES: usize = 61;

/// The most messages queued from one shard to another. At the limit the sender stops dispatching requests and reading from its connections.
pub const MESH_QUEUE_MESSAGES_MAX: usize = 1024;

/// The most bytes of received but unanswered requests per connection. At the limit the shard stops reading from the connection.
/// A single request may be larger (up to `socket.request.max.bytes`), and is then the only one in flight.
pub const REQUEST_BYTES_IN_FLIGHT_PER_CONNECTION_MAX: usize = 32 * 1024 * 1024;

/// The most bytes of received but unanswered requests per shard. At the limit, a connection with nothing in flight may still receive a
/// request that fits into `RECV_BUF_BYTES_MIN`, and one connection at a time may finish receiving a larger request.
pub const REQUEST_BYTES_IN_FLIGHT_PER_SHARD_MAX: usize = 256 * 1024 * 1024;

/// The most bytes of unsent responses per connection, including the responses that its in-flight requests may produce. At the limit the
/// shard stops dispatching the connection's requests. A single response may be larger, and is then the only one.
pub const REPLY_BYTES_PER_CONNECTION_MAX: usize = 64 * 1024 * 1024;

/// The most bytes of unsent responses per shard. At the limit, requests that can have a large response wait (a fetch, all topics, all
/// offsets of a group), and connections whose clients do not read their responses are closed.
pub const REPLY_BYTES_PER_SHARD_MAX: usize = 256 * 1024 * 1024;

/// The most memory for the fetch sessions of one shard's connections. At the limit, sessions that have long been unused are evicted. If there
/// are none, a new session is declined, and a session that grows is evicted.
pub const FETCH_SESSION_BYTES_PER_SHARD_MAX: usize = 64 * 1024 * 1024;

/// The most partitions per topic. More are rejected with INVALID_PARTITIONS.
pub const PARTITIONS_PER_TOPIC_MAX: i32 = 100_000;

/// The smallest receive buffer. Larger buffers are powers of two.
pub const RECV_BUF_BYTES_MIN: usize = 64 * 1024;

/// The interval at which tasks retry work for which no event signals readiness, such as a send into a full queue.
pub const TICK_MS: u64 = 10;

/// The number of threads that each executor (the event loop of a shard or of the controller) has for blocking calls. Further calls wait in a queue.
pub const BLOCKING_THREADS_PER_EXECUTOR: usize = 2;

/// The memory that the memory budget sets aside for each executor's disk reads that bypass the cache, such as those of compaction.
pub const READ_MEMORY_BYTES_PER_EXECUTOR: usize = 8 * 1024 * 1024;

/// The largest decompressed size of a batch that the broker must decompress. Beyond it, a producer gets MESSAGE_TOO_LARGE and a tool fails.
pub const DECOMPRESSED_BATCH_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The size of the buffer into which a compressed batch is decompressed, piece by piece, while its records are read.
pub const DECOMPRESS_BUFFER_BYTES: usize = 16 * 1024;

/// Decompression work is counted in decompressed bytes, and each read from a decoder counts as at least this many. This minimum covers tiny
/// gzip members or zstd frames, each of which needs its own decoder and so costs several microseconds.
pub const DECOMPRESS_READ_WORK_BYTES: usize = 4 * 1024;

/// A large batch is validated in steps. Each step after the first checksums or decompresses about this many bytes. After each step the task
/// yields if its time slice is over.
pub const CHECK_STEP_BYTES: usize = 64 * 1024;

/// The most large batches that one shard validates concurrently, and also the most concurrent offset lookups by timestamp. The limit bounds
/// memory: each holds a decompression window (the decoder's history buffer), and a lookup also holds its largest record. Further validations
/// and lookups wait. A waiting validation holds only the received bytes.
pub const SLOW_CHECKS_PER_SHARD_MAX: usize = 2;

/// The largest decompressed size of a batch that compaction rewrites, as a multiple of the decompression window size. The limit exists because
/// compaction holds the retained records in memory. A larger batch stays unchanged. With ample memory, no batch exceeds this limit.
pub const CLEANED_BATCH_WINDOWS: usize = 4;

/// The most memory that decompression uses per shard, in decompression windows (a window is a decoder's history buffer).
///
/// Each concurrent validation or lookup (`SLOW_CHECKS_PER_SHARD_MAX`) gets three windows. Two are for the decoder and encoder of a
/// recompression. The third covers the growth of recompressed batches that are not written yet, which totals at most one window.
///
/// One compaction gets a window for its decoder, one for its largest record, and `CLEANED_BATCH_WINDOWS` for the records that it retains.
pub const DECOMPRESS_WINDOWS_PER_SHARD: usize =
    3 * SLOW_CHECKS_PER_SHARD_MAX + 2 + CLEANED_BATCH_WINDOWS;

/// The most partitions in a cluster, over all topics. More are rejected with INVALID_PARTITIONS.
pub const PARTITIONS_PER_CLUSTER_MAX: usize = 100_000;

/// The most open connections to the admin listener. At the limit further connections wait in the kernel's backlog.
pub const ADMIN_CONNECTIONS_MAX: usize = 64;

/// How much disk space is first preallocated beyond a segment's end. Each further preallocation is twice as large.
pub const PREPARE_STEP_BYTES_MIN: u64 = 64 * 1024;

/// The most disk space that is preallocated for a segment at once.
pub const PREPARE_STEP_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// The size of the blocks in which segments are read from disk and cached. If the cache is short of memory, only part of a block is read.
pub const READ_BLOCK_BYTES: usize = 1024 * 1024;

/// The size of each read when recovery scans a segment. A scan needs no other memory.
pub const SCAN_BUFFER_BYTES: usize = 1024 * 1024;

/// The most metadata updates that the slowest shard may have pending. At the limit further changes are merged into one update.
pub const METADATA_UPDATES_IN_FLIGHT_MAX: usize = 32;

/// How long a stopping broker keeps connections open to send pending responses.
pub const DRAIN_MS: u64 = 2_000;

/// The delay before retrying an operation that failed for lack of file descriptors or kernel memory.
pub const SHORTAGE_RETRY_MS: u64 = 100;

/// The most bytes that a tool reads from one index file. No index of a segment below 2 GiB is this large.
pub const INDEX_FILE_BYTES_MAX: u64 = 512 * 1024 * 1024;

/// The most pending member ids per group: ids given to clients that have not rejoined with them yet (KIP-394). At the limit a new
/// member gets GROUP_MAX_SIZE_REACHED.
pub const PENDING_MEMBER_IDS_PER_GROUP_MAX: usize = 10_000;

/// The memory for the groups of one `__consumer_offsets` partition: about 1 KiB per member and 200 bytes per committed offset, plus their
/// metadata. At the limit a request that needs more memory fails (a join with GROUP_MAX_SIZE_REACHED), but existing members continue.
pub const GROUP_BYTES_PER_PARTITION_MAX: usize = 64 * 1024 * 1024;

/// The most nodes (brokers and controllers) in a cluster. A further node is rejected when it asks to join the cluster.
pub const MEMBERS_MAX: usize = 64;
