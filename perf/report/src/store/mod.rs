//! Finds and reads the files of reports.

mod archive;
pub mod collection;

pub mod scripts;
pub mod stored;
