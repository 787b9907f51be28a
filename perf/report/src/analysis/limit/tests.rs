use serde_json::{Value, json};

use super::LimitKind::*;
use crate::model::run::{Limit, LimitKind};
use crate::sample;

/// Ten seconds at 100 MB/s, with five requests of 1 MB in flight, on four cores and a disk of 500 MB/s. Nothing is saturated.
fn idle() -> Value {
    let thread =
        |name| json!({"name": name, "user_s": 2.0, "runnable_s": 0.1, "voluntary_switches": 9});
    json!({
        "provenance": {"broker": {"processes": [{"pid": 7, "cores": "0-2,5"}]}},
        "workload": {"topics": 1, "producersPerTopic": 1, "producerConfig": {"max.in.flight.requests.per.connection": "5"}},
        "baseline_before": {"disk": {"measured": {"o_direct": true, "sustained_write": {"mb_per_s": 500.0}}}},
        "steps": [{
            "seconds": 10.0, "acked_mb_per_s": 100.0, "acked_records_per_s": 1e5, "wire_mb_per_s": 100.0, "produce_requests_per_s": 100.0,
            "timeline": [{"requests_in_flight": 5}, {"requests_in_flight": 0}],
            "network": {"interface": {"name": "eth0", "sent_bytes": 1e9}},
            "cpu": {
                "machine": {"busy": 0.1},
                "client": {"cpu_s": 2.0, "threads": [thread("producer-0")]},
                "brokers": [{
                    "in_sum": true, "pid": 7, "cpu_s": 2.0, "disk_written_bytes": 1e9, "threads": [thread("shard-0")],
                    "volumes": [{"device": "vda", "written_bytes": 1_000_000_000, "writes": 30_000, "busy_s": 2.0}],
                }],
            },
        }],
    })
}

type Change<'a> = (&'a str, Value);

/// Applies `changes` to the `idle` report. A path is relative to the first step, or to the whole report if it starts with `/`.
fn changed(changes: &[Change<'_>]) -> Value {
    let mut report = idle();
    for (path, value) in changes {
        let path = path.replace("BROKER", "cpu/brokers/0");
        let path = path
            .strip_prefix('/')
            .map_or(format!("steps/0/{path}"), str::to_owned);
        let field = path
            .split('/')
            .fold(&mut report, |parent, key| match key.parse::<usize>() {
                Ok(index) => &mut parent[index],
                Err(_) => &mut parent[key],
            });
        *field = value.clone();
    }
    report
}

#[track_caller]
fn assert_limit(changes: &[Change<'_>], kind: LimitKind, evidence: &str) {
    let limit = Limit::of_run(&sample::from_json(&changed(changes))).unwrap();
    assert_eq!(limit.kind, kind, "{limit}");
    assert!(limit.evidence.contains(evidence), "{limit}");
    let is_brokers = matches!(kind, BrokerCpu | Disk | BrokerQueue);
    assert_eq!(limit.saturates_broker(), is_brokers);
}

fn busy_machine() -> Change<'static> {
    ("cpu/machine", json!({"busy": 0.99, "others": 0.9}))
}

fn one_in_flight() -> Change<'static> {
    let path = "/workload/producerConfig/max.in.flight.requests.per.connection";
    (path, json!("1"))
}

#[test]
fn a_rate_without_a_saturated_resource_is_not_the_brokers_limit() {
    assert_limit(&[], Unknown, "no measured resource");
    assert_limit(&[("cpu/brokers", json!([]))], Unknown, "--broker-metrics");
}

#[test]
fn only_a_rate_that_was_met_is_limited_by_the_offer() {
    let offered = |rate: f64| ("offered_mb_per_s", json!(rate));
    assert_limit(&[offered(100.0), busy_machine()], Offer, "kept up");
    assert_limit(&[offered(105.0)], Offer, "kept up");
    assert_limit(&[offered(105.0), ("unsent_records", json!(1))], Unknown, "");
    assert_limit(&[offered(105.0), ("seconds", json!(600.0))], Unknown, "");
}

