//! One batch of metadata records as it lies in a file: a [`NumberedFrame`] around the archived records. The first batch of a cluster has
//! the sequence 1.

use crate::io::checksum_frame::{BrokenFrame, NumberedFrame};
use crate::metadata::{
    MetadataRecord, RECORD_LAYOUT_VERSION, RecordError, decode_records, encode_records,
};

/// One batch of metadata records, archived. A larger change is refused.
pub const METADATA_BATCH_BYTES_MAX: usize = 64 * 1024 * 1024;

#[derive(Debug)]
pub(super) struct Frame {
    pub sequence: u64,
    pub records: Vec<MetadataRecord>,
    pub size_bytes: usize,
}

/// Why the bytes at some place are no frame.
#[derive(Debug, thiserror::Error)]
pub enum FrameDefect {
    #[error(transparent)]
    Broken(#[from] BrokenFrame),
    #[error("{0}")]
    Records(RecordError),
    #[error("it has number {found} where {expected} belongs")]
    Sequence { expected: u64, found: u64 },
}

#[derive(Debug, thiserror::Error)]
pub enum EncodeError {
    #[error("{0}")]
    Records(RecordError),
    #[error("the change takes {0} bytes; at most {METADATA_BATCH_BYTES_MAX} are stored at once")]
    TooLarge(usize),
}

pub(super) fn encode(
    sequence: u64,
    records: &[MetadataRecord],
    size_max: usize,
) -> Result<Vec<u8>, EncodeError> {
    let payload = encode_records(records).map_err(EncodeError::Records)?;
    if payload.len() > size_max.min(u32::MAX as usize) {
        return Err(EncodeError::TooLarge(payload.len()));
    }
    let frame = NumberedFrame {
        version: RECORD_LAYOUT_VERSION,
        sequence,
        body: &payload,
    };
    Ok(frame.encode())
}

/// The frame at the start of `bytes`, which may continue after it.
pub(super) fn decode(bytes: &[u8]) -> Result<Frame, FrameDefect> {
    let frame = NumberedFrame::decode(bytes)?;
    Ok(Frame {
        sequence: frame.sequence,
        records: decode_records(frame.version, frame.body).map_err(FrameDefect::Records)?,
        size_bytes: frame.size_bytes(),
    })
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

#[cfg(test)]
mod tests {
    use super::*;

    fn encoded(sequence: u64) -> Vec<u8> {
        encode(
            sequence,
            &[MetadataRecord::ClusterFormed { cluster_id: 5 }],
            METADATA_BATCH_BYTES_MAX,
        )
        .unwrap()
    }

    #[test]
    fn a_frame_reads_back_with_bytes_behind_it() {
        let mut bytes = encoded(9);
        let size_bytes = bytes.len();
        bytes.extend_from_slice(b"behind");
        let frame = decode(&bytes).unwrap();
        assert_eq!((frame.sequence, frame.size_bytes), (9, size_bytes));
        assert_eq!(
            frame.records,
            [MetadataRecord::ClusterFormed { cluster_id: 5 }]
        );
    }

    #[test]
    fn every_flipped_bit_and_every_cut_is_found() {
        let bytes = encoded(9);
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(decode(&flipped).is_err(), "bit {bit}");
        }
        for end in 0..bytes.len() {
            assert!(
                matches!(
                    decode(&bytes[..end]),
                    Err(FrameDefect::Broken(BrokenFrame::Short { .. }))
                ),
                "cut at {end}"
            );
        }
        assert!(decode(&[0; 4096]).is_err(), "zeros are no frame");
    }

    #[test]
    fn a_whole_frame_is_found_behind_damage() {
        let mut bytes = vec![0xaa; 33];
        bytes.extend_from_slice(&encoded(9));
        assert_eq!(find_behind(&bytes, 9), Some(33));
        assert_eq!(
            find_behind(&bytes, 10),
            None,
            "an older frame was overtaken"
        );
        assert_eq!(find_behind(&bytes[..bytes.len() - 1], 9), None);
        assert_eq!(find_behind(&[], 1), None);
    }

    #[test]
    fn a_change_has_a_bounded_size() {
        let records = [MetadataRecord::ClusterFormed { cluster_id: 5 }];
        assert!(matches!(
            encode(1, &records, 10),
            Err(EncodeError::TooLarge(_))
        ));
    }
}
