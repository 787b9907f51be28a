//! A new variant must not change the bytes of the messages that older nodes send and read.

use corelog_base::model::{LeaderEpoch, PartitionIndex, TopicId, TopicPartition};
use corelog_io::archive;
use corelog_io::checksum_frame::checksum;
use corelog_peer::shard_call::{Request, Requests, Response, Responses};
use corelog_peer::transaction_message::{
    MarkerResult, RequestNumber, Verification, Verify, WriteMarkers,
};

const PARTITION: TopicPartition = TopicPartition {
    topic: TopicId::ZERO,
    partition: PartitionIndex(3),
};

#[test]
fn messages_about_transactions_have_the_released_bytes() {
    let verify = Verify {
        coordinator: PARTITION,
        transactional_id: "a long transactional id".into(),
        producer_id: 7,
        producer_epoch: 1,
        partition: PARTITION,
        is_v2: true,
    };
    let markers = WriteMarkers {
        producer_id: 7,
        producer_epoch: 1,
        coordinator_epoch: 2,
        is_commit: true,
        is_v2: false,
        partitions: vec![(PARTITION, LeaderEpoch(4))],
    };
    let (from_shard, connection, number) = (1, 2, RequestNumber(9));
    let items = vec![
        (number, Request::Verify(verify)),
        (number, Request::WriteMarkers(markers)),
    ];
    let bytes = archive::encode(&Requests {
        from_shard,
        connection,
        items,
    });
    assert_eq!((bytes.len(), checksum(&[&bytes])), (248, 4_129_752_073));

    let (fenced, results) = (Verification::Fenced, vec![MarkerResult::Retry; 3]);
    let responses: Responses = vec![
        (number, Response::Verify(fenced)),
        (number, Response::WriteMarkers(results)),
    ];
    let bytes = archive::encode(&responses);
    assert_eq!((bytes.len(), checksum(&[&bytes])), (64, 1_306_167_399));
}
