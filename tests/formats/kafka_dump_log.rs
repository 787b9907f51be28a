//! Apache Kafka's own dump tool reads what we write: segments, transaction markers and all three indexes.
//!
//! Needs `CORELOG_KAFKA_LIBS`, a directory with the jars of Kafka 4.4 (`scripts/test` installs them), and Java.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use corelog_base::model::{
    CoordinatorEpoch, FilePosition, LeaderEpoch, LogMark, Marker, Offset, ProducerEpoch,
    ProducerId, Sequence, TimestampMs, TransactionOutcome,
};
use corelog_base::record::encode::BatchBuilder;
use corelog_base::record::{Attributes, Codec, RecordBatchHeader, marker};
use corelog_storage::index::index_builder::{IndexBuilder, IndexLengths};
use corelog_storage::index::index_files::IndexTail;
use corelog_storage::segment::segment_name::{SegmentFileKind, SegmentFileName};
use corelog_storage::transactions::transaction_state::TransactionState;
use rand::rngs::StdRng;
use rand::{Rng, RngExt, SeedableRng};

/// A segment with both indexes, and what is in them.
struct Segment {
    dir: PathBuf,
    base_offset: Offset,
    batches: usize,
    records: usize,
    indexes: IndexBuilder,
}

impl Segment {
    /// Batches of every codec, with keys, headers, null values, gaps and steps back in time, and idempotent producers.
    fn write(dir: &Path, base_offset: i64, random: &mut StdRng) -> Self {
        let base_offset = Offset(base_offset);
        let mut segment = Self {
            dir: dir.to_owned(),
            base_offset,
            batches: 0,
            records: 0,
            indexes: IndexBuilder::new(base_offset, 4096),
        };
        let (mut bytes, mut next_offset, mut sequence) = (Vec::new(), base_offset, 0);
        for number in 0..400 {
            let codec = Codec::ALL[number % Codec::ALL.len()];
            let mut builder = BatchBuilder::new()
                .codec(codec)
                .base_offset(next_offset)
                .leader_epoch(LeaderEpoch(number as i32 / 150));
            if number % 3 == 0 {
                builder = builder.producer(ProducerId(9), ProducerEpoch(1), Sequence(sequence));
            }
            let record_count = random.random_range(1..20);
            for record in 0..record_count {
                let timestamp =
                    1_790_000_000_000 + number as i64 * 100 + random.random_range(-5_000..5_000);
                let mut value = vec![0; random.random_range(0..300)];
                random.fill_bytes(&mut value);
                let value = (record % 7 != 6).then_some(&value[..]);
                let headers: [(&str, Option<&[u8]>); 2] =
                    [("trace", Some(b"\x00\xff")), ("none", None)];
                let headers = &headers[..record as usize % 3];
                builder.push(
                    TimestampMs(timestamp),
                    (record % 2 == 0).then_some(b"key"),
                    value,
                    headers,
                );
            }
            let batch = builder.build();
            let header = RecordBatchHeader::parse(&batch).unwrap();
            let position = FilePosition(bytes.len() as u64);
            segment
                .indexes
                .on_batch(header.last_offset(), header.max_timestamp, position);
            bytes.extend_from_slice(&batch);
            next_offset = header.next_offset();
            sequence += if number % 3 == 0 { record_count } else { 0 };
            segment.batches += 1;
            segment.records += record_count as usize;
        }
        segment.indexes.seal();
        fs::write(segment.path(SegmentFileKind::Log), bytes).unwrap();
        IndexTail::of(&segment.indexes, IndexLengths::default())
            .write(dir)
            .unwrap();
        segment
    }

    fn path(&self, kind: SegmentFileKind) -> PathBuf {
        self.dir
            .join(SegmentFileName::new(self.base_offset, kind).to_string())
    }
}

/// The output of Kafka's dump tool, which reports problems on stderr.
struct Dump {
    stdout: String,
    stderr: String,
}

