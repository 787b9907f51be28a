//! Sequential O_DIRECT transfers with several operations in flight: through io_uring, or on threads where that is denied.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, OnceLock};
use std::thread;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use super::disk::DiskError;
use super::ring::{self, AlignedBuffer};
use crate::probe::histogram::LatencyHistogram;

/// How a measurement keeps several operations in flight.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Method {
    #[default]
    IoUring,
    /// One thread for each operation, as in a broker with `io.backend=epoll`.
    Threads,
}

impl Method {
    pub fn of_this_process() -> Self {
        static METHOD: OnceLock<Method> = OnceLock::new();
        *METHOD.get_or_init(|| {
            if ring::is_available() {
                Self::IoUring
            } else {
                Self::Threads
            }
        })
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::IoUring => "io_uring",
            Self::Threads => "threads",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    Read,
    Write,
}

pub struct Transferred {
    pub bytes: u64,
    pub elapsed: Duration,
    pub latency: LatencyHistogram,
}

/// When `transfer` stops.
#[derive(Clone, Copy, Debug)]
pub enum Until {
    EndOfFile,
    /// Stops after this time. A transfer that reaches the end of the file sooner wraps around to the file's start.
    Elapsed(Duration),
    /// Stops at the end of the file or after this time, whichever comes first.
    EndOfFileOr(Duration),
}

/// Reads or writes the file sequentially from its start, in blocks of `block_bytes`, with up to `depth` operations in flight.
pub fn transfer(
    file: &File,
    file_bytes: u64,
    block_bytes: usize,
    depth: usize,
    direction: Direction,
    until: Until,
) -> Result<Transferred, DiskError> {
    let block_count = file_bytes / block_bytes as u64;
    let (block_limit, how_long) = match until {
        Until::EndOfFile => (block_count, Duration::MAX),
        Until::Elapsed(how_long) => (u64::MAX, how_long),
        Until::EndOfFileOr(how_long) => (block_count, how_long),
    };
    let plan = Plan {
        block_bytes,
        depth,
        direction,
        block_count,
        block_limit,
        how_long,
    };
    match Method::of_this_process() {
        Method::IoUring => ring::transfer(file, plan),
        Method::Threads => on_threads(file, plan),
    }
}

#[derive(Clone, Copy)]
pub(super) struct Plan {
    pub block_bytes: usize,
    pub depth: usize,
    pub direction: Direction,
    block_count: u64,
    block_limit: u64,
    how_long: Duration,
}

impl Plan {
    /// The file position of the transfer's nth block, or `None` if the transfer is over.
    pub fn position_of(&self, block: u64, begin: Instant) -> Option<u64> {
        // Transfer at least one block, even if this thread was scheduled late, so that there is a rate.
        let continues = block < self.block_limit && (block == 0 || begin.elapsed() < self.how_long);
        continues.then(|| block % self.block_count * self.block_bytes as u64)
    }
}

fn on_threads(file: &File, plan: Plan) -> Result<Transferred, DiskError> {
    let mut buffers: Vec<_> = (0..plan.depth)
        .map(|_| AlignedBuffer::filled(plan.block_bytes))
        .collect();
    let (next_block, bytes) = (AtomicU64::new(0), AtomicU64::new(0));
    let (latency, mut failure) = (Mutex::new(LatencyHistogram::new()), OnceLock::new());
    let begin = Instant::now();
    let work = |buffer: &mut [u8]| {
        while failure.get().is_none()
            && let Some(position) =
                plan.position_of(next_block.fetch_add(1, Ordering::Relaxed), begin)
        {
            let started = Instant::now();
            if let Err(error) = transfer_block(file, plan.direction, buffer, position) {
                let _the_first_counts = failure.set(error);
            }
            let took_ns = started.elapsed().as_nanos() as u64;
            latency.lock().expect("no thread panics").record_ns(took_ns);
            bytes.fetch_add(buffer.len() as u64, Ordering::Relaxed);
        }
    };
    thread::scope(|scope| {
        for buffer in buffers.iter_mut().map(|buffer| &mut **buffer) {
            if let Err(error) = thread::Builder::new().spawn_scoped(scope, || work(buffer)) {
                let _the_first_counts = failure.set(DiskError::Transfer(error));
            }
        }
    });
    let transferred = Transferred {
        bytes: bytes.into_inner(),
        elapsed: begin.elapsed(),
        latency: latency.into_inner().expect("no thread panics"),
    };
    failure.take().map_or(Ok(transferred), Err)
}

fn transfer_block(
    file: &File,
    direction: Direction,
    buffer: &mut [u8],
    position: u64,
) -> Result<(), DiskError> {
    let done = match direction {
        Direction::Write => file.write_at(buffer, position),
        Direction::Read => file.read_at(buffer, position),
    };
    match done.map_err(DiskError::Transfer)? {
        done_bytes if done_bytes == buffer.len() => Ok(()),
        done_bytes => Err(DiskError::Short {
            wanted_bytes: buffer.len(),
            done_bytes,
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::super::scratch_file::ScratchFile;
    use super::*;

    #[test]
    fn threads_transfer_each_block_once_and_report_a_short_read() {
        let scratch = ScratchFile::create(&std::env::temp_dir(), "threads").unwrap();
        let run = |direction, block_count| {
            let plan = Plan {
                block_bytes: 8192,
                depth: 4,
                direction,
                block_count,
                block_limit: block_count,
                how_long: Duration::MAX,
            };
            on_threads(scratch.file(), plan).map(|done| done.bytes)
        };
        assert_eq!(run(Direction::Write, 50).unwrap(), 50 * 8192);
        assert_eq!(run(Direction::Read, 50).unwrap(), 50 * 8192);
        assert!(matches!(
            run(Direction::Read, 51),
            Err(DiskError::Short { done_bytes: 0, .. })
        ));
    }
}
