use std::cell::Cell;
use std::collections::BTreeMap;
use std::convert::Infallible;

use futures_lite::future::block_on;
use proptest::prelude::*;

use corelog_base::model::{LeaderEpoch, Offset, ProducerId, TimestampMs, TopicName};
use corelog_base::record::RecordBatchHeader;
use corelog_storage::retention::{RetentionRules, SegmentAge};
use corelog_storage::transactions::aborted_transaction::AbortedTransaction;

use super::*;
use crate::key::ObjectId;

pub(crate) fn id(sequence: u64) -> ObjectId {
    ObjectId {
        epoch: LeaderEpoch(2),
        sequence,
        nonce: 7,
    }
}

pub(crate) fn topic(name: &str, partition_count: i32) -> TopicDescription {
    TopicDescription {
        name: TopicName::new(name).unwrap(),
        partition_count,
        replication_factor: 3,
        configs: [("retention.ms", "-1")].into_iter().collect(),
    }
}

/// A manifest with its pages, and the plain list of its segments.
struct Remote {
    manifest: Manifest,
    pages: BTreeMap<ObjectId, Page>,
    segments: Vec<SegmentEntry>,
    load_count: Cell<usize>,
}

impl Remote {
    /// Each segment is given by its offset count, its size and its timestamp.
    fn of(segments: impl Iterator<Item = (i64, u64, i64)>, page_segments_max: usize) -> Self {
        let mut remote = Self {
            manifest: Manifest::new(id(0), topic("t", 1), Offset(5)),
            pages: BTreeMap::new(),
            segments: Vec::new(),
            load_count: Cell::new(0),
        };
        remote.manifest.epochs.assign(LeaderEpoch(1), Offset(5));
        for (sequence, (offset_count, size_bytes, timestamp)) in (1..).zip(segments) {
            let start = remote.manifest.end();
            let segment = SegmentEntry {
                id: id(sequence),
                span: Span {
                    start,
                    end: start.plus(offset_count),
                    size_bytes,
                    max_timestamp: TimestampMs(timestamp),
                    newest: TimestampMs(timestamp),
                },
                index_bytes: 1,
                producers_bytes: 2,
            };
            let page = remote.manifest.append(segment, page_segments_max);
            remote.pages.extend(page.map(|page| (page.id(), page)));
            remote.segments.push(segment);
        }
        remote
    }

    fn load(&self) -> impl AsyncFnMut(PageEntry) -> Result<Page, Infallible> {
        async |entry: PageEntry| {
            self.load_count.set(self.load_count.get() + 1);
            Ok(Page::decode(&self.pages[&entry.id].encode(), &entry).unwrap())
        }
    }
}

fn done<T>(search: impl Future<Output = Result<T, Infallible>>) -> T {
    block_on(search).unwrap()
}

proptest! {
    #[test]
    fn a_paged_manifest_answers_like_a_plain_list(
        segments in prop::collection::vec((1..5i64, 1..100u64, 0..50i64), 0..30),
        page_segments_max in 1..5usize,
        (log_start, from, timestamp) in (0..60i64, 0..90i64, 0..55i64),
        (bytes, ms) in (prop::option::of(0..1500u64), prop::option::of(0..50u64)),
    ) {
        let (log_start, from, timestamp) = (Offset(log_start), Offset(from), TimestampMs(timestamp));
        let remote = Remote::of(segments.into_iter(), page_segments_max);
        let mut manifest = remote.manifest.clone();
        let dropped = done(manifest.drop_below(log_start, remote.load()));
        prop_assert_eq!(&Manifest::decode(&manifest.encode(), id(0)).unwrap(), &manifest);
        let (gone, kept): (Vec<SegmentEntry>, Vec<_>) = remote.segments.iter().partition(|segment| segment.span.end <= log_start);
        let in_pages = dropped.pages.iter().flat_map(|entry| remote.pages[&entry.id].segments(entry));
        prop_assert_eq!(&in_pages.chain(&dropped.segments).copied().collect::<Vec<_>>(), &gone);
        prop_assert_eq!(manifest.segment_count(), kept.len() as u64);
        prop_assert_eq!(manifest.size_bytes(), kept.iter().map(|segment| segment.span.size_bytes).sum::<u64>());
        prop_assert_eq!(manifest.last_epoch(), remote.manifest.last_epoch());
        for segment in &remote.segments {
            prop_assert_eq!(done(manifest.references(segment.index(), remote.load())), kept.contains(segment));
        }

        let later = || kept.iter().copied().filter(|segment| segment.span.end > from);
        prop_assert_eq!(done(manifest.segment_at(from, remote.load())), later().find(|segment| segment.span.start <= from));
        prop_assert_eq!(
            done(manifest.segment_by_time(timestamp, from, remote.load())),
            later().find(|segment| segment.span.max_timestamp >= timestamp)
        );
        prop_assert_eq!(
            done(manifest.segment_with_max_timestamp(from, remote.load())),
            later().rev().max_by_key(|segment| segment.span.max_timestamp)
        );

        let (rules, now) = (RetentionRules { bytes, ms }, TimestampMs(50));
        let mut left_bytes = manifest.size_bytes() + 40;
        let due = kept.iter().map(|segment| segment.span).take_while(|span| {
            left_bytes -= span.size_bytes;
            rules.judge(SegmentAge { next_offset: span.end, newest: span.newest, left_bytes }, from, now).is_some()
        });
        let expected = due.last().map_or(from, |span| span.end.max(from));
        prop_assert_eq!(done(manifest.retained_start(rules, (from, 40), now, remote.load())), expected);
    }

    #[test]
    fn an_index_leads_to_every_batch(batches in prop::collection::vec((0..3i64, 1..9i32, 61..90_000i32, 0..99i64), 1..40)) {
        let mut builder = SegmentIndexBuilder::new(id(1), Offset(100));
        let mut placed = Vec::new();
        for (gap, offset_count, batch_length, timestamp) in batches {
            let header = RecordBatchHeader {
                batch_length,
                record_count: 1,
                max_timestamp: TimestampMs(timestamp),
                ..RecordBatchHeader::filler(builder.span().end.plus(gap), offset_count, LeaderEpoch(1))
            };
            placed.push((builder.span().size_bytes, header));
            builder.add(&header);
        }
        let end = builder.span().end;
        let (entry, object) = builder.finish(end, &[], b"producers", TimestampMs(0));
        let (frame, producers) = object.split_at(entry.index_bytes as usize);
        prop_assert_eq!(producers, b"producers");
        let index = SegmentIndex::decode(frame, &entry).unwrap();
        for (position, header) in &placed {
            let floor = index.floor(header.last_offset()).position.0;
            prop_assert!(floor <= *position && position - floor < 64 * 1024);
            prop_assert!(placed.iter().any(|(position, _)| *position == floor));
            prop_assert!(index.ceiling(header.base_offset).position.0 >= position + header.size_bytes() as u64);
            prop_assert!(index.floor_by_time(header.max_timestamp).position.0 <= *position);
        }
    }
}

