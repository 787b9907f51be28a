//! A small record that is updated in place, also on a full disk. Updates alternate between two slots, so a torn write leaves the previous
//! version intact. Each slot holds a [`NumberedFrame`], and the valid frame with the higher number counts.

use corelog_io::checksum_frame::NumberedFrame;

/// The format version of the manifest, the ring headers and the blocks.
pub const JOURNAL_VERSION: u8 = 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SlotsError {
    #[error("it is damaged")]
    Damaged,
    #[error("it has format version {0}, which needs a newer release")]
    Version(u8),
}

/// Version `generation` of a record: its position in the file, and its bytes.
pub fn encode(generation: u64, body: &[u8], slot_bytes: usize) -> (u64, Vec<u8>) {
    let frame = NumberedFrame {
        version: JOURNAL_VERSION,
        sequence: generation,
        body,
    };
    assert!(frame.size_bytes() <= slot_bytes, "a record fits its slot");
    (generation % 2 * slot_bytes as u64, frame.encode())
}

/// Both slots of a new record.
pub fn encode_first(body: &[u8], slot_bytes: usize) -> Vec<u8> {
    let mut bytes = Vec::new();
    for generation in 0..2 {
        bytes.extend(encode(generation, body, slot_bytes).1);
        bytes.resize((generation as usize + 1) * slot_bytes, 0);
    }
    bytes
}

/// The generation that `encode_first` leaves.
pub const FIRST_GENERATION: u64 = 1;

/// The generation and the body of the newest valid version.
pub fn decode(bytes: &[u8], slot_bytes: usize) -> Result<(u64, &[u8]), SlotsError> {
    let slots = bytes.chunks(slot_bytes).take(2);
    let valid = slots.filter_map(|slot| NumberedFrame::decode(slot).ok());
    match valid.max_by_key(|frame| frame.sequence) {
        Some(frame) if frame.version == JOURNAL_VERSION => Ok((frame.sequence, frame.body)),
        Some(frame) => Err(SlotsError::Version(frame.version)),
        None => Err(SlotsError::Damaged),
    }
}
