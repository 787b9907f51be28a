use std::sync::Arc;

use crate::command::{ListOffsetsItem, OffsetAt};
use crate::long_poll::LongPoll;
use crate::test_shard::file_count;
use corelog_base::model::{NodeId, TimestampMs};
use corelog_io::atomic_file;
use corelog_storage::replicated_run::ReplicatedRun;
use corelog_storage::verify::verify_partition;

use super::*;

const ALL: usize = 1 << 20;

#[test]
fn an_open_transaction_bounds_fetches_polls_and_offset_lookups() {
    TestShard::run(async |shard| {
        let log = Fixture::new(shard, Classic, &[]).await;
        log.shard.produce(&log.partition, 10).await.unwrap();
        log.shard.pass(1).await;
        let later = OffsetAt::Timestamp(TimestampMs(Clock::system().now().0));
        let poll = |isolation| {
            let (reply, woken) = ReplyTo::outside();
            let poll = Arc::new(LongPoll::new(1, reply));
            let items = vec![log.item(1, isolation)];
            log.shard
                .parts
                .polls
                .await_data(items, Arc::downgrade(&poll));
            (poll, woken)
        };
        let list = async |at, isolation| {
            let item = ListOffsetsItem {
                partition: log.partition.id(),
                current_epoch: LeaderEpoch::UNKNOWN,
                at,
                client: ReadClient::LeaderOnly,
                isolation,
            };
            let found = log.shard.parts.lookups.list_offset(item).await.unwrap();
            found.map(|found| found.offset.0)
        };
        let (committed, uncommitted) = (poll(ReadCommitted), poll(ReadUncommitted));
        log.send((1, 0), 0).await.unwrap();
        log.shard.produce(&log.partition, 10).await.unwrap();
        assert!(uncommitted.1.is_ready() && !committed.1.is_ready());
        assert!(!poll(ReadCommitted).1.is_ready());
        assert_eq!(log.committed(0, ALL).await, [0]);
        assert_eq!(list(OffsetAt::Latest, ReadCommitted).await, Some(1));
        assert_eq!(list(OffsetAt::Latest, ReadUncommitted).await, Some(3));
        assert_eq!(list(later, ReadCommitted).await, None);
        assert_eq!(list(later, ReadUncommitted).await, Some(1));
        log.end((1, 0), Commit).await.unwrap();
        assert!(committed.1.is_ready());
        assert_eq!(log.committed(0, ALL).await, [0, 1, 2]);
        assert_eq!(list(later, ReadCommitted).await, Some(1));
    });
}

#[test]
fn a_marker_above_the_high_watermark_releases_nothing_and_can_be_truncated() {
    for is_checkpointed in [false, true] {
        TestShard::run(async move |shard| {
            let mut log = Fixture::new(shard, Classic, &[]).await;
            log.send((1, 0), 0).await.unwrap();
            log.shard.add_silent_follower(&log.partition).await;
            let _unacknowledged = log.end((1, 1), Abort);
            log.shard.pass(1).await;
            assert_eq!(log.last_stable_offset(), 0);
            if is_checkpointed {
                log.partition.checkpoint().await.unwrap();
            }
            assert_eq!(log.truncate(1).await, 1);
            assert_eq!(
                file_count(&log.partition, ".txnindex"),
                usize::from(is_checkpointed)
            );
            let alone = |state: &mut corelog_metadata::Partition| state.isr.truncate(1);
            log.shard.change_partition(&log.partition, alone).await;
            assert_eq!(log.send((1, 0), 1).await.unwrap(), 1);
            log.end((1, 0), Commit).await.unwrap();
            let log = log.restart().await;
            assert_eq!(log.committed(0, ALL).await, [0, 1]);
            assert_eq!(file_count(&log.partition, ".txnindex"), 0);
        });
    }
}

