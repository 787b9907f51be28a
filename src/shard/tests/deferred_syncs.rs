use corelog_base::model::NodeId;
use corelog_metadata::Partition;

use super::*;
use crate::test_shard::file_count;

const CONFIGS: &[(&str, &str)] = &[
    ("flush.ms", "600000"),
    ("segment.bytes", "100000000"),
    ("flush.only.replica", "false"),
];

/// Sends more than the rate for deferred syncs, and returns whether the last ack comes after a sync.
async fn syncs_from(log: &Fixture, producer: i64, first_sequence: i32) -> bool {
    let mut offset = 0;
    for sequence in first_sequence..first_sequence + 6 {
        corelog_io::executor::sleep(Duration::from_millis(400)).await;
        let batch = transactional((producer, 0), sequence, b"k", TestShard::LARGE_BYTES);
        offset = log.send_batch(batch).await.unwrap();
    }
    is_synced(log, offset)
}

fn is_synced(log: &Fixture, offset: i64) -> bool {
    let replica = log.partition.replica();
    replica.log().marks().durable_synced().offset > Offset(offset)
}

/// Like `syncs_from`, in the producer's second transaction.
async fn syncs_when_busy(log: &Fixture, producer: i64) -> bool {
    log.send((producer, 0), 0).await.unwrap();
    log.end((producer, 0), Commit).await.unwrap();
    syncs_from(log, producer, 1).await
}

#[test]
fn the_first_transaction_of_a_producer_is_never_deferred() {
    TestShard::run(async |shard| {
        let log = Fixture::new(shard, Classic, CONFIGS).await;
        assert!(!syncs_when_busy(&log, 1).await);
        assert!(syncs_from(&log, 2, 0).await);
    });
}

#[test]
fn a_producer_that_rests_gets_its_batches_synced_and_loses_its_mark() {
    TestShard::run(async |shard| {
        let log = Fixture::new(shard, Classic, CONFIGS).await;
        assert!(!syncs_when_busy(&log, 1).await);
        assert_eq!(file_count(&log.partition, ".loss"), 1);
        log.shard.pass(3).await;
        assert!(is_synced(&log, 7));
        assert_eq!(file_count(&log.partition, ".loss"), 0);
    });
}

#[test]
fn the_batch_that_makes_a_producer_known_is_synced_although_it_has_a_mark() {
    TestShard::run(async |shard| {
        let log = Fixture::new(shard, Classic, CONFIGS).await;
        assert!(!syncs_when_busy(&log, 1).await);
        log.end((2, 0), Abort).await.unwrap();
        for _ in 0..10 {
            log.send((2, 0), 3).await.unwrap_err();
            corelog_io::executor::sleep(Duration::from_millis(400)).await;
        }
        assert_eq!(file_count(&log.partition, "-2.loss"), 1);
        let offset = log.send((2, 0), 0).await.unwrap();
        assert!(is_synced(&log, offset));
    });
}

#[test]
fn a_batch_whose_ack_fails_at_an_election_is_synced_before_the_next_ack() {
    TestShard::run(async |shard| {
        let log = Fixture::new(shard, Classic, CONFIGS).await;
        assert!(!syncs_when_busy(&log, 1).await);
        log.shard.add_silent_follower(&log.partition).await;
        let failed = log.send((1, 0), 7);
        corelog_io::executor::sleep(Duration::from_millis(100)).await;
        log.shard
            .change_partition(&log.partition, |state| {
                (state.isr, state.leader_epoch) = (vec![TestShard::NODE], LeaderEpoch(1));
            })
            .await;
        assert!(matches!(failed.await, Err(PartitionError::NotLeader)));
        let offset = log.send((1, 0), 8).await.unwrap();
        assert!(is_synced(&log, offset - 1));
    });
}

#[test]
fn a_new_leader_syncs_its_deferred_batches_before_it_changes_the_isr() {
    TestShard::run(async |shard| {
        let log = Fixture::new(shard, Classic, CONFIGS).await;
        assert!(!syncs_when_busy(&log, 1).await);
        let id = log.partition.id();
        let mut state = Partition::new(vec![TestShard::NODE, NodeId(2)]);
        (state.isr, state.elr, state.leader_epoch) =
            (vec![TestShard::NODE], vec![NodeId(2)], LeaderEpoch(1));
        log.shard.set_partition(id, &state).await;
        let changes_isr = || {
            let change = log
                .shard
                .parts
                .review
                .lead(&log.partition, &state, &Default::default());
            matches!(
                change,
                Some(corelog_metadata::RequestedChange::ChangeIsr(_))
            )
        };
        assert!(!changes_isr());
        log.shard.pass(1).await;
        assert!(changes_isr());
    });
}
