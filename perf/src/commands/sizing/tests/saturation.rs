//! Tests that a plan does not exceed the throughput that the measured broker reached, and uses that broker's hardware.

use corelog_report::model::run::{Limit, LimitKind};
use corelog_sizing::estimate::Estimate;
use corelog_sizing::resource::Resource;
use serde_json::{Value, json};

use super::super::{SizeError, Sizing};
use super::reports::{report, write};
use super::{constraint, sized, warns, words};

const LOAD: &str = "--ingest 1GB/s --retention 1h --disk-space 20TB";

/// A run at the maximum rate: 66 MB/s on a volume of 125 MB/s, limited by a broker thread that is fully busy.
pub fn saturated() -> Value {
    let mut report = report();
    for baseline in ["baseline_before", "baseline_after"] {
        report[baseline]["disk"]["measured"]["sustained_write"] = json!({"mb_per_s": 125.0});
    }
    report["steps"] = json!([{
        "load": "closed", "seconds": 10.0, "acked_mb_per_s": 66.0, "consumed_mb_per_s": 66.0, "produce_requests_per_s": 66.0,
        "generator": {"valid": true},
        "cpu": {"broker_cpu_s_per_gb": 2.0,
            "broker": {"cpu_s": 9.8, "threads": [{"name": "shard-0", "user_s": 5.0, "system_s": 4.8}]},
            "client": {"cpu_s": 2.0, "threads": [{"user_s": 1.0, "system_s": 1.0}]}}
    }]);
    report
}

fn offered(mb_per_s: f64, acked_mb_per_s: f64) -> Value {
    let mut report = saturated();
    report["steps"][0]["load"] = json!("open");
    report["steps"][0]["offered_mb_per_s"] = json!(mb_per_s);
    report["steps"][0]["acked_mb_per_s"] = json!(acked_mb_per_s);
    report
}

fn with_idle_broker(mut report: Value) -> Value {
    report["steps"][0]["cpu"]["broker"] =
        json!({"cpu_s": 2.0, "threads": [{"name": "shard-0", "user_s": 2.0}]});
    report
}

fn remote() -> Value {
    let mut report = saturated();
    report["provenance"]["broker"]["process"] = Value::Null;
    report
}

fn try_from(report: &Value, flags: &str) -> Result<Sizing, SizeError> {
    let directory = tempfile::tempdir().unwrap();
    let path = write(directory.path(), "report.json", report);
    sized(&[&["--from", path.to_str().unwrap()], &words(flags)[..]].concat())
}

pub fn from(report: &Value, flags: &str) -> Estimate {
    match try_from(report, flags).unwrap() {
        Sizing::Estimate(estimate) => *estimate,
        _ => panic!("not an estimate"),
    }
}

fn reached(report: &Value) -> Option<u64> {
    let broker = from(report, "--brokers 3").broker;
    broker.stored_bytes_per_s_max.map(|rate| rate.value)
}

#[test]
fn a_broker_that_reached_66_mb_per_s_is_not_planned_at_the_125_of_its_disk() {
    let estimate = from(&saturated(), &format!("{LOAD} --racks 1"));
    assert_eq!(estimate.binding, Resource::BrokerThroughput);
    assert_eq!(estimate.brokers.at_full, 46);
    let Sizing::Walkthrough(reference) = try_from(&saturated(), "--reference").unwrap() else {
        panic!("not the reference estimate");
    };
    // The reference estimate has three equally large racks, so 46 is rounded up to 48.
    assert_eq!(reference.measured.unwrap().brokers.at_full, 48);
}

#[test]
fn only_the_broker_rate_flag_lifts_the_measured_rate() {
    let faster_disk = from(&saturated(), "--brokers 3 --disk-rate 1GB/s");
    assert!(warns(&faster_disk, "--broker-rate"));
    let highest = |estimate: Estimate| estimate.capacity.unwrap().at_full.ingest_bytes_per_s_max;
    assert_eq!(highest(faster_disk), 66_000_000);
    assert_eq!(
        highest(from(&saturated(), "--brokers 3 --broker-rate 100MB/s")),
        100_000_000
    );
}

#[test]
fn a_missed_offer_and_a_search_count_only_with_a_saturated_broker() {
    assert_eq!(reached(&offered(100.0, 66.0)), Some(66_000_000));
    assert_eq!(reached(&with_idle_broker(offered(100.0, 66.0))), None);
    let mut search = offered(66.0, 66.0);
    assert_eq!(reached(&search), None);
    search["search"] = json!({"found_mb_per_s": 66.0});
    assert_eq!(reached(&search), None);
    search["limit"] = json!(Limit::of_run(&corelog_report::sample::from_json(
        &saturated()
    )));
    assert_eq!(reached(&search), Some(66_000_000));
}

