use futures_lite::future::block_on;
use uuid::Uuid;

use corelog_base::model::{
    CoordinatorEpoch, LeaderEpoch, Marker, PartitionIndex, ProducerEpoch, ProducerId, TopicId,
    TopicPartition, TransactionOutcome,
};
use corelog_base::record::crc::crc32c_append;
use corelog_base::record::header::CRC_COVERS_FROM;
use corelog_base::record::{RecordBatchHeader, marker};
use corelog_metadata::ClusterId;

use super::*;
use crate::format::tests::topic;
use crate::restore::{Missing, PartitionRestore, Remark, Stores};
use crate::{ObjectId, SegmentEntry, SegmentIndexBuilder, SimulatedStore, fresh_id};
use corelog_storage::transactions::aborted_transaction::AbortedTransaction;

fn id(sequence: u64, epoch: i32) -> ObjectId {
    fresh_id(LeaderEpoch(epoch), sequence)
}

/// One offset. A rebuild does not decode the records.
fn batch(producer: Option<i64>, size_bytes: usize) -> Vec<u8> {
    let mut header = RecordBatchHeader::filler(Offset(0), 1, LeaderEpoch(0));
    (header.record_count, header.max_timestamp) = (1, TimestampMs(size_bytes as i64));
    header.batch_length += size_bytes as i32;
    if let Some(producer) = producer {
        (header.producer_id, header.attributes) =
            (ProducerId(producer), header.attributes.with_transactional());
    }
    let encode =
        |header: &RecordBatchHeader| [&header.to_array()[..], &vec![7; size_bytes]].concat();
    header.crc = crc32c_append(0, &encode(&header)[CRC_COVERS_FROM..]);
    encode(&header)
}

fn abort(producer: i64) -> Vec<u8> {
    let marker = Marker {
        producer_id: ProducerId(producer),
        producer_epoch: ProducerEpoch(0),
        coordinator_epoch: CoordinatorEpoch(0),
        outcome: TransactionOutcome::Abort,
    };
    marker::encode(&marker, TimestampMs(1))
}

/// Three offsets. The largest timestamp lies before the index's only point.
fn plain() -> Vec<Vec<u8>> {
    [70_000, 20, 10]
        .map(|size_bytes| batch(None, size_bytes))
        .into()
}

struct Bucket {
    objects: SimulatedStore,
    store: Store,
    location: Location,
    manifest: Manifest,
    segments: Vec<SegmentEntry>,
}

impl Bucket {
    fn empty() -> Self {
        let objects = SimulatedStore::new(1);
        let partition = TopicPartition {
            topic: TopicId(Uuid::from_u128(1)),
            partition: PartitionIndex(0),
        };
        Self {
            store: objects.connect(),
            objects,
            location: Location {
                cluster: ClusterId::from_bits(1),
                partition,
            },
            manifest: Manifest::new(id(0, 0), topic("orders", 1), Offset(0)),
            segments: Vec::new(),
        }
    }

    /// Eight commits of one segment, by three leaders, with two pages. The log starts inside the second segment, and the first one has not
    /// been deleted from the store yet.
    fn new() -> Self {
        let mut bucket = Self::empty();
        for (sequence, epoch) in (1..).zip([1, 1, 1, 1, 3, 3, 3, 5]) {
            bucket.append(id(sequence, epoch), plain(), &[]);
        }
        let load = async |entry| bucket.store.read_page(bucket.location, entry).await;
        block_on(bucket.manifest.drop_below(Offset(4), load)).unwrap();
        bucket
    }

    fn upload(
        &self,
        id: ObjectId,
        start: i64,
        mut batches: Vec<Vec<u8>>,
        aborted: &[AbortedTransaction],
    ) -> SegmentEntry {
        let mut builder = SegmentIndexBuilder::new(id, Offset(start));
        for batch in &mut batches {
            let mut header = RecordBatchHeader::parse(batch).unwrap();
            (header.base_offset, header.leader_epoch) = (builder.span().end, id.epoch);
            batch[..header.to_array().len()].copy_from_slice(&header.to_array());
            builder.add(&header);
        }
        let end = builder.span().end;
        let (entry, index) = builder.finish(end, aborted, b"producers", TimestampMs(0));
        self.set(entry.data(), Some(batches.concat()));
        self.set(entry.index(), Some(index));
        entry
    }

    fn append(&mut self, id: ObjectId, batches: Vec<Vec<u8>>, aborted: &[AbortedTransaction]) {
        let entry = self.upload(id, self.manifest.end().0, batches, aborted);
        self.manifest.epochs.assign(id.epoch, entry.span.start);
        if let Some(page) = self.manifest.append(entry, self.store.page_segments_max()) {
            self.set(Object::Page(page.id()), Some(page.encode()));
        }
        self.manifest.id = id;
        self.segments.push(entry);
    }

