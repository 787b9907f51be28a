//! Fetches and offset lookups below the local start offset. The tests write the remote log themselves.

use std::sync::Arc;

use crate::command::{DeleteBefore, ListOffsetsItem, OffsetAt, ReadReply};
use crate::long_poll::LongPoll;
use corelog_base::metrics::{Counter, Gauge};
use corelog_base::model::TimestampMs;
use corelog_metadata::{RemotePointer, RemoteRecord};
use corelog_tiering::{
    Key, Manifest, Object, SegmentIndexBuilder, StoreFaults, TopicDescription, fresh_id,
};

use super::*;
use corelog_storage::transactions::aborted_transaction::AbortedTransaction;

/// The remote store has the offsets below this one. The local log has only this offset.
const LOCAL_START: i64 = 200;

const KIB: usize = 1024;

/// The end offset of a remote segment, and its batches.
type Segment = (i64, Vec<Vec<u8>>);

struct Tiered {
    log: Fixture,
    manifest: Manifest,
}

fn record(offset: i64, timestamp: i64, value_bytes: usize) -> Vec<u8> {
    let builder = BatchBuilder::new()
        .base_offset(Offset(offset))
        .leader_epoch(LeaderEpoch(0));
    builder
        .record(TimestampMs(timestamp), None, Some(&vec![7; value_bytes]))
        .build()
}

/// Segments of `length` offsets, with one batch for each offset.
fn even(length: i64, batch_at: impl Fn(i64) -> Vec<u8>) -> Vec<Segment> {
    let segment = |start: i64| {
        (
            start + length,
            (start..start + length).map(&batch_at).collect(),
        )
    };
    (0..LOCAL_START)
        .step_by(length as usize)
        .map(segment)
        .collect()
}

fn all_from(offset: i64) -> Vec<i64> {
    (offset..=LOCAL_START).collect()
}

impl Tiered {
    async fn new(shard: TestShard, segments: &[Segment], aborted: &[AbortedTransaction]) -> Self {
        let log = Fixture::new(shard, Classic, &[("remote.storage.enable", "true")]).await;
        let mut evicted = BatchBuilder::new();
        for _ in 0..LOCAL_START {
            evicted.push(TimestampMs(1), None, Some(&[0; 3_000]), &[]);
        }
        for batch in [evicted.build(), record(0, 500, TestShard::LARGE_BYTES)] {
            log.shard
                .append(&log.partition, batch.into())
                .await
                .unwrap();
            log.shard.pass(1).await;
        }
        let topic = TopicDescription {
            name: log.partition.topic().clone(),
            partition_count: 1,
            replication_factor: 1,
            configs: Default::default(),
        };
        let context = &log.shard.parts.context;
        let (store, location) = (
            context.store().unwrap(),
            context.store_location(log.partition.id()),
        );
        let mut manifest = Manifest::new(fresh_id(LeaderEpoch(0), 0), topic, Offset(0));
        for (end, batches) in segments {
            let mut index = SegmentIndexBuilder::new(fresh_id(LeaderEpoch(0), 1), manifest.end());
            for batch in batches {
                index.add(&RecordBatchHeader::parse(batch).unwrap());
            }
            let (entry, index) = index.finish(Offset(*end), aborted, &[], TimestampMs(1));
            store
                .put(&location.key(entry.data()), batches.concat())
                .await
                .unwrap();
            store
                .put(&location.key(entry.index()), index)
                .await
                .unwrap();
            if let Some(page) = manifest.append(entry, 8) {
                store.write_page(location, &page).await.unwrap();
            }
        }
        let mut tiered = Self { log, manifest };
        tiered.commit().await;
        let (evictor, partition) = (&tiered.log.shard.parts.evictor, &tiered.log.partition);
        assert_eq!(
            evictor
                .evict_below(partition, Offset(LOCAL_START))
                .await
                .unwrap(),
            1
        );
        tiered
    }

    /// Points the metadata to a new manifest, and deletes the previous one.
    async fn commit(&mut self) {
        let (shard, partition) = (&self.log.shard, self.log.partition.id());
        let previous = self.key(Object::Manifest(self.manifest.id));
        self.manifest.id = fresh_id(LeaderEpoch(0), self.manifest.id.sequence + 1);
        let manifest = &self.manifest;
        let key = self.key(Object::Manifest(manifest.id));
        shard.store.replace(&key, Some(manifest.encode().into()));
        let pointer = RemotePointer {
            manifest: manifest.id,
            start: manifest.log_start,
            end: manifest.end(),
            last_epoch: LeaderEpoch(0),
            size_bytes: manifest.size_bytes(),
            segment_count: manifest.segment_count(),
            max_timestamp: manifest.max_timestamp(),
        };
        shard
            .apply(RemoteRecord::PointerSet { partition, pointer }.into())
            .await;
        shard.store.replace(&previous, None);
    }

