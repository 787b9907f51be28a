//! Feeds the batches of a segment file to a [`TransactionState`]. A scan yields only batch headers, so this reads each transaction marker's
//! record from the file.

use std::path::PathBuf;

use crate::producers::stored_batches;
use crate::transactions::transaction_state::TransactionState;
use corelog_base::model::{FilePosition, LogMark, Offset, TimestampMs};
use corelog_base::record::RecordBatchHeader;
use corelog_base::record::marker::{self, MARKER_BYTES_MAX};
use corelog_io::bad_sectors;
use corelog_io::file_error::FileError;
use corelog_io::fs::File;

pub struct MarkerReader {
    segment: Offset,
    path: PathBuf,
    /// The segment file. It is opened only when the first transaction marker is found.
    file: Option<File>,
}

impl MarkerReader {
    pub fn new(segment: Offset, path: PathBuf) -> Self {
        Self {
            segment,
            path,
            file: None,
        }
    }

    /// Applies the batch at `position` to `state`. Does blocking I/O if the batch may be a transaction marker.
    pub fn replay(
        &mut self,
        header: &RecordBatchHeader,
        position: FilePosition,
        state: &mut TransactionState,
    ) -> Result<(), FileError> {
        if !marker::may_be_marker(header) {
            let start = LogMark {
                segment: self.segment,
                position,
                offset: header.base_offset,
            };
            state.on_batch(header, start, TimestampMs::NONE);
            return Ok(());
        }
        let path = &self.path;
        let file = match &self.file {
            Some(file) => file,
            None => self
                .file
                .insert(bad_sectors::open(path).map_err(FileError::of("open", path))?),
        };
        let batch = &mut [0; MARKER_BYTES_MAX][..header.size_bytes()];
        file.read_exact_at(batch, position.0)
            .map_err(FileError::of("read", path))?;
        if let Some(marker) = marker::decode(batch) {
            stored_batches::apply_marker(state, &marker, header);
        }
        Ok(())
    }
}
