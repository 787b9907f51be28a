//! Compacts a log: keeps the latest record of each key in the sealed segments.
//!
//! Owns: choosing the segments that are worth cleaning, the map from keys to offsets, filtering batches, writing the cleaned files and
//! swapping them in for the old files.
//! Must never know: the log's readers, topics, or when a log is scheduled for cleaning. The shard sets the speed and decides whether
//! cleaning continues.
//! Runs on: the core that owns the partition, in the low-priority queue. Path-based file operations run on that core's blocking threads.
//! After a crash: each group of segments is either the old version or the cleaned version (see `swap`). Cleaning resumes from the last
//! `cleaner.checkpoint`.
//!
//! ```text
//! log start        first dirty offset            first uncleanable offset
//! | cleaned before | the keys here go into the map | too young, or active |
//! | <------------- rewritten, group by group ----> |
//! ```
//!
//! The rules:
//! - A record is kept unless the cleaner has seen a later record with the same key. A tombstone is kept until its delete horizon has passed
//!   (KIP-534).
//! - Offsets never change. A batch keeps its base offset and its last offset, whichever records are removed.
//! - The batch that holds a producer's last sequence number is kept, even if it becomes empty.
//! - The last batch of each group of merged segments is kept in the same way. A cleaned segment therefore still ends where the next segment
//!   starts, and recovery can distinguish a compaction gap from lost data.
//! - The last batch that consumers can read is never emptied (see `pass`).
//! - If the first batch of a leader epoch is removed, an empty batch replaces it, so that recovery can rebuild `leader-epoch-checkpoint` exactly.
//! - Tombstones and markers are removed only below the offset that the shard allows (see `pass`).
//! - Compaction stops at the last stable offset. The records of aborted transactions are removed, and their keys replace nothing.
//! - A marker is kept until no batch of its transaction remains and its delete horizon has passed (see `transaction_filter`).
//! - A batch whose records cannot be parsed is kept unchanged.

pub mod batch_filter;
pub mod checkpoint;
pub mod cleaned_file;
pub mod cleaning;
pub mod dirtiness;
pub mod error;
pub mod offset_map;
pub mod pass;
pub mod segment_group;
pub mod segment_source;
pub mod swap;
pub mod transaction_filter;
