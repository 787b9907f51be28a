//! Tests the order in which batches are appended to a log, and the cases in which they are rejected.

use super::*;
use crate::test_shard::{TestShard, batch, builder};
use corelog_base::metrics::Gauge;
use corelog_base::model::{ProducerEpoch, ProducerId, Sequence, TimestampMs};
use corelog_base::record::Codec;
use corelog_base::record::encode::BatchBuilder;
use corelog_writer::disk_guard::Room;

#[test]
fn batches_keep_their_order_through_long_checks_and_waits_for_room() {
    TestShard::run(async |shard| {
        let partition = shard.create("t", &[]).await;
        let compressed = builder(900_000).codec(Codec::Lz4).build().into();
        let large = batch(TestShard::LARGE_BYTES);
        let batches = [compressed, batch(10), large.clone(), large, batch(10)];
        for (ack, offset) in batches
            .map(|it| shard.append(&partition, it))
            .into_iter()
            .zip(0..)
        {
            assert_eq!(ack.await.unwrap(), Offset(offset));
        }
        assert_eq!(shard.metrics.gauge(Gauge::AcksWaiting), 0);
    });
}

#[test]
fn batches_after_one_that_found_the_disk_full_are_refused_with_it() {
    TestShard::run(async |shard| {
        let partition = shard.create("t", &[]).await;
        let acks = [10; 3].map(|bytes| shard.produce(&partition, bytes));
        shard.set_room(Room::Reserve);
        let [checked_before, second, third] = acks;
        assert!(checked_before.await.is_ok());
        assert!(matches!(second.await, Err(PartitionError::NoRoom(_))));
        shard.set_room(Room::Free);
        assert!(matches!(third.await, Err(PartitionError::NoRoom(_))));
    });
}

#[test]
fn acks_all_is_refused_below_min_insync_replicas() {
    TestShard::run(async |shard| {
        let partition = shard.create("t", &[("min.insync.replicas", "2")]).await;
        shard
            .produce(&partition, 10)
            .await
            .expect("never more are needed than there are copies");
        shard
            .change_partition(&partition, |it| {
                it.replicas.push(corelog_base::model::NodeId(2))
            })
            .await;
        assert!(matches!(
            shard.produce(&partition, 10).await,
            Err(PartitionError::NotEnoughReplicas { .. })
        ));
    });
}

#[test]
fn recovery_does_not_revive_a_producer_whose_last_batch_has_expired() {
    TestShard::run(async |shard| {
        let two_days_ago = TimestampMs(shard.parts.context.clock().now().0 - 2 * 86_400_000);
        let old_batch = |sequence| {
            let builder = BatchBuilder::new().record(two_days_ago, None, None);
            let builder = builder.producer(ProducerId(1), ProducerEpoch(0), Sequence(sequence));
            Bytes::from(builder.build())
        };
        let written = shard.create("t", &[]).await;
        shard.append(&written, old_batch(0)).await.unwrap();
        assert!(shard.append(&written, old_batch(5)).await.is_err());

        let shard = shard.restart().await;
        let partition = shard.parts.table.get(written.id()).unwrap();
        assert_eq!(
            shard.parts.lookups.active_producers(written.id()).unwrap(),
            []
        );
        let send = |sequence| shard.append(&partition, old_batch(sequence));
        assert_eq!(send(0).await.unwrap(), Offset(0));
        assert!(matches!(
            send(5).await,
            Err(PartitionError::Producer(ProducerRefusal::MustRepeat(_)))
        ));
        assert_eq!(send(5).await.unwrap(), Offset(1));
    });
}

#[test]
fn recompressed_batches_keep_their_order_and_their_retries_are_recognised() {
    TestShard::run(async |shard| {
        let partition = shard
            .create("t", &[("compression.type", "uncompressed")])
            .await;
        // Together, the recompressed batches grow by more than the shard's memory limit for such growth.
        let send = |sequence: i32| {
            let builder = builder([900_000, 10][sequence as usize % 2])
                .codec([Codec::Lz4, Codec::None, Codec::Zstd][sequence as usize % 3])
                .producer(ProducerId(1), ProducerEpoch(0), Sequence(sequence));
            (sequence, shard.append(&partition, builder.build().into()))
        };
        let acks: Vec<_> = (0..32).chain(28..32).map(send).collect();
        for (sequence, ack) in acks {
            assert_eq!(ack.await.unwrap(), Offset(sequence.into()));
        }
        assert!(partition.replica().log().size_bytes() > 16 * 900_000);
        assert_eq!(shard.metrics.counter(Counter::BatchesRecompressed), 23);
    });
}

#[test]
fn jitter_rolls_segments_early_and_at_different_ages() {
    TestShard::run(async |shard| {
        let configs = [("segment.ms", "1000"), ("segment.jitter.ms", "500")];
        let partition = shard.create("t", &configs).await;
        let start = shard.parts.context.clock().now().0;
        for step in 0..200 {
            let builder = BatchBuilder::new().record(TimestampMs(start + 50 * step), None, None);
            shard
                .append(&partition, builder.build().into())
                .await
                .unwrap();
        }
        let replica = partition.replica();
        let sealed = replica.log().sealed().iter();
        let counts: Vec<_> = sealed
            .map(|segment| segment.next_offset().since(segment.base_offset()))
            .collect();
        assert!(
            counts.iter().all(|count| (11..=21).contains(count)),
            "{counts:?}"
        );
        assert!(counts.iter().any(|count| *count != counts[0]), "{counts:?}");
    });
}
