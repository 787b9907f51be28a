//! Joins the pieces in which a batch of dead letters arrives from another broker.

use corelog_peer::shard_call::BatchPiece;

/// The batch that a connection is receiving.
#[derive(Default)]
pub(super) struct BatchAssembly(Vec<u8>);

impl BatchAssembly {
    /// Returns the whole batch if `piece` completes it.
    pub fn add(&mut self, mut piece: Box<BatchPiece>) -> Option<Box<BatchPiece>> {
        if piece.position_bytes as usize != self.0.len() {
            self.0 = Vec::new();
        }
        if piece.position_bytes as usize == self.0.len() {
            self.0.extend_from_slice(&piece.bytes);
        }
        (self.0.len() == piece.total_bytes as usize).then(|| {
            (piece.position_bytes, piece.bytes) = (0, std::mem::take(&mut self.0));
            piece
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::model::{PartitionIndex, TopicId, TopicPartition};

    #[test]
    fn only_consecutive_pieces_from_the_first_make_a_batch() {
        let mut assembly = BatchAssembly::default();
        let mut add = |position_bytes, bytes: &[u8]| {
            let piece = BatchPiece {
                partition: TopicPartition {
                    topic: TopicId::ZERO,
                    partition: PartitionIndex(0),
                },
                position_bytes,
                total_bytes: 6,
                bytes: bytes.into(),
            };
            assembly.add(Box::new(piece)).map(|whole| whole.bytes)
        };
        assert_eq!([add(2, b"xx"), add(4, b"xx")], [None, None]);
        assert_eq!([add(0, b"yy"), add(4, b"yy")], [None, None]);
        assert_eq!([add(0, b"zz"), add(0, b"ab")], [None, None]);
        assert_eq!(
            [add(2, b"cd"), add(4, b"ef")],
            [None, Some(b"abcdef".into())]
        );
        assert_eq!(add(0, b"single"), Some(b"single".into()));
    }
}
