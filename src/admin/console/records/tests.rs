//! Tests paging through records, with in-memory logs that answer as a partition leader would.

use std::ops::Range;

use proptest::prelude::*;

use super::budget::{DECOMPRESSED_BYTES_MAX, FETCHED_BYTES_MAX};
use super::kept::HEADERS_MAX;
use super::leaders::{FETCH_BYTES, Fetched, Lookup, Source};
use super::selection::SHOWN_BYTES_MAX;
use super::*;
use crate::console::query::Query;
use corelog_base::model::{Offset, ProducerEpoch, ProducerId, Sequence, TimestampMs};
use corelog_base::record::encode::BatchBuilder;
use corelog_base::record::{Attributes, Codec};
use corelog_client::isolation::TransactionFilter;

#[derive(Default)]
struct Log {
    batches: Vec<(Range<i64>, Vec<u8>)>,
    /// The offsets of each aborted transaction, which has one batch and its marker. Its first offset is also used as its producer id.
    aborted: Vec<Range<i64>>,
    visible: Vec<i64>,
    start: i64,
    end: i64,
    is_offline: bool,
}

impl Log {
    fn push(&mut self, builder: BatchBuilder, count: i64, value: &[u8]) -> Range<i64> {
        let offsets = self.end..self.end + count;
        let mut builder = builder.base_offset(Offset(offsets.start));
        for offset in offsets.clone() {
            let key = format!("k{}", offset % 100);
            builder.push(TimestampMs(offset), Some(key.as_bytes()), Some(value), &[]);
        }
        self.batches.push((offsets.clone(), builder.build()));
        self.end = offsets.end;
        offsets
    }

    fn append(&mut self, codec: Codec, count: i64, value: &[u8]) {
        let offsets = self.push(BatchBuilder::new().codec(codec), count, value);
        self.visible.extend(offsets);
    }

    fn append_aborted(&mut self, count: i64) {
        let (first, data) = (self.end, Attributes(0).with_transactional());
        for (attributes, count) in [(data, count), (data.with_control(), 1)] {
            let builder = BatchBuilder::new().attributes(attributes);
            let builder = builder.producer(ProducerId(first), ProducerEpoch(0), Sequence(0));
            self.push(builder, count, b"hidden");
        }
        self.aborted.push(first..self.end);
    }
}

struct Logs {
    logs: Vec<Log>,
    fetch_count: usize,
}

impl Source for Logs {
    fn offsets(&mut self, partitions: Range<i32>, at: Lookup) -> Vec<Result<Option<i64>, String>> {
        let logs = partitions.map(|partition| &self.logs[partition as usize]);
        let offset = |log: &Log| match at {
            _ if log.is_offline => Err("offline".to_owned()),
            Lookup::LogStart => Ok(Some(log.start)),
            Lookup::LastStable | Lookup::HighWatermark => Ok(Some(log.end)),
            Lookup::Time(time) => Ok(log.visible.iter().copied().find(|offset| *offset >= time.0)),
        };
        logs.map(offset).collect()
    }

    fn fetch(&mut self, partition: i32, offset: i64) -> Result<Fetched, String> {
        self.fetch_count += 1;
        let log = &self.logs[partition as usize];
        assert!((log.start..log.end).contains(&offset));
        let mut bytes = Vec::new();
        for (_, batch) in log
            .batches
            .iter()
            .filter(|(offsets, _)| offsets.end > offset)
        {
            let room_bytes = match bytes.len() {
                0 => usize::MAX,
                size_bytes => FETCH_BYTES.saturating_sub(size_bytes),
            };
            bytes.extend_from_slice(&batch[..batch.len().min(room_bytes)]);
        }
        let aborted = log.aborted.iter().filter(|offsets| offsets.end > offset);
        let aborted = aborted.map(|offsets| (ProducerId(offsets.start), Offset(offsets.start)));
        Ok(Fetched {
            batches: bytes.into(),
            filter: TransactionFilter::new(aborted),
        })
    }
}

impl Logs {
    fn of(logs: impl IntoIterator<Item = Log>) -> Self {
        Self {
            logs: logs.into_iter().collect(),
            fetch_count: 0,
        }
    }

    fn selection(&self, query: &str) -> Selection {
        Selection::parse(&Query::parse("", query), self.logs.len() as i32).unwrap()
    }

    fn page(&mut self, query: &str) -> Read {
        let selection = self.selection(query);
        merge::read(self, &selection, Budget::start())
    }

