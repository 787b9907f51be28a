//! Encodes and finds the frames of the metadata log. Each batch is stored as one [`NumberedFrame`]. Sequence numbers start at 1 in each
//! directory.

use corelog_io::checksum_frame::{BrokenFrame, NumberedFrame};

/// A frame of this version holds a `Save`. Frames of versions 1 and 2 predate Raft and hold records in the layout of the same version.
pub(super) const FRAME_VERSION: u8 = 3;

/// The frame version that a node writes once it has had several log directories. The content is the same as in `FRAME_VERSION`. The new number
/// only makes releases that support a single directory refuse the metadata log.
pub(super) const SEVERAL_DIRECTORIES_VERSION: u8 = 4;

/// Why the bytes at a position are not a valid frame.
#[derive(Debug, thiserror::Error)]
pub enum FrameDefect {
    #[error(transparent)]
    Broken(#[from] BrokenFrame),
    #[error("its sequence number is {found}, expected {expected}")]
    Sequence { expected: u64, found: u64 },
}

pub(super) fn encode(version: u8, sequence: u64, body: &[u8]) -> Vec<u8> {
    NumberedFrame {
        version,
        sequence,
        body,
    }
    .encode()
}

/// Returns the position of the first complete, valid frame after byte 0 whose sequence number is at least `sequence_min`.
pub(super) fn find_later_frame(bytes: &[u8], sequence_min: u64) -> Option<usize> {
    let plausible = sequence_min..sequence_min.saturating_add(u64::from(u16::MAX));
    (1..bytes.len()).find(|&position| {
        let candidate = &bytes[position..];
        // Check the sequence number first. That rules out nearly every position without computing a checksum.
        NumberedFrame::claimed_sequence(candidate).is_some_and(|it| plausible.contains(&it))
            && NumberedFrame::decode(candidate).is_ok()
    })
}
