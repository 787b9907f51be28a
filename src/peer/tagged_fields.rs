//! Optional fields that extend a message without changing its layout. A receiver skips the tags that it does not know, so a new field needs
//! no new cluster level, as long as its absence is harmless.
//!
//! The fields travel in a `Fields` frame before their message. A message without fields has no such frame. Each field is little-endian:
//!
//! ```text
//!  0     2        4
//! | tag | length | value ...
//! ```

use super::refusal::Refusal;
use corelog_base::model::Offset;

/// The tags of the optional fields. A tag's number is never reused for another meaning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tag {
    /// `FollowerStatus::has_consumers`, in a follower's report to its leader.
    HasConsumers = 0,
    /// `FollowerStatus::guard_level` (how full the disk is), in a follower's report to its leader.
    GuardLevel = 1,
    /// See `push_evicted_ends`.
    EvictedEnds = 2,
    /// `WindowDemand::wanted_bytes`, in a leader's message to its follower.
    WindowWanted = 3,
    /// `WindowDemand::used_bytes`, in a leader's message to its follower.
    WindowUsed = 4,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TaggedFields(Vec<u8>);

impl TaggedFields {
    pub fn decode(body: Vec<u8>) -> Result<Self, Refusal> {
        let mut rest = &body[..];
        while !rest.is_empty() {
            take_field(&mut rest).ok_or_else(|| Refusal::body("a tagged field is incomplete"))?;
        }
        Ok(Self(body))
    }

    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Adds a numeric field, without its leading zero bytes. The default value 0 is not sent.
    pub fn push_number(&mut self, tag: Tag, number: u64) {
        let length = (u64::BITS - number.leading_zeros()).div_ceil(8) as u16;
        if length > 0 {
            self.0.extend((tag as u16).to_le_bytes());
            self.0.extend(length.to_le_bytes());
            self.0.extend(&number.to_le_bytes()[..length.into()]);
        }
    }

    /// Reads a numeric field. Returns 0 if the field is absent. Bytes after the eighth are ignored, so that later releases can use them.
    pub fn number(&self, tag: Tag) -> u64 {
        let bytes = self.value(tag).iter().take(size_of::<u64>()).rev();
        bytes.fold(0, |number, byte| number << 8 | u64::from(*byte))
    }

    /// Adds one i64 for each `Compacted` item of a follower's report, in the items' order: the offset below which the follower has deleted that
    /// partition's local segments because the remote store has them (tiered storage).
    pub fn push_evicted_ends(&mut self, ends: &[Offset]) {
        let length =
            u16::try_from(size_of_val(ends)).expect("a report has a limited number of items");
        if length > 0 {
            self.0.extend((Tag::EvictedEnds as u16).to_le_bytes());
            self.0.extend(length.to_le_bytes());
            self.0
                .extend(ends.iter().flat_map(|end| end.0.to_le_bytes()));
        }
    }

    pub fn evicted_ends(&self) -> impl Iterator<Item = Offset> {
        let (ends, _) = self.value(Tag::EvictedEnds).as_chunks();
        ends.iter().map(|end| Offset(i64::from_le_bytes(*end)))
    }

    fn value(&self, tag: Tag) -> &[u8] {
        let mut rest = &self.0[..];
        let found =
            std::iter::from_fn(|| take_field(&mut rest)).find(|field| field.0 == tag as u16);
        found.map_or(&[], |(_, value)| value)
    }
}

fn take_field<'a>(bytes: &mut &'a [u8]) -> Option<(u16, &'a [u8])> {
    let (tag, rest) = bytes.split_first_chunk()?;
    let (length, rest) = rest.split_first_chunk()?;
    let (value, rest) = rest.split_at_checked(u16::from_le_bytes(*length).into())?;
    *bytes = rest;
    Some((u16::from_le_bytes(*tag), value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_tags_are_skipped_and_absent_numbers_are_zero() {
        for number in [0, 1, 255, 256, u64::MAX] {
            let mut fields = TaggedFields(vec![0xff, 0x7f, 3, 0, 1, 0, 1]);
            fields.push_number(Tag::GuardLevel, number);
            let received = TaggedFields::decode(fields.as_bytes().to_vec()).unwrap();
            assert_eq!(received.number(Tag::GuardLevel), number);
            assert_eq!(received.number(Tag::HasConsumers), 0);
        }
    }

    #[test]
    fn an_incomplete_field_is_refused() {
        let mut fields = TaggedFields::default();
        fields.push_number(Tag::GuardLevel, 1 << 20);
        for length in 1..fields.0.len() {
            assert!(TaggedFields::decode(fields.0[..length].to_vec()).is_err());
        }
    }
}