    /// Reads page after page, and returns the record offsets seen in each partition, in order. `budget` creates each page's `Budget`.
    fn all_pages(&mut self, query: &str, budget: impl Fn() -> Budget) -> Vec<Vec<i64>> {
        let (mut selection, mut seen) = (self.selection(query), vec![Vec::new(); self.logs.len()]);
        loop {
            let read = merge::read(self, &selection, budget());
            assert!(read.records.len() <= selection.limit);
            for record in &read.records {
                seen[record.partition as usize].push(record.offset);
            }
            if read.records.len() < selection.limit && read.reached_limit.is_none() {
                return seen;
            }
            let next = read
                .partitions
                .iter()
                .map(|read| match selection.direction {
                    Direction::Forward => read.page_end_offset,
                    Direction::Backward => read.page_start_offset,
                });
            let next: Vec<_> = next.collect();
            assert_ne!(next, selection.offsets, "every page makes progress");
            selection.offsets = next;
        }
    }
}

fn log_of(codec: Codec, batch_count: usize, record_count: i64, value: &[u8]) -> Log {
    let mut log = Log::default();
    (0..batch_count).for_each(|_| log.append(codec, record_count, value));
    log
}

fn offsets(read: &Read) -> Vec<i64> {
    read.records.iter().map(|record| record.offset).collect()
}

fn any_log() -> impl Strategy<Value = Log> {
    let gap = prop_oneof![4 => Just(0_i64), 2 => 1..9_i64, 1 => Just(1_i64 << 33)];
    let value_bytes = prop_oneof![6 => Just(3_usize), 1 => Just(FETCH_BYTES / 3)];
    let batch = (gap, 1..6_i64, value_bytes, prop::bool::weighted(0.2));
    (prop::collection::vec(batch, 0..14), 0..8_i64).prop_map(|(batches, start)| {
        let mut log = Log::default();
        for (gap, count, value_bytes, is_aborted) in batches {
            log.end += gap;
            if is_aborted {
                log.append_aborted(count);
            } else {
                log.append(Codec::None, count, &vec![b'v'; value_bytes]);
            }
        }
        log.start = start.min(log.end);
        log.visible.retain(|offset| *offset >= start);
        log
    })
}

impl std::fmt::Debug for Log {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let batches = self.batches.iter();
        let sizes = batches.map(|(offsets, bytes)| (offsets, bytes.len()));
        formatter.debug_list().entries(sizes).finish()
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn paging_shows_each_visible_record_once(logs in prop::collection::vec(any_log(), 1..4), limit in 1..20) {
        let mut expected: Vec<_> = logs.iter().map(|log| log.visible.clone()).collect();
        let mut logs = Logs::of(logs);
        assert_eq!(logs.all_pages(&format!("offset=0&limit={limit}"), Budget::start), expected);
        expected.iter_mut().for_each(|offsets| offsets.reverse());
        assert_eq!(logs.all_pages(&format!("limit={limit}"), Budget::start), expected);
    }
}

#[test]
fn partitions_are_merged_by_timestamp_in_every_codec() {
    for codec in Codec::ALL {
        let mut logs = Logs::of([log_of(codec, 2, 4, b"a"), log_of(codec, 1, 6, b"b")]);
        assert_eq!(offsets(&logs.page("limit=5")), [7, 6, 5, 5, 4]);
        assert_eq!(offsets(&logs.page("time=5")), [5, 5, 6, 7]);
        assert_eq!(offsets(&logs.page("time=7")), [7]);
        assert_eq!(offsets(&logs.page("partition=1&before=2")), [1, 0]);
    }
}

#[test]
fn a_gap_of_a_trillion_offsets_takes_few_fetches() {
    let mut log = log_of(Codec::None, 40, 10, &[0; 1000]);
    log.end += 1 << 40;
    log.append(Codec::None, 1, b"");
    let mut logs = Logs::of([log]);
    assert_eq!(offsets(&logs.page("limit=3"))[1..], [399, 398]);
    assert!(logs.fetch_count < 100, "{}", logs.fetch_count);
}

#[test]
fn pages_that_reach_a_limit_lose_no_record() {
    let nearly_spent = |fetched_bytes, decompressed_bytes| {
        let mut budget = Budget::start();
        budget.add_fetched(fetched_bytes);
        budget.add_decompressed(decompressed_bytes);
        budget
    };
    let mut logs = Logs::of([0, 1].map(|_| log_of(Codec::Lz4, 3, 2, b"v")));
    for spent in [(FETCHED_BYTES_MAX - 1, 0), (0, DECOMPRESSED_BYTES_MAX - 1)] {
        let budget = || nearly_spent(spent.0, spent.1);
        let selection = logs.selection("offset=0");
        let read = merge::read(&mut logs, &selection, budget());
        assert!(read.reached_limit.is_some() && offsets(&read) == [0, 1]);
        assert_eq!(logs.all_pages("offset=0", budget), [[0, 1, 2, 3, 4, 5]; 2]);
        assert_eq!(logs.all_pages("", budget), [[5, 4, 3, 2, 1, 0]; 2]);
    }
}

