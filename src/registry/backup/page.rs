//! A page: one object of the backup, with the records of `_schemas` in a range of offsets.

use std::ops::Range;

use bytes::{Buf, BufMut};

use crate::state::record::Record;
use corelog_base::model::Offset;
use corelog_io::checksum_frame::{ChecksumFrame, FrameDamage};
use corelog_tiering::Damage;

const FRAME: ChecksumFrame = ChecksumFrame {
    magic: *b"CLSB",
    version: 1,
};

/// A page of this size gets no further records. The size is small because each change uploads the whole last page again.
const FULL_BYTES: usize = 256 * 1024;

const RECORD_HEAD_BYTES: usize = 16;
const NULL_LENGTH: u32 = u32::MAX;

/// A page is stored as the body of a [`ChecksumFrame`], in little-endian:
///
/// ```text
/// | start offset i64 | end offset i64 | records ...
/// record: | offset i64 | key length u32 | key | value length u32, or all ones for a tombstone | value |
/// ```
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Page {
    offsets: Range<Offset>,
    records: Vec<(Offset, Record)>,
    size_bytes: usize,
}

impl Page {
    pub(super) fn starting_at(start: Offset) -> Self {
        Self {
            offsets: start..start,
            records: Vec::new(),
            size_bytes: 0,
        }
    }

    pub(super) fn offsets(&self) -> &Range<Offset> {
        &self.offsets
    }

    pub(super) fn records(&self) -> &[(Offset, Record)] {
        &self.records
    }

    pub(super) fn is_full(&self) -> bool {
        self.size_bytes >= FULL_BYTES
    }

    pub(super) fn push(&mut self, offset: Offset, record: Record) {
        self.extend_to(offset.plus(1));
        self.size_bytes +=
            RECORD_HEAD_BYTES + record.key.len() + record.value.as_ref().map_or(0, Vec::len);
        self.records.push((offset, record));
    }

    /// Extends the page's offset range to `end` without adding records. Compaction and transaction markers leave such gaps.
    pub(super) fn extend_to(&mut self, end: Offset) {
        assert!(end >= self.offsets.end, "a page only grows");
        self.offsets.end = end;
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut body = Vec::new();
        body.put_i64_le(self.offsets.start.0);
        body.put_i64_le(self.offsets.end.0);
        for (offset, record) in &self.records {
            body.put_i64_le(offset.0);
            for part in [Some(&record.key[..]), record.value.as_deref()] {
                body.put_u32_le(part.map_or(NULL_LENGTH, |bytes| bytes.len() as u32));
                body.put_slice(part.unwrap_or_default());
            }
        }
        FRAME.wrap(&body)
    }

    /// Decodes a page, and checks that it covers `offsets`, the range in the object's key.
    pub(super) fn decode(object: &[u8], offsets: &Range<Offset>) -> Result<Self, Damage> {
        let body = FRAME.unwrap(object)?;
        let mut body = &body[..];
        if (Offset(body.try_get_i64_le()?)..Offset(body.try_get_i64_le()?)) != *offsets {
            return Err(Damage::OtherObject);
        }
        let mut page = Self::starting_at(offsets.start);
        while !body.is_empty() {
            let offset = Offset(body.try_get_i64_le()?);
            if !(page.offsets.end..offsets.end).contains(&offset) {
                return Err(Damage::Order);
            }
            let key = take_bytes(&mut body)?.ok_or(FrameDamage::Body)?;
            let value = take_bytes(&mut body)?;
            page.push(offset, Record { key, value });
        }
        page.extend_to(offsets.end);
        Ok(page)
    }
}

fn take_bytes(body: &mut &[u8]) -> Result<Option<Vec<u8>>, Damage> {
    let length = body.try_get_u32_le()?;
    if length == NULL_LENGTH {
        return Ok(None);
    }
    let split = body.split_at_checked(length as usize);
    let (bytes, rest) = split.ok_or(FrameDamage::Body)?;
    *body = rest;
    Ok(Some(bytes.to_vec()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_is_decoded_only_if_it_is_intact_and_under_its_own_key() {
        let mut page = Page::starting_at(Offset(3));
        for (offset, value) in [(4, Some(b"v".to_vec())), (5, None), (7, Some(Vec::new()))] {
            let key = b"k".to_vec();
            page.push(Offset(offset), Record { key, value });
        }
        page.extend_to(Offset(9));
        let (object, offsets) = (page.encode(), Offset(3)..Offset(9));
        assert_eq!(Page::decode(&object, &offsets), Ok(page));
        assert!(Page::decode(&object, &(Offset(3)..Offset(10))).is_err());
        for position in 0..object.len() {
            let mut flipped = object.clone();
            flipped[position] ^= 1;
            assert!(Page::decode(&flipped, &offsets).is_err());
            assert!(Page::decode(&object[..position], &offsets).is_err());
        }
    }
}