#[test]
fn the_brokers_cpu_is_its_cores_its_busiest_thread_or_its_quota() {
    assert_limit(
        &[("BROKER/cpu_s", json!(38.0))],
        BrokerCpu,
        "3.80 of its 4 cores",
    );
    assert_limit(
        &[("BROKER/threads/0/user_s", json!(9.5))],
        BrokerCpu,
        "shard-0",
    );
    let quota = ("BROKER/cpu_quota_cores", json!(0.2));
    let waits = ("BROKER/threads/0/runnable_s", json!(8.0));
    assert_limit(&[quota, waits, busy_machine()], BrokerCpu, "quota of 0.20");
}

#[test]
fn a_broker_that_is_busy_refusing_records_does_not_show_its_limit() {
    let busy = |errors| [("BROKER/cpu_s", json!(38.0)), ("errors", errors)];
    let many = json!({"MESSAGE_TOO_LARGE": 500_000});
    assert_limit(&busy(many), Failures, "failed records");
    assert_limit(&busy(json!({"MESSAGE_TOO_LARGE": 500})), BrokerCpu, "");
    assert_limit(&busy(json!({"NEVER_ANSWERED": 500_000})), BrokerCpu, "");
}

#[test]
fn a_remote_broker_is_judged_by_its_metrics_page() {
    let remote = |cpu_s: f64, wait_s: f64| {
        let page = json!({"in_sum": true, "cpu_s": cpu_s, "disk_written_bytes": 5e9, "disk_write_wait_s": wait_s});
        let cluster = json!({"is_remote": true, "machines": [{"cores": 8, "shards": 2}]});
        [("BROKER", page), ("/provenance/broker", cluster)]
    };
    assert_limit(&remote(19.0, 1.0), BrokerCpu, "of its 2 cores");
    assert_limit(&remote(5.0, 40.0), LimitKind::DiskBusy, "4.0 disk writes");
    // The cause is unknown: the broker is remote, so the local disk baseline says nothing about its disk.
    assert_limit(&remote(5.0, 20.0), Unknown, "");
}

#[test]
fn the_disk_is_judged_by_the_bytes_that_were_written() {
    let written = ("BROKER/disk_written_bytes", json!(4.6e9));
    assert_limit(std::slice::from_ref(&written), Disk, "460 MB/s");
    let page_cache = ("/baseline_before/disk/measured/o_direct", json!(false));
    assert_limit(&[written, page_cache], Unknown, "");
    assert_limit(
        &[("BROKER/volumes/0/busy_s", json!(9.6))],
        LimitKind::DiskBusy,
        "96 %",
    );
}

#[test]
fn a_throttle_that_is_reached_is_the_limit_even_on_a_busy_machine() {
    let bytes = ("BROKER/volumes/0/write_bytes_per_s_max", json!(105_000_000));
    assert_limit(&[bytes, busy_machine()], Disk, "105 MB/s");
    let writes = ("BROKER/volumes/0/writes_per_s_max", json!(3000));
    assert_limit(&[writes], Disk, "3000 IOPS");
}

#[test]
fn brokers_that_fill_one_disk_together_are_not_saturated() {
    let brokers = |devices: [&str; 3]| {
        let broker = |device| {
            let mut broker = idle()["steps"][0]["cpu"]["brokers"][0].take();
            broker["disk_written_bytes"] = json!(1.6e9);
            broker["volumes"][0]["device"] = json!(device);
            broker
        };
        [("cpu/brokers", json!(devices.map(broker)))]
    };
    assert_limit(&brokers(["a", "a", "a"]), SharedDisk, "3 brokers wrote 480");
    assert_limit(&brokers(["a", "b", "c"]), Unknown, "");
}