    fn key(&self, object: Object) -> Key {
        let context = &self.log.shard.parts.context;
        context.store_location(self.log.partition.id()).key(object)
    }

    fn set_delay(&self, delay_max: Duration) {
        self.log.shard.store.set_faults(StoreFaults {
            delay_max,
            ..Default::default()
        });
    }

    fn hang(&self) {
        self.log.shard.store.set_faults(StoreFaults {
            hang_share: 1.0,
            ..Default::default()
        });
    }

    fn item(&self, offset: i64, max_bytes: usize) -> ReadItem {
        ReadItem {
            max_bytes,
            ..self.log.item(offset, ReadUncommitted)
        }
    }

    async fn read(&self, items: &[ReadItem]) -> Vec<ReadReply> {
        let request = ReadRequest {
            items: items.to_vec(),
            bounds: ReadBounds::Whole {
                max_bytes: 50 << 20,
            },
            min_bytes: 0,
            max_pieces: 1_000,
            sent_at: Monotonic::ZERO,
        };
        let (reply, replies) = ReplyTo::outside();
        self.log.shard.parts.reader.read(request, reply);
        replies.await.unwrap()
    }

    /// Waits in a long poll, which must be woken, and then reads.
    async fn fetch(&self, items: &[ReadItem]) -> Vec<ReadReply> {
        let (reply, woken) = ReplyTo::outside();
        let poll = Arc::new(LongPoll::new(1, reply));
        self.log
            .shard
            .parts
            .polls
            .await_data(items.to_vec(), Arc::downgrade(&poll));
        let woken = executor::timeout(Duration::from_secs(100), woken).await;
        assert!(woken.is_ok(), "{items:?}");
        self.read(items).await
    }

    /// The offsets that a consumer gets up to the log end, or up to an error.
    async fn consume(&self, mut item: ReadItem) -> (Vec<i64>, Option<PartitionError>) {
        let mut offsets = Vec::new();
        while item.offset.0 <= LOCAL_START {
            let records = match self.fetch(&[item]).await.remove(0) {
                Ok(done) => done.records.concat(),
                Err(error) => return (offsets, Some(error)),
            };
            assert!(
                !records.is_empty(),
                "a poll at {} was woken in vain",
                item.offset
            );
            assert!(records.len() <= item.max_bytes || batches(&records).count() == 1);
            for (header, batch) in batches(&records) {
                assert!(header.crc_fits(batch));
                offsets.push(header.base_offset.0);
                item.offset = header.next_offset();
            }
        }
        (offsets, None)
    }

    /// Reads all remote records up to `LOCAL_START`. A fetch may be empty, because another consumer may take the batches that woke this one.
    async fn follow(&self, mut item: ReadItem) {
        while item.offset.0 < LOCAL_START {
            let records = self
                .fetch(&[item])
                .await
                .remove(0)
                .unwrap()
                .records
                .concat();
            item.offset = batches(&records)
                .last()
                .map_or(item.offset, |(header, _)| header.next_offset());
        }
    }

    async fn offsets(&self, from: i64, max_bytes: usize) -> Vec<i64> {
        let (offsets, error) = self.consume(self.item(from, max_bytes)).await;
        assert!(error.is_none(), "{error:?}");
        offsets
    }

    async fn list(&self, at: OffsetAt) -> Result<Option<i64>, PartitionError> {
        let item = ListOffsetsItem {
            partition: self.log.partition.id(),
            current_epoch: LeaderEpoch::UNKNOWN,
            at,
            client: ReadClient::LeaderOnly,
            isolation: ReadUncommitted,
        };
        let (lookups, timeout) = (&self.log.shard.parts.lookups, Duration::from_secs(5));
        let found = lookups
            .list_offsets(vec![item], Some(timeout))
            .await
            .remove(0)?;
        assert!(found.is_none_or(|found| found.leader_epoch == LeaderEpoch(0)));
        Ok(found.map(|found| found.offset.0))
    }

    async fn delete_before(&self, offset: i64) {
        let (retention, before) = (
            &self.log.shard.parts.retention,
            DeleteBefore::Offset(Offset(offset)),
        );
        retention
            .delete_before(self.log.partition.id(), before)
            .await
            .unwrap();
    }

