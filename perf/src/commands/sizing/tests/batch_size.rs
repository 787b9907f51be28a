//! The write factor for `--batch-bytes`: which factor is used, what it affects, and what the output says about it.

use std::fs;

use corelog_report::document::columns::Columns;
use corelog_sizing::estimate::Estimate;
use corelog_sizing::source::Source;
use serde_json::{Value, json};

use super::super::Sizing;
use super::{estimate, parse};

const LOAD: [&str; 8] = [
    "--ingest",
    "1GB/s",
    "--disk-space",
    "350TB",
    "--racks",
    "1",
    "--partitions",
    "78",
];

fn with_table() -> Value {
    let mut report = super::unit_costs::report();
    let row = |batch_bytes: u64, factor: f64| json!({"batch_bytes": batch_bytes, "written_per_byte": factor, "partitions": 100, "produced_mb_per_s": 50.0});
    report["write_factors"] = json!([row(1_024, 2.5), row(16_384, 2.125), row(131_072, 1.0625)]);
    report
}

/// A run with batches of up to 16 KiB and replication factor 3, in which each partition received 4 MiB.
fn run(write_amplification: f64) -> Value {
    let mut report = super::reports::report();
    report["workload"]["replicationFactor"] = json!(3);
    report["workload"]["producerConfig"] =
        json!({"batch.size": "16384", "compression.type": "none"});
    report["workload"]["topics"] = json!(3);
    report["workload"]["partitionsPerTopic"] = json!(100);
    report["steps"][0]["seconds"] = json!(4.194_304);
    report["steps"][0]["write_amplification"] = json!(write_amplification);
    report
}

fn from(report: &Value, flags: &[&str]) -> Estimate {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("report.json");
    fs::write(&path, report.to_string()).unwrap();
    estimate(&[&LOAD, &["--from", path.to_str().unwrap()][..], flags].concat())
}

fn factor(estimate: &Estimate) -> f64 {
    (estimate.broker.written_bytes_per_mb.value as f64 / 1e4).round() / 100.0
}

fn remarks_on(estimate: &Estimate, words: &str) -> bool {
    estimate.remarks.iter().any(|remark| remark.contains(words))
}

#[test]
fn the_batch_size_or_else_the_request_size_selects_the_row() {
    for flag in ["--batch-bytes", "--request-size"] {
        assert_eq!(
            factor(&from(&with_table(), &[flag, "16KiB"])),
            2.12,
            "{flag}"
        );
    }
    assert_eq!(factor(&from(&with_table(), &[])), 2.12);
    assert_eq!(
        factor(&from(&with_table(), &["--batch-bytes", "1MB"])),
        1.06
    );
}

#[test]
fn a_measured_factor_gets_the_framing_of_the_planned_messages() {
    let small = ["--batch-bytes", "128KiB", "--message-size", "50B"];
    assert_eq!(factor(&from(&with_table(), &small)), 1.22);
}

#[test]
fn a_factor_counts_only_for_the_write_path_that_was_measured() {
    let with = |settings: Value, flush_messages: &str, flags: &[&str]| {
        let mut report = run(6.0);
        report["provenance"]["broker"]["settings"] = settings;
        report["workload"]["durability"]["flush_messages"] = json!(flush_messages);
        let estimate = from(&report, flags);
        (estimate.demand.write_path.value.name(), factor(&estimate))
    };
    let buffer = |bytes: &str| json!({"admin.listener": "", "log.ack.buffer.bytes": bytes});
    let older = json!({"admin.listener": ""});
    assert_eq!(
        with(buffer("8388608"), "9", &["--batch-bytes", "16KiB"]),
        ("ack-buffer", 2.0)
    );
    assert_eq!(with(buffer("0"), "9", &[]), ("journal", 2.0));
    assert_eq!(with(buffer("8388608"), "1", &[]), ("flush", 2.0));
    assert_eq!(with(older.clone(), "9", &[]), ("ack-buffer", 1.04));
    assert_eq!(
        with(older, "9", &["--write-path", "journal"]),
        ("journal", 2.0)
    );
}

#[test]
fn text_page_and_json_name_the_factor_and_the_measured_batch_size() {
    let estimate = from(
        &with_table(),
        &["--batch-bytes", "16KiB", "--message-size", "900B"],
    );
    let json = serde_json::to_value(&estimate).unwrap();
    assert_eq!(json["demand"]["batch_bytes"]["value"], 16_384);
    let written = &json["broker"]["written_bytes_per_mb"];
    assert_eq!(written["value"], 2_125_000);
    assert_eq!(written["source"], "report");
    let sizing = Sizing::Estimate(Box::new(estimate));
    let (text, html) = (sizing.text(Columns::OF_A_FILE), sizing.html());
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    let origin = "batches of 16 KiB on 100 partitions";
    assert!(written["what"].as_str().unwrap().contains(origin));
    for output in [text, html] {
        for words in ["16.4 KB", "2.125", origin] {
            assert!(output.contains(words), "{words}: {output}");
        }
    }
}