#[test]
fn a_run_that_did_not_saturate_the_broker_sets_no_limit_and_the_plan_says_why() {
    let unsaturated = |change: fn(&mut Value)| {
        let mut report = with_idle_broker(saturated());
        change(&mut report);
        report
    };
    let generator =
        unsaturated(|run| run["steps"][0]["cpu"]["client"]["threads"][0]["user_s"] = json!(8.8));
    let others = unsaturated(|run| {
        run["steps"][0]["cpu"]["machine"] = json!({"busy": 1.0, "others": 0.7});
        run["steps"][0]["cpu"]["broker"]["threads"][0]["runnable_s"] = json!(6.0);
    });
    let one_in_flight = unsaturated(|run| {
        run["workload"]["topics"] = json!(1);
        run["workload"]["producersPerTopic"] = json!(1);
        run["workload"]["producerConfig"] = json!({"max.in.flight.requests.per.connection": "1"});
        run["steps"][0]["produce_requests_per_s"] = json!(4_000.0);
        run["steps"][0]["wire_mb_per_s"] = json!(66.0);
        run["steps"][0]["timeline"] = json!([{"requests_in_flight": 1}, {"requests_in_flight": 0}]);
    });
    for (report, kind) in [
        (offered(66.0, 66.0), LimitKind::Offer),
        (generator, LimitKind::Generator),
        (others, LimitKind::OtherProcesses),
        (one_in_flight, LimitKind::InFlight),
        (unsaturated(|_| {}), LimitKind::Unknown),
    ] {
        let estimate = from(&report, "--brokers 3 --write-factor 1");
        assert!(warns(&estimate, kind.name()), "{:?}", estimate.remarks);
        assert_eq!(
            estimate.capacity.unwrap().at_full.ingest_bytes_per_s_max,
            125_000_000
        );
    }
}

#[test]
fn the_reached_rate_is_per_broker_with_all_replicas_and_after_compression() {
    let mut cluster = saturated();
    cluster["workload"]["replicationFactor"] = json!(3);
    cluster["provenance"]["broker"]["brokers"] = json!(["1", "2", "3", "4", "5", "6"]);
    assert_eq!(reached(&cluster), Some(33_000_000));
    let mut compressed = saturated();
    compressed["workload"]["producerConfig"] = json!({"compression.type": "lz4"});
    compressed["steps"][0]["sent_mb_per_s"] = json!(66.0);
    compressed["steps"][0]["wire_mb_per_s"] = json!(16.5);
    assert_eq!(reached(&compressed), Some(16_500_000));
}

#[test]
fn the_cpu_of_a_replicated_run_is_planned_in_full() {
    let mut cluster = saturated();
    cluster["workload"]["replicationFactor"] = json!(3);
    cluster["steps"][0]["cpu"]["broker_cpu_s_per_gb"] = json!(23.0);
    cluster["steps"][0]["consumed_mb_per_s"] = json!(0.0);
    let estimate = from(&cluster, "--ingest 100MB/s --disk-space 350TB --readers 0");
    assert!((constraint(&estimate, Resource::Cpu).cluster_needs - 2.3).abs() < 1e-6);
}

#[test]
fn invalid_latencies_do_not_prevent_sizing() {
    let mut late = offered(10.0, 10.0);
    late["steps"][0]["generator"] = json!({"valid": false, "reason": "it was 5 ms late"});
    assert!(
        from(&late, "--brokers 3")
            .remarks
            .concat()
            .contains("lagged")
    );
    assert!(try_from(&late, "--reference").is_ok());
}

#[test]
fn a_cost_that_is_extrapolated_far_gets_a_warning() {
    let is_warned = |mb_per_s, flags| {
        let flags = format!("--ingest 60MB/s --disk-space 350TB {flags}");
        let mut report = offered(mb_per_s, mb_per_s);
        report["steps"][0]["produce_requests_per_s"] = json!(mb_per_s);
        warns(&from(&report, &flags), "extrapolated")
    };
    assert!(is_warned(25.0, "") && !is_warned(35.0, ""));
    assert!(is_warned(60.0, "--request-size 50KB") && !is_warned(60.0, "--request-size 200KB"));
}

#[test]
fn a_remote_broker_is_never_sized_with_the_load_generators_machine() {
    let error = try_from(&remote(), LOAD).unwrap_err().to_string();
    assert!(error.starts_with("set --cores, --memory:"), "{error}");
    let flagged = from(&remote(), "--brokers 3 --cores 32 --memory 128GB");
    assert_eq!(flagged.broker.disk_bytes_per_s.value, 67_650_000);
    let mut unsaturated = offered(10.0, 10.0);
    unsaturated["provenance"]["broker"]["is_remote"] = json!(true);
    let error = try_from(&unsaturated, "--ingest 1MB/s")
        .unwrap_err()
        .to_string();
    assert!(error.contains("--disk-rate, --disk-space:"), "{error}");
}