#[test]
fn a_damaged_or_oversized_batch_is_reported_and_the_others_are_shown() {
    let mut log = log_of(Codec::None, 2, 1, b"v");
    *log.batches[1].1.last_mut().unwrap() ^= 1;
    log.append(Codec::Lz4, 1, &vec![0; 17 << 20]);
    log.append(Codec::None, 1, b"v");
    let read = Logs::of([log]).page("offset=0");
    assert_eq!(offsets(&read), [0, 3]);
    let expected = "records from offset 1 to 2: the batch fails its checksum";
    assert_eq!(read.partitions[0].skipped.as_deref(), Some(expected));
}

#[test]
fn an_offline_partition_keeps_its_offset_and_hides_no_other() {
    let mut logs = Logs::of([0, 1].map(|_| log_of(Codec::None, 1, 9, b"v")));
    logs.logs[0].is_offline = true;
    let read = logs.page("offset=3,7");
    assert_eq!(offsets(&read), [7, 8]);
    let offline = &read.partitions[0];
    assert!(offline.error.is_some() && offline.page_end_offset == Some(3));
}

#[test]
fn a_record_is_truncated_to_its_share_of_the_page() {
    let large = vec![b'x'; SHOWN_BYTES_MAX / 8];
    let headers = vec![("name", Some(&large[..999])); HEADERS_MAX + 1];
    let builder = BatchBuilder::new();
    let builder = builder.record_with_headers(TimestampMs(0), Some(&large), Some(&large), &headers);
    let mut logs = Logs::of([Log {
        batches: vec![(0..1, builder.build())],
        end: 1,
        ..Log::default()
    }]);
    let mut kept_bytes = |query| {
        let record = logs.page(query).records.remove(0);
        assert_eq!(
            (record.headers.len(), record.header_count),
            (HEADERS_MAX, HEADERS_MAX + 1)
        );
        [record.key, record.value].map(|field| field.unwrap().bytes.len())
    };
    assert_eq!(kept_bytes("limit=64"), [4096, 8192]);
    assert_eq!(kept_bytes("limit=1"), [large.len(); 2]);
}

#[test]
fn a_selection_is_clamped_to_the_limits_and_invalid_parameters_are_refused() {
    let parse = |query: &str| Selection::parse(&Query::parse("", query), 100);
    let widest = parse("limit=9999").unwrap();
    assert_eq!(
        (widest.limit, widest.partitions),
        (RECORDS_MAX, 0..PARTITIONS_MAX)
    );
    assert_eq!(
        parse("partition=90-2147483647").unwrap().partitions,
        90..100
    );
    assert_eq!(parse("partition=100").unwrap_err().status, 404);
    let invalid =
        "partition=-1 partition=3-2 partition=x offset=-1 offset=1,2 offset=1&before=2 time=soon";
    for query in invalid.split(' ') {
        assert_eq!(parse(query).unwrap_err().status, 400, "{query}");
    }
}

#[test]
fn a_read_whose_client_has_left_still_counts_against_the_limit() {
    let permits = Arc::new(Semaphore::new(1));
    let (release, released) = std::sync::mpsc::channel::<()>();
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_time().build().unwrap().block_on(async {
        let hanging = run_limited(&permits, move || released.recv());
        assert!(timeout(Duration::from_millis(1), hanging).await.is_err());
        assert_eq!(run_limited(&permits, || ()).await, Err(NotRead::Busy));
        drop(release);
        assert!(permits.acquire().await.is_ok());
    });
}

#[test]
fn a_number_from_a_table_is_one_offset_and_a_list_has_one_for_each_partition() {
    let logs = Logs::of([Log::default(), Log::default()]);
    let offsets = |text| logs.selection(&format!("offset={text}")).offsets;
    assert_eq!(offsets("27,160"), [Some(27_160); 2]);
    assert_eq!(offsets("1,027,160"), [Some(1_027_160); 2]);
    assert_eq!(offsets("27_160"), [Some(27), Some(160)]);
    assert_eq!(offsets("0,160"), [Some(0), Some(160)]);
    assert_eq!(offsets("_5"), [None, Some(5)]);
}

#[test]
fn a_search_pages_through_exactly_the_records_with_the_key() {
    let mut logs = Logs::of([(); 2].map(|()| {
        let mut log = Log::default();
        (0..50).for_each(|_| log.append(Codec::None, 70, &[7; 100]));
        log
    }));
    let mut expected: Vec<i64> = (1..3_500).step_by(100).collect();
    let found = logs.all_pages("key=k1&offset=0&limit=8", Budget::start);
    assert_eq!(found, [expected.clone(), expected.clone()]);
    expected.reverse();
    let found = logs.all_pages("key=k1&limit=8", Budget::start);
    assert_eq!(found, [expected.clone(), expected]);
}
