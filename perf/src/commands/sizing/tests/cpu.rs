//! Tests the CPU model: CPU use is not proportional to throughput, and a container's CPU quota may be below its core count.

use corelog_sizing::estimate::Estimate;
use corelog_sizing::resource::Resource;
use serde_json::{Value, json};

use super::saturation::{from, saturated};
use super::{constraint, estimate_of, parse};

const ONE_BROKER: &str = "--brokers 1 --replication-factor 1 --racks 1 --disk-rate 10GB/s --nic 10GB/s --disk-space 900TB --retention 1h --memory 1TB";

/// A run report with one load step for each pair of MB/s and CPU-s/GB.
fn run_with(steps: &[(f64, f64)]) -> Value {
    let mut report = saturated();
    let step = |&(mb_per_s, cpu_s_per_gb): &(f64, f64)| {
        let mut step = report["steps"][0].clone();
        step["acked_mb_per_s"] = json!(mb_per_s);
        step["consumed_mb_per_s"] = json!(mb_per_s);
        step["cpu"]["broker_cpu_s_per_gb"] = json!(cpu_s_per_gb);
        step
    };
    report["steps"] = steps.iter().map(step).collect();
    report
}

/// A run report in which a broker on a fast disk reaches 100 MB/s and uses its whole CPU quota of 0.2 cores.
fn under_quota() -> Value {
    let mut report = run_with(&[(100.0, 2.0)]);
    let broker = json!({"in_sum": true, "cpu_s": 2.0, "cpu_quota_cores": 0.2});
    report["steps"][0]["cpu"]["broker"] = broker.clone();
    report["steps"][0]["cpu"]["brokers"] = json!([broker]);
    for baseline in ["baseline_before", "baseline_after"] {
        report[baseline]["disk"]["measured"]["sustained_write"] = json!({"mb_per_s": 2000.0});
    }
    report
}

fn used_cores(report: &Value, flags: &str) -> f64 {
    let estimate = from(report, &format!("{ONE_BROKER} {flags}"));
    let cpu = constraint(&estimate, Resource::Cpu);
    (cpu.utilisation * cpu.broker_has * 1e3).round() / 1e3
}

fn highest_mb_per_s(estimate: Estimate) -> u64 {
    (estimate.capacity.unwrap().at_full.ingest_bytes_per_s_max + 500_000) / 1_000_000
}

#[test]
fn the_cpu_use_at_each_rate_of_a_run_is_predicted_as_measured() {
    let report = run_with(&[(900.0, 1.2), (100.0, 5.2)]);
    assert_eq!(used_cores(&report, "--ingest 900MB/s"), 1.08);
    assert_eq!(used_cores(&report, "--ingest 100MB/s"), 0.52);
}

#[test]
fn above_the_light_load_the_use_grows_until_it_reaches_that_of_the_highest_rate() {
    let report = run_with(&[(900.0, 1.2), (100.0, 5.2), (25.0, 10.4)]);
    assert_eq!(used_cores(&report, "--ingest 150MB/s"), 0.734);
    assert_eq!(used_cores(&report, "--ingest 500MB/s"), 1.08);
    assert_eq!(used_cores(&report, "--ingest 25MB/s"), 0.26);
}

#[test]
fn above_the_measured_rate_and_with_a_given_cost_cpu_is_proportional() {
    let report = run_with(&[(900.0, 1.2), (100.0, 5.2)]);
    assert_eq!(used_cores(&report, "--ingest 1350MB/s"), 1.62);
    let given = "--ingest 100MB/s --c-lead 1s/GB --readers 0";
    assert_eq!(used_cores(&report, given), 0.1);
}

#[test]
fn a_report_with_one_rate_gets_an_assumed_curve_and_a_remark() {
    let report = run_with(&[(900.0, 1.2)]);
    assert!(used_cores(&report, "--ingest 100MB/s") > 2.0 * 0.12);
    let remarks = from(&report, ONE_BROKER).remarks.concat();
    assert!(remarks.contains("--rate max,10%"), "{remarks}");
}

#[test]
fn the_utilization_limit_applies_to_the_cpu_that_monitoring_shows() {
    let report = run_with(&[(1000.0, 2.0), (250.0, 4.0)]);
    let flags = format!("{ONE_BROKER} --broker-rate 10GB/s --max-utilization 12.5%");
    let planned = from(&report, &flags).capacity.unwrap().planned;
    assert_eq!(planned.limited_by, Resource::Cpu);
    assert!(planned.ingest_bytes_per_s_max.abs_diff(250_000_000) < 100_000);
}

#[test]
fn the_quota_of_the_measured_broker_limits_the_plan_unless_cores_are_given() {
    let has = |flags| constraint(&from(&under_quota(), flags), Resource::Cpu).broker_has;
    assert_eq!(has("--brokers 3"), 0.2);
    assert_eq!(has("--brokers 3 --cores 4"), 4.0);
    assert_eq!(has("--brokers 3 --cores 4 --cpu-quota 1500m"), 1.5);
    assert_eq!(has("--brokers 3 --cores 4 --cpu-quota 8"), 4.0);
    let unmeasured = estimate_of("--brokers 3 --cpu-quota 0.5");
    assert_eq!(constraint(&unmeasured, Resource::Cpu).broker_has, 0.5);
    for bad in ["0", "-1", "NaN", "two", "0.1m"] {
        assert!(parse(&["--cpu-quota", bad]).is_err(), "{bad}");
    }
}

#[test]
fn a_broker_that_cpu_limited_carries_less_with_more_consumers_and_more_with_compression() {
    let highest = |flags: &str| {
        highest_mb_per_s(from(
            &under_quota(),
            &format!("--brokers 3 --cores 8 {flags}"),
        ))
    };
    // A byte costs each follower 0.58 of what it costs the leader. Heartbeats and metadata replication take 5 of the 200 millicores.
    assert_eq!(highest(""), 136);
    assert!(highest("--readers 5") < 100);
    // Only the leader handles uncompressed bytes.
    assert!((150..300).contains(&highest("--compression-ratio 4")));
}

#[test]
fn the_cpu_that_first_touches_memory_is_no_cost_of_the_load() {
    let mut report = under_quota();
    report["steps"][0]["cpu"]["brokers"][0]["threads"] =
        json!([{"name": "shard-0", "user_s": 1.5}, {"name": "page-toucher", "system_s": 0.5}]);
    assert_eq!(used_cores(&report, "--ingest 100MB/s"), 0.15);
    let estimate = from(&report, ONE_BROKER);
    assert!(
        estimate
            .remarks
            .concat()
            .contains("25 % of its CPU on first touching memory")
    );
    assert_eq!(highest_mb_per_s(estimate), 133);
}

#[test]
fn a_follower_repeats_the_work_for_each_batch_but_not_the_decompression() {
    let share = |batch_bytes: &str, codec: &str| {
        let mut report = under_quota();
        report["workload"]["producerConfig"] =
            json!({"batch.size": batch_bytes, "compression.type": codec});
        report["steps"][0]["sent_mb_per_s"] = json!(100.0);
        report["steps"][0]["wire_mb_per_s"] = json!(25.0);
        let cost = from(&report, "--brokers 3").broker.cost;
        cost.follow_ns_per_gb.value as f64 / cost.lead_ns_per_gb.value as f64
    };
    assert!(share("1000000", "none") < 0.6);
    assert!((0.95..1.0).contains(&share("1000", "none")));
    // lz4 is cheaper to decompress than zstd, so more of the leader's cost is work that a follower repeats.
    assert!(share("1000000", "zstd") < 0.5 && share("1000000", "lz4") > 0.6);
}
