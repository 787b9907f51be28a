//! One step of the metadata log as it lies in a file: a [`NumberedFrame`]. The first one of a directory has the sequence 1.

use crate::io::checksum_frame::{BrokenFrame, NumberedFrame};

/// A frame of this version holds a `Save`. Those of versions 1 and 2, from before Raft, hold records of that layout version.
pub(super) const FRAME_VERSION: u8 = 3;

/// Why the bytes at some place are no frame.
#[derive(Debug, thiserror::Error)]
pub enum FrameDefect {
    #[error(transparent)]
    Broken(#[from] BrokenFrame),
    #[error("it has number {found} where {expected} belongs")]
    Sequence { expected: u64, found: u64 },
}

pub(super) fn encode(sequence: u64, body: &[u8]) -> Vec<u8> {
    NumberedFrame {
        version: FRAME_VERSION,
        sequence,
        body,
    }
    .encode()
}

/// Where after the start of `bytes` a whole, valid frame with a number of at least `sequence_min` begins, if one does.
pub(super) fn find_behind(bytes: &[u8], sequence_min: u64) -> Option<usize> {
    let plausible = sequence_min..sequence_min.saturating_add(u64::from(u16::MAX));
    (1..bytes.len()).find(|&position| {
        let candidate = &bytes[position..];
        // The number is compared first: nearly every position fails there, before a checksum is computed.
        NumberedFrame::claimed_sequence(candidate).is_some_and(|it| plausible.contains(&it))
            && NumberedFrame::decode(candidate).is_ok()
    })
}
