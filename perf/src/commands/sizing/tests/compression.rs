//! A leader decompresses each batch, so its CPU follows the uncompressed bytes.

use corelog_sizing::resource::Resource;
use serde_json::{Value, json};

use super::saturation::{from, saturated};
use super::{constraint, warns};

const LEADER_ONLY: &str = "--ingest 1GB/s --disk-space 350TB --replication-factor 1 --readers 0";

fn run(codec: &str, ratio: f64) -> Value {
    let mut report = saturated();
    report["workload"]["producerConfig"]["compression.type"] = json!(codec);
    report["steps"][0]["sent_mb_per_s"] = json!(66.0);
    report["steps"][0]["consumed_mb_per_s"] = json!(0.0);
    report["steps"][0]["wire_mb_per_s"] = json!(66.0 / ratio);
    report["steps"][0]["cpu"]["broker_cpu_s_per_gb"] = json!(1.45);
    report
}

fn needs(report: &Value, flags: &str, resource: Resource) -> f64 {
    (constraint(&from(report, flags), resource).cluster_needs * 100.0).round() / 100.0
}

#[test]
fn a_leader_costs_per_uncompressed_gb_and_more_if_only_the_plan_compresses() {
    for (report, compressed) in [(run("none", 1.0), 1.85), (run("zstd", 8.4), 1.45)] {
        for (flag, cores) in [
            ("", 1.45),
            ("--compression-ratio 8.4", compressed),
            ("--compression-ratio 1", 1.45),
        ] {
            let flags = format!("{LEADER_ONLY} {flag}");
            assert_eq!(needs(&report, &flags, Resource::Cpu), cores, "{flag}");
            let brokers =
                constraint(&from(&report, &flags), Resource::BrokerThroughput).brokers_at_full;
            assert_eq!(brokers, 16, "{flag}");
        }
    }
}

#[test]
fn a_plan_has_the_compression_of_its_run_and_says_so() {
    let zstd = run("zstd", 8.0);
    assert_eq!(needs(&zstd, LEADER_ONLY, Resource::NetworkIn), 125e6);
    assert!(warns(
        &from(&zstd, LEADER_ONLY),
        "the run's compression ratio, 8."
    ));
    let other = from(
        &run("none", 1.0),
        &format!("{LEADER_ONLY} --compression-ratio 8"),
    );
    assert!(warns(&other, "CPU was measured without compression"));
}

#[test]
fn the_plan_for_a_compressed_and_replicated_run_has_its_cpu() {
    let mut report = run("zstd", 8.4);
    report["workload"]["replicationFactor"] = json!(3);
    report["steps"][0]["consumed_mb_per_s"] = json!(66.0);
    assert_eq!(
        needs(&report, "--ingest 1GB/s --disk-space 350TB", Resource::Cpu),
        1.45
    );
}

#[test]
fn a_measured_ratio_is_not_applied_to_much_smaller_batches() {
    let directory = tempfile::tempdir().unwrap();
    let mut report = run("zstd", 8.0);
    report["workload"]["producerConfig"]["batch.size"] = json!("16384");
    let path = super::reports::write(directory.path(), "report.json", &report);
    let sized = |flags: &str| {
        super::sized(&super::words(&format!(
            "{LEADER_ONLY} --from {} {flags}",
            path.display()
        )))
    };
    for flags in ["--keys uniform --partitions 600", "--batch-bytes 1KiB"] {
        let error = sized(flags).expect_err(flags).to_string();
        assert!(error.contains("run --batch-bytes"), "{error}");
        assert!(sized(&format!("{flags} --compression-ratio 5")).is_ok());
    }
    assert!(sized("--batch-bytes 8KiB").is_ok());
}