#[test]
fn a_search_among_a_million_segments_loads_one_page() {
    let remote = Remote::of((0..1_000_000).map(|time| (10, 1 << 30, time)), 512);
    let manifest = &remote.manifest;
    assert!(manifest.encode().len() < 160 * 1024);
    let found = done(manifest.segment_at(Offset(7_000_006), remote.load()));
    assert_eq!(found, Some(remote.segments[700_000]));
    let found = done(manifest.segment_by_time(TimestampMs(900_000), Offset(0), remote.load()));
    assert_eq!(found, Some(remote.segments[900_000]));
    let rules = RetentionRules {
        bytes: Some(400_000 << 30),
        ms: None,
    };
    let start = done(manifest.retained_start(rules, (Offset(0), 0), TimestampMs(0), remote.load()));
    assert_eq!(start, remote.segments[600_000].span.start);
    done(manifest.clone().drop_below(start, remote.load()));
    assert_eq!(remote.load_count.get(), 4);
}

#[test]
fn an_index_returns_aborted_transactions_whose_marker_is_in_a_later_segment() {
    let aborted =
        [(10, 20, 15), (15, 500, 501)].map(|(first, marker, stable)| AbortedTransaction {
            producer_id: ProducerId(first),
            first_offset: Offset(first),
            marker_offset: Offset(marker),
            stable_offset: Offset(stable),
        });
    let builder = SegmentIndexBuilder::new(id(1), Offset(0));
    let (entry, object) = builder.finish(Offset(100), &aborted, &[], TimestampMs(9));
    assert_eq!(entry.span.newest, TimestampMs(9));
    let index = SegmentIndex::decode(&object, &entry).unwrap();
    assert_eq!(index.aborted(Offset(0)..Offset(10)), []);
    assert_eq!(index.aborted(Offset(0)..Offset(16)), aborted);
    assert_eq!(index.aborted(Offset(21)..Offset(100)), aborted[1..]);
}

#[test]
fn any_changed_byte_any_truncation_and_any_other_object_is_damage() {
    let remote = Remote::of((0..5).map(|time| (1, 1, time)), 2);
    let entry = remote.manifest.pages()[0];
    let (manifest, page) = (remote.manifest.encode(), remote.pages[&entry.id].encode());
    let is_either = |bytes: &[u8]| {
        Manifest::decode(bytes, id(0)).is_ok() || Page::decode(bytes, &entry).is_ok()
    };
    for object in [&manifest, &page] {
        assert!(is_either(object));
        for at in 0..object.len() {
            let mut changed = object.clone();
            changed[at] ^= 1;
            assert!(
                !is_either(&changed) && !is_either(&object[..at]),
                "byte {at}"
            );
        }
    }
    assert_eq!(Manifest::decode(&manifest, id(1)), Err(Damage::OtherObject));
    assert_eq!(
        Page::decode(&page, &remote.manifest.pages()[1]),
        Err(Damage::OtherObject)
    );
}

#[test]
#[should_panic(expected = "are adjacent")]
fn a_commit_leaves_no_gap() {
    let mut manifest = Remote::of([(1, 1, 1); 5].into_iter(), 2).manifest;
    let previous = manifest.pointer();
    manifest.pages.pop();
    manifest.assert_invariants(Some(previous));
}

#[test]
#[should_panic(expected = "keeps the records")]
fn a_commit_drops_no_record_above_the_log_start() {
    let mut manifest = Remote::of([(1, 1, 1); 5].into_iter(), 2).manifest;
    let previous = manifest.pointer();
    manifest.pages.remove(0);
    manifest.assert_invariants(Some(previous));
}
