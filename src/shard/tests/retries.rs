//! Tests that the retry of a stored batch is acknowledged, although its partition refuses new batches.

use super::*;
use crate::test_shard::{builder, sequenced};
use corelog_base::model::{NodeId, TimestampMs};
use corelog_base::record::Codec;
use corelog_partition::producer_refusal::ProducerRefusal;
use corelog_writer::disk_guard::Room;

#[test]
fn a_full_disk_refuses_only_new_batches() {
    TestShard::run(async |shard| {
        let partition = shard.create("t", &[]).await;
        let send = |sequence| shard.append(&partition, sequenced(sequence, 10));
        for sequence in 0..7 {
            send(sequence).await.unwrap();
        }
        shard.set_room(Room::Reserve);
        assert_eq!(send(6).await.unwrap(), Offset(6));
        assert!(matches!(
            send(0).await,
            Err(PartitionError::Producer(
                ProducerRefusal::DuplicateForgotten(_)
            ))
        ));
        assert!(matches!(send(7).await, Err(PartitionError::NoRoom(_))));
    });
}

#[test]
fn a_retry_that_is_queued_when_the_disk_fills_gets_its_offset() {
    TestShard::run(async |shard| {
        let configs = [("compression.type", "lz4")];
        let partition = shard.create("t", &configs).await;
        let send = |sequence| shard.append(&partition, sequenced(sequence, 10));
        send(0).await.unwrap();
        // Each validation yields at random, so one of these surely makes the others queue up.
        let earlier = [0; 20].map(send);
        let [new, last] = [1, 0].map(send);
        shard.set_room(Room::Reserve);
        for retry in earlier {
            assert_eq!(retry.await.unwrap(), Offset(0));
        }
        assert_eq!(last.await.unwrap(), Offset(0));
        let new = new.await;
        assert!(matches!(new, Err(PartitionError::NoRoom(_))), "{new:?}");
    });
}

#[test]
fn a_retry_on_a_full_disk_waits_until_its_original_is_committed() {
    TestShard::run(async |shard| {
        let partition = shard.create("t", &[]).await;
        // The first batch waits for disk space, and later ones are appended at once.
        shard.append(&partition, sequenced(0, 10)).await.unwrap();
        shard.add_silent_follower(&partition).await;
        let _original = shard.append(&partition, sequenced(1, 10));
        shard.set_room(Room::Reserve);
        let mut retry = Box::pin(shard.append(&partition, sequenced(1, 10)));
        let early = executor::timeout(Duration::from_millis(100), &mut retry).await;
        assert!(early.is_err(), "{early:?}");
        shard
            .change_partition(&partition, |state| state.isr.truncate(1))
            .await;
        assert_eq!(retry.await.unwrap(), Offset(1));
    });
}

#[test]
fn below_min_insync_replicas_a_retry_learns_that_its_batch_was_appended() {
    TestShard::run(async |shard| {
        let partition = shard.create("t", &[("min.insync.replicas", "2")]).await;
        let send = |sequence| shard.append(&partition, sequenced(sequence, 10));
        send(0).await.unwrap();
        shard.add_silent_follower(&partition).await;
        let _uncommitted = send(1);
        shard
            .change_partition(&partition, |state| {
                state.replicas.push(NodeId(2));
                state.isr.truncate(1);
            })
            .await;
        assert_eq!(send(0).await.unwrap(), Offset(0));
        assert!(matches!(
            send(1).await,
            Err(PartitionError::NotEnoughReplicasAfterAppend)
        ));
        assert!(matches!(
            send(2).await,
            Err(PartitionError::NotEnoughReplicas { .. })
        ));
    });
}

#[test]
fn a_config_that_changed_between_the_attempts_refuses_only_new_batches() {
    TestShard::run(async |shard| {
        let configs = [
            ("max.message.bytes", "70"),
            ("cleanup.policy", "compact"),
            ("message.timestamp.before.max.ms", "1000"),
        ];
        for (name, value) in configs {
            // A compressed batch is validated in steps.
            for codec in [Codec::None, Codec::Gzip] {
                let partition = shard.create(&format!("{name}-{codec:?}"), &[]).await;
                let timestamp = TimestampMs(Clock::system().now().0 - 60_000);
                let send = |sequence| {
                    let batch = BatchBuilder::new()
                        .codec(codec)
                        .producer(ProducerId(1), ProducerEpoch(0), Sequence(sequence))
                        .record(timestamp, None, Some(&[7; 100]));
                    shard.append(&partition, batch.build().into())
                };
                send(0).await.unwrap();
                shard.configure(&partition, &[(name, value)]).await;
                assert_eq!(send(0).await.unwrap(), Offset(0), "{name}");
                assert!(matches!(
                    send(1).await,
                    Err(PartitionError::InvalidBatch(_))
                ));
            }
        }
    });
}

#[test]
fn a_corrupt_batch_is_not_taken_for_a_retry() {
    TestShard::run(async |shard| {
        let partition = shard.create("t", &[]).await;
        shard.append(&partition, sequenced(0, 10)).await.unwrap();
        let mut corrupt = sequenced(0, 10).to_vec();
        *corrupt.last_mut().unwrap() ^= 1;
        let refused = shard.append(&partition, corrupt.into()).await;
        assert!(matches!(refused, Err(PartitionError::InvalidBatch(_))));
    });
}

#[test]
fn a_fenced_producer_gets_no_ack_on_a_full_disk() {
    TestShard::run(async |shard| {
        let partition = shard.create("t", &[]).await;
        let send = |epoch| {
            let batch = builder(10).producer(ProducerId(1), ProducerEpoch(epoch), Sequence::FIRST);
            shard.append(&partition, batch.build().into())
        };
        send(0).await.unwrap();
        send(1).await.unwrap();
        shard.set_room(Room::Reserve);
        assert!(send(0).await.is_err());
        assert_eq!(send(1).await.unwrap(), Offset(1));
    });
}

#[test]
fn a_transactional_retry_on_a_full_disk_gets_its_offset_until_the_transaction_is_aborted() {
    TestShard::run(async |shard| {
        let fixture = Fixture::new(shard, Classic, &[]).await;
        let producer = (1, 0);
        assert_eq!(fixture.send(producer, 0).await.unwrap(), 0);
        fixture.shard.set_room(Room::Reserve);
        assert_eq!(fixture.send(producer, 0).await.unwrap(), 0);
        fixture.end(producer, Abort).await.unwrap();
        assert!(fixture.send(producer, 0).await.is_err());
    });
}
