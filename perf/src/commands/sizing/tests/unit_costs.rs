//! Tests unit costs from flags and from unit-cost reports, and the rejection of invalid reports.

use std::fs;
use std::path::{Path, PathBuf};

use corelog_sizing::resource::Resource;
use corelog_sizing::source::Source;
use serde_json::{Value, json};

use super::{estimate, sized, walkthrough};

const LOAD: [&str; 4] = ["--ingest", "1GB/s", "--disk-space", "350TB"];

/// A unit-cost report with the fields that sizing reads.
pub fn report() -> Value {
    json!({
        "schema": "corelog-perf-unit-costs", "schema_version": 1, "complete": true, "valid": true, "reason": null,
        "provenance": {"machine": {"cores": 4, "memory_bytes": 8_000_000_000u64}},
        "costs": {
            "partition_cores": 20e-6,
            "produce": [
                {"request_bytes_min": 100_000, "cpu_s_per_gb": 1.0, "request_cpu_s": 100e-6},
                {"request_bytes_min": 50_000, "cpu_s_per_gb": 1.5, "request_cpu_s": 40e-6}
            ],
            "fetch": [{"request_bytes_min": 50_000, "cpu_s_per_gb": 0.5, "request_cpu_s": 50e-6}]
        },
        "partitions": {"idle_memory_bytes": 10_000, "written_memory_bytes": 300_000},
        "reads": [
            {"what": "memory", "broker_cpu_s_per_gb": 0.3, "from_disk": 0.0},
            {"what": "start", "broker_cpu_s_per_gb": 2.0, "from_disk": 0.98}
        ]
    })
}

fn write(directory: &Path, name: &str, report: &Value) -> PathBuf {
    let path = directory.join(name);
    fs::write(&path, report.to_string()).unwrap();
    path
}

fn with<'a>(more: &[&'a str]) -> Vec<&'a str> {
    LOAD.iter().chain(more).copied().collect()
}

fn cpu_cores(arguments: &[&str]) -> f64 {
    let constraints = estimate(arguments).constraints;
    let mut cpu = constraints.iter().filter(|it| it.resource == Resource::Cpu);
    cpu.next().unwrap().cluster_needs
}

#[test]
fn tls_costs_every_transfer_of_a_byte_and_has_no_assumed_cost() {
    let directory = tempfile::tempdir().unwrap();
    let mut report = report();
    report["tls"] = json!({"cpu_s_per_gb": 0.25});
    let path = write(directory.path(), "report.json", &report);
    let path = path.to_str().unwrap();
    let plain = with(&["--from", path, "--partitions", "30"]);
    let added = cpu_cores(&[&plain[..], &["--tls"]].concat()) - cpu_cores(&plain);
    // Six TLS transfers: from the producer, a send and a receive for each of two followers, and to the consumer.
    assert!((added - 6.0 * 0.25).abs() < 1e-9, "{added}");
    let refused = sized(&with(&["--tls"])).unwrap_err().to_string();
    assert!(refused.contains("--c-tls"), "{refused}");
}

/// Sets one value in a valid report and returns the resulting error message.
fn refused_with(pointer: &str, value: Value) -> String {
    let directory = tempfile::tempdir().unwrap();
    let mut report = report();
    *report.pointer_mut(pointer).expect("it is in the report") = value;
    let path = write(directory.path(), "report.json", &report);
    let error = sized(&with(&["--from", path.to_str().unwrap()])).unwrap_err();
    assert!(error.to_string().contains(path.to_str().unwrap()));
    error.to_string()
}

#[test]
fn costs_come_from_a_report_and_name_it() {
    let directory = tempfile::tempdir().unwrap();
    let path = write(directory.path(), "report.json", &report());
    let broker = estimate(&with(&[
        "--from",
        path.to_str().unwrap(),
        "--request-size",
        "1MB",
    ]))
    .broker;
    let cost = &broker.cost;
    for (found, value) in [
        (&cost.lead_ns_per_gb, 1_000_000_000),
        (&cost.fetch_ns_per_gb, 500_000_000),
        (&cost.cold_ns_per_gb, 2_000_000_000),
        (&cost.request_ns, 100_000),
        (&cost.fetch_request_ns, 50_000),
        (&cost.partition_ns_per_s, 20_000),
        (&broker.partition_memory_bytes, 300_000),
        (&broker.cores, 4),
    ] {
        assert_eq!(found.value, value);
        assert!(matches!(&found.source, Source::Report(from) if from.files == [path.clone()]));
    }
    assert_eq!(cost.send_ns_per_gb.source, Source::Default);
}

#[test]
fn requests_partitions_and_cold_readers_cost_cpu() {
    let directory = tempfile::tempdir().unwrap();
    let path = write(directory.path(), "report.json", &report());
    let from = [
        "--from",
        path.to_str().unwrap(),
        "--replication-factor",
        "1",
        "--partitions",
        "1000",
        "--request-size",
        "10KB",
    ];
    // Cores: 1.5 + 0.5 for the bytes, 100,000 requests/s at 40 + 50 us (the nearest measured size), and 1,000 partitions at 20 us/s.
    assert!((cpu_cores(&with(&from)) - (2.0 + 9.0 + 0.02)).abs() < 1e-9);
    let cold = [&from[..], &["--cold-readers", "1"]].concat();
    // A cold reader fetches a few large responses, so it has no per-request cost.
    assert!((cpu_cores(&with(&cold)) - (3.5 + 4.0 + 0.02)).abs() < 1e-9);
}