impl Dump {
    fn of(files: &[PathBuf], options: &[&str]) -> Self {
        let libs = std::env::var("CORELOG_KAFKA_LIBS")
            .expect("CORELOG_KAFKA_LIBS names a directory with Kafka's jars; scripts/test installs them and sets it");
        let files: Vec<String> = files
            .iter()
            .map(|path| path.display().to_string())
            .collect();
        let output = Command::new("java")
            // Otherwise Java 25 warns when a codec loads its native library, and when Kafka unmaps an index.
            .arg("--enable-native-access=ALL-UNNAMED")
            .arg("-Dsun.misc.unsafe.memory.access=allow")
            .args([
                "-cp",
                &format!("{libs}/*"),
                "org.apache.kafka.tools.DumpLogSegments",
            ])
            .args(["--files", &files.join(",")])
            .args(options)
            .output()
            .expect("java is installed");
        let dump = Self {
            stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
        };
        assert!(
            output.status.success(),
            "DumpLogSegments {options:?} failed: {}{}",
            dump.stdout,
            dump.stderr
        );
        dump
    }

    fn count(&self, text: &str) -> usize {
        self.stdout.matches(text).count()
    }

    /// `expected` lists the stderr lines that do not indicate a defect in our files.
    fn assert_no_complaint(&self, expected: &[String]) {
        let is_expected = |line: &&str| expected.iter().any(|expected| expected == line);
        let logger = |line: &&str| line.starts_with("SLF4J: ");
        let complaints: Vec<&str> = self
            .stderr
            .lines()
            .filter(|line| !logger(line) && !is_expected(line))
            .collect();
        assert_eq!(complaints, [""; 0]);
        // The tool reports trailing bytes on stdout.
        for complaint in ["Found ", "isvalid: false"] {
            assert_eq!(self.count(complaint), 0, "{complaint:?} in {}", self.stdout);
        }
    }
}

#[test]
fn kafkas_dump_tool_reads_segments_and_indexes_without_a_complaint() {
    let dir = tempfile::tempdir().unwrap();
    let random = &mut StdRng::seed_from_u64(44);
    // The second segment's base offset exceeds 32 bits, which tests the relative offsets in the indexes.
    let segments = [
        Segment::write(dir.path(), 0, random),
        Segment::write(dir.path(), 7_000_000_000, random),
    ];
    let paths = |kind| segments.iter().map(move |segment| segment.path(kind));
    let logs: Vec<PathBuf> = paths(SegmentFileKind::Log).collect();
    let indexes: Vec<PathBuf> = paths(SegmentFileKind::OffsetIndex)
        .chain(paths(SegmentFileKind::TimeIndex))
        .collect();

    let dump = Dump::of(&logs, &["--deep-iteration", "--print-data-log"]);
    // The tool reports a gap before every segment that does not start at offset 0, also for segments that Kafka wrote.
    dump.assert_no_complaint(&[
        format!("Non-consecutive offsets in {}", logs[1].display()),
        format!("  -1 is followed by {}", segments[1].base_offset),
    ]);
    assert_eq!(
        dump.count("isvalid: true"),
        segments
            .iter()
            .map(|segment| segment.batches)
            .sum::<usize>()
    );
    assert_eq!(
        dump.count("| offset: "),
        segments
            .iter()
            .map(|segment| segment.records)
            .sum::<usize>()
    );

    let dump = Dump::of(&indexes, &[]);
    dump.assert_no_complaint(&[]);
    let entries = |index: fn(&Segment) -> usize| segments.iter().map(index).sum::<usize>();
    assert_eq!(
        dump.count(" position: "),
        entries(|segment| segment.indexes.offsets().len())
    );
    assert_eq!(
        dump.count("timestamp: "),
        entries(|segment| segment.indexes.times().len())
    );
    assert!(
        dump.count(" position: ") > 100 && dump.count("timestamp: ") > 30,
        "{}",
        dump.stdout
    );

    let dump = Dump::of(&indexes, &["--index-sanity-check"]);
    dump.assert_no_complaint(&[]);
    assert_eq!(dump.count("passed sanity check"), 4);

    Dump::of(&indexes, &["--verify-index-only"]).assert_no_complaint(&[]);
}