#[test]
fn a_small_window_is_the_limit_even_if_it_keeps_the_disk_busy() {
    let busy_disk = ("BROKER/volumes/0/busy_s", json!(9.6));
    assert_limit(
        &[one_in_flight(), busy_disk],
        InFlight,
        "1 request (1000 kB)",
    );
    let small = ("produce_requests_per_s", json!(6250.0));
    assert_limit(&[small], InFlight, "5 requests (80 kB)");
}

#[test]
fn other_work_on_the_machine_is_not_blamed_on_the_broker() {
    assert_limit(&[busy_machine()], OtherProcesses, "90 %");
    assert_limit(&[("cpu/machine/steal", json!(0.3))], OtherProcesses, "30 %");
    // The broker nearly reaches the disk baseline, but other processes are blamed, because they also lowered that baseline.
    let written = ("BROKER/disk_written_bytes", json!(4.6e9));
    let waits = ("BROKER/threads/0/runnable_s", json!(5.0));
    assert_limit(&[busy_machine(), written, waits], OtherProcesses, "50 %");
    let device =
        json!({"device": "vda", "written_bytes": 4_000_000_000_u64, "writes": 1, "busy_s": 10.0});
    assert_limit(&[("BROKER/volumes/0", device)], OtherProcesses, "300 MB/s");
}

#[test]
fn the_generator_its_cores_and_its_network_are_told_apart() {
    let thread = ("cpu/client/threads/0/user_s", json!(9.5));
    assert_limit(&[thread], Generator, "producer-0");
    let full = ("cpu/machine/busy", json!(0.95));
    assert_limit(std::slice::from_ref(&full), SharedCores, "generator 0.20");
    let remote = ("/provenance/broker/is_remote", json!(true));
    assert_limit(&[full, remote], Generator, "95 %");
    let waits = ("BROKER/threads/0/runnable_s", json!(7.5));
    assert_limit(&[waits], SharedCores, "waited for a core 75 %");
    let container = ["BROKER/cpu_quota_cores", "cpu/client/cpu_quota_cores"];
    assert_limit(
        &container.map(|path| (path, json!(0.4))),
        SharedCores,
        "quota",
    );
    let link = ("network/interface/speed_mbit_per_s", json!(850));
    assert_limit(&[link], Network, "eth0");
}

/// The clusters in `tests/releases/reports/2026-12-29-sizing` have no baseline, and ran on a busy machine.
#[test]
fn an_old_report_without_a_baseline_shows_saturation_by_its_queue() {
    let old = |preempted: u64, more: Change<'static>| {
        let thread =
            json!({"user_s": 0.3, "voluntary_switches": 2569, "involuntary_switches": preempted});
        [
            ("/baseline_before", Value::Null),
            ("BROKER/volumes", json!([])),
            ("BROKER/threads/0", thread),
            ("produce_requests_per_s", json!(10.0)),
            busy_machine(),
            more,
        ]
    };
    assert_limit(&old(833, busy_machine()), BrokerQueue, "500 ms");
    assert_limit(&old(9000, busy_machine()), OtherProcesses, "");
    assert_limit(&old(833, one_in_flight()), OtherProcesses, "");
}

#[test]
fn a_background_thread_is_no_limit_whether_it_runs_or_waits() {
    for (user_s, runnable_s) in [(9.5, 0.0), (1.5, 8.0)] {
        let toucher = json!({"name": "page-toucher", "user_s": user_s, "runnable_s": runnable_s});
        let shard = json!({"name": "shard-0", "user_s": 2.0});
        assert_limit(&[("BROKER/threads", json!([toucher, shard]))], Unknown, "");
    }
}

#[test]
fn a_stall_is_not_saturation() {
    assert_limit(&[("outages", json!([{}]))], Failures, "1 outage");
}

#[test]
fn records_that_are_unanswered_at_the_end_do_not_hide_a_busy_disk() {
    let unanswered = json!({"NEVER_ANSWERED": 74_250});
    let outages = json!([{"acks_stopped": false, "errors": unanswered}]);
    let changes = [
        ("errors", unanswered),
        ("outages", outages),
        ("BROKER/volumes/0/busy_s", json!(8.0)),
    ];
    assert_limit(&changes, LimitKind::DiskBusy, "busy 80 %");
}

