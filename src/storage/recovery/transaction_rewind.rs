//! Reads a log's transactions again, for a truncation that removes committed markers. Only an unclean election or a repair does that.

use std::path::Path;

use crate::io::file_error::FileError;
use crate::io::fs::File;
use crate::model::{FilePosition, Offset};
use crate::storage::directory::partition_files::PartitionFiles;
use crate::storage::recovery::truncation::{header_at, log_path};
use crate::storage::transactions::marker_reader::MarkerReader;
use crate::storage::transactions::transaction_state::TransactionState;

pub(super) struct Rewound {
    /// The log is to end here: at the offset that was asked for, or at the start of a segment.
    pub end: Offset,
    pub state: TransactionState,
}

/// The state of the batches below `to`. Reads every header from the start of the log, and blocks.
///
/// In a compacted log the leader may have dropped the marker of a transaction that the truncation reopens. So that log ends at the last
/// segment boundary at which no transaction is open, and the replica fetches the rest again.
pub(super) fn rewind(
    dir: &Path,
    files: &PartitionFiles,
    to: Offset,
    is_compacted: bool,
) -> Result<Rewound, FileError> {
    let mut state = TransactionState::default();
    let mut last_quiet = None;
    for (&segment, &size_bytes) in files.segments.range(..=to) {
        if state.open_transactions().len() == 0 {
            last_quiet = Some(segment);
        }
        let path = log_path(dir, segment);
        let file = File::open(&path).map_err(FileError::of("open", &path))?;
        let mut markers = MarkerReader::new(segment, path.clone());
        let (mut position, mut next_offset) = (FilePosition::ZERO, segment);
        while let Some(header) = header_at(&file, &path, position)?
            && header.base_offset >= next_offset
            && header.last_offset_delta >= 0
            && header.next_offset() <= to
            && position.0 + header.size_bytes() as u64 <= size_bytes
        {
            markers.replay(&header, position, &mut state)?;
            position = position.plus(header.size_bytes() as u64);
            next_offset = header.next_offset();
        }
    }
    match last_quiet {
        Some(end) if is_compacted && state.open_transactions().len() > 0 => {
            rewind(dir, files, end, false)
        }
        _ => Ok(Rewound { end: to, state }),
    }
}
