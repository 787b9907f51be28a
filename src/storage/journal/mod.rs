//! The journal on disk. The journal is a shard's write-ahead log, in which small appends of all the shard's partitions share one write.
//! Each shard has one circular file, called its ring. One write to a ring is a block, and one pass around the file is a lap.
//!
//! ```text
//! journal.manifest        present while the rings may hold records: their identity and their number
//! __journal/<shard>.ring  a header, then blocks of entries; an entry repeats bytes of a segment, or revokes earlier entries
//! __journal/<shard>.acks  the ack buffer: the same format, for bytes that are acknowledged before they are written (see `ack_buffers`)
//! __journal/<shard>.synced  how far the directory's segments are synced (see `synced_ends`)
//! meta.properties         its first line is the guard, which makes older releases refuse the directory
//! ```
//!
//! The guard is set after the manifest is created and before the first entry is written. It is cleared after all entries are invalidated and
//! before the manifest is removed. So an older release never runs while an entry is valid, and no crash leaves a guard without a manifest.
//!
//! Owns: the formats, the space in a ring, and replay into segment files.
//! Must never know: when a block is written or freed (see the `corelog-writer` crate), or what a batch's records mean.
//! Runs on: blocking threads, except for `block`, `summary`, `recent_summaries` and `ring`, which do no I/O.
//! After a crash: the entries are written into their segments before each partition is recovered. The rings get a new identity once those
//! segments are synced, so a block is never replayed after its log has been appended to again.
//!
//! | Case | Found at start | Result |
//! |---|---|---|
//! | 1 | No manifest and no guard | The journal is empty. The rings are not read. |
//! | 2 | Consecutive blocks from the header's tail | Their entries are replayed. |
//! | 3 | A missing or torn block that no other block reports as written | It was not acknowledged. Later blocks are ignored. |
//! | 4 | A missing block that was written but not synced, after a reboot or a remount | A power loss may drop it. Later blocks are ignored. |
//! | 5 | Any other missing or damaged block | Data loss in that ring. The remaining blocks are replayed. What `salvage` finds in a damaged block is *unverified*. |
//! | 6 | A ring that is missing, has no valid header, or has another identity or size | Data loss in that ring. Its blocks are replayed; without the header they are unverified. |
//! | 7 | A damaged manifest, or a guard without a manifest | Data loss in all rings. Their entries are unverified. |
//! | 8 | A block of an earlier lap or process | It is ignored. |
//! | 9 | An entry before a revoke entry of its partition | It is ignored. |
//! | 10 | An entry below the partition's recovery point | It is ignored: the segment may have been compacted or deleted. |
//! | 11 | An entry whose segment file is missing after a power loss | The file is created. |
//! | 12 | An entry after the end of its segment file | It is ignored, because earlier bytes are missing, unless the ring is damaged and the partition has no other replica. |
//! | 13 | An entry of a partition that this broker no longer has | It is dropped. |
//! | 14 | Entries of a partition that cannot be opened yet | The manifest and the guard keep them, and the broker runs without a journal. |
//! | 15 | A crash during replay | The next start replays the same entries again. |
//! | 16 | A newer format version | The broker does not start. |
//! | 17 | Entries or the synced end of a replica that was removed, whose broker has the partition again | They are invalidated before the new directory is created. |
//! | 18 | A block with one flipped bit | The bit is corrected. If the block was acknowledged, the ring still counts as damaged. |
//! | 19 | An unverified entry | It is replayed only into a partition without other replicas. Like a corrected entry, it never replaces bytes of a segment. |
//! | 20 | An entry that overlaps an earlier one, after a missing block | A revoke entry is lost. The earlier entries are ignored. |
//! | 21 | An ack buffer, on the same boot and mount | As for a ring. Its entries are replayed after the ring's. |
//! | 22 | An ack buffer with fewer blocks than its ring's header reports, on the same boot and mount | Data loss in that buffer. Its entries are unverified. |
//! | 23 | An ack buffer after a reboot or a remount | The consecutive blocks from its header's tail are replayed. Nothing counts as damage. |
//!
//! A file that is missing, outdated, shortened or empty leaves no trace of the offsets that it had. Such a loss is *unbounded*: a partition
//! without another replica then waits for an operator.

pub mod ack_buffers;
pub mod block;
mod continuation;
mod damaged_block;
pub mod entry;
mod files;
pub mod guard;
pub mod manifest;
pub mod overlay;
pub mod prepared_ring;
mod read_bytes;
pub mod recent_summaries;
mod replay;
pub mod ring;
pub mod ring_partitions;
pub mod rings;
mod salvage;
mod scan;
mod slots;
pub mod stored;
pub mod summary;
pub mod synced_ends;
#[cfg(test)]
mod tests;
mod window;

pub use scan::RingDamage;
pub use slots::SlotsError;