#[test]
fn a_partition_cost_too_small_to_measure_counts_as_zero() {
    let directory = tempfile::tempdir().unwrap();
    let mut report = report();
    report["costs"]["partition_cores"] = json!(0.0);
    let path = write(directory.path(), "report.json", &report);
    let cost = estimate(&with(&["--from", path.to_str().unwrap()]))
        .broker
        .cost;
    assert_eq!(cost.partition_ns_per_s.value, 0);
    assert!(matches!(cost.partition_ns_per_s.source, Source::Report(_)));
}

#[test]
fn a_message_larger_than_the_request_is_a_request() {
    let large = with(&[
        "--message-size",
        "2MB",
        "--c-request",
        "1ms",
        "--c-lead",
        "1s/GB",
        "--replication-factor",
        "1",
    ]);
    // 1.0 core to produce the bytes, 0.5 to fetch them, and 500 requests/s of 1 ms + 10 us.
    assert_eq!(cpu_cores(&large), 2.005);
}

#[test]
fn unit_costs_override_a_runs_costs_but_not_its_disk_rate() {
    let directory = tempfile::tempdir().unwrap();
    write(directory.path(), "units.json", &report());
    let mut run = super::reports::report();
    run["provenance"] = json!({"machine": {"cores": 4, "memory_bytes": 8_000_000_000u64}});
    write(directory.path(), "run.json", &run);
    let broker = estimate(&with(&["--from", directory.path().to_str().unwrap()])).broker;
    assert_eq!(broker.cost.lead_ns_per_gb.value, 1_500_000_000);
    assert_eq!(broker.disk_bytes_per_s.value, 800_000_000);
    run["provenance"]["machine"]["cores"] = json!(8);
    write(directory.path(), "run.json", &run);
    let error = sized(&with(&["--from", directory.path().to_str().unwrap()])).unwrap_err();
    assert!(error.to_string().contains("/provenance/machine/cores"));
}

#[test]
fn the_walkthroughs_cpu_counts_requests_too() {
    let directory = tempfile::tempdir().unwrap();
    let path = write(directory.path(), "report.json", &report());
    let measured = walkthrough(&["--from", path.to_str().unwrap()])
        .measured
        .unwrap();
    let line = |what| measured.cpu.iter().find(|line| line.what == what).unwrap();
    // Replication of 16 KiB batches has the default costs. There are 61,036 requests of 90 us, and each replica takes 20 us.
    let for_bytes = 1.5 + 2.0 * (0.366_488_781 + 0.879_573_074) + 0.5;
    let replicas = 3.0 * measured.estimate.as_ref().unwrap().demand.partitions.value as f64;
    assert!(
        (line("cores of all brokers").value - (for_bytes + 61_036.0 * 90e-6 + replicas * 20e-6))
            .abs()
            < 1e-9
    );
    assert_eq!(line("c_request").value, 40.0);
}

#[test]
fn a_cold_read_from_memory_is_remarked() {
    let directory = tempfile::tempdir().unwrap();
    let mut warm = report();
    warm["reads"][1]["from_disk"] = json!(0.2);
    let path = write(directory.path(), "report.json", &warm);
    let remarks = estimate(&with(&["--from", path.to_str().unwrap()])).remarks;
    assert!(remarks.iter().any(|remark| remark.contains("only 20 %")));
}

#[test]
fn a_report_that_is_not_valid_or_of_another_version_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    let mut missed = report();
    missed["valid"] = json!(false);
    missed["reason"] = json!("the mixed load cost +40 %");
    let path = write(directory.path(), "report.json", &missed);
    let error = sized(&with(&["--from", path.to_str().unwrap()])).unwrap_err();
    assert!(error.to_string().contains("the mixed load cost +40 %"));
    assert!(refused_with("/schema_version", json!(2)).contains("version 2, expected"));
    assert!(
        refused_with("/schema", json!("another")).contains("corelog-perf-unit-costs version 1")
    );
    assert!(refused_with("/complete", json!(false)).contains("interrupted"));
    assert!(refused_with("/costs", json!("none")).contains("not a JSON report"));
}

#[test]
fn replication_costs_are_measured_given_or_assumed() {
    let directory = tempfile::tempdir().unwrap();
    let at = |batch_bytes: u64, times: f64| {
        json!({
            "batch_bytes": batch_bytes, "send_cpu_s_per_gb": 0.25 * times, "follow_cpu_s_per_gb": times,
            "written_per_byte": 1.125, "wire_per_byte": 1.0625, "framed_per_byte": 1.01
        })
    };
    let mut report = report();
    report["replication"] = json!({"costs": [at(1_000_000, 1.0), at(100_000, 2.0)]});
    let path = write(directory.path(), "report.json", &report);
    let sized = estimate(&with(&[
        "--from",
        path.to_str().unwrap(),
        "--request-size",
        "100KB",
        "--c-follow",
        "3s/GB",
        "--framing-factor",
        "1.01",
    ]));
    let cost = &sized.broker.cost;
    assert_eq!(cost.send_ns_per_gb.value, 500_000_000);
    assert!(matches!(cost.send_ns_per_gb.source, Source::Report(_)));
    assert_eq!(cost.follow_ns_per_gb.source, Source::Flag);
    let needs = |resource| {
        sized
            .constraints
            .iter()
            .find(|it| it.resource == resource)
            .unwrap()
            .cluster_needs
    };
    assert_eq!(needs(Resource::DiskBandwidth), 3.375e9);
    assert_eq!(needs(Resource::NetworkIn), 3.135e9);
    assert_eq!(
        estimate(&LOAD).broker.cost.follow_ns_per_gb.source,
        Source::Default
    );
}
