use futures_lite::future::block_on;
use uuid::Uuid;

use corelog_base::model::{LeaderEpoch, Offset, PartitionIndex, TimestampMs, TopicId};
use corelog_base::record::RecordBatchHeader;
use corelog_metadata::ClusterId;

use super::*;
use crate::format::tests::{id, topic};
use crate::{Location, Manifest, Object, SegmentEntry, SegmentIndexBuilder, SimulatedStore};

fn folder(number: u128) -> TopicFolder {
    TopicFolder {
        cluster: ClusterId::from_bits(number),
        topic: TopicId(Uuid::from_u128(number)),
        is_unfinished_restore: false,
    }
}

/// A partition with five segments of ten offsets, and the manifests of all commits.
struct Source {
    objects: SimulatedStore,
    location: Location,
    manifest: Manifest,
    segments: Vec<SegmentEntry>,
}

impl Source {
    async fn new() -> Self {
        let (objects, location) = (
            SimulatedStore::new(1),
            folder(1).location(PartitionIndex(0)),
        );
        let (store, mut segments) = (objects.connect(), Vec::new());
        let mut manifest = Manifest::new(id(0), topic("orders", 2), Offset(0));
        for sequence in 1..=5 {
            let header = RecordBatchHeader::filler(manifest.end(), 10, LeaderEpoch(2));
            let mut builder = SegmentIndexBuilder::new(id(sequence), manifest.end());
            builder.add(&header);
            let (entry, index) =
                builder.finish(header.next_offset(), &[], b"producers", TimestampMs(0));
            store
                .put(&location.key(entry.data()), header.to_array().to_vec())
                .await
                .unwrap();
            store
                .put(&location.key(entry.index()), index)
                .await
                .unwrap();
            if let Some(page) = manifest.append(entry, 3) {
                store.write_page(location, &page).await.unwrap();
            }
            manifest.id = id(sequence);
            store.write_manifest(location, &manifest).await.unwrap();
            segments.push(entry);
        }
        Self {
            objects,
            location,
            manifest,
            segments,
        }
    }

    async fn plan(&self, missing: Missing) -> Result<PartitionRestore, String> {
        let plan = PartitionRestore::plan(&self.objects.connect(), self.location, missing).await;
        plan.map(Option::unwrap).map_err(|error| error.to_string())
    }

    fn remove(&self, object: Object) -> String {
        let key = self.location.key(object);
        self.objects.replace(&key, None);
        key.to_string()
    }
}

#[test]
fn a_copy_has_every_segment_and_no_producers_and_leaves_the_source_unchanged() {
    block_on(async {
        for other_target in [None, Some(SimulatedStore::new(2).connect())] {
            let source = Source::new().await;
            let (before, target) = (source.objects.keys(), folder(2).location(PartitionIndex(0)));
            let stores = Stores {
                source: source.objects.connect(),
                other_target,
            };
            let (plan, store) = (source.plan(Missing::Fail).await.unwrap(), stores.target());
            for segment in plan.segments() {
                assert_eq!(stores.copy_segment(&plan, target, *segment).await, Ok(None));
            }
            stores
                .write_manifest(&plan, target, &topic("new", 2), TimestampMs(1))
                .await
                .unwrap();
            let copy = PartitionRestore::plan(store, target, Missing::Fail)
                .await
                .unwrap()
                .unwrap()
                .manifest;
            assert_eq!((copy.segment_count(), copy.end()), (5, Offset(50)));
            assert_eq!(
                store
                    .read_producers(target, copy.last_segment().unwrap())
                    .await
                    .unwrap(),
                ""
            );
            assert_eq!(
                folder(2)
                    .describe(store, 1)
                    .await
                    .unwrap()
                    .unwrap()
                    .description,
                topic("new", 2)
            );
            assert!(source.objects.keys().starts_with(&before));
        }
    });
}

#[test]
fn an_incomplete_manifest_yields_to_its_predecessor_but_keeps_its_log_start() {
    block_on(async {
        let mut source = Source::new().await;
        source.manifest.log_start = Offset(25);
        source
            .objects
            .connect()
            .write_manifest(source.location, &source.manifest)
            .await
            .unwrap();
        let missing = source.remove(source.segments[4].data());
        let plan = source.plan(Missing::Fail).await.unwrap();
        let pointer = plan.manifest.pointer();
        assert_eq!(
            (pointer.start, pointer.end, pointer.segment_count),
            (Offset(25), Offset(40), 2)
        );
        assert!(plan.warning.unwrap().to_string().contains(&missing));
    });
}

#[test]
fn a_missing_segment_fails_the_restore_unless_it_is_allowed() {
    block_on(async {
        let source = Source::new().await;
        let missing = source.remove(source.segments[1].data());
        assert!(
            source
                .plan(Missing::Fail)
                .await
                .err()
                .unwrap()
                .contains(&missing)
        );
        assert_eq!(
            source.plan(Missing::Allow).await.unwrap().manifest,
            source.manifest
        );
    });
}

#[test]
fn a_manifest_whose_log_start_is_lost_fails_the_restore_unless_it_is_allowed() {
    block_on(async {
        let source = Source::new().await;
        let key = source.location.key(Object::Manifest(id(5)));
        source.objects.replace(&key, Some("damaged".into()));
        assert!(
            source
                .plan(Missing::Fail)
                .await
                .err()
                .unwrap()
                .contains(key.as_str())
        );
        assert_eq!(
            source.plan(Missing::Allow).await.unwrap().manifest.end(),
            Offset(50)
        );
        for sequence in 1..=5 {
            source.remove(Object::Manifest(id(sequence)));
        }
        assert!(
            source
                .plan(Missing::Fail)
                .await
                .err()
                .unwrap()
                .contains("manifests")
        );
    });
}

#[test]
fn a_second_attempt_finds_the_topic_id_of_the_first() {
    block_on(async {
        let (store, name) = (SimulatedStore::new(1).connect(), topic("orders", 1).name);
        let find = async |source| {
            Marker::find_or_create(&store, folder(2).cluster, &name, folder(source).topic)
                .await
                .unwrap()
        };
        let first = find(1).await;
        assert_eq!(find(1).await, first);
        assert_ne!(find(3).await.topic(), first.topic());
        let copy = TopicFolder {
            topic: first.topic(),
            is_unfinished_restore: true,
            ..folder(2)
        };
        store
            .put(
                &copy.location(PartitionIndex(0)).key(Object::Page(id(1))),
                "x",
            )
            .await
            .unwrap();
        assert_eq!(topic_folders(&store).await.unwrap(), [copy]);
        first.delete(&store).await.unwrap();
        assert_ne!(find(1).await.topic(), first.topic());
    });
}

#[test]
fn a_request_names_each_partition_of_its_topic_at_most_once() {
    let request = |partitions: &[i32]| RestoreRequest {
        topic: folder(1).topic,
        manifests: partitions
            .iter()
            .map(|index| (PartitionIndex(*index), id(1)))
            .collect(),
    };
    let bytes = request(&[0, 2]).encode();
    assert_eq!(RestoreRequest::decode(&bytes, 3), Ok(request(&[0, 2])));
    assert!(RestoreRequest::decode(&bytes[..bytes.len() - 1], 3).is_err());
    for partitions in [&[3][..], &[-1], &[1, 1], &[2, 0]] {
        assert!(RestoreRequest::decode(&request(partitions).encode(), 3).is_err());
    }
}
