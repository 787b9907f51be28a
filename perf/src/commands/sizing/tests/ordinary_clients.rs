//! Defaults describe ordinary clients, and the summary says where another client changes the count.

use corelog_report::document::columns::Columns;
use corelog_sizing::resource::Resource;
use corelog_sizing::source::Source;
use serde_json::json;

use super::saturation::{from, saturated};
use super::{constraint, estimate_of, sized, walkthrough, warns, words};
use crate::commands::sizing::{REFERENCE_FLAGS, Sizing};

const DISKS: &str = "--retention 6h --disk-space 16TB --disk-rate 250MB/s";

#[test]
fn batches_are_those_of_java_and_each_assumption_has_the_count_that_its_flag_gives() {
    let line = format!("--ingest 140MB/s --partitions 2000 {DISKS}");
    let plan = estimate_of(&line);
    assert_eq!(plan.answer.brokers, Some(6));
    for other in plan.answer.assumptions.iter().take(3) {
        assert_eq!(
            estimate_of(&format!("{line} {}", other.flag))
                .answer
                .brokers,
            other.brokers
        );
    }
    let text = Sizing::Estimate(Box::new(plan)).text(Columns::WIDE);
    assert!(
        text.split("\n\n")
            .next()
            .unwrap()
            .contains("3 with --batch-bytes 1MB"),
        "{text}"
    );
}

#[test]
fn the_write_factor_is_that_of_the_fullest_broker() {
    let line = format!(
        "--ingest 130MB/s --partitions 450 --batch-bytes 16KiB --ack-buffer-bytes 1MiB {DISKS}"
    );
    let percent = |share: f64| (100.0 * share).round();
    let four = estimate_of(&format!("{line} --brokers 4"));
    assert_eq!(
        percent(constraint(&four, Resource::DiskBandwidth).utilisation),
        108.0
    );
    let advised = estimate_of(&line);
    assert_eq!(advised.answer.brokers, Some(6));
    assert_eq!(
        constraint(&advised, Resource::DiskBandwidth)
            .utilisation_healed
            .map(percent),
        Some(108.0)
    );
}

#[test]
fn slow_partitions_and_short_transactions_are_written_twice() {
    let factor = |flags: &str| {
        estimate_of(&format!("{flags} {DISKS}"))
            .broker
            .written_bytes_per_mb
            .value
    };
    assert!(factor("--ingest 2MB/s --partitions 500") > 1_690_000);
    assert!(factor("--ingest 20MB/s --partitions 100 --transaction-interval 100ms") > 2_000_000);
    assert!(factor("--ingest 20MB/s --partitions 100 --transaction-interval 5s") < 1_150_000);
    assert!(factor("--ingest 40MB/s --partitions 100 --transaction-interval 100ms") > 2_000_000);
    assert!(factor("--ingest 116MB/s --partitions 100 --transaction-interval 130ms") < 1_100_000);
    assert!(
        factor("--ingest 2MB/s --partitions 100 --batch-bytes 64KiB --transaction-interval 5s")
            > 2_000_000
    );
}

#[test]
fn a_run_supplies_its_batch_size_and_smaller_requests_cost_more() {
    let mut report = saturated();
    report["workload"]["producerConfig"]["batch.size"] = json!("20000");
    let line = format!("--ingest 50MB/s {DISKS}");
    assert_eq!(from(&report, &line).demand.stored_batch_bytes(), 20_000);
    let small = format!("{line} --request-size 2KB");
    let cores = |plan| constraint(&plan, Resource::Cpu).cluster_needs;
    assert!(cores(from(&report, &small)) > cores(from(&report, &line)) + 0.5);
    assert!(cores(estimate_of(&small)) > cores(estimate_of(&line)) + 0.5);
}

#[test]
fn a_busy_array_limits_the_plan_only_at_the_rate_where_more_load_did_not_help() {
    let mut report = saturated();
    for baseline in ["baseline_before", "baseline_after"] {
        report[baseline]["disk"]["measured"]["sustained_write"] = json!({"mb_per_s": 6000.0});
    }
    let volume = json!({"device": "md0", "written_bytes": 1, "writes": 1, "busy_s": 9.9});
    report["steps"][0]["cpu"]["brokers"] =
        json!([{"in_sum": true, "cpu_s": 1.0, "volumes": [volume]}]);
    let plan = from(&report, REFERENCE_FLAGS);
    assert!(plan.broker.stored_bytes_per_s_max.is_none() && warns(&plan, "busy disk"));
    let trial = json!({"producers": 2, "acked_mb_per_s": 2000.0, "waited_for_broker": true});
    report["steps"][0]["more_load"] = json!([trial, trial]);
    assert_eq!(
        from(&report, REFERENCE_FLAGS)
            .broker
            .stored_bytes_per_s_max
            .unwrap()
            .value,
        2_000_000_000
    );
}

#[test]
fn the_reference_estimate_names_the_count_of_size() {
    let text = Sizing::Walkthrough(Box::new(walkthrough(&[]))).short_text(Columns::WIDE);
    assert!(
        text.contains(&format!(
            "says {}:",
            estimate_of(REFERENCE_FLAGS).answer.brokers_needed
        )),
        "{text}"
    );
}

#[test]
fn every_stored_result_of_the_quick_start_and_of_stock_clients_can_be_sized() {
    let results = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../results")).unwrap();
    let folders = results.map(|entry| entry.unwrap().path());
    let folders: Vec<_> = folders
        .filter(|path| {
            path.join("clients.json").exists() || path.to_str().unwrap().ends_with("-quickstart")
        })
        .collect();
    assert!(folders.len() >= 2);
    for folder in folders {
        let mut sizing = sized(
            &[
                &words(DISKS)[..],
                &["--ingest", "50MB/s", "--from", folder.to_str().unwrap()],
            ]
            .concat(),
        )
        .unwrap();
        if let Sizing::Sides(mut sides) = sizing {
            sizing = sides.sides.pop().unwrap().sizing;
        }
        let Sizing::Estimate(plan) = sizing else {
            panic!("{folder:?}")
        };
        assert!(
            matches!(plan.broker.cost.lead_ns_per_gb.source, Source::Report(_)),
            "{folder:?}"
        );
    }
}
