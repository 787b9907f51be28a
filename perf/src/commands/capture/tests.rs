use corelog_perf_engine::capture::{Capture, CapturedTopic, RecordSize, Traffic};
use corelog_report::document::columns::Columns;

use super::{anonymize, load_file, text};
use crate::input::quantity::Rate;
use crate::load::producer::frame::Acks;
use crate::setup::plan::{LoadPlan, PlanError};
use crate::setup::run_flags::RunArgs;

fn topic(records: f64, record_bytes: f64, per_batch: f64) -> CapturedTopic {
    let traffic = Traffic {
        records_per_s: Some(records),
        batches_per_s: Some(records / per_batch),
        transactions_per_s: Some(0.0),
        stored_bytes_per_s: Some(records * (record_bytes + 9.0 + 61.0 / per_batch)),
        payload_bytes_per_s: Some(records * record_bytes),
        record_sizes: Some(vec![RecordSize {
            mean_bytes: record_bytes,
            share: 1.0,
        }]),
        codec: Some("none".to_owned()),
        ..Traffic::default()
    };
    CapturedTopic {
        traffic,
        ..unknown()
    }
}

fn unknown() -> CapturedTopic {
    CapturedTopic {
        partitions: 4,
        replication_factor: 3,
        ..CapturedTopic::default()
    }
}

fn capture(topics: impl IntoIterator<Item = CapturedTopic>) -> Capture {
    let names = (0..).map(|number| format!("private-{number}"));
    Capture {
        topics: names.zip(topics).collect(),
        seconds: 1.0,
        ..Capture::default()
    }
}

fn plan_of(text: &str, flags: &str) -> Result<LoadPlan, PlanError> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, text).unwrap();
    let line = format!("corelog-perf run {} {flags}", file.path().display());
    RunArgs::from_argv(line.split_whitespace().map(str::to_owned).collect())
        .unwrap()
        .plan()
}

fn plan(capture: &Capture, flags: &str) -> LoadPlan {
    plan_of(&load_file::text(capture), flags).unwrap()
}

#[test]
fn many_topics_become_few_classes_with_the_same_totals() {
    let topics = (1..=200).map(|rank| {
        topic(
            1e5 / f64::from(rank),
            f64::from(100 << (rank % 7)),
            f64::from(1 + rank % 30),
        )
    });
    let capture = capture(topics.chain([unknown()]));
    let plan = plan(&capture, "");
    assert_eq!(plan.classes.len(), 9);
    assert_eq!(plan.total(|class| class.partitions), 201 * 4);
    let assert_kept = |replayed: f64, of: fn(&Traffic) -> Option<f64>| {
        let captured: f64 = capture
            .topics
            .values()
            .filter_map(|topic| of(&topic.traffic))
            .sum();
        assert!(
            (replayed / captured - 1.0).abs() < 0.001,
            "{replayed} {captured}"
        );
    };
    assert_kept(plan.class_records_per_s, |traffic| traffic.records_per_s);
    assert_kept(plan.class_bytes_per_s(), |traffic| {
        traffic.payload_bytes_per_s
    });
    let batches = plan.classes.iter().filter_map(|class| {
        Some(class.class_records_per_s / class.pattern.as_ref()?.records_per_batch)
    });
    assert_kept(batches.sum(), |traffic| traffic.batches_per_s);
}

#[test]
fn a_rate_scales_all_classes_alike() {
    let plan = plan(
        &capture([topic(1_000.0, 1_000.0, 1.0), topic(10.0, 100.0, 1.0)]),
        "--scale 3",
    );
    assert_eq!(plan.offer.rates(), [Rate::Bytes(3_003_000)]);
    let orders = plan.producer_orders(plan.offer.rates()[0], 1, u64::MAX);
    for (order, expected) in orders.iter().zip([300_000, 3_000]) {
        assert!(
            order
                .schedule
                .record_count_before(100_000_000_000)
                .unwrap()
                .abs_diff(expected)
                <= 1
        );
    }
}

#[test]
fn flags_override_the_assumptions_but_a_transaction_keeps_acks_all() {
    let mut transactional = topic(10.0, 100.0, 1.0);
    transactional.traffic.transactions_per_s = Some(5.0);
    let capture = capture([topic(1_000.0, 1_000.0, 1.0), transactional, unknown()]);
    let plan = plan(&capture, "--acks 1 --producers 5 --replication-factor 2");
    let settings = Vec::from_iter(
        plan.classes
            .iter()
            .map(|class| (class.acks, class.producers, class.replication)),
    );
    assert_eq!(
        settings,
        [
            (Acks::Leader, 5, 2),
            (Acks::All, 5, 2),
            (Acks::Leader, 0, 2)
        ]
    );
}

#[test]
fn records_too_small_for_a_stamp_are_joined_with_a_warning() {
    let capture = capture([topic(3_000.0, 6.0, 30.0)]);
    assert_eq!(plan(&capture, "").class_records_per_s, 1_000.0);
    assert!(plan(&capture, "").notices()[0].contains("3 times fewer records"));
}

#[test]
fn a_file_with_classes_gives_the_same_plan_and_an_invalid_class_is_refused_by_its_key() {
    // As release 0.5.0 wrote it.
    let valid = r#"name: replay
warmupDurationMinutes: 0.1
testDurationMinutes: 1
classes:
  - name: "private-0"
    topics: 1
    partitionsPerTopic: 4
    replicationFactor: 3
    producerRate: 100.0
    messageSizeDistribution: {"100-100":10000000}
    keyDistributor: "NO_KEY"
    recordsPerBatch: 2.0
    batchesPerBurst: 1.0
    producersPerTopic: 1
    subscriptionsPerTopic: 1
    consumerPerSubscription: 1
    producerConfig: {"batch.size":1000000,"compression.type":"none","enable.idempotence":false,"max.request.size":1}
    partitionWeights: [25.0,25.0,25.0,25.0]
"#;
    let now = plan(&capture([topic(100.0, 100.0, 2.0)]), "");
    assert_eq!(
        format!("{:?}", plan_of(valid, "").unwrap()),
        format!("{now:?}")
    );
    for (from, to, words) in [
        (
            "recordsPerBatch: 2.0",
            "recordsPerBatch: 0",
            "recordsPerBatch must be",
        ),
        ("recordsPerBatch", "recordPerBatch", "unknown key"),
        (
            "partitionsPerTopic: 4",
            "partitionsPerTopic: 5",
            "one weight for each",
        ),
        ("25.0", "0", "sum above 0"),
        (
            "producerRate: 100.0",
            "producerRate: 0",
            "producerRate above 0",
        ),
        ("batch.size", "batch.sise", "batch.sise"),
        ("topics: 1", "topics: 0", "topics must be"),
    ] {
        let error = plan_of(&valid.replace(from, to), "")
            .unwrap_err()
            .to_string();
        assert!(error.contains(words), "{error}");
    }
}

#[test]
fn the_summary_shows_no_unknown_as_zero_and_no_name_once_anonymized() {
    let mut capture = capture([topic(100.0, 100.0, 2.0), unknown()]);
    anonymize(&mut capture);
    let shown = text(&capture, Columns::WIDE) + &load_file::text(&capture);
    assert!(
        shown.contains("at least 10 KB/s") && shown.contains("one replica: unknown"),
        "{shown}"
    );
    assert!(!shown.contains("private"));
}
