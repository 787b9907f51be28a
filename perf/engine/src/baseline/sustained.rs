//! A sustained sequential write to fresh space, which is how a log uses a disk.
//!
//! Short overwrites of a prepared file can be several times faster: caches below the file system absorb them, and nothing is allocated.

use std::fs::File;
use std::panic::resume_unwind;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use super::disk::DiskError;
use super::scratch_file::ScratchFile;
use super::transfer::{Direction, Until, transfer};
use crate::probe::cpu::device_name;

const BLOCK_BYTES: usize = 512 * 1024;
const DEPTH: usize = 4;
const FILE_BYTES_MAX: u64 = 8 << 30;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SustainedWrite {
    pub block_bytes: usize,
    pub depth: usize,
    pub bytes: u64,
    /// The duration of the write, including the final fdatasync.
    pub seconds: f64,
    pub mb_per_s: f64,
    /// The rate of each disk, or empty if there is only one. `bytes` and `mb_per_s` are the sums over all disks.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub disks: Vec<DiskWrite>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct DiskWrite {
    pub directory: PathBuf,
    pub device: Option<String>,
    pub mb_per_s: f64,
}

impl SustainedWrite {
    /// Writes to all `directories` at once, as a broker does, so that the result reflects any bandwidth limit that their disks share.
    /// `directories` must not be empty.
    pub fn measure(directories: &[PathBuf], duration: Duration) -> Result<Self, DiskError> {
        if let [only] = directories {
            return Self::of_one(only, duration);
        }
        let writes: Vec<Self> = thread::scope(|scope| {
            let threads: Vec<_> = directories
                .iter()
                .map(|directory| scope.spawn(move || Self::of_one(directory, duration)))
                .collect();
            let joined = threads
                .into_iter()
                .map(|thread| thread.join().unwrap_or_else(|panic| resume_unwind(panic)));
            joined.collect::<Result<_, _>>()
        })?;
        let disk = |(directory, write): (&PathBuf, &Self)| DiskWrite {
            directory: directory.clone(),
            device: device_name(directory),
            mb_per_s: write.mb_per_s,
        };
        Ok(Self {
            block_bytes: BLOCK_BYTES,
            depth: DEPTH,
            bytes: writes.iter().map(|write| write.bytes).sum(),
            seconds: writes.iter().map(|write| write.seconds).fold(0.0, f64::max),
            mb_per_s: writes.iter().map(|write| write.mb_per_s).sum(),
            disks: directories.iter().zip(&writes).map(disk).collect(),
        })
    }

    /// Writes each block of a new file once, for `duration` or until the file reaches its size limit.
    fn of_one(directory: &Path, duration: Duration) -> Result<Self, DiskError> {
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
        // Sync the directory, so that the file's deletion does not disturb the next measurement. A failure does not affect this result.
        let _ = File::open(directory).and_then(|directory| directory.sync_all());
        Ok(Self {
            block_bytes: BLOCK_BYTES,
            depth: DEPTH,
            bytes,
            seconds,
            mb_per_s: bytes as f64 / 1e6 / seconds,
            disks: Vec::new(),
        })
    }
}

/// The size limit of the test file: `FILE_BYTES_MAX`, but at most a quarter of the free space, because a broker may be using the same disk.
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
    fn several_disks_have_their_own_rates_and_a_sum_and_one_that_fails_is_named() {
        let temporary = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
        let mut directories = Vec::from_iter(
            temporary
                .iter()
                .map(|directory| directory.path().to_owned()),
        );
        let measure = |directories: &[PathBuf]| {
            SustainedWrite::measure(directories, Duration::from_millis(1))
        };
        let both = measure(&directories).expect("both are written");
        assert!(
            both.disks
                .iter()
                .map(|disk| &disk.directory)
                .eq(&directories)
        );
        assert_eq!(
            both.mb_per_s,
            both.disks[0].mb_per_s + both.disks[1].mb_per_s
        );
        assert!(
            measure(&directories[..1])
                .expect("it is written")
                .disks
                .is_empty()
        );
        directories[1].push("missing");
        assert!(
            measure(&directories)
                .unwrap_err()
                .to_string()
                .contains("missing")
        );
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
