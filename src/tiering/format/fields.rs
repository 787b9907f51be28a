//! The field encodings that the formats of all remote objects share. A list is a u32 count and its items, and a text is a list of UTF-8 bytes.

use bytes::{Buf, BufMut, TryGetError};

use corelog_base::model::{FilePosition, LeaderEpoch, Offset};
use corelog_io::checksum_frame::FrameDamage;
use corelog_storage::leader_epochs::LeaderEpochs;

use crate::key::ObjectId;

/// The ways in which a remote object can be damaged, or differ from what its key or its manifest says.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Damage {
    #[error(transparent)]
    Frame(#[from] FrameDamage),
    #[error("it has the content of another object")]
    OtherObject,
    #[error("its offsets or positions are out of order")]
    Order,
    #[error("it ends before byte {expected_bytes}")]
    TooShort { expected_bytes: u64 },
    #[error("the batch at position {position} has a wrong length, offset or CRC")]
    Batch { position: FilePosition },
    #[error("no intact segment ends at offset {end}")]
    Gap { end: Offset },
    #[error("the segments in the store are not the committed ones")]
    OtherSegments,
    #[error("the other objects do not show which of its transactions were aborted")]
    UnknownOutcome,
}

impl From<TryGetError> for Damage {
    fn from(_: TryGetError) -> Self {
        FrameDamage::Body.into()
    }
}

pub(super) const FRAME_HEAD_BYTES: usize = 16;

/// The total length of the checksum frame at the start of `object`: its header, plus the body length that the header declares.
pub(super) fn frame_bytes(object: &[u8]) -> Option<usize> {
    Some(FRAME_HEAD_BYTES + object.get(8..12)?.get_u32_le() as usize)
}

pub(super) fn put_list<T>(body: &mut Vec<u8>, items: &[T], mut put: impl FnMut(&T, &mut Vec<u8>)) {
    body.put_u32_le(u32::try_from(items.len()).expect("lists are far shorter"));
    items.iter().for_each(|item| put(item, body));
}

/// Decodes a list. It allocates only for the items that `body` really has, so a damaged count cannot exhaust the memory.
pub(super) fn take_list<T>(
    body: &mut &[u8],
    mut take: impl FnMut(&mut &[u8]) -> Result<T, Damage>,
) -> Result<Vec<T>, Damage> {
    let count = body.try_get_u32_le()?;
    let mut items = (0..count)
        .map(|_| take(body))
        .collect::<Result<Vec<T>, _>>()?;
    items.shrink_to_fit();
    Ok(items)
}

pub(super) fn put_text(body: &mut Vec<u8>, text: &str) {
    put_list(body, text.as_bytes(), |byte, body| body.push(*byte));
}

pub(super) fn take_text(body: &mut &[u8]) -> Result<String, Damage> {
    let bytes = take_list(body, |body| Ok(body.try_get_u8()?))?;
    String::from_utf8(bytes).map_err(|_| FrameDamage::Body.into())
}

pub(super) fn take_offset(body: &mut &[u8]) -> Result<Offset, Damage> {
    Ok(Offset(body.try_get_i64_le()?))
}

/// `| leader epoch i32 | sequence u64 | nonce u64 |`
pub(crate) fn put_id(body: &mut Vec<u8>, id: ObjectId) {
    body.put_i32_le(id.epoch.0);
    body.put_u64_le(id.sequence);
    body.put_u64_le(id.nonce);
}

pub(crate) fn take_id(body: &mut &[u8]) -> Result<ObjectId, Damage> {
    Ok(ObjectId {
        epoch: LeaderEpoch(body.try_get_i32_le()?),
        sequence: body.try_get_u64_le()?,
        nonce: body.try_get_u64_le()?,
    })
}

/// Checks the id with which every object's body begins.
pub(super) fn expect_id(body: &mut &[u8], id: ObjectId) -> Result<(), Damage> {
    if take_id(body)? == id {
        Ok(())
    } else {
        Err(Damage::OtherObject)
    }
}

/// A list of `| leader epoch i32 | start offset i64 |`
pub(super) fn put_epochs(body: &mut Vec<u8>, epochs: &LeaderEpochs) {
    put_list(body, epochs.entries(), |entry, body| {
        body.put_i32_le(entry.epoch.0);
        body.put_i64_le(entry.start_offset.0);
    });
}

pub(super) fn take_epochs(body: &mut &[u8]) -> Result<LeaderEpochs, Damage> {
    let mut epochs = LeaderEpochs::default();
    let entries = take_list(body, |body| {
        epochs.assign(LeaderEpoch(body.try_get_i32_le()?), take_offset(body)?);
        Ok(())
    })?;
    if entries.len() != epochs.entries().len() {
        return Err(Damage::Order);
    }
    Ok(epochs)
}
