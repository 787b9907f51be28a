//! Carries batches of dead letters to the leader of their topic. A batch may exceed a peer message,
//! so it travels to another broker in consecutive pieces on one connection.

use super::calls::{Sent, TransactionCalls};
use super::link::Destination;
use corelog_base::model::TopicPartition;
use corelog_coordinator::group::GroupId;
use corelog_peer::shard_call::{
    AppendOutcome, BATCH_PIECE_BYTES_MAX, BatchPiece, Request, Response, SharePartitionId,
};

impl TransactionCalls {
    /// Appends `batch` as a producer with `acks=all` does. Needs `DEAD_LETTERS_LEVEL`.
    pub async fn append_dead_letters(
        &self,
        partition: TopicPartition,
        batch: Vec<u8>,
    ) -> AppendOutcome {
        let Some(to) = Destination::of(partition, &self.context().newest_image()) else {
            return AppendOutcome::Failed("the partition has no leader".into());
        };
        let total_bytes = batch.len() as u32;
        let piece = |position_bytes: usize, bytes| {
            Request::DeadLetters(Box::new(BatchPiece {
                partition,
                position_bytes: position_bytes as u32,
                total_bytes,
                bytes,
            }))
        };
        let mut last = Sent::Failed;
        if to.node == self.context().me() {
            last = self.send(to, partition, piece(0, batch)).await;
        } else {
            // A request for another broker is queued without yielding, so no other batch comes
            // between these pieces.
            for (index, bytes) in batch.chunks(BATCH_PIECE_BYTES_MAX).enumerate() {
                let request = piece(index * BATCH_PIECE_BYTES_MAX, bytes.to_vec());
                last = self.send(to, partition, request).await;
            }
            drop(batch);
        }
        match last.response().await {
            Some(Response::DeadLetters(outcome)) => *outcome,
            _ => AppendOutcome::Failed("the partition's leader has not answered".into()),
        }
    }

    /// Has the partition's leader load the group's state, and so write its dead letters.
    /// Needs `DEAD_LETTERS_LEVEL`.
    pub async fn resume_dead_letters(&self, group: &GroupId, partition: TopicPartition) {
        let group = group.to_string();
        let request = Request::ResumeDeadLetters(Box::new(SharePartitionId { group, partition }));
        let _repeated_later = self.send_to_leader(partition, request).await;
    }
}