    fn set(&self, object: Object, bytes: Option<Vec<u8>>) {
        self.objects
            .replace(&self.location.key(object), bytes.map(Into::into));
    }

    fn get(&self, object: Object) -> Vec<u8> {
        self.objects
            .object(&self.location.key(object))
            .unwrap()
            .to_vec()
    }

    fn rebuild(&self) -> Rebuild<'_> {
        Rebuild {
            store: &self.store,
            location: self.location,
        }
    }

    fn rebuilt_manifest(&self) -> Result<Manifest, StoreError> {
        block_on(
            self.rebuild()
                .manifest(self.manifest.pointer(), self.manifest.topic.clone()),
        )
    }

    fn plan_with(
        &self,
        manifest: Option<Vec<u8>>,
        missing: Missing,
    ) -> Result<PartitionRestore, StoreError> {
        self.set(Object::Manifest(self.manifest.id), manifest);
        block_on(PartitionRestore::plan(&self.store, self.location, missing)).map(Option::unwrap)
    }
}

#[test]
fn a_rebuild_takes_no_deleted_abandoned_or_uncommitted_segment() {
    let bucket = Bucket::new();
    // Of deposed leaders, of an earlier round of the same leader, and of the next commit.
    for (sequence, epoch, start) in [
        (5, 1, 12),
        (5, 2, 13),
        (8, 4, 21),
        (6, 3, 18),
        (8, 5, 24),
        (9, 5, 24),
    ] {
        bucket.upload(id(sequence, epoch), start, plain(), &[]);
    }
    bucket.set(bucket.upload(id(8, 5), 21, plain(), &[]).index(), None);
    assert_eq!(bucket.rebuilt_manifest().as_ref(), Ok(&bucket.manifest));
    for entry in bucket.manifest.pages() {
        let original = Page::decode(&bucket.get(entry.object()), entry).unwrap();
        bucket.set(entry.object(), Some(Vec::new()));
        assert_eq!(
            block_on(bucket.rebuild().page(*entry))
                .unwrap()
                .segments(entry),
            original.segments(entry)
        );
    }
    assert_eq!(bucket.rebuilt_manifest().as_ref(), Ok(&bucket.manifest));
}

#[test]
fn the_data_objects_alone_give_a_manifest_whose_pages_and_indexes_can_be_rebuilt() {
    let bucket = Bucket::new();
    let pages = bucket.manifest.pages().iter().map(PageEntry::object);
    pages
        .chain(bucket.segments.iter().map(SegmentEntry::index))
        .for_each(|object| bucket.set(object, None));
    let manifest = bucket.rebuilt_manifest().unwrap();
    assert_eq!(manifest.epochs, bucket.manifest.epochs);
    for segment in &bucket.segments[1..] {
        let found = block_on(manifest.segment_at(segment.span.start, async |entry| {
            bucket.rebuild().page(entry).await
        }));
        let found = found.unwrap().unwrap();
        assert_eq!((found.id, found.span), (segment.id, segment.span));
        assert!(block_on(bucket.rebuild().index(&found)).is_ok());
    }
}

#[test]
fn a_rebuild_fails_without_a_segment_even_if_a_deposed_leader_has_left_one_of_its_size() {
    for lost in 1..8 {
        let bucket = Bucket::new();
        let segment = bucket.segments[lost];
        bucket
            .manifest
            .pages()
            .iter()
            .for_each(|page| bucket.set(page.object(), None));
        bucket.upload(
            id(segment.id.sequence, segment.id.epoch.0 - 1),
            segment.span.start.0,
            plain(),
            &[],
        );
        bucket.set(segment.data(), None);
        assert!(bucket.rebuilt_manifest().unwrap_err().is_lost(), "{lost}");
    }
    let other_store = Bucket {
        manifest: Bucket::new().manifest,
        ..Bucket::empty()
    };
    assert!(other_store.rebuilt_manifest().is_err());
}

#[test]
fn a_rebuilt_index_has_every_aborted_transaction_or_the_rebuild_fails() {
    let aborted =
        [(1, 0, 2), (2, 3, 4), (3, 5, 7)].map(|(producer, first, marker)| AbortedTransaction {
            producer_id: ProducerId(producer),
            first_offset: Offset(first),
            marker_offset: Offset(marker),
            stable_offset: Offset::ZERO,
        });
    let (mut bucket, data) = (Bucket::empty(), |producer| batch(Some(producer), 1));
    bucket.append(id(1, 1), vec![data(1)], &aborted[..1]);
    bucket.append(
        id(2, 1),
        vec![data(1), abort(1), data(2), abort(2), data(3), data(4)],
        &aborted,
    );
    bucket.append(id(3, 1), vec![abort(3)], &aborted[2..]);
    for segment in &bucket.segments {
        let original = bucket.get(segment.index());
        bucket.set(segment.index(), Some([&[0; 20], &original[20..]].concat()));
        assert_eq!(
            block_on(bucket.rebuild().index(segment)).unwrap().1,
            original
        );
        bucket.set(segment.index(), Some(original));
    }
    bucket.segments[1..]
        .iter()
        .for_each(|segment| bucket.set(segment.index(), None));
    let error = block_on(bucket.rebuild().index(&bucket.segments[1])).unwrap_err();
    assert_eq!(error.failure, Damage::UnknownOutcome.into());
}

