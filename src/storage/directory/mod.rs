//! Manages a partition's directory: its name, the topic that it belongs to, and the files in it.
//!
//! Owns: directory names, `partition.metadata`, and the listing of a log's files.
//! Must never know: the contents of a segment, except that `batch_check` verifies the CRCs of a segment that is being copied.
//! Runs on: blocking threads.
//! After a crash: a directory belongs to the topic whose id it stores. Stray and partly deleted directories are recognized by their names.

pub mod batch_check;
pub mod file_names;
pub mod future_directory;
pub mod move_count;
pub mod partition_dir;
pub mod partition_directory;
pub mod partition_files;
pub mod partition_metadata;
