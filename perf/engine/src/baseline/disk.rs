//! Measures the disk under a directory: a sustained write to fresh space, sequential O_DIRECT transfers of a prepared file, and the latency
//! of fdatasync and of small appends.

use std::io;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use super::appends::PacedAppends;
use super::ring::AlignedBuffer;
use super::scratch_file::ScratchFile;
use super::sustained::SustainedWrite;
use super::transfer::{Direction, Method, Until, transfer};
use crate::input::quantity::Bytes;
use crate::probe::histogram::{LatencyHistogram, LatencySummary};

const BLOCK_BYTES: [usize; 3] = [256 * 1024, 512 * 1024, 1024 * 1024];
const DEPTHS: [usize; 3] = [1, 4, 16];

/// The bytes overwritten before each measured fdatasync.
const SYNCED_WRITE_BYTES: usize = 64 * 1024;

#[derive(Debug, thiserror::Error)]
pub enum DiskError {
    #[error("{path}: {source}")]
    File { path: PathBuf, source: io::Error },
    #[error("{path}: {during}: {source}")]
    Io {
        path: PathBuf,
        during: &'static str,
        source: io::Error,
    },
    #[error("io_uring: {0}")]
    Ring(io::Error),
    #[error("a disk transfer failed: {0}")]
    Transfer(io::Error),
    #[error("the disk transferred {done_bytes} of {wanted_bytes} bytes")]
    Short {
        wanted_bytes: usize,
        done_bytes: usize,
    },
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct DiskBaseline {
    pub directory: PathBuf,
    /// False if the file system does not support O_DIRECT. The results then measure the page cache.
    pub o_direct: bool,
    pub method: Method,
    pub file_bytes: u64,
    /// None if the sustained write was disabled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sustained_write: Option<SustainedWrite>,
    /// The rates of short write bursts that overwrite a previously written file.
    pub writes: Vec<TransferRate>,
    pub reads: Vec<TransferRate>,
    /// The latency of the fdatasync alone, each after an overwrite of 64 KiB.
    pub fdatasync: Option<LatencySummary>,
    pub appends: PacedAppends,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TransferRate {
    pub block_bytes: usize,
    pub depth: usize,
    pub mb_per_s: f64,
    pub latency: Option<LatencySummary>,
}

impl DiskBaseline {
    /// The disk's write rate, against which a broker's rate is compared. It is the rate of the long write to fresh space (`sustained_write`)
    /// or, if that test was disabled, the best rate in `writes`.
    pub fn write_mb_per_s(&self) -> f64 {
        match &self.sustained_write {
            Some(sustained) => sustained.mb_per_s,
            None => best(&self.writes),
        }
    }

    pub fn read_mb_per_s(&self) -> f64 {
        best(&self.reads)
    }
}

fn best(rates: &[TransferRate]) -> f64 {
    rates.iter().map(|rate| rate.mb_per_s).fold(0.0, f64::max)
}

/// Runs all disk measurements. The sustained write uses all `directories`, one per disk. The other measurements use only the first.
pub fn measure(
    directories: &[PathBuf],
    file_bytes: Bytes,
    each: Duration,
    sustained: Duration,
    now_measuring: &mut dyn FnMut(&str),
) -> Result<DiskBaseline, DiskError> {
    let directory = &directories[0];
    let largest = BLOCK_BYTES[BLOCK_BYTES.len() - 1] as u64;
    let file_bytes = file_bytes.0.next_multiple_of(largest);
    // Measure the appends before the large test files exist: on a mount with `discard`, deleting those files would delay the appends.
    now_measuring("disk: small appends on a schedule");
    let appends = PacedAppends::measure(directory, each)?;
    // Run the sustained write before the transfer tests, so that its large file is deleted before their large file is created.
    let sustained_write = if sustained.is_zero() {
        None
    } else {
        now_measuring("disk: sustained write to fresh space");
        Some(SustainedWrite::measure(directories, sustained)?)
    };
    let file = ScratchFile::create(directory, "baseline")?;
    now_measuring("disk: preparing a file");
    transfer(
        file.file(),
        file_bytes,
        largest as usize,
        4,
        Direction::Write,
        Until::EndOfFile,
    )?;
    (file.file().sync_all()).map_err(file.io("fsync"))?;
    let mut rates = |direction: Direction, name: &str| {
        let mut rates = Vec::new();
        for depth in DEPTHS {
            for block_bytes in BLOCK_BYTES {
                now_measuring(&format!(
                    "disk: {name} of {} KiB, {depth} at a time",
                    block_bytes / 1024
                ));
                let done = transfer(
                    file.file(),
                    file_bytes,
                    block_bytes,
                    depth,
                    direction,
                    Until::Elapsed(each),
                )?;
                let mb_per_s = done.bytes as f64 / 1e6 / done.elapsed.as_secs_f64();
                rates.push(TransferRate {
                    block_bytes,
                    depth,
                    mb_per_s,
                    latency: done.latency.summary(),
                });
            }
        }
        Ok(rates)
    };
    let writes = rates(Direction::Write, "writes")?;
    let reads = rates(Direction::Read, "reads")?;
    now_measuring("disk: fdatasync");
    let fdatasync = measure_fdatasync(&file, file_bytes, each)?;
    Ok(DiskBaseline {
        directory: directory.to_owned(),
        o_direct: file.is_o_direct(),
        method: Method::of_this_process(),
        file_bytes,
        sustained_write,
        writes,
        reads,
        fdatasync,
        appends,
    })
}

fn measure_fdatasync(
    file: &ScratchFile,
    file_bytes: u64,
    how_long: Duration,
) -> Result<Option<LatencySummary>, DiskError> {
    let buffer = AlignedBuffer::new(SYNCED_WRITE_BYTES);
    let mut latency = LatencyHistogram::new();
    let begin = Instant::now();
    let positions = (0..file_bytes / SYNCED_WRITE_BYTES as u64)
        .cycle()
        .map(|block| block * SYNCED_WRITE_BYTES as u64);
    for position in positions {
        // Take at least one sample, even if this thread was scheduled late.
        if begin.elapsed() >= how_long && !latency.is_empty() {
            break;
        }
        (file.file().write_all_at(&buffer, position)).map_err(file.io("write"))?;
        let sync_begin = Instant::now();
        file.file().sync_data().map_err(file.io("fdatasync"))?;
        latency.record_ns(sync_begin.elapsed().as_nanos() as u64);
    }
    Ok(latency.summary())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn every_transfer_pattern_is_measured_and_the_file_is_deleted() {
        let directory =
            std::env::temp_dir().join(format!("corelog-perf-disk-{}", std::process::id()));
        fs::create_dir_all(&directory).unwrap();
        let disk = measure(
            std::slice::from_ref(&directory),
            Bytes(4 << 20),
            Duration::from_millis(5),
            Duration::from_millis(5),
            &mut |_| (),
        )
        .unwrap();
        assert_eq!((disk.writes.len(), disk.reads.len()), (9, 9));
        assert!(
            disk.writes
                .iter()
                .chain(&disk.reads)
                .all(|rate| rate.mb_per_s > 0.0),
            "{disk:?}"
        );
        assert!(disk.fdatasync.is_some());
        let sustained = disk.sustained_write.as_ref().expect("it was asked for");
        assert!(sustained.bytes > 0);
        assert_eq!(disk.write_mb_per_s(), sustained.mb_per_s);
        assert_eq!(fs::read_dir(&directory).unwrap().count(), 0);
        fs::remove_dir(&directory).unwrap();
    }

    #[test]
    fn a_missing_directory_is_named_in_the_error() {
        let error = measure(
            &[PathBuf::from("/nonexistent")],
            Bytes(1 << 20),
            Duration::ZERO,
            Duration::ZERO,
            &mut |_| (),
        )
        .unwrap_err();
        assert!(error.to_string().contains("/nonexistent"), "{error}");
    }
}