#[test]
fn the_machine_is_the_smallest_that_the_brokers_describe() {
    let machine = |cores: u64| json!({"cores": cores, "memory_bytes": 9_000_000_000u64, "disk_bytes": 5_000_000_000_000u64});
    let mut described = remote();
    described["provenance"]["broker"]["machines"] = json!([machine(32), machine(24)]);
    let broker = from(&described, "--ingest 1MB/s").broker;
    assert_eq!(
        (broker.cores.value, broker.memory_bytes.value),
        (24, 9_000_000_000)
    );
    assert_eq!(broker.disk_bytes.unwrap().value, 5_000_000_000_000);
    let mut pinned = saturated();
    pinned["provenance"]["broker"]["process"]["cores"] = json!("0-2,6");
    assert_eq!(from(&pinned, "--brokers 3").broker.cores.value, 4);
}

#[test]
fn reads_have_their_own_limit_only_if_a_run_read_beside_full_writes() {
    let read_rate = |acked_mb_per_s: f64, disk_read_bytes: f64, flags: &str| {
        let mut report = saturated();
        let step = &mut report["steps"][0];
        step["acked_mb_per_s"] = json!(acked_mb_per_s);
        step["write_amplification"] = json!(1.0);
        step["replay_mb_per_s"] = json!(60.0);
        step["cpu"]["broker"]["disk_read_bytes"] = json!(disk_read_bytes);
        let broker = from(&report, &format!("--brokers 3 {flags}")).broker;
        broker.disk_read_bytes_per_s.map(|rate| rate.value)
    };
    assert_eq!(read_rate(120.0, 1e9, ""), Some(60_000_000));
    assert_eq!(
        read_rate(65.0, 6e8, ""),
        None,
        "reads and writes shared the disk"
    );
    assert_eq!(
        read_rate(120.0, 1e7, ""),
        None,
        "the cache served the replay"
    );
    assert_eq!(read_rate(120.0, 1e9, "--disk-rate 1GB/s"), None);
}

#[test]
fn pending_write_back_never_makes_a_byte_count_more_than_twice() {
    let mut report = saturated();
    report["workload"]["topics"] = json!(1);
    report["workload"]["partitionsPerTopic"] = json!(10_000);
    report["workload"]["producerConfig"]["batch.size"] = json!("4096");
    let mut factor = |write_amplification: f64| {
        let step = &mut report["steps"][0];
        step["write_amplification"] = json!(write_amplification);
        step["sent_mb_per_s"] = json!(66.0);
        step["wire_mb_per_s"] = json!(66.0);
        let broker = from(&report, "--brokers 3 --batch-bytes 4KiB --framing-factor 1").broker;
        broker.written_bytes_per_mb.value
    };
    assert!((2_000_000..2_100_000).contains(&factor(1.5)));
    assert_eq!(factor(2.5), 2_500_000);
}

#[test]
fn a_plan_uses_only_the_rate_that_lasts() {
    let lagging = |lasting_mb_per_s: f64| {
        let mut report = with_idle_broker(offered(66.0, 66.0));
        let reason = json!({"kind": "replication_behind", "text": "replication fell behind"});
        report["steps"][0]["sustainability"] = json!({
            "sustainable": false, "reasons": [reason], "sustainable_mb_per_s": lasting_mb_per_s
        });
        from(&report, LOAD)
    };
    let (slow, fast) = (lagging(10.0), lagging(40.0));
    assert!(warns(&slow, "not sustainable: replication fell behind"));
    assert!(slow.answer.warnings[0].contains("not sustainable"));
    assert!(slow.answer.brokers_needed > 3 * fast.answer.brokers_needed);
}

#[test]
fn a_run_that_fell_behind_and_shows_no_lasting_rate_is_refused() {
    let mut report = with_idle_broker(offered(66.0, 66.0));
    let reason = json!({"kind": "replication_behind", "text": "1 replica left the ISR"});
    report["steps"][0]["sustainability"] = json!({"sustainable": false, "reasons": [reason]});
    let error = try_from(&report, LOAD).expect_err("a refusal");
    assert!(error.to_string().contains("left the ISR"), "{error}");
}

#[test]
fn a_run_that_did_not_write_every_replica_gets_a_warning() {
    let mut report = with_idle_broker(offered(66.0, 66.0));
    report["steps"][0]["sustainability"] = json!({"sustainable": true, "missing_replicas": 4});
    assert!(warns(&from(&report, LOAD), "4 replicas"));
}
