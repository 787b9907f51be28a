//! Keeps the method names of 0.2.0 working. New code calls the methods that these forward to.

use crate::log::Log;
use crate::reading::byte_run::ByteRun;
use crate::reading::open_files::OpenFiles;
use crate::reading::open_files::SegmentFile;
use crate::reading::read_steps::ReadSteps;
use crate::replicated_run::ReplicatedRun;
use corelog_base::model::FilePosition;
use corelog_base::model::LogMark;
use corelog_base::model::TimestampMs;
use corelog_base::record::header::RecordBatchHeader;
use corelog_io::disk::DiskError;
use corelog_io::disk::OpenMode;
use std::path::Path;

impl Log {
    #[doc(hidden)]
    pub fn append_copied(
        &mut self,
        run: ReplicatedRun,
        now: TimestampMs,
        on_batch: impl FnMut(&RecordBatchHeader, LogMark),
    ) {
        self.append_replicated(run, now, on_batch)
    }
}

impl ByteRun {
    #[doc(hidden)]
    pub fn cut(self, start: FilePosition, end: FilePosition) -> Self {
        self.into_range(start, end)
    }
}

impl OpenFiles {
    #[doc(hidden)]
    pub async fn open_apart(&self, path: &Path, mode: OpenMode) -> Result<SegmentFile, DiskError> {
        self.open_uncached(path, mode).await
    }

    #[doc(hidden)]
    pub fn take_given_up(&self) -> u64 {
        self.take_timeout_count()
    }
}

impl ReadSteps {
    #[doc(hidden)]
    pub fn refill(&mut self) {
        self.next_slice()
    }
}
