//! Tests sizing from the reports of `scripts/reproduce`.

use std::fs;
use std::path::{Path, PathBuf};

use corelog_sizing::estimate::Estimate;
use serde_json::{Value, json};

use super::reports::write;
use super::{estimate, sized, warns};

/// A broker that carried 383 of 500 MB/s, with 0.39 cores. Its runs are in an archive.
fn stored() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/releases/reports/2027-01-02-one-broker")
}

fn stored_json() -> Value {
    serde_json::from_slice(&fs::read(stored().join("report.json")).unwrap()).unwrap()
}

fn flags(from: &Path) -> [&str; 4] {
    let from = from.to_str().unwrap();
    ["--ingest=1GB/s", "--disk-space=1000TB", "--from", from]
}

fn refusal(from: &Path) -> String {
    sized(&flags(from)).expect_err("it is refused").to_string()
}

fn broker_mb_per_s(estimate: &Estimate) -> Option<u64> {
    let limit = estimate.broker.stored_bytes_per_s_max.as_ref()?;
    Some((limit.value + 500_000) / 1_000_000)
}

#[test]
fn a_broker_that_fell_short_is_planned_with_what_it_carried() {
    for name in ["", "report.json", "report.html", "report.txt"] {
        let estimate = estimate(&flags(&stored().join(name)));
        assert_eq!(broker_mb_per_s(&estimate), Some(383), "{name}");
        assert_eq!(estimate.answer.brokers_needed, 12, "{name}");
    }
}

#[test]
fn the_costs_are_those_of_the_measured_broker_without_its_peers() {
    let estimate = estimate(&flags(&stored()));
    // The broker stored 383 MB/s with 0.39 cores, and the cluster stores 3 GB/s.
    let cores = estimate.cpu.cluster_cores;
    assert!(
        (cores / (0.39 * 3000.0 / 383.0) - 1.0).abs() < 0.1,
        "{cores}"
    );
    let written = estimate.broker.written_bytes_per_mb.value;
    assert!((1_010_000..1_030_000).contains(&written), "{written}");
    assert_eq!(estimate.broker.cores.value, 2);
}

#[test]
fn a_broker_that_carried_its_whole_share_is_limited_by_its_disk_alone() {
    let directory = tempfile::tempdir().unwrap();
    let mut report = stored_json();
    report["summary"]["Answer"] = json!("Yes: 383 MB/s for 60 s, which is 1.00 of the share.");
    let estimate = estimate(&flags(&write(directory.path(), "report.json", &report)));
    assert_eq!(broker_mb_per_s(&estimate), None);
    assert_eq!(estimate.broker.disk_bytes_per_s.value / 10_000_000, 40);
    assert!(warns(&estimate, "may go above the measured 382.9 MB/s"));
}

#[test]
fn the_json_file_alone_gives_the_same_count_with_a_warning() {
    let directory = tempfile::tempdir().unwrap();
    let estimate = estimate(&flags(&write(directory.path(), "a.json", &stored_json())));
    assert_eq!(estimate.answer.brokers_needed, 12);
    assert!(warns(&estimate, "lacks its runs"));
}

#[test]
fn a_failed_empty_or_damaged_report_is_refused_with_its_reason() {
    for (field, value, reason) in [
        (
            "failures",
            json!(["the audit of led is failed"]),
            "audit of led",
        ),
        ("share_mb_per_s", json!(0), "carried no load"),
        ("runs", json!({}), "missing field `probe`"),
    ] {
        let directory = tempfile::tempdir().unwrap();
        let mut report = stored_json();
        report[field] = value;
        write(directory.path(), "report.json", &report);
        let refusal = refusal(directory.path());
        assert!(refusal.contains(reason), "{refusal}");
    }
}

#[test]
fn one_of_the_concurrent_runs_is_refused_in_favor_of_the_whole_report() {
    for part in ["steady", "steady/led.json", "probe/followed-2.json"] {
        let refusal = refusal(&stored().join(part));
        assert!(refusal.ends_with("one-broker/report.json"), "{refusal}");
    }
}

#[test]
fn a_run_that_stopped_early_is_refused_with_the_place_of_its_results() {
    let directory = tempfile::tempdir().unwrap();
    write(
        directory.path(),
        "report.json",
        &json!({"partial": "interrupted"}),
    );
    assert!(refusal(directory.path()).ends_with("stopped early (interrupted)"));
    fs::create_dir(directory.path().join("full-load")).unwrap();
    assert!(refusal(directory.path()).ends_with("full-load"));
}