#[test]
fn a_restore_recovers_a_manifest_with_any_one_wrong_byte() {
    let bucket = Bucket::new();
    for position in 0..bucket.manifest.encode().len() {
        let mut bytes = bucket.manifest.encode();
        bytes[position] ^= (position as u8).max(1);
        assert_eq!(
            bucket
                .plan_with(Some(bytes), Missing::Fail)
                .unwrap()
                .manifest,
            bucket.manifest,
            "{position}"
        );
    }
}

#[test]
fn a_restore_needs_permission_exactly_if_the_log_start_is_lost() {
    let bucket = Bucket::new();
    let bytes = bucket.manifest.encode();
    let head_bytes = Manifest::new(id(1, 1), topic("orders", 1), Offset(0))
        .encode()
        .len()
        - 12;
    for kept_bytes in (0..bytes.len() - 8).step_by(5) {
        let truncated = bytes[..kept_bytes].to_vec();
        let overwritten = [truncated.clone(), vec![1; bytes.len() - kept_bytes]].concat();
        for damaged in [truncated, overwritten] {
            let restored = bucket
                .plan_with(Some(damaged), Missing::Fail)
                .ok()
                .map(|plan| plan.manifest);
            assert_eq!(
                restored,
                (kept_bytes >= head_bytes).then(|| bucket.manifest.clone()),
                "{kept_bytes}"
            );
        }
    }
    assert!(bucket.plan_with(None, Missing::Fail).is_err());
    let plan = bucket.plan_with(None, Missing::Allow).unwrap();
    assert!(
        matches!(plan.remarks[..], [Remark::UnknownStart(_)]) && plan.manifest.end() == Offset(24)
    );
    bucket.set(Object::Mirror(bucket.manifest.id), Some(bytes));
    assert_eq!(
        bucket.plan_with(None, Missing::Fail).unwrap().manifest,
        bucket.manifest
    );
}

#[test]
fn a_restore_keeps_the_segments_on_both_sides_of_a_lost_one() {
    let bucket = Bucket::new();
    bucket.set(bucket.segments[6].data(), None);
    bucket.set(bucket.segments[6].index(), None);
    let truncated = Some(bucket.manifest.encode()[..200].to_vec());
    assert!(bucket.plan_with(truncated.clone(), Missing::Fail).is_err());
    let plan = bucket.plan_with(truncated, Missing::Allow).unwrap();
    assert!(
        plan.segments()
            .iter()
            .map(|(segment, _)| segment.span.start.0)
            .eq([3, 6, 9, 12, 15, 21])
    );
}

#[test]
fn a_restore_finds_any_wrong_byte_of_a_data_object_in_the_copy_and_in_the_source() {
    let (mut source, target) = (Bucket::empty(), Bucket::empty());
    source.append(id(1, 1), vec![batch(None, 5); 3], &[]);
    let stores = Stores {
        source: source.store.clone(),
        other_target: Some(target.store.clone()),
    };
    let copy = |missing| {
        let plan = source
            .plan_with(Some(source.manifest.encode()), missing)
            .unwrap();
        block_on(stores.copy_segment(&plan, target.location, plan.segments()[0]))
    };
    let data = source.segments[0].data();
    let original = source.get(data);
    for position in 0..original.len() {
        let mut damaged = original.clone();
        damaged[position] ^= 1;
        target.set(data, None);
        source.set(data, Some(damaged.clone()));
        assert!(copy(Missing::Fail).unwrap_err().is_damage(), "{position}");
        assert!(copy(Missing::Allow).unwrap().is_some() && target.get(data) == damaged);
        source.set(data, Some(original.clone()));
        assert!(copy(Missing::Fail) == Ok(None) && target.get(data) == original);
    }
}

#[test]
fn a_manifest_that_contradicts_its_pointer_counts_as_lost() {
    let mut bucket = Bucket::new();
    let pointer = bucket.manifest.pointer();
    let object = Object::Manifest(pointer.manifest);
    let store_and_read = |bucket: &Bucket| {
        bucket.set(object, Some(bucket.manifest.encode()));
        block_on(
            bucket
                .store
                .read_committed_manifest(bucket.location, object, pointer),
        )
    };
    assert_eq!(store_and_read(&bucket).unwrap(), bucket.manifest);
    bucket.append(pointer.manifest, plain(), &[]);
    assert!(store_and_read(&bucket).unwrap_err().is_lost());
}