#[test]
fn many_small_requests_in_flight_do_not_hide_a_busy_disk() {
    let changes = [
        ("/workload/producersPerTopic", json!(5)),
        ("produce_requests_per_s", json!(2_000.0)),
        ("timeline/0/requests_in_flight", json!(25)),
        ("BROKER/volumes/0/busy_s", json!(9.9)),
    ];
    assert_limit(&changes, LimitKind::DiskBusy, "busy 99 %");
}

#[test]
fn a_run_has_the_limit_of_its_highest_rate() {
    let mut report = changed(&[("BROKER/cpu_s", json!(38.0))]);
    let other = json!({"seconds": 10.0, "offered_mb_per_s": 102.0, "acked_mb_per_s": 102.0});
    report["steps"].as_array_mut().unwrap().push(other);
    assert_eq!(
        Limit::of_run(&sample::from_json(&report)).unwrap().kind,
        BrokerCpu
    );
    report["steps"][1]["acked_mb_per_s"] = json!(200.0);
    assert_eq!(
        Limit::of_run(&sample::from_json(&report)).unwrap().kind,
        Offer
    );
    assert_eq!(
        Limit::of_run(&sample::from_json(&json!({"steps": []}))),
        None
    );
}

#[test]
fn a_stored_report_has_the_limit_that_its_run_showed() {
    for (report, _) in [sample::report(), sample::search_report()] {
        let stored = serde_json::to_value(&report).unwrap();

        assert_eq!(stored["limit"]["kind"], "unknown");
        assert_eq!(stored["limit"]["saturates_broker"], false);
        assert_eq!(Limit::of_run(&sample::from_json(&stored)), report.limit);
    }
}

#[test]
fn each_of_several_disks_is_judged_by_its_own_writes_and_its_own_baseline() {
    let volume = |device, mb: u64| json!({"device": device, "written_bytes": mb * 1_000_000, "writes": 9, "busy_s": 1.0});
    let disk = |device, mb_per_s: f64| json!({"device": device, "mb_per_s": mb_per_s});
    for (written_mb, rates, evidence) in [
        (
            [100, 900],
            [100.0, 100.0],
            "vdb, the fullest of 2 disks, took 90 MB/s",
        ),
        (
            [500, 500],
            [55.0, 445.0],
            "vda, the fullest of 2 disks, took 50 MB/s and writes 55",
        ),
    ] {
        let write = json!({"mb_per_s": rates[0] + rates[1], "disks": [disk("vda", rates[0]), disk("vdb", rates[1])]});
        let changes = [
            (
                "BROKER/volumes",
                json!([volume("vda", written_mb[0]), volume("vdb", written_mb[1])]),
            ),
            ("/baseline_before/disk/measured/sustained_write", write),
        ];
        assert_limit(&changes, Disk, evidence);
    }
}

#[test]
fn a_busy_disk_is_saturated_only_if_more_load_does_not_raise_the_rate() {
    let busy = || ("BROKER/volumes/0/busy_s", json!(9.9));
    let after = |rates: &[f64], waited: bool| {
        let trial =
            |rate| json!({"producers": 4, "acked_mb_per_s": rate, "waited_for_broker": waited});
        [busy(), ("more_load", rates.iter().map(trial).collect())]
    };
    assert_limit(&after(&[], true), LimitKind::DiskBusy, "busy 99 %");
    assert_limit(&after(&[190.0, 350.0], true), LimitKind::DiskBusy, "");
    assert_limit(&after(&[101.0], false), LimitKind::DiskBusy, "");
    assert_limit(
        &after(&[190.0, 195.0], true),
        Disk,
        "stopped rising at 190 MB/s",
    );
    assert_limit(
        &[busy(), ("produce_requests_per_s", json!(10.0))],
        Disk,
        "queued for 500 ms",
    );
}
