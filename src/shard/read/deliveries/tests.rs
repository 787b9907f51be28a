use std::sync::{Arc, Weak};

use crate::call::ReplyTo;
use crate::hosted::partition::HostedPartition;
use crate::long_poll::LongPoll;
use crate::read_item::{ReadDone, ReadItem};
use crate::session_watch::{NewsSize, SessionChanges, Watch, is_quiet_at, take_news};
use crate::test_shard::TestShard;
use corelog_base::model::{LeaderEpoch, Offset};
use corelog_base::record::RecordBatchHeader;

const ROOM: NewsSize = NewsSize {
    bytes: 1 << 20,
    piece_count: 16,
};

struct Consumer {
    changes: SessionChanges,
    watch: Arc<Watch>,
    item: ReadItem,
}

impl Consumer {
    fn new(shard: &TestShard, partition: &HostedPartition, max_bytes: usize) -> Self {
        let item = ReadItem {
            partition: partition.id(),
            offset: Offset(0),
            max_bytes,
            current_epoch: LeaderEpoch::UNKNOWN,
            last_fetched_epoch: LeaderEpoch::UNKNOWN,
            client: Default::default(),
            isolation: Default::default(),
        };
        let changes = SessionChanges::default();
        let watch = changes.watch(7);
        (shard.parts.polls).watch_changes(&item, Arc::downgrade(&watch));
        Self {
            changes,
            watch,
            item,
        }
    }

    fn take(&self, offset: i64) -> Option<ReadDone> {
        let offset = Offset(offset);
        take_news(
            &self.watch,
            &ReadItem {
                offset,
                ..self.item
            },
            ROOM,
        )
    }
}

fn bytes_out(shard: &TestShard) -> u64 {
    shard.parts.table.traffic().sample()[0].1.bytes_out
}

#[test]
fn a_watch_delivers_each_record_once_and_continues_after_it() {
    TestShard::run(async |shard| {
        let partition = shard.create("t", &[]).await;
        let consumer = Consumer::new(&shard, &partition, 1 << 20);
        assert_eq!(consumer.take(0).unwrap().records_bytes, 0);
        let mut taken_bytes = 0;
        for offset in [0, 2, 4] {
            for _ in 0..2 {
                shard.produce(&partition, 10).await.unwrap();
            }
            assert_eq!(consumer.changes.take(Weak::new()), [7]);
            assert_eq!(bytes_out(&shard), taken_bytes, "only taken records count");
            assert!(consumer.take(offset + 1).is_none());
            let done = consumer.take(offset).unwrap();
            assert_eq!(done.high_watermark, Offset(offset + 2));
            assert_eq!(done.records[0][..8], offset.to_be_bytes());
            taken_bytes += done.records_bytes as u64;
            assert!(consumer.take(offset).is_none());
            assert!(is_quiet_at(&consumer.watch, Offset(offset + 2)));
        }
        let traffic = shard.parts.table.traffic().sample()[0].1;
        assert_eq!([traffic.bytes_in, traffic.bytes_out], [taken_bytes; 2]);
    });
}

#[test]
fn a_watch_continues_in_a_new_segment_unless_its_records_span_two() {
    TestShard::run(async |shard| {
        let partition = shard.create("t", &[("segment.bytes", "1048576")]).await;
        let consumer = Consumer::new(&shard, &partition, 8 << 20);
        let produce = || shard.produce(&partition, TestShard::LARGE_BYTES);
        for offset in 0..3 {
            produce().await.unwrap();
            let records = consumer.take(offset).unwrap().records.concat();
            let header = RecordBatchHeader::parse(&records).unwrap();
            assert!(header.base_offset == Offset(offset) && header.crc_fits(&records));
        }
        assert_eq!(partition.replica().log().segment_count(), 3);
        for _ in 0..2 {
            produce().await.unwrap();
        }
        assert!(consumer.take(3).is_none());
    });
}

#[test]
fn a_watch_closes_and_frees_its_records_if_its_consumer_does_not_keep_up() {
    TestShard::run(async |shard| {
        for (topic, batch_count, seconds) in [("busy", 5, 0), ("stalled", 1, 1)] {
            let partition = shard.create(topic, &[]).await;
            let consumer = Consumer::new(&shard, &partition, 1 << 20);
            for _ in 0..batch_count {
                shard.produce(&partition, 10).await.unwrap();
            }
            for _ in 0..2 * seconds {
                assert!(shard.parts.context.pinned().used_bytes() > 0);
                shard.parts.polls.tick();
            }
            assert_eq!(shard.parts.context.pinned().used_bytes(), 0);
            assert!(consumer.take(0).is_none());
            assert_eq!(consumer.changes.take(Weak::new()), [7]);
        }
    });
}

#[test]
fn a_watch_delivers_nothing_beyond_max_bytes_or_after_the_end_of_the_role() {
    TestShard::run(async |shard| {
        let partition = shard.create("t", &[]).await;
        let [small, large] = [200, 1 << 20].map(|bytes| Consumer::new(&shard, &partition, bytes));
        shard.produce(&partition, 500).await.unwrap();
        assert!(small.take(0).is_none());
        shard.elect(&partition, None).await;
        assert!(large.take(0).is_none());
        assert_eq!(bytes_out(&shard), 0);
    });
}

#[test]
fn a_watched_partition_that_fills_its_max_bytes_ends_the_wait_for_min_bytes() {
    // The smaller limit fills while the watch is open, and the larger one after it has closed.
    for batch_count in [2, 8] {
        TestShard::run(async move |shard| {
            let partition = shard.create("t", &[]).await;
            let consumer = Consumer::new(&shard, &partition, batch_count * 1_000);
            let (reply, woken) = ReplyTo::outside();
            let poll = Arc::new(LongPoll::new(1 << 21, reply));
            consumer.changes.take(Arc::downgrade(&poll));
            for _ in 0..batch_count {
                assert!(!woken.is_ready());
                shard.produce(&partition, 1_000).await.unwrap();
            }
            assert!(woken.is_ready());
        });
    }
}

#[test]
fn bytes_count_once_towards_min_bytes_before_and_after_the_watch_closes() {
    TestShard::run(async |shard| {
        let partition = shard.create("t", &[]).await;
        let consumer = Consumer::new(&shard, &partition, 1 << 20);
        let (reply, woken) = ReplyTo::outside();
        let poll = Arc::new(LongPoll::new(8_000, reply));
        consumer.changes.take(Arc::downgrade(&poll));
        for _ in 0..8 {
            assert!(!woken.is_ready());
            shard.produce(&partition, 1_000).await.unwrap();
        }
        assert!(woken.is_ready());
    });
}
