//! Reads what is left of a damaged manifest. The topic's description and the log start offset cannot be rebuilt from segments or indexes.

use std::ops::Range;

use super::fields::{FRAME_HEAD_BYTES, frame_bytes};
use super::manifest::{FRAME, Manifest};
use crate::key::ObjectId;

/// Where a checksum frame has its CRC-32.
const CRC_BYTES: Range<usize> = 12..FRAME_HEAD_BYTES;

/// The CRC-32 (IEEE) polynomial, with its bits reversed.
const POLYNOMIAL: u32 = 0xedb8_8320;

pub(crate) struct Remains {
    /// The manifest's leading fields. It has no leader epochs, pages or segments.
    pub head: Manifest,
    /// Whether `head` can be trusted: a single wrong byte has been corrected, or the object is only truncated after the head.
    pub is_head_intact: bool,
    crc: u32,
}

impl Remains {
    pub fn of(object: &[u8], id: ObjectId) -> Option<Self> {
        let body = object.get(FRAME_HEAD_BYTES..)?;
        let declared_bytes = frame_bytes(object)?;
        let corrected = [Some(object), object.get(..declared_bytes)]
            .into_iter()
            .flatten()
            .filter_map(correct_one_byte)
            .find(|frame| Manifest::decode(frame, id).is_ok());
        let is_truncated = object.len() < declared_bytes && object[..8] == FRAME.wrap(&[])[..8];
        let mut body = corrected
            .as_ref()
            .map_or(body, |frame| &frame[FRAME_HEAD_BYTES..]);
        Some(Self {
            head: Manifest::take_head(&mut body, id).ok()?,
            is_head_intact: corrected.is_some() || is_truncated,
            crc: crc_of(object),
        })
    }

    /// Whether the CRC stored in the damaged object equals the CRC of `manifest`.
    pub fn matches_checksum(&self, manifest: &Manifest) -> bool {
        crc_of(&manifest.encode()) == self.crc
    }
}

fn crc_of(frame: &[u8]) -> u32 {
    u32::from_le_bytes(frame[CRC_BYTES].try_into().expect("a CRC has four bytes"))
}

/// The original frame, if its body and its CRC together have at most one wrong byte.
///
/// A CRC is linear. So the difference between the stored and the computed CRC is the wrong byte's error, shifted through the bytes after it.
fn correct_one_byte(frame: &[u8]) -> Option<Vec<u8>> {
    let mut body = frame.get(FRAME_HEAD_BYTES..)?.to_vec();
    let mut difference = crc_of(frame) ^ crc_of(&FRAME.wrap(&body));
    if difference
        .to_le_bytes()
        .iter()
        .filter(|byte| **byte != 0)
        .count()
        <= 1
    {
        return Some(FRAME.wrap(&body));
    }
    for position in (0..body.len()).rev() {
        for _ in 0..u8::BITS {
            let carry = difference >> 31;
            difference = ((difference ^ (carry * POLYNOMIAL)) << 1) | carry;
        }
        if let Ok(error) = u8::try_from(difference) {
            body[position] ^= error;
            return Some(FRAME.wrap(&body));
        }
    }
    None
}
