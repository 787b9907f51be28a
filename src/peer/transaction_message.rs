//! The requests and responses about transactions that `shard_call` carries. The rkyv layout of these
//! types is the wire format.

use super::frame::PIECE_BYTES;
use corelog_base::model::{LeaderEpoch, TopicPartition};

/// The most partitions in one request. A transaction with more partitions on one shard sends several requests.
pub const PARTITIONS_PER_REQUEST_MAX: usize = 512;

/// The longest transactional id, which is the longest string that the Kafka protocol allows.
pub const TRANSACTIONAL_ID_BYTES_MAX: usize = i16::MAX as usize;

/// The limit on the summed `size_bytes_max` of one message's items. The rest of the frame is for the message's own fields.
pub const ITEM_BYTES_PER_MESSAGE_MAX: usize = PIECE_BYTES - 64;

/// The most padding that rkyv puts before a string or a list.
pub(crate) const PADDING_BYTES_MAX: usize = 16;

/// Pairs a response with its request. It increases with each request on a connection.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    rkyv::Archive,
    rkyv::Serialize,
    rkyv::Deserialize,
)]
pub struct RequestNumber(pub u64);

#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct Verify {
    /// The partition of `__transaction_state` that holds the transactional id.
    pub coordinator: TopicPartition,
    pub transactional_id: String,
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub partition: TopicPartition,
    /// With `transaction.version` 2, the coordinator adds the partition to the transaction instead of only verifying it.
    pub is_v2: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct WriteMarkers {
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub coordinator_epoch: i32,
    pub is_commit: bool,
    pub is_v2: bool,
    /// The partitions, each with the leader epoch that the coordinator knows.
    pub partitions: Vec<(TopicPartition, LeaderEpoch)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub enum Verification {
    InTransaction,
    NotInTransaction,
    Fenced,
    WrongProducerId,
    Concurrent,
    CoordinatorUnavailable,
    LimitReached,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub enum MarkerResult {
    /// The whole ISR has the marker.
    Replicated,
    /// The marker may or may not be in the log, so the coordinator must send it again.
    Retry,
    /// The partition has seen a later epoch of the producer.
    ProducerFenced,
    /// The partition has a marker of a later coordinator.
    CoordinatorFenced,
}

impl Verify {
    pub(crate) fn is_valid(&self) -> bool {
        self.transactional_id.len() <= TRANSACTIONAL_ID_BYTES_MAX
    }
}

impl WriteMarkers {
    pub(crate) fn is_valid(&self) -> bool {
        self.producer_id >= 0
            && self.producer_epoch >= 0
            && self.partitions.len() <= PARTITIONS_PER_REQUEST_MAX
    }

    pub(crate) fn list_bytes(&self) -> usize {
        self.partitions.len() * size_of::<rkyv::Archived<(TopicPartition, LeaderEpoch)>>()
    }
}

pub(crate) fn result_bytes(results: &[MarkerResult]) -> usize {
    results.len() * size_of::<ArchivedMarkerResult>()
}

/// Removes as many items from the front of `queue` as fit into one message.
pub fn take_message<T>(
    queue: &mut std::collections::VecDeque<(RequestNumber, T)>,
    size_bytes_max: impl Fn(&T) -> usize,
) -> Vec<(RequestNumber, T)> {
    let mut total_bytes = 0;
    let fitting = queue.iter().take_while(|(_, item)| {
        total_bytes += size_bytes_max(item);
        total_bytes <= ITEM_BYTES_PER_MESSAGE_MAX
    });
    let count = fitting.count();
    assert!(count > 0 || queue.is_empty(), "one item fits a message");
    queue.drain(..count).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;
    use crate::refusal::Refusal;
    use crate::shard_call::{Request, Requests, Response, Responses};
    use corelog_base::model::{PartitionIndex, TopicId};
    use corelog_io::archive;

    const PARTITION: TopicPartition = TopicPartition {
        topic: TopicId::ZERO,
        partition: PartitionIndex(0),
    };

    fn verify(id_bytes: usize) -> Request {
        Request::Verify(Verify {
            coordinator: PARTITION,
            transactional_id: "t".repeat(id_bytes),
            producer_id: 1,
            producer_epoch: 2,
            partition: PARTITION,
            is_v2: true,
        })
    }

    fn markers(producer_id: i64, partition_count: usize) -> Request {
        Request::WriteMarkers(WriteMarkers {
            producer_id,
            producer_epoch: 2,
            coordinator_epoch: 3,
            is_commit: true,
            is_v2: false,
            partitions: vec![(PARTITION, LeaderEpoch(4)); partition_count],
        })
    }

    fn message(items: Vec<(RequestNumber, Request)>) -> Requests {
        Requests {
            from_shard: 1,
            connection: 2,
            items,
        }
    }

    #[test]
    fn every_message_fits_a_frame_and_no_item_is_lost() {
        for request in [
            verify(0),
            verify(9),
            verify(TRANSACTIONAL_ID_BYTES_MAX),
            markers(1, 1),
            markers(1, PARTITIONS_PER_REQUEST_MAX),
        ] {
            let count = 2 * PIECE_BYTES / request.size_bytes_max();
            let mut queue = VecDeque::from(vec![(RequestNumber(0), request); count]);
            let mut decoded_count = 0;
            while !queue.is_empty() {
                let items = take_message(&mut queue, Request::size_bytes_max);
                let body = archive::encode(&message(items));
                assert!(body.len() <= PIECE_BYTES);
                decoded_count += Requests::decode(&body).unwrap().items.len();
            }
            assert_eq!(decoded_count, count);
        }
        for result_count in [1, PARTITIONS_PER_REQUEST_MAX] {
            let response = Response::WriteMarkers(vec![MarkerResult::Retry; result_count]);
            let mut queue = VecDeque::from(vec![(RequestNumber(0), response); 4_000]);
            let responses: Responses = take_message(&mut queue, Response::size_bytes_max);
            assert!(archive::encode(&responses).len() <= PIECE_BYTES);
        }
    }

    #[test]
    fn a_request_that_is_out_of_range_is_refused() {
        for request in [
            verify(TRANSACTIONAL_ID_BYTES_MAX + 1),
            markers(1, PARTITIONS_PER_REQUEST_MAX + 1),
            markers(-1, 1),
        ] {
            let body = archive::encode(&message(vec![(RequestNumber(0), request)]));
            assert!(matches!(Requests::decode(&body), Err(Refusal::Body(_))));
        }
    }
}