    fn count(&self, counter: Counter) -> u64 {
        self.log.shard.metrics.counter(counter)
    }
}

#[test]
fn a_consumer_reads_from_any_offset_across_segments_pages_and_tiers() {
    TestShard::run(async |shard| {
        let tiered = Tiered::new(shard, &even(10, |offset| record(offset, 1, 15 * KIB)), &[]).await;
        tiered.set_delay(Duration::from_millis(30));
        for (from, max_bytes) in [
            (0, 1),
            (7, 100 * KIB),
            (80, 1 << 20),
            (155, 40 << 20),
            (199, 1),
        ] {
            assert_eq!(tiered.offsets(from, max_bytes).await, all_from(from));
        }
    });
}

#[test]
fn gaps_empty_batches_and_a_batch_larger_than_the_budget_stop_no_consumer() {
    TestShard::run(async |shard| {
        let empty = |offset| {
            let mut batch = RecordBatchHeader::filler(Offset(offset), 5, LeaderEpoch(0))
                .to_array()
                .to_vec();
            corelog_base::record::encode::seal(&mut batch);
            batch
        };
        let segments = [
            (
                20,
                vec![
                    record(2, 1, 10),
                    empty(3),
                    record(9, 1, 5 << 20),
                    record(12, 1, 10),
                ],
            ),
            (30, vec![empty(20), empty(25)]),
            (40, vec![]),
            (LOCAL_START, vec![record(50, 1, 10), empty(60)]),
        ];
        let tiered = Tiered::new(shard, &segments, &[]).await;
        let expected = [2, 9, 12, 50, LOCAL_START];
        for (from, skipped_count) in [(0, 0), (4, 1), (13, 3), (35, 3), (51, 4), (199, 4)] {
            assert_eq!(tiered.offsets(from, KIB).await, expected[skipped_count..]);
        }
    });
}

#[test]
fn a_hanging_store_delays_no_local_read_and_a_download_outlives_its_fetch() {
    TestShard::run(async |shard| {
        let tiered = Tiered::new(shard, &even(100, |offset| record(offset, 1, 10)), &[]).await;
        tiered.hang();
        let items = [tiered.item(0, KIB), tiered.item(LOCAL_START, KIB)];
        let replies = executor::timeout(Duration::from_secs(1), tiered.fetch(&items)).await;
        let done: Vec<_> = replies.unwrap().into_iter().map(Result::unwrap).collect();
        assert!(done[0].unread.is_downloading && done[1].records_bytes > 0);
        let failed = tiered.fetch(&items[..1]).await.remove(0);
        assert!(matches!(failed, Err(PartitionError::Remote(_))));

        tiered.set_delay(Duration::from_secs(1));
        assert!(
            tiered
                .read(&items[..1])
                .await
                .remove(0)
                .unwrap()
                .unread
                .is_downloading
        );
        tiered.log.shard.pass(10).await;
        assert!(
            tiered
                .read(&items[..1])
                .await
                .remove(0)
                .unwrap()
                .records_bytes
                > 0
        );
    });
}

#[test]
fn a_damaged_or_missing_object_is_named_and_never_skipped_and_can_be_restored() {
    const VALUE_BYTES: usize = 100;
    let batch_bytes = record(0, 1, VALUE_BYTES).len();
    // The byte to damage in the third batch: its base offset (twice), length (twice), magic, CRC, last offset delta and value.
    for byte in [
        Some(7),
        Some(6),
        Some(11),
        Some(10),
        Some(16),
        Some(17),
        Some(26),
        Some(100),
        None,
    ] {
        TestShard::run(async move |shard| {
            let tiered = Tiered::new(
                shard,
                &even(100, |offset| record(offset, 1, VALUE_BYTES)),
                &[],
            )
            .await;
            let store = &tiered.log.shard.store;
            let key = tiered.key(tiered.manifest.last_segment().unwrap().data());
            let intact = store.object(&key).unwrap();
            let damaged = byte.map(|byte| {
                let mut bytes = intact.to_vec();
                bytes[2 * batch_bytes + byte] ^= 1;
                bytes.into()
            });
            store.replace(&key, damaged);
            let (offsets, error) = tiered.consume(tiered.item(0, 1 << 20)).await;
            let intact_count = if byte.is_some() { 102 } else { 100 };
            assert_eq!(offsets, all_from(0)[..intact_count], "{byte:?}");
            assert!(error.unwrap().to_string().contains(key.as_str()));
            store.replace(&key, Some(intact));
            let from = intact_count as i64;
            assert_eq!(tiered.offsets(from, 1 << 20).await, all_from(from));
        });
    }
}