#[test]
fn batches_smaller_than_all_measured_ones_get_a_warning() {
    let tiny = from(
        &with_table(),
        &["--batch-bytes", "1000B", "--message-size", "900B"],
    );
    assert_eq!(factor(&tiny), 2.5);
    assert!(remarks_on(&tiny, "smallest measured batch size"));
    let measured = from(&with_table(), &["--batch-bytes", "1KiB"]);
    assert!(!remarks_on(&measured, "write factor"));
}

#[test]
fn the_write_factor_flag_overrides_the_batch_size() {
    for report in [with_table(), super::unit_costs::report()] {
        let estimate = from(&report, &["--batch-bytes", "200B", "--write-factor", "1.5"]);
        assert_eq!(factor(&estimate), 1.5);
        assert_eq!(estimate.broker.written_bytes_per_mb.source, Source::Flag);
        assert!(!remarks_on(&estimate, "batch size"));
    }
}

#[test]
fn a_run_supplies_the_factor_per_replica_only_for_batches_at_least_as_large_as_its_own() {
    let same = from(&run(6.0), &["--batch-bytes", "16KiB"]);
    assert_eq!(factor(&same), 2.13);
    assert_eq!(
        factor(&from(&run(6.0), &[])),
        2.0,
        "without the flag, the run's own batches count"
    );
    let mut compressed = run(6.0);
    compressed["workload"]["producerConfig"]["compression.type"] = json!("lz4");
    for (report, size) in [
        (run(6.0), "4KiB"),
        (compressed, "16KiB"),
        (run(0.0), "16KiB"),
    ] {
        let estimate = from(&report, &["--batch-bytes", size]);
        assert_eq!(estimate.broker.written_bytes_per_mb.source, Source::Derived);
    }
}

#[test]
fn a_run_with_large_batches_does_not_hide_the_second_write_of_small_requests() {
    let mut large = run(3.15);
    large["workload"]["producerConfig"]["batch.size"] = json!("1000000");
    large["provenance"]["broker"]["settings"] = json!({"admin.listener": ""});
    large["workload"]["durability"]["flush_messages"] = json!("1");
    assert_eq!(factor(&from(&large, &[])), 1.05);
    assert_eq!(factor(&from(&large, &["--request-size", "16KiB"])), 2.08);
}

#[test]
fn a_run_too_short_for_any_write_back_counts_each_byte_once_more() {
    let mut short = run(3.375);
    short["steps"][0]["seconds"] = json!(0.1);
    assert_eq!(factor(&from(&short, &["--batch-bytes", "16KiB"])), 2.13);
}

#[test]
fn the_reference_estimate_has_no_batch_size() {
    assert!(parse(&["--reference", "--batch-bytes", "16KiB"]).is_err());
}

#[test]
fn a_nearly_idle_run_supplies_no_write_factor() {
    let mut idle = run(90.0);
    idle["steps"] = json!([idle["steps"][0]]);
    idle["steps"][0]["acked_mb_per_s"] = json!(0.4);
    let factor = from(&idle, &[]).broker.written_bytes_per_mb;
    assert_eq!(factor.source, Source::Derived);
}

#[test]
fn a_measured_factor_gives_way_if_only_the_planned_partitions_overflow_the_ack_buffer() {
    let planned = |measured_partitions: u32, flags: &str| {
        let mut report = run(4.5);
        report["workload"]["partitionsPerTopic"] = json!(measured_partitions / 3);
        report["provenance"]["broker"]["settings"] =
            json!({"admin.listener": "", "log.ack.buffer.bytes": "2097152", "shard.count": "8"});
        let flags = format!("--brokers 3 --batch-bytes 16KiB {flags}");
        super::saturation::from(
            &report,
            &format!("--ingest 200MB/s --disk-space 350TB {flags}"),
        )
    };
    assert_eq!(factor(&planned(30, "--partitions 30")), 1.5);
    let overflowing = planned(30, "--partitions 900");
    assert_eq!(factor(&overflowing), 2.08);
    assert!(super::warns(&overflowing, "written twice"));
    assert_eq!(factor(&planned(900, "--partitions 900")), 1.5);
    assert_eq!(
        factor(&planned(30, "--partitions 900 --write-factor 1.1")),
        1.1
    );
}
