//! An entry of a journal block. `block` has its format.

use corelog_base::model::{FilePosition, Offset, TopicPartition};

/// The size of an append entry, excluding the appended bytes.
pub const ENTRY_HEAD_BYTES: usize = 41;

/// One entry of a journal block. The type `B` holds the appended bytes, or says where they are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Entry<B> {
    Append {
        partition: TopicPartition,
        segment: Offset,
        position: FilePosition,
        bytes: B,
    },
    /// Cancels all earlier journal entries of the partition, so that they are not replayed.
    Revoke(TopicPartition),
}

impl<B> Entry<B> {
    pub(super) fn with_bytes<C>(self, convert: impl FnOnce(B) -> C) -> Entry<C> {
        match self {
            Self::Append {
                partition,
                segment,
                position,
                bytes,
            } => Entry::Append {
                partition,
                segment,
                position,
                bytes: convert(bytes),
            },
            Self::Revoke(partition) => Entry::Revoke(partition),
        }
    }
}
