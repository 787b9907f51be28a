//! A sustained sequential write to fresh space, which is how a log uses a disk.
//!
//! Short overwrites of a prepared file can be several times faster: caches below the file system absorb them, and nothing is allocated.

use std::fs::File;
use std::path::Path;
use std::time::{Duration, Instant};

use serde::Serialize;

use super::disk::DiskError;
use super::ring::{Direction, Until, transfer};
use super::scratch_file::ScratchFile;

const BLOCK_BYTES: usize = 512 * 1024;
const DEPTH: usize = 4;
const FILE_BYTES_MAX: u64 = 8 << 30;

#[derive(Clone, Debug, Serialize)]
pub struct SustainedWrite {
    pub block_bytes: usize,
    pub depth: usize,
    pub bytes: u64,
    /// Includes the final fdatasync.
    pub seconds: f64,
    pub mb_per_s: f64,
}

impl SustainedWrite {
    /// Writes each block of a new file once, for `duration` or until the file reaches its size limit.
    pub fn measure(directory: &Path, duration: Duration) -> Result<Self, DiskError> {
        let scratch = ScratchFile::create(directory, "sustained")?;
        let file = scratch.file();
        let space = rustix::fs::fstatvfs(file).map_err(std::io::Error::from);
        let space = space.map_err(scratch.io("statvfs"))?;
        let file_bytes = file_bytes(space.f_bavail.saturating_mul(space.f_frsize));
        // File systems serialize direct writes that extend a file, so the length is set first.
        file.set_len(file_bytes).map_err(scratch.io("ftruncate"))?;
        let begin = Instant::now();
        let until = Until::EndOfFileOr(duration);
        let bytes = transfer(
            file,
            file_bytes,
            BLOCK_BYTES,
            DEPTH,
            Direction::Write,
            until,
        )?
        .bytes;
        file.sync_data().map_err(scratch.io("fdatasync"))?;
        let seconds = begin.elapsed().as_secs_f64();
        drop(scratch);
        // Commits the deletion now rather than during the next measurement. A failure does not affect this result.
        let _ = File::open(directory).and_then(|directory| directory.sync_all());
        Ok(Self {
            block_bytes: BLOCK_BYTES,
            depth: DEPTH,
            bytes,
            seconds,
            mb_per_s: bytes as f64 / 1e6 / seconds,
        })
    }
}

/// A broker may be using the same disk, so the file takes at most a quarter of the free space.
fn file_bytes(free_bytes: u64) -> u64 {
    (free_bytes / 4).clamp(BLOCK_BYTES as u64, FILE_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_leaves_most_of_the_free_space_alone() {
        assert_eq!(file_bytes(4 << 30), 1 << 30);
        assert_eq!(file_bytes(u64::MAX), FILE_BYTES_MAX);
    }

    #[test]
    fn no_block_is_written_twice_even_if_time_remains() {
        let directory = tempfile::tempdir().expect("a directory");
        let scratch = ScratchFile::create(directory.path(), "test").expect("a file");
        let file_bytes = 6 * BLOCK_BYTES as u64;
        let until = Until::EndOfFileOr(Duration::from_secs(3600));
        let done = transfer(
            scratch.file(),
            file_bytes,
            BLOCK_BYTES,
            DEPTH,
            Direction::Write,
            until,
        );
        assert_eq!(done.expect("it is written").bytes, file_bytes);
    }
}
