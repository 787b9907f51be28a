//! Rebuilds a log's transaction state for a truncation below the high watermark, which may remove transaction markers. Only an unclean
//! leader election or the repair of a damaged replica truncates that far.

use std::ops::Range;
use std::path::Path;

use crate::directory::partition_files::PartitionFiles;
use crate::local_start::LocalStart;
use crate::recovery::scan::ScanStart;
use crate::recovery::sealed_scan::scan_sealed;
use crate::recovery::truncation_error::TruncationError;
use crate::segment::segment_name::log_path;
use crate::transactions::marker_reader::MarkerReader;
use crate::transactions::transaction_state::TransactionState;
use corelog_base::model::{LeaderEpoch, Offset};

pub(super) struct Rewound {
    /// The new log end offset: the requested offset, or the start of a segment.
    pub end: Offset,
    pub state: TransactionState,
}

/// Rebuilds the transaction state from all batches in `kept`, which begins at the log start offset. Does blocking I/O. Fails at a damaged
/// batch, because a misread producer id would give a transaction the outcome of another transaction.
///
/// In a compacted log, the leader may have removed the marker of a transaction that the truncation reopens. So such a log is truncated
/// further, to the last segment boundary at which no transaction is open, and the replica fetches the rest again.
pub(super) fn rewind(
    dir: &Path,
    files: &PartitionFiles,
    kept: Range<Offset>,
    is_compacted: bool,
) -> Result<Rewound, TruncationError> {
    let first_segment = files.segments.keys().next().copied();
    let mut state = LocalStart::read_intact(dir, files)?
        .filter(|start| Some(start.offset) == first_segment)
        .map(|start| start.producer_state(0).transactions().clone())
        .unwrap_or_default();
    let mut last_quiet = None;
    let mut segments = files.segments.range(..kept.end).peekable();
    while let Some((&segment, _)) = segments.next() {
        if state.open_transactions().len() == 0 {
            last_quiet = Some(segment);
        }
        let end = segments.peek().map_or(kept.end, |(next, _)| **next);
        let path = log_path(dir, segment);
        let (mut markers, mut replayed) = (MarkerReader::new(segment, path.clone()), Ok(()));
        let start = ScanStart::of_segment(segment, LeaderEpoch::UNKNOWN);
        let scanned = scan_sealed(&path, start, end, |header, position| {
            if replayed.is_ok() {
                replayed = markers.replay(header, position, &mut state);
            }
        })?;
        replayed?;
        if scanned.next_offset < end {
            if end > kept.start {
                let from = scanned.next_offset.max(kept.start);
                return Err(TruncationError::Damaged { path, from });
            }
            // Ignore the damage: this segment is below the log start offset, and only awaits its deletion.
            state = TransactionState::default();
        }
    }
    match last_quiet {
        Some(end) if is_compacted && state.open_transactions().len() > 0 => {
            rewind(dir, files, kept.start..end, false)
        }
        _ => Ok(Rewound {
            end: kept.end,
            state,
        }),
    }
}