#[test]
fn a_follower_derives_the_transactions_from_the_batches_that_it_receives() {
    TestShard::run(async |shard| {
        let mut log = Fixture::new(shard, Classic, &[]).await;
        log.end((3, 0), Abort).await.unwrap();
        log.send((1, 0), 0).await.unwrap();
        log.send((2, 0), 0).await.unwrap();
        log.end((1, 0), Abort).await.unwrap();
        log.end((2, 0), Commit).await.unwrap();
        log.send((1, 0), 1).await.unwrap();
        let records = log
            .fetch(log.item(0, ReadUncommitted))
            .await
            .records
            .concat();
        log.partition = log.shard.create("follower", &[]).await;
        let with_leader = |state: &mut corelog_metadata::Partition| {
            state.replicas.push(NodeId(2));
            state.isr.push(NodeId(2));
        };
        log.shard
            .change_partition(&log.partition, with_leader)
            .await;
        log.shard.elect(&log.partition, Some(NodeId(2))).await;
        let run = ReplicatedRun {
            headers: batches(&records).map(|(header, _)| header).collect(),
            head: records.into(),
            chunks: Vec::new(),
            is_low_priority: false,
        };
        log.shard
            .parts
            .intake
            .append_replicated(&log.partition, run);
        log.shard.pass(1).await;
        for (high_watermark, stable, committed) in [(3, 1, &[][..]), (4, 2, &[]), (6, 5, &[2])] {
            let _none = log
                .partition
                .replica_mut()
                .on_leader_high_watermark(1, Offset(high_watermark));
            assert_eq!(log.last_stable_offset(), stable);
            assert_eq!(log.committed(0, ALL).await, committed);
        }
    });
}

#[test]
fn a_lost_or_damaged_index_file_is_reported_by_verify_and_rebuilt_by_recovery() {
    TestShard::run(async |shard| {
        let mut log = Fixture::new(shard, Classic, &[]).await;
        log.send((1, 0), 0).await.unwrap();
        log.end((1, 0), Abort).await.unwrap();
        log = log.restart().await;
        let dir = log.partition.directory().path().to_owned();
        let path = dir.join("00000000000000000000.txnindex");
        let intact = atomic_file::read(&path, 100).unwrap().unwrap();
        let mut flipped = intact.clone();
        flipped[9] ^= 2;
        let problems = || {
            verify_partition(&dir, Default::default(), true)
                .unwrap()
                .problems
        };
        for damaged in [&[][..], &intact[..20], &flipped] {
            atomic_file::replace(&path, damaged).unwrap();
            assert_eq!(problems().len(), 1);
            log = log.kill().await;
            assert!(log.committed(0, ALL).await.is_empty());
            assert_eq!(atomic_file::read(&path, 100).unwrap().unwrap(), intact);
            assert!(problems().is_empty());
        }
    });
}

#[test]
fn compaction_removes_aborted_records_and_later_their_marker_but_not_while_a_replica_is_away() {
    TestShard::run(async |shard| {
        let configs = [
            ("cleanup.policy", "compact"),
            ("delete.retention.ms", "1000"),
            ("min.cleanable.dirty.ratio", "0"),
        ];
        let log = Fixture::new(shard, Classic, &configs).await;
        for (sequence, (key, outcome)) in (0..).zip([(b"a", Commit), (b"a", Abort), (b"b", Commit)])
        {
            let batch = transactional((1, 0), sequence, key, 10);
            log.send_batch(batch).await.unwrap();
            log.end((1, 0), outcome).await.unwrap();
        }
        let compact = async || {
            log.shard.fill_segments(&log.partition, 2).await;
            log.shard.parts.cleaner.round().await;
            let headers = log.consume(log.item(0, ReadUncommitted)).await.into_iter();
            let offsets = headers.map(|header| header.base_offset.0);
            offsets.filter(|offset| *offset < 6).collect::<Vec<_>>()
        };
        assert_eq!(compact().await, [0, 1, 3, 4, 5]);
        assert_eq!(file_count(&log.partition, ".txnindex"), 0);
        let partition = &log.partition;
        let away = |state: &mut corelog_metadata::Partition| state.replicas.push(NodeId(2));
        log.shard.change_partition(partition, away).await;
        assert_eq!(compact().await, [0, 1, 3, 4, 5]);
        let gone = |state: &mut corelog_metadata::Partition| state.replicas.truncate(1);
        log.shard.change_partition(partition, gone).await;
        assert_eq!(compact().await, [0, 1, 4, 5]);
        assert_eq!(log.committed(0, ALL).await[..2], [0, 4]);
    });
}
