//! Lets the caller of a recovery postpone, follow and cancel the scans that read a whole log.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use corelog_io::file_error::FileError;

/// A scan of more bytes or more segments is long. Each segment costs three syncs.
const SHORT_BYTES_MAX: u64 = 8 << 30;
pub const SHORT_SEGMENTS_MAX: usize = 256;

const POSTPONED: &str = "yet open";

/// What a recovery does about a long scan. A recovery that fails for either reason leaves the log as a crash at that point would.
#[derive(Clone, Debug)]
pub enum LongScans {
    Run,
    /// Fail with an error for which [`is_postponed`] holds.
    Postpone,
    Watch(Arc<ScanProgress>),
}

/// The progress of the current scan. A salvage scans its log twice.
#[derive(Debug, Default)]
pub struct ScanProgress {
    total_bytes: AtomicU64,
    read_bytes: AtomicU64,
    is_cancelled: AtomicBool,
}

impl ScanProgress {
    pub fn total_bytes(&self) -> u64 {
        self.total_bytes.load(Ordering::Relaxed)
    }

    pub fn remaining_bytes(&self) -> u64 {
        self.total_bytes()
            .saturating_sub(self.read_bytes.load(Ordering::Relaxed))
    }

    /// Makes the recovery fail, at the latest after the segment that it is reading.
    pub fn cancel(&self) {
        self.is_cancelled.store(true, Ordering::Relaxed);
    }

    pub fn is_cancelled(&self) -> bool {
        self.is_cancelled.load(Ordering::Relaxed)
    }
}

impl LongScans {
    /// Announces a scan of segments with these sizes.
    pub(super) fn begin<'a>(
        &self,
        dir: &Path,
        sizes: impl Iterator<Item = &'a u64>,
    ) -> Result<(), FileError> {
        let (count, total_bytes) =
            sizes.fold((0, 0), |(count, sum), bytes| (count + 1, sum + bytes));
        match self {
            Self::Postpone if count > SHORT_SEGMENTS_MAX || total_bytes > SHORT_BYTES_MAX => {
                let why = format!(
                    "its recovery has to read {count} segments, which happens in the background"
                );
                return Err(FileError::of(POSTPONED, dir)(io::Error::other(why)));
            }
            Self::Watch(progress) => {
                progress.total_bytes.store(total_bytes, Ordering::Relaxed);
                progress.read_bytes.store(0, Ordering::Relaxed);
            }
            Self::Run | Self::Postpone => {}
        }
        Ok(())
    }

    pub(super) fn advance(&self, dir: &Path, read_bytes: u64) -> Result<(), FileError> {
        if let Self::Watch(progress) = self {
            progress.read_bytes.fetch_add(read_bytes, Ordering::Relaxed);
            if progress.is_cancelled() {
                return Err(FileError::of("recover", dir)(io::Error::other(
                    "the recovery was cancelled",
                )));
            }
        }
        Ok(())
    }
}

pub fn is_postponed(error: &FileError) -> bool {
    error.operation == POSTPONED
}
