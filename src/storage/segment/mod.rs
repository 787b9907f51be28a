//! Manages the segment files of a log: the active segment and the sealed segments.
//!
//! Owns: deciding when a segment is full, rolling to the next segment, exact segment lengths, and file names.
//! Must never know: who appends, or the contents of a record.
//! Runs on: the core that owns the partition. Path-based file operations run on that core's blocking threads.
//! After a crash: a sealed segment is complete. The active segment is scanned from the recovery point.

pub(super) mod abandoned_segments;
pub mod active_segment;
pub mod next_segment;
pub mod sealed_segment;
pub mod sealed_segments;
pub mod segment_key;
pub mod segment_name;
pub mod segment_table;
pub mod segment_times;
pub mod segment_walk;
pub mod space;
