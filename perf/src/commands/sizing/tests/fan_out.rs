//! The CPU of a request depends on the partitions, shards and consumers that it reaches.

use corelog_report::document::columns::Columns;
use corelog_sizing::estimate::Estimate;
use corelog_sizing::resource::Resource;
use serde_json::{Value, json};

use super::saturation::{from, saturated};
use super::{constraint, estimate_of, parse, words};
use crate::commands::sizing::Sizing;

const ONE_BROKER: &str = "--brokers 1 --replication-factor 1 --retention 1h --disk-space 100TB";
const KEYED: &str = "--ingest 30MB/s --keys uniform --partitions 100 --request-size 150KB";

fn keyed(flags: &str) -> Estimate {
    estimate_of(&format!("{ONE_BROKER} {KEYED} {flags}"))
}

/// A run of `KEYED` with four consumers, which takes 0.3 cores.
fn keyed_run(cores: u64) -> Value {
    let mut report = saturated();
    report["provenance"]["broker"]["machines"] =
        json!([{"cores": cores, "memory_bytes": 64_000_000_000_u64}]);
    for (field, value) in [
        ("topics", 1),
        ("partitionsPerTopic", 100),
        ("keyCount", 10_000),
        ("messageSize", 1_000),
        ("consumerPerSubscription", 4),
    ] {
        report["workload"][field] = json!(value);
    }
    let step = &mut report["steps"][0];
    step["acked_mb_per_s"] = json!(30.0);
    step["consumed_mb_per_s"] = json!(30.0);
    step["produce_requests_per_s"] = json!(200.0);
    step["cpu"]["broker_cpu_s_per_gb"] = json!(10.0);
    report
}

#[test]
fn a_keyed_request_reaches_most_partitions_and_every_shard_and_consumer() {
    let request = keyed("--cores 16 --consumers 4").cpu.request;
    assert!((74.0..79.0).contains(&request.batches), "{request:?}");
    assert_eq!(request.shards.round(), 15.0);
    assert_eq!(request.consumers.round(), 4.0);
    let many = keyed("--cores 1000").cpu.request;
    assert_eq!(many.shards.round(), many.batches.round());
}

#[test]
fn a_request_of_one_batch_reaches_one_shard() {
    let line = format!("{ONE_BROKER} --ingest 30MB/s --partitions 100 --cores 64 --consumers 9");
    for flags in ["", "--keys none", "--batch-bytes 1MB --compression-ratio 3"] {
        let request = estimate_of(&format!("{line} {flags}")).cpu.request;
        assert_eq!((request.batches, request.shards), (1.0, 1.0), "{flags}");
    }
}

#[test]
fn keys_cost_more_cpu_with_each_step_up_in_cores() {
    let cores = [2, 16, 64].map(|count| keyed(&format!("--cores {count}")).cpu.cluster_cores);
    assert!(cores[0] < cores[1] && cores[1] < cores[2], "{cores:?}");
    let line = format!("{ONE_BROKER} --ingest 30MB/s --partitions 100 --request-size 150KB");
    assert!(1.5 * estimate_of(&line).cpu.cluster_cores < cores[1]);
}

#[test]
fn a_busy_shard_wakes_up_for_fewer_of_its_requests() {
    let wake_ups_per_s = |ingest: &str| {
        let line = format!("{ONE_BROKER} --keys --partitions 100 --ingest {ingest}");
        let parts = estimate_of(&line).cpu.parts;
        parts
            .iter()
            .find(|part| part.cost == "c_shard")
            .unwrap()
            .per_s
    };
    assert!(wake_ups_per_s("1GB/s") < 900.0 * wake_ups_per_s("1MB/s"));
}

#[test]
fn the_needed_cores_are_the_fewest_that_carry_the_load() {
    let line =
        "--brokers 3 --ingest 900MB/s --keys --partitions 300 --retention 1h --disk-space 100TB";
    let needed = estimate_of(line).cpu.needed_per_broker;
    let used = |cores: u64| {
        let plan = estimate_of(&format!("{line} --cores {cores}"));
        assert_eq!(plan.cpu.needed_per_broker, needed);
        let cpu = constraint(&plan, Resource::Cpu);
        cpu.utilisation_rack_lost.unwrap()
    };
    assert!(used(needed) <= 0.7 && used(needed - 1) > 0.7, "{needed}");
}

#[test]
fn the_text_and_the_page_name_the_needed_cores() {
    let plan = keyed("--cores 16");
    let line = format!(
        "each broker needs {}, and has 16",
        plan.cpu.needed_per_broker
    );
    let sizing = Sizing::Estimate(Box::new(plan));
    for output in [sizing.text(Columns::WIDE), sizing.html()] {
        assert!(
            output.contains(&line) && output.contains("c_shard"),
            "{output}"
        );
    }
}

#[test]
fn a_keyed_run_keeps_its_cpu_on_its_own_cores_and_scales_to_others() {
    let cores = |measured: u64, flags: &str| {
        let line = format!("{ONE_BROKER} --ingest 30MB/s --partitions 100 {flags}");
        from(&keyed_run(measured), &line).cpu.cluster_cores
    };
    for measured in [2, 16] {
        assert!((cores(measured, "") - 0.3).abs() < 0.003);
    }
    assert!(cores(2, "--cores 16") > 0.31);
    assert!(cores(16, "--cores 2") < 0.29);
}

#[test]
fn a_follower_costs_less_than_a_leader_if_batches_are_large() {
    let share = |batch_bytes: &str| {
        let cost = estimate_of(&format!("--brokers 3 --batch-bytes {batch_bytes}"))
            .broker
            .cost;
        cost.follow_ns_per_gb.value as f64 / cost.lead_ns_per_gb.value as f64
    };
    assert!(share("1MB") < 0.6 && share("1KB") > 0.95);
}

#[test]
fn a_given_cost_per_byte_includes_the_fan_out() {
    let plan = keyed("--c-lead 10s/GB --readers 0");
    assert_eq!(plan.cpu.cluster_cores, 0.3);
}

#[test]
fn keys_need_the_partitions_and_replace_the_batch_size() {
    for bad in [
        "--keys",
        "--keys uniform",
        "--keys --partitions 9 --batch-bytes 1KB",
        "--consumers 0",
    ] {
        assert!(parse(&words(bad)).is_err(), "{bad}");
    }
}