#[test]
fn kafkas_dump_tool_and_ours_read_markers_and_the_transaction_index() {
    let dir = tempfile::tempdir().unwrap();
    let (mut bytes, mut state, now) = (
        Vec::new(),
        TransactionState::default(),
        TimestampMs(1_790_000_000_000),
    );
    let (abort, commit) = (
        Some(TransactionOutcome::Abort),
        Some(TransactionOutcome::Commit),
    );
    for (offset, (id, outcome)) in (0..).zip([(7, None), (8, None), (7, abort), (8, commit)]) {
        let (producer_id, producer_epoch, offset) =
            (ProducerId(id), ProducerEpoch(2), Offset(offset));
        let mut batch = if let Some(outcome) = outcome {
            let ending = Marker {
                producer_id,
                producer_epoch,
                coordinator_epoch: CoordinatorEpoch(5),
                outcome,
            };
            state.on_marker(&ending, offset, now);
            marker::encode(&ending, now)
        } else {
            let builder = BatchBuilder::new()
                .attributes(Attributes(0).with_transactional())
                .producer(producer_id, producer_epoch, Sequence::FIRST);
            builder.record(now, None, Some(b"value")).build()
        };
        corelog_base::record::header::stamp(
            batch.first_chunk_mut().unwrap(),
            offset,
            LeaderEpoch::FIRST,
        );
        let start = LogMark {
            segment: Offset::ZERO,
            position: FilePosition(bytes.len() as u64),
            offset,
        };
        state.on_batch(&RecordBatchHeader::parse(&batch).unwrap(), start, now);
        bytes.extend(batch);
    }
    let [log, index] = [SegmentFileKind::Log, SegmentFileKind::TransactionIndex].map(|kind| {
        dir.path()
            .join(SegmentFileName::new(Offset::ZERO, kind).to_string())
    });
    fs::write(&log, bytes).unwrap();
    let changes = state.aborted().plan_save([Offset::ZERO].into_iter());
    changes.write(dir.path()).unwrap();

    let dump = Dump::of(&[log.clone(), index.clone()], &["--deep-iteration"]);
    dump.assert_no_complaint(&[]);
    for line in [
        "endTxnMarker: ABORT coordinatorEpoch: 5",
        "endTxnMarker: COMMIT coordinatorEpoch: 5",
        "version: 0 producerId: 7 firstOffset: 0 lastOffset: 2 lastStableOffset: 1",
    ] {
        assert_eq!(dump.count(line), 1, "{line:?} in {}", dump.stdout);
    }

    for (path, line) in [
        (log, "marker ABORT coordinator-epoch 5"),
        (
            index,
            "aborted offsets 0..2 producer 7 last-stable-offset 1",
        ),
    ] {
        let ours = Command::new(env!("CARGO_BIN_EXE_corelog"))
            .args(["log", "dump"])
            .arg(path)
            .output()
            .unwrap();
        let printed = String::from_utf8_lossy(&ours.stdout);
        assert!(ours.status.success() && printed.contains(line), "{ours:?}");
    }
}

#[test]
fn kafkas_dump_tool_would_complain_about_a_wrong_index() {
    let dir = tempfile::tempdir().unwrap();
    let segment = Segment::write(dir.path(), 0, &mut StdRng::seed_from_u64(45));
    for (kind, last_byte_of_first_offset) in [
        (SegmentFileKind::OffsetIndex, 3),
        (SegmentFileKind::TimeIndex, 11),
    ] {
        let mut bytes = fs::read(segment.path(kind)).unwrap();
        bytes[last_byte_of_first_offset] ^= 1;
        fs::write(segment.path(kind), bytes).unwrap();
        let dump = Dump::of(&[segment.path(kind)], &["--verify-index-only"]);
        assert_ne!(dump.stderr, "", "{kind:?}");
    }
}