#[test]
fn consumers_share_downloads_and_prefetch_across_segments() {
    TestShard::run(async |shard| {
        let tiered = Tiered::new(shard, &even(10, |offset| record(offset, 1, KIB)), &[]).await;
        tiered.set_delay(Duration::from_millis(30));
        let item = tiered.item(0, 1 << 20);
        let mut most_in_flight_bytes = 0;
        let watch = async {
            for _ in 0..1_000 {
                let in_flight_bytes = tiered
                    .log
                    .shard
                    .metrics
                    .gauge(Gauge::RemoteDownloadsInFlightBytes);
                most_in_flight_bytes = most_in_flight_bytes.max(in_flight_bytes);
                executor::sleep(Duration::from_millis(1)).await;
            }
        };
        let both = futures_lite::future::zip(tiered.follow(item), tiered.follow(item));
        futures_lite::future::zip(both, watch).await;
        let size_bytes = tiered.manifest.size_bytes();
        assert_eq!(tiered.count(Counter::RemoteFetchBytes), 2 * size_bytes);
        assert_eq!(tiered.count(Counter::RemoteDownloadBytes), size_bytes);
        assert!(
            most_in_flight_bytes > size_bytes / 4,
            "{most_in_flight_bytes}"
        );
    });
}

#[test]
fn a_shard_downloads_more_at_once_while_other_shards_download_nothing() {
    TestShard::run(async |shard| {
        let tiered = Tiered::new(shard, &even(1, |offset| record(offset, 1, 70 * KIB)), &[]).await;
        let parts = &tiered.log.shard.parts;
        let _idle_shards = [(); 14].map(|()| parts.context.budgets().downloads.usage());
        let items = (0..LOCAL_START).map(|offset| tiered.item(offset, 100 * KIB));
        tiered.fetch(&items.collect::<Vec<_>>()).await;
        tiered.log.shard.pass(2).await;
        let share_bytes = parts.context.cache_loans().download_bytes;
        assert!(parts.reader.remote_held_bytes() > 2 * share_bytes);
    });
}

#[test]
fn more_positions_than_the_budget_and_the_cache_hold_all_get_their_records() {
    TestShard::run(async |shard| {
        let tiered = Tiered::new(shard, &even(1, |offset| record(offset, 1, 70 * KIB)), &[]).await;
        let parts = &tiered.log.shard.parts;
        let limit_bytes = parts.context.cache_loans().download_bytes;
        assert!(tiered.manifest.size_bytes() > 3 * limit_bytes as u64);
        tiered.set_delay(Duration::from_millis(30));
        let mut items: Vec<_> = (0..LOCAL_START)
            .map(|offset| tiered.item(offset, 100 * KIB))
            .collect();
        // The consumer abandons each position after its first batch, so the other positions need the memory of those abandoned cursors.
        while !items.is_empty() {
            let mut replies = tiered.fetch(&items).await.into_iter();
            items.retain(|_| replies.next().unwrap().unwrap().records_bytes == 0);
            assert!(parts.reader.remote_held_bytes() <= limit_bytes + 128 * KIB);
        }
        assert!(tiered.count(Counter::RemoteDownloadBytes) < 3 * tiered.manifest.size_bytes());
        tiered.log.shard.pass(35).await;
        assert_eq!(parts.reader.remote_held_bytes(), 0);
    });
}

#[test]
fn a_position_that_its_reader_has_left_holds_no_memory() {
    TestShard::run(async |shard| {
        let tiered = Tiered::new(shard, &even(1, |offset| record(offset, 1, 70 * KIB)), &[]).await;
        let reader = &tiered.log.shard.parts.reader;
        tiered.fetch(&[tiered.item(0, 100 * KIB)]).await;
        tiered.log.shard.pass(1).await;
        assert!(reader.remote_held_bytes() > 0);
        reader.abandon(&tiered.log.partition, &tiered.item(1, 100 * KIB));
        tiered.log.shard.pass(1).await;
        assert_eq!(reader.remote_held_bytes(), 0);
    });
}

