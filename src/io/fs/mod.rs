//! Blocking calls for small files and directories, with the same names and errors as `std::fs`.
//!
//! Use them on a blocking thread (`io::blocking::run`), during startup or in a tool.

pub mod bad_sectors;
mod directory;
mod file;
mod metadata;

pub use directory::{
    DirEntry, ReadDir, create_dir, create_dir_all, hard_link, is_dir, metadata, read, read_dir,
    remove_dir, remove_dir_all, remove_file, rename, try_exists, try_is_dir,
};
pub use file::{File, OpenOptions};
pub use metadata::Metadata;
