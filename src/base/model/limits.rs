//! Defines the limits that several modules share, and says what happens when each is reached. A limit that only one module uses is defined
//! in that module.

/// Kafka's bound of a topic name. Longer: INVALID_TOPIC_EXCEPTION.
pub const TOPIC_NAME_BYTES_MAX: usize = 249;

/// O_DIRECT's unit: every file position, length and buffer address of a segment write is a multiple.
pub const PAGE_BYTES: usize = 4096;

/// A crash tears a write only at multiples of this size.
#[doc(hidden)]
pub const SECTOR_BYTES: u64 = 512;

/// The largest chunk: the unit in which the tail of a log is filled, written, cached and sent. A fuller tail
/// goes on in the next chunk.
pub const CHUNK_BYTES_MAX: usize = 512 * 1024;

/// How much memory for chunks is made resident before it is asked for: as much as has been used so far, between these. Beyond it, and
/// where the thread that does it gets no CPU, who uses the memory waits for the kernel to clear it.
pub const TOUCHED_AHEAD_BYTES_MIN: usize = 32 * 1024 * 1024;
pub const TOUCHED_AHEAD_BYTES_MAX: usize = 256 * 1024 * 1024;

/// The largest record batch header, which is also the whole of a batch's fixed part.
pub const RECORD_BATCH_HEADER_BYTES: usize = 61;

/// Messages waiting from one shard to another. At the limit the sender dispatches no request, and stops reading from its connections.
pub const MESH_QUEUE_MESSAGES_MAX: usize = 1024;

/// Bytes of requests of one connection that were received and not yet answered. At the limit the connection is not read.
/// One request may be larger (`socket.request.max.bytes`); it is then alone.
pub const REQUEST_BYTES_IN_FLIGHT_PER_CONNECTION_MAX: usize = 32 * 1024 * 1024;

/// The same over all connections of a shard. At the limit a connection is still read that has nothing under way, as far as its request fits
/// into the smallest buffer; and one at a time of which a part of a larger request has come.
pub const REQUEST_BYTES_IN_FLIGHT_PER_SHARD_MAX: usize = 256 * 1024 * 1024;

/// Bytes of replies to one connection that are not sent yet, or that its requests under way may bring. At the limit no more of its requests
/// are dispatched. One reply may be larger; it is then alone.
pub const REPLY_BYTES_PER_CONNECTION_MAX: usize = 64 * 1024 * 1024;

/// The same over all connections of a shard. At the limit requests wait whose reply can be large (a fetch, all topics, all offsets of a
/// group); connections that do not take their replies are closed.
pub const REPLY_BYTES_PER_SHARD_MAX: usize = 256 * 1024 * 1024;

/// Memory for the fetch sessions of one shard's connections. At the limit stale sessions are evicted. If none is stale, a new session is
/// declined, and a session that grows is evicted.
pub const FETCH_SESSION_BYTES_PER_SHARD_MAX: usize = 64 * 1024 * 1024;

/// The most partitions one topic may have. More: INVALID_PARTITIONS.
pub const PARTITIONS_PER_TOPIC_MAX: i32 = 100_000;

/// Receive buffers come in powers of two from this size on.
pub const RECV_BUF_BYTES_MIN: usize = 64 * 1024;

/// The period of retries that no event triggers, such as a send into a full queue.
pub const TICK_MS: u64 = 10;

/// Threads of one executor for calls that block. Calls beyond these queue.
pub const BLOCKING_THREADS_PER_EXECUTOR: usize = 2;

/// What the memory budget counts for each executor's disk reads outside the cache, such as those of compaction.
pub const READ_MEMORY_BYTES_PER_EXECUTOR: usize = 8 * 1024 * 1024;

/// What one batch may inflate to where the broker must inflate it. More: MESSAGE_TOO_LARGE to a producer, an error in a tool.
pub const INFLATED_BATCH_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The buffer between a codec and who reads the records.
pub const INFLATE_BUFFER_BYTES: usize = 16 * 1024;

/// What a read of inflated data counts as at the least, in bytes that are inflated: each of many small gzip members or zstd frames has a
/// decoder of its own, for some microseconds.
pub const INFLATE_READ_WORK_BYTES: usize = 4 * 1024;

/// A step of a long check of a batch, but for the first, in bytes of a CRC or bytes that are inflated. After each others have their turn, if the time slice is over.
pub const CHECK_STEP_BYTES: usize = 64 * 1024;

/// Checks of one shard under way that take more than their first step, and lookups by time too. Each holds the window of a codec, a lookup
/// also its largest record. At the limit others wait for their turn, a check with nothing but the bytes that came.
pub const SLOW_CHECKS_PER_SHARD_MAX: usize = 2;

/// How many times the window of a codec a batch may inflate to that compaction writes anew, since it holds what it keeps. A batch that
/// inflates to more stays as it is; where memory is plenty none does.
pub const CLEANED_BATCH_WINDOWS: usize = 4;

/// What everything that inflates in one shard holds at the most, in windows: checks and lookups as above, and the one compaction at a time
/// with its window, its largest record and what it keeps. A recompression holds two, its decoder and its encoder; the third windows of
/// the checks cover what recompression has added to batches that are not written yet, which is at most one window in all.
pub const INFLATE_WINDOWS_PER_SHARD: usize =
    3 * SLOW_CHECKS_PER_SHARD_MAX + 2 + CLEANED_BATCH_WINDOWS;

/// Partitions of one cluster, over all topics. More: INVALID_PARTITIONS.
pub const PARTITIONS_PER_CLUSTER_MAX: usize = 100_000;

/// Connections to the admin listener at a time. At the limit it accepts no more; further ones wait in the kernel's backlog.
pub const ADMIN_CONNECTIONS_MAX: usize = 64;

/// The first step of the space prepared ahead of a segment's end; further steps double.
pub const PREPARE_STEP_BYTES_MIN: u64 = 64 * 1024;

/// The largest step of the space prepared ahead.
pub const PREPARE_STEP_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// The unit in which a segment is read from disk.
pub const READ_BLOCK_BYTES: usize = 1024 * 1024;

/// What recovery reads of a segment at a time; also all the memory that a scan takes.
pub const SCAN_BUFFER_BYTES: usize = 1024 * 1024;

/// Updates of the metadata that the slowest shard has yet to apply. At the limit further changes gather into one update.
pub const METADATA_UPDATES_IN_FLIGHT_MAX: usize = 32;

/// How long a stopping broker keeps connections open for answers to leave.
pub const DRAIN_MS: u64 = 2_000;

/// How long a step that failed for a shortage of the system's (descriptors, memory of the kernel) waits before it is tried again.
pub const SHORTAGE_RETRY_MS: u64 = 100;

/// What a tool reads of one index file at most: above what any segment below 2 GiB has.
pub const INDEX_FILE_BYTES_MAX: u64 = 512 * 1024 * 1024;

/// Ids that were given to clients of one group who have not come back with them. At the limit a new one: GROUP_MAX_SIZE_REACHED.
pub const GIVEN_MEMBER_IDS_PER_GROUP_MAX: usize = 10_000;

/// Memory for the groups of one partition of `__consumer_offsets`: about 1 KiB a member and 200 bytes a committed offset, and what they
/// bring. At the limit whoever wants more of it has the same errors; who is there already can go on.
pub const GROUP_BYTES_PER_PARTITION_MAX: usize = 64 * 1024 * 1024;

/// Nodes of one cluster. One more is refused when it asks to join.
pub const MEMBERS_MAX: usize = 64;
