//! One load file gives `size` and `run` the same load.

use corelog_perf_engine::capture::Capture;
use corelog_sizing::estimate::Estimate;
use corelog_sizing::resource::Resource;
use serde_json::json;

use super::{constraint, estimate_of, sized, warns, words};
use crate::commands::capture::load_file_text;
use crate::input::quantity::Rate;
use crate::load::keys::KeyDistributor;
use crate::setup::plan::LoadPlan;
use crate::setup::run_flags::RunArgs;

const SHOP: &str = "name: shop
topics:
  - name: orders
    rate: 20MB/s
    messageSize: 500B
    partitions: 24
    keys: uniform
    replicas: 3
    retention: 7d
    readers: 2
    consumers: 6
  - {name: logs, rate: 80k msg/s, messageSize: 1KB, partitions: 48, replicas: 2, retention: 12h,
     readers: 0, compression: zstd, compressionRatio: 4}
  - {name: users, rate: 0, partitions: 6, cleanupPolicy: compact, size: 100GB}
";

fn with_file<T>(text: &str, read: impl FnOnce(String) -> T) -> T {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, text).unwrap();
    read(file.path().display().to_string())
}

fn size(text: &str) -> Estimate {
    with_file(text, |path| {
        estimate_of(&format!("--load {path} --disk-space 20TB"))
    })
}

fn run(text: &str) -> Result<LoadPlan, String> {
    with_file(text, |path| {
        let argv = vec!["corelog-perf".to_owned(), "run".to_owned(), path];
        RunArgs::from_argv(argv)
            .unwrap()
            .plan()
            .map_err(|error| error.to_string())
    })
}

fn assert_needs(estimate: &Estimate, resource: Resource, expected: f64, tolerance: f64) {
    let needs = constraint(estimate, resource).cluster_needs;
    assert!(
        (needs / expected - 1.0).abs() <= tolerance,
        "{resource:?}: {needs}, not {expected}"
    );
}

#[test]
fn each_topic_is_sized_with_its_own_rate_replicas_retention_and_readers() {
    let estimate = size(SHOP);
    assert_eq!(estimate.demand.ingest_bytes_per_s.value, 100_000_000);
    assert_eq!(
        estimate.demand.consumers_per_group.as_ref().unwrap().value,
        6
    );
    // The batches of orders have four records, and so 4 % of framing.
    let space = 3.0 * 20e6 * 1.04 * 604_800.0 + 2.0 * 20e6 * 43_200.0 + 3.0 * 100e9;
    assert_needs(&estimate, Resource::DiskSpace, space, 0.05);
    assert_needs(
        &estimate,
        Resource::NetworkOut,
        (2.0 + 2.0 + 1.0) * 20e6,
        0.05,
    );
    assert!(
        !warns(&estimate, "unknown"),
        "{:?}",
        estimate.answer.warnings
    );
    assert_eq!(
        size(&format!("peakFactor: 2\n{SHOP}"))
            .demand
            .peak_factor
            .value,
        2.0
    );
    assert!(warns(
        &size(&SHOP.replace(", compressionRatio: 4", "")),
        "no saving"
    ));
}

#[test]
fn one_topic_needs_what_the_same_flags_need() {
    let file = size("topics: [{name: a, rate: 100MB/s, partitions: 60, retention: 3d}]");
    let flags = estimate_of("--ingest 100MB/s --partitions 60 --retention 3d --disk-space 20TB");
    assert_eq!(file.answer.brokers, flags.answer.brokers);
    for resource in [
        Resource::DiskSpace,
        Resource::DiskBandwidth,
        Resource::NetworkOut,
    ] {
        assert_needs(
            &file,
            resource,
            constraint(&flags, resource).cluster_needs,
            0.02,
        );
    }
}

#[test]
fn a_topic_without_producers_has_the_requests_of_the_same_flags() {
    for (rate, keys) in [
        ("100MB/s", "uniform"),
        ("1MB/s", "uniform"),
        ("100MB/s", "none"),
    ] {
        let file = size(&format!(
            "topics: [{{name: a, rate: {rate}, messageSize: 1KB, partitions: 100, keys: {keys}, \
             readers: 3, retention: 1h, consumers: 60}}]"
        ));
        let flags = estimate_of(&format!(
            "--ingest {rate} --message-size 1KB --partitions 100 --keys {keys} --readers 3 \
             --retention 1h --consumers 60 --disk-space 20TB"
        ));
        assert_eq!(file.answer.brokers, flags.answer.brokers, "{rate} {keys}");
        let cpu = constraint(&flags, Resource::Cpu).cluster_needs;
        assert_needs(&file, Resource::Cpu, cpu, 0.05);
    }
    let lingering =
        "topics: [{name: a, rate: 100MB/s, partitions: 9, producerConfig: linger.ms=50}]";
    assert!(warns(&size(lingering), "assumes 4 producers for a"));
}

