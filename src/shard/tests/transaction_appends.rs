use crate::test_shard::{file_count, sequenced};
use corelog_base::metrics::Counter;

use super::*;
use corelog_partition::producer_refusal::ProducerRefusal;

fn refusal<T: std::fmt::Debug>(answer: Result<T, PartitionError>) -> ProducerRefusal {
    match answer {
        Err(PartitionError::Producer(why)) => why,
        other => panic!("{other:?}"),
    }
}

fn is_fenced(answer: Result<i64, PartitionError>) -> bool {
    matches!(refusal(answer), ProducerRefusal::Fenced { .. })
}

#[test]
fn a_producers_batches_wait_for_one_verification_while_others_pass() {
    TestShard::run(async |shard| {
        let log = Fixture::new(shard, Classic, &[]).await;
        let waiting = [0, 1, 2].map(|sequence| log.send((1, 0), sequence));
        let plain = log.shard.produce(&log.partition, 10);
        assert_eq!(plain.await.unwrap(), Offset(0));
        for (answer, offset) in waiting.into_iter().zip(1..) {
            assert_eq!(answer.await.unwrap(), offset);
        }
        assert_eq!(log.send((1, 0), 3).await.unwrap(), 4);
        assert_eq!(log.send((1, 0), 2).await.unwrap(), 3);
        assert_eq!(log.coordinator.asked_count.get(), 1);
        log.end((1, 0), Commit).await.unwrap();
        log.send((1, 0), 4).await.unwrap();
        assert_eq!(log.coordinator.asked_count.get(), 2);
    });
}

#[test]
fn a_marker_or_an_election_during_the_verification_voids_it() {
    TestShard::run(async |shard| {
        let log = Fixture::new(shard, Classic, &[]).await;
        let late = log.send((1, 0), 0);
        executor::sleep(Duration::from_millis(1)).await;
        log.end((1, 0), Abort).await.unwrap();
        assert_eq!(refusal(late.await), ProducerRefusal::NotInTransaction);
        let late = log.send((2, 0), 0);
        executor::sleep(Duration::from_millis(1)).await;
        log.shard.elect(&log.partition, Some(TestShard::NODE)).await;
        assert!(matches!(late.await, Err(PartitionError::NotLeader)));
        assert_eq!(log.partition.replica().log().end().offset, Offset(1));
    });
}

#[test]
fn a_classic_marker_voids_a_v2_verification_of_the_same_producer_only() {
    TestShard::run(async |shard| {
        let mut log = Fixture::new(shard, V2, &[]).await;
        let (late, other) = (log.send((1, 0), 0), log.send((2, 1), 0));
        executor::sleep(Duration::from_millis(1)).await;
        log.end((2, 1), Commit).await.unwrap();
        log.flow = Classic;
        log.end((1, 0), Abort).await.unwrap();
        assert!(matches!(late.await, Err(PartitionError::Unverified(why)) if why.is_retriable()));
        assert_eq!(other.await.unwrap(), 2);
        log.flow = V2;
        assert_eq!(log.send((1, 0), 0).await.unwrap(), 3);
    });
}

#[test]
fn under_v2_the_next_transaction_waits_for_the_marker_of_the_last() {
    TestShard::run(async |shard| {
        let log = Fixture::new(shard, V2, &[]).await;
        log.send((1, 0), 0).await.unwrap();
        let concurrent = [VerifyRefusal::Concurrent; 2];
        log.coordinator.refusals.borrow_mut().extend(concurrent);
        let next = log.send((1, 1), 0);
        executor::sleep(Duration::from_millis(1)).await;
        assert_eq!(log.end((1, 1), Commit).await.unwrap(), 1);
        assert_eq!(next.await.unwrap(), 2);
        assert!(is_fenced(log.send((1, 0), 1).await));
        assert!(is_fenced(log.end((1, 1), Commit).await), "KIP-1228");
        assert_eq!(log.last_stable_offset(), 2);
        let unended = log.send((1, 2), 0).await;
        assert_eq!(refusal(unended), ProducerRefusal::NotInTransaction);
        let unknown = refusal(log.send((2, 0), 3).await);
        assert!(matches!(unknown, ProducerRefusal::OutOfOrder { .. }));
    });
}

#[test]
fn a_batch_cannot_pass_one_whose_verification_has_failed() {
    TestShard::run(async |shard| {
        let log = Fixture::new(shard, Classic, &[]).await;
        log.shard.produce(&log.partition, 10).await.unwrap();
        let unavailable = VerifyRefusal::CoordinatorUnavailable;
        log.coordinator.refusals.borrow_mut().push_back(unavailable);
        for answer in [0, 1].map(|sequence| log.send((1, 0), sequence)) {
            assert!(matches!(answer.await, Err(PartitionError::Unverified(_))));
        }
        let gap = refusal(log.send((1, 0), 2).await);
        assert!(matches!(gap, ProducerRefusal::OutOfOrder { .. }));
        assert_eq!(log.send((1, 0), 0).await.unwrap(), 1);
    });
}