#[test]
fn a_read_survives_a_new_manifest_and_stops_at_the_new_log_start() {
    TestShard::run(async |shard| {
        let mut tiered = Tiered::new(shard, &even(100, |offset| record(offset, 1, 10)), &[]).await;
        tiered.set_delay(Duration::from_secs(1));
        let item = tiered.item(0, 1);
        assert!(
            tiered
                .read(&[item])
                .await
                .remove(0)
                .unwrap()
                .unread
                .is_downloading
        );
        tiered.commit().await;
        assert!(tiered.fetch(&[item]).await.remove(0).unwrap().records_bytes > 0);
        tiered.delete_before(50).await;
        let deleted = tiered.read(&[tiered.item(1, 1)]).await.remove(0);
        assert!(matches!(
            deleted,
            Err(PartitionError::OffsetOutOfRange { .. })
        ));
        assert_eq!(tiered.offsets(50, KIB).await, all_from(50));
        assert_eq!(tiered.count(Counter::RemoteReadErrors), 0);
    });
}

#[test]
fn a_committed_read_lists_the_aborted_transactions_of_its_batches_and_stays_in_one_segment() {
    TestShard::run(async |shard| {
        let aborted = [(1, 5, 10), (2, 90, 150)].map(|(id, first, marker)| AbortedTransaction {
            producer_id: ProducerId(id),
            first_offset: Offset(first),
            marker_offset: Offset(marker),
            stable_offset: Offset(marker + 1),
        });
        let tiered = Tiered::new(shard, &even(100, |offset| record(offset, 1, 10)), &aborted).await;
        let batch_bytes = record(0, 1, 10).len();
        let cases: [(i64, usize, usize, &[i64]); 6] = [
            (0, 5, 5, &[]),
            (5, 1, 1, &[1]),
            (6, 150, 94, &[1, 2]),
            (100, 51, 51, &[2]),
            (151, 10, 10, &[]),
            (120, 1, 1, &[2]),
        ];
        for (offset, asked_count, count, producers) in cases {
            let item = ReadItem {
                isolation: ReadCommitted,
                ..tiered.item(offset, asked_count * batch_bytes)
            };
            let done = tiered.fetch(&[item]).await.remove(0).unwrap();
            let found: Vec<_> = done
                .aborted
                .iter()
                .map(|aborted| aborted.producer_id.0)
                .collect();
            assert_eq!(
                (done.records_bytes, &found[..]),
                (count * batch_bytes, producers)
            );
        }
    });
}

#[test]
fn lookups_by_time_search_both_tiers_from_the_log_start() {
    TestShard::run(async |shard| {
        // The timestamps mostly decrease, with ties. The last remote ones are lower than the local record's.
        let timestamp_at = |offset: i64| match offset {
            LOCAL_START => 500,
            _ => 1_000 - offset / 20 * 100 + offset * 7 % 11,
        };
        let segments = even(10, |offset| record(offset, timestamp_at(offset), 9 * KIB));
        let tiered = Tiered::new(shard, &segments, &[]).await;
        for start in [0, 4, 15, 19, 87, 125, LOCAL_START] {
            tiered.delete_before(start).await;
            let first_at =
                |timestamp| (start..=LOCAL_START).find(|offset| timestamp_at(*offset) >= timestamp);
            for timestamp in [0, 409, 500, 609, 1_008, 1_011] {
                let found = tiered
                    .list(OffsetAt::Timestamp(TimestampMs(timestamp)))
                    .await;
                assert_eq!(
                    found.unwrap(),
                    first_at(timestamp),
                    "{timestamp} from {start}"
                );
            }
            let newest = (start..=LOCAL_START)
                .map(timestamp_at)
                .max()
                .and_then(first_at);
            assert_eq!(
                tiered.list(OffsetAt::MaxTimestamp).await.unwrap(),
                newest,
                "from {start}"
            );
        }
    });
}

#[test]
fn only_lookups_that_need_the_store_wait_for_it_and_they_time_out() {
    TestShard::run(async |shard| {
        let tiered = Tiered::new(shard, &even(100, |offset| record(offset, offset, 10)), &[]).await;
        tiered.delete_before(3).await;
        tiered.hang();
        for (at, offset) in [
            (OffsetAt::Earliest, 3),
            (OffsetAt::EarliestLocal, LOCAL_START),
            (OffsetAt::LatestTiered, LOCAL_START - 1),
            (OffsetAt::EarliestPendingUpload, LOCAL_START),
            (OffsetAt::MaxTimestamp, LOCAL_START),
            (OffsetAt::Timestamp(TimestampMs(300)), LOCAL_START),
        ] {
            assert_eq!(tiered.list(at).await.unwrap(), Some(offset), "{at:?}");
        }
        let remote = tiered.list(OffsetAt::Timestamp(TimestampMs(100))).await;
        assert!(matches!(remote, Err(PartitionError::TimedOut)));
    });
}
