//! The write path. A [`Writer`] makes the appends of one shard durable in one log directory. Durable means that a process kill cannot lose them.
//!
//! ```text
//! open      PartitionWriter::open         takes over the writes of a recovered replica
//! append    PartitionWriter::append       writes what was just added to the log in memory
//!           ::make_room, ::has_memory     preallocates space or rolls the segment, and waits for memory
//! sync      PartitionWriter::sync         syncs now, instead of when flush.ms or flush.messages requires it
//!           ::checkpoint, ::roll_if       advances the recovery point; starts a new segment
//! close     PartitionWriter::close        ends all writes, and returns a ClosedPartition
//! truncate  ClosedPartition::truncate     invalidates the partition's journal entries, and then changes its files
//! events    WriteEvents                   on_writing, on_durable, on_failed
//!
//! Writer::start, ::tick and ::maintain drive the background work. ::begin_stop and ::close_journal end it.
//! ```
//!
//! Owns: every write to the end of a log and its timing, the ack buffer (a page-cache file of acknowledged, unwritten bytes), the journal (the
//! shard's write-ahead log), preallocation, checkpoints and the disk scheduler. `writer.rs` lists the parts in reading order.
//! Must never know: the shard, requests, roles, readers, retention or the cluster's metadata.
//! Runs on: the shard's core. The writers of one directory share only its `LogDir`.
//! After a crash: every durable batch remains, except with `write.caching`. After a power loss, every synced batch remains.

mod ack_buffer;
mod ack_laps;
mod activity;
mod append_memory;
mod buffer_flush;
mod buffering;
mod caching;
mod catch_up_slots;
mod checkpoint_queue;
mod checkpoint_turns;
mod checkpointer;
mod client_activity;
mod closed_partition;
mod context;
mod directory;
pub mod disk_guard;
mod disk_limit;
mod disk_scheduler;
mod disk_share;
mod error;
mod events;
mod flusher;
mod journal;
mod last_page;
mod list;
pub mod log_dir;
pub mod open_ring;
mod paid_until;
mod partition;
mod partition_writer;
mod pending_bytes;
mod preallocation;
mod preparer;
mod queue;
mod reclaimer;
mod removals;
mod replica;
mod ring_space;
mod route;
mod schedule;
mod sealer;
mod segment_writer;
pub mod shared_high_watermarks;
mod shared_synced_ends;
mod space_check;
mod sync_interval;
mod synced_ends;
mod syncer;
#[cfg(test)]
mod tests;
mod write_back;
mod writer;
mod zero_fill;

pub use append_memory::AppendPriority;
pub use closed_partition::ClosedPartition;
pub use context::{Buffers, WriterSetup};
pub use directory::{Directory, DirectoryLock};
pub use disk_scheduler::{DiskScheduler, ShardLoad, ThrottleDebt};
pub use error::WriteError;
pub use events::{SyncNeed, WaitingAppend, WaitingAppends, WriteEvents};
pub use paid_until::{Background, ThrottleClaim};
pub use partition::PartitionSetup;
pub use partition_writer::{Appended, PartitionWriter, WriteStatus};
pub use pending_bytes::PendingBytes;
pub use space_check::note_space;
pub use writer::Writer;
