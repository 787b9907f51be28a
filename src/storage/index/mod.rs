//! Implements the two sparse indexes of each segment: the offset index and the time index.
//!
//! Owns: index entries, index files, and the checks that decide whether an index file can be trusted.
//! Must never know: the batches between two entries.
//! Runs on: the core that owns the partition. That core's blocking threads read and write the files.
//! After a crash: a missing, short or damaged index is rebuilt from the segment.

pub mod index_builder;
pub mod index_check;
pub mod index_files;
pub mod offset_index;
pub mod segment_indexes;
pub mod time_index;