#[test]
fn older_epochs_and_batches_outside_the_transaction_are_refused_also_after_a_restart() {
    TestShard::run(async |shard| {
        let log = Fixture::new(shard, Classic, &[]).await;
        log.end((2, 3), Abort).await.unwrap();
        log.send((1, 0), 0).await.unwrap();
        let log = log.restart().await;
        let plain = log.shard.append(&log.partition, sequenced(1, 10)).await;
        assert_eq!(refusal(plain), ProducerRefusal::PlainInTransaction);
        let batch = transactional((1, 0), 1, b"k", 10);
        let anonymous = log.shard.append(&log.partition, batch).await;
        assert_eq!(refusal(anonymous), ProducerRefusal::NoTransactionalId);
        assert!(is_fenced(log.send((2, 2), 0).await));
        assert!(is_fenced(log.end((2, 2), Commit).await));
        let deposed = refusal(log.end_from((2, 3), Abort, 4).await);
        assert!(matches!(deposed, ProducerRefusal::CoordinatorFenced { .. }));
        log.end((2, 3), Abort).await.unwrap();
        let lookups = &log.shard.parts.lookups;
        let producers = lookups.active_producers(log.partition.id()).unwrap();
        let described = producers.iter().map(|producer| {
            let epochs = (producer.epoch.0, producer.coordinator_epoch.0);
            (epochs, producer.last_sequence.0, producer.transaction_start)
        });
        let expected = [((0, -1), 0, Some(Offset(1))), ((3, 5), -1, None)];
        assert_eq!(described.collect::<Vec<_>>(), expected);
    });
}

#[test]
fn a_producer_does_not_expire_while_its_transaction_is_open() {
    TestShard::run(async |shard| {
        let log = Fixture::new(shard, Classic, &[]).await;
        log.send((1, 0), 0).await.unwrap();
        log.send((2, 0), 0).await.unwrap();
        log.end((2, 0), Commit).await.unwrap();
        let short_expiry = corelog_metadata::MetadataRecord::BrokerSettingsReplaced {
            node_id: None,
            settings: vec![("producer.id.expiration.ms".into(), "1000".into())],
        };
        log.shard.apply(short_expiry).await;
        log.shard.pass(5).await;
        log.shard.parts.retention.expire_all_partitions().await;
        let replica = log.partition.replica();
        let producers = replica.producers().active_producers();
        assert_eq!(producers.len(), 1);
        assert_eq!(producers[0].last_sequence, Sequence(0));
        assert_eq!(producers[0].transaction_start, Some(Offset(0)));
    });
}

#[test]
fn write_caching_never_applies_to_transactional_batches_or_markers() {
    TestShard::run(async |shard| {
        let configs = [("write.caching", "true"), ("flush.ms", "60000")];
        let log = Fixture::new(shard, Classic, &configs).await;
        let has_cached = || {
            let replica = log.partition.replica();
            replica.log().marks().has_cached_writes()
        };
        let written_bytes = || log.shard.metrics.counter(Counter::DiskWriteBytes);
        log.shard.produce(&log.partition, 10).await.unwrap();
        log.shard.pass(1).await;
        log.shard.produce(&log.partition, 10).await.unwrap();
        assert!(has_cached());
        log.send((1, 0), 0).await.unwrap();
        assert!(!has_cached());
        let before = written_bytes();
        log.end((1, 0), Commit).await.unwrap();
        assert!(!has_cached() && written_bytes() > before);
        log.shard.produce(&log.partition, 10).await.unwrap();
        assert!(has_cached());
    });
}

#[test]
fn only_transactional_batches_and_markers_are_synced_before_their_acks() {
    TestShard::run(async |shard| {
        let log = Fixture::new(
            shard,
            Classic,
            &[("flush.ms", "60000"), ("flush.only.replica", "false")],
        )
        .await;
        let synced = || {
            let replica = log.partition.replica();
            replica.log().marks().durable_synced().offset.0
        };
        log.shard.produce(&log.partition, 10).await.unwrap();
        assert_eq!(synced(), 0);
        log.send((1, 0), 0).await.unwrap();
        assert_eq!(synced(), 2);
        log.end((1, 0), Commit).await.unwrap();
        assert_eq!(synced(), 3);
        log.shard.produce(&log.partition, 10).await.unwrap();
        assert_eq!(synced(), 3);
    });
}

#[test]
fn a_transaction_creates_no_file_until_a_checkpoint() {
    TestShard::run(async |shard| {
        let log = Fixture::new(shard, Classic, &[]).await;
        log.shard.produce(&log.partition, 10).await.unwrap();
        let before = file_count(&log.partition, "");
        log.send((1, 0), 0).await.unwrap();
        log.end((1, 0), Abort).await.unwrap();
        assert_eq!(file_count(&log.partition, ""), before);
        let log = log.restart().await;
        assert_eq!(file_count(&log.partition, ".txnindex"), 1);
    });
}
