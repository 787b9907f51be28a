//! Changes the length of a segment whose last page may have a bad sector.

use crate::context::WriterContext;
use crate::partition::OpenPartition;
use corelog_base::model::limits::PAGE_BYTES;
use corelog_base::model::{FilePosition, Offset};
use corelog_io::disk::{DiskError, LogFile};
use corelog_io::os_error::OsErrorKind;
use corelog_storage::log::last_page;

/// A segment whose batches end at `end`. No write to a partial last page may start or be in flight.
pub struct SegmentEnd<'a> {
    pub partition: &'a OpenPartition,
    pub file: &'a LogFile,
    pub base_offset: Offset,
    pub end: FilePosition,
}

impl SegmentEnd<'_> {
    /// Runs `resize`. The kernel reads the last page to zero its rest, which fails at a bad sector.
    /// The page is then written from memory, and `resize` runs again.
    pub async fn resize(
        &self,
        context: &WriterContext,
        resize: impl AsyncFn() -> Result<(), DiskError>,
    ) -> Result<(), DiskError> {
        let error = match resize().await {
            Err(error) if error.kind() == OsErrorKind::Device => error,
            resized => return resized,
        };
        let partial_bytes = self.end.0 as usize % PAGE_BYTES;
        let chunk = match last_page(self.partition.replica().log(), self.base_offset) {
            Some(page) if partial_bytes > 0 && page.len() == partial_bytes => {
                let mut chunk = context.pool().take(PAGE_BYTES);
                chunk.append(page);
                chunk.freeze()
            }
            _ => return Err(error),
        };
        tracing::warn!(%error, "writing a segment's last page again");
        let start = FilePosition(self.end.0 - partial_bytes as u64);
        self.file.write(&chunk, start).await?;
        resize().await
    }
}