#[test]
fn each_topic_is_run_with_its_own_settings() {
    let plan = run(SHOP).unwrap();
    assert_eq!(plan.offer.rates(), [Rate::Bytes(100_000_000)]);
    let [orders, logs, users] = &plan.classes[..] else {
        panic!("{plan:?}");
    };
    let shape = |part: &LoadPlan| {
        (
            part.partitions,
            part.replication,
            part.readings(),
            part.producers,
        )
    };
    assert_eq!(
        [orders, logs, users].map(shape),
        [(24, 3, 2, 1), (48, 2, 0, 4), (6, 3, 0, 0)]
    );
    assert_eq!(
        (
            orders.keys.distributor,
            orders.consumers,
            orders.message_bytes
        ),
        (KeyDistributor::Uniform, 6, 500)
    );
    assert_eq!(
        logs.topic_settings,
        [("retention.ms".to_owned(), "43200000".to_owned())]
    );
    assert_eq!(logs.compression.name(), "zstd");
}

#[test]
fn run_and_size_refuse_a_wrong_value_with_its_key() {
    for (from, to, expected) in [
        ("20MB/s", "20", "rate must be a rate such as 20MB/s"),
        ("20MB/s", "max", "line 4"),
        ("    rate: 20MB/s\n", "", "topic 'orders': rate is missing"),
        ("7d", "7", "retention must be a time"),
        ("retention: 7d", "retension: 7d", "did you mean 'retention'"),
        (
            "partitions: 24",
            "partitions: 0",
            "partitions must be from 1",
        ),
        ("replicas: 3", "replicas: 0", "replicas must be from 1"),
        ("readers: 2", "readers: -1", "readers must be from 0"),
        ("keys: uniform", "keys: some", "none, uniform"),
        ("keys: uniform", "cleanupPolicy: compact", "keys is needed"),
        ("name: logs", "name: orders", "'orders' twice"),
        ("messageSize: 1KB, ", "", "messageSize is missing"),
        ("compression: zstd, ", "", "needs a compression"),
        (
            "retention: 7d",
            "topicConfig: retention.ms=1",
            "write retention",
        ),
    ] {
        let text = SHOP.replace(from, to);
        let of_size = with_file(&text, |path| {
            sized(&words(&format!("--load {path}"))).unwrap_err()
        });
        for error in [run(&text).unwrap_err(), of_size.to_string()] {
            assert!(error.contains(expected), "{to}: {error}");
        }
    }
}

#[test]
fn the_load_file_of_a_capture_is_sized_as_the_capture_is_and_a_change_is_noticed() {
    let busy = json!({
        "partitions": 3, "replication_factor": 3, "retention_ms": 90_000_000, "retention_bytes": -1,
        "size_bytes": 5e9 as u64, "offsets_per_s": 10_100.0, "partition_offsets_per_s": [7e3, 3e3, 1e2],
        "records_per_s": 1e4, "batches_per_s": 700.0, "transactions_per_s": 100.0, "codec": "lz4",
        "stored_bytes_per_s": 3e6, "payload_bytes_per_s": 1e7, "readers": 1.5, "consumers_per_group": 3,
        "history": {"hourly_offsets_per_s": [2e4, 5e3]}, "segment_bytes": 1 << 30, "flush_messages": 1,
    });
    let plain = json!({
        "partitions": 1, "replication_factor": 2, "retention_ms": -1, "retention_bytes": 50e9 as u64,
        "records_per_s": 5e3, "batches_per_s": 5e3, "stored_bytes_per_s": 9e5, "payload_bytes_per_s": 5e5,
    });
    let others = |records| json!({"partitions": 9, "replication_factor": 3, "records_per_s": records, "compacted": true, "size_bytes": 7e9 as u64});
    let topics = json!({"null": busy, "2": plain, "idle": others(json!(0)), "unread": others(json!(50)), "hidden": others(json!(null))});
    let stored = json!({"schema": "corelog-perf-capture", "schema_version": 1, "complete": true, "topics": topics});
    let capture: Capture = serde_json::from_value(stored.clone()).unwrap();
    let text = load_file_text(&capture);
    let of_directory = |text: &str| {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("capture.json"), stored.to_string()).unwrap();
        std::fs::write(directory.path().join("workload.yaml"), text).unwrap();
        estimate_of(&format!(
            "--load {} --disk-space 20TB",
            directory.path().display()
        ))
    };
    let (of_capture, of_file) = (of_directory(&text), size(&text));
    for needed in &of_capture.constraints {
        assert_needs(&of_file, needed.resource, needed.cluster_needs, 0.001);
    }
    assert!(!warns(&of_capture, "differs"));
    assert!(warns(&of_directory(&text.replace("25h", "1h")), "differs"));
}

#[test]
fn a_written_ratio_for_small_batches_has_a_warning() {
    let keyed = "topics: [{name: a, rate: 100MB/s, partitions: 1000, keys: uniform, \
                 compression: lz4, compressionRatio: 4}]";
    let warning = "may compress far less";
    assert!(warns(&size(keyed), warning));
    assert!(!warns(&size(&keyed.replace("uniform", "none")), warning));
}
