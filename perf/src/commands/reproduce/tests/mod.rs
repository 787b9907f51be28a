//! The tests of `reproduce`, and the sample reports that they share.

mod verdicts;

use clap::Parser;
use corelog_report::analysis::reproduce::checks;
use corelog_report::document::View;
use corelog_report::document::columns::Columns;
use corelog_report::model::reproduce::{
    BATCH_BYTES, Phase, Plan, REFERENCE_DISK, ReproduceReport, TopicLoad, UnitCosts, Window,
};
use corelog_report::model::run::{AuditOutcome, Sustainability};
use corelog_report::model::unit_costs::ReplicaCost;
use corelog_report::sample;

use super::faults::Faults;
use super::flags::ReproduceArgs;
use super::prediction::Prediction;
use super::survey::{choose_victims, space_problems};
use super::{loads, sizings};
use crate::probe::broker_metrics::BrokerMachine;

#[derive(Parser)]
struct CommandLine {
    #[command(flatten)]
    flags: ReproduceArgs,
}

fn parse(words: &[&str]) -> Result<ReproduceArgs, clap::Error> {
    let required = ["reproduce", "--broker-metrics=http://a:1"];
    Ok(CommandLine::try_parse_from(required.iter().chain(words))?.flags)
}

fn full_plan() -> Plan {
    Plan::new(1e9, 6, 180.0, "", 0)
}

fn costs() -> UnitCosts {
    UnitCosts {
        produce_cpu_s_per_gb: 2.0,
        fetch_cpu_s_per_gb: 1.0,
        replica: ReplicaCost {
            batch_bytes: BATCH_BYTES,
            send_cpu_s_per_gb: 0.5,
            follow_cpu_s_per_gb: 1.5,
            written_per_byte: 1.04,
            wire_per_byte: 1.0,
            framed_per_byte: 1.0,
        },
        idle_cores: 0.0,
        partition_cores: 0.0,
        max_bytes_per_s: 6e9,
        doubt: Some("these costs are an example".to_owned()),
        path: Default::default(),
    }
}

/// A prediction in which the partitions of all topics are assigned round-robin to six brokers.
fn prediction(plan: &Plan) -> Prediction<'_> {
    let mut assignments = (0..).map(|first: i32| {
        (first..first + 3)
            .map(|node| node % 6 + 1)
            .collect::<Vec<_>>()
    });
    let topics = plan.topics.iter();
    let replicas = topics.map(|topic| {
        assignments
            .by_ref()
            .take(topic.partitions as usize)
            .collect()
    });
    Prediction {
        plan,
        costs: costs(),
        nodes: (1..=6).collect(),
        replicas: replicas.collect(),
    }
}

/// The report of a run that measured exactly what was predicted.
fn perfect_report() -> ReproduceReport {
    let plan = full_plan();
    let prediction = prediction(&plan);
    let mut report = ReproduceReport::new(Default::default(), plan.clone());
    for (phase, down) in [
        (Phase::AllRunning, vec![]),
        (Phase::BrokerKilled, vec![2]),
        (Phase::RackKilled, vec![3, 6]),
    ] {
        let loads = prediction.loads(&down, &prediction.leaders(&down));
        report.windows.insert(
            phase,
            Window {
                down,
                seconds: 40.0,
                predicted: loads.clone(),
                measured: loads,
            },
        );
    }
    let (mut run, _) = sample::report();
    run.steps.remove(0);
    let mut load = TopicLoad::of(&run).unwrap();
    (load.acked_mb_per_s, load.consumed_mb_per_s) = (load.offered_mb_per_s, load.offered_mb_per_s);
    report.loads.insert("logs".to_owned(), load);
    report.costs = Some(UnitCosts {
        doubt: None,
        ..costs()
    });
    report
}

fn unsustainable(kind: &str) -> Sustainability {
    let verdict = serde_json::json!({"reasons": [{"kind": kind, "text": "it fell behind"}]});
    serde_json::from_value(verdict).unwrap()
}

/// One machine per entry of `racks`, with node ids from 1. An empty string means that the machine has no rack.
fn machines(racks: &[&str], voters: &[i32]) -> Vec<BrokerMachine> {
    let machine = |(node_id, rack): (i32, &&str)| BrokerMachine {
        node_id,
        rack: (!rack.is_empty()).then(|| (*rack).to_owned()),
        is_voter: voters.contains(&node_id),
        disk_available_bytes: 200_000_000_000,
        ..BrokerMachine::default()
    };
    (1..).zip(racks).map(machine).collect()
}

#[test]
fn the_default_is_the_full_rate_and_invalid_flags_are_refused() {
    assert_eq!(parse(&[]).unwrap().rate, 1_000_000_000);
    for flag in [
        "--rate=1KB/s",
        "--duration=5s",
        "--topic-prefix=a b",
        "--kill-command=true",
        "--restart-command=true",
        "--full-load=maybe",
        "--full-load-duration=1s",
    ] {
        assert!(parse(&[flag]).is_err(), "{flag}");
    }
}

#[test]
fn every_worker_gets_the_same_number_of_each_topics_producers() {
    let flags = parse(&["--workers=a:1,b:1,c:1,d:1"]).unwrap();
    let plan = Plan::new(1e9, 3, 180.0, "x-", 4);
    let clients = plan.topics.each_ref().map(|topic| {
        let run = loads::arguments(&flags, topic, 3.0 * 86_400.0)
            .unwrap()
            .plan()
            .unwrap();
        (run.partitions, run.producers, run.consumers)
    });
    assert_eq!(clients, [(10, 8, 8), (1, 4, 1), (1, 4, 1)]);
}

#[test]
fn the_predicted_loads_add_up_to_the_reference_estimate() {
    let plan = full_plan();
    let prediction = prediction(&plan);
    let totals = |down: &[i32]| {
        let loads = prediction.loads(down, &prediction.leaders(down));
        checks::METRICS.each_ref().map(|metric| {
            let total: f64 = loads.values().map(metric.read).sum();
            (if total > 1e6 { total / 1e6 } else { total }).round() as u64
        })
    };
    assert_eq!(totals(&[]), [24, 48, 1000, 3120, 3000, 3000, 3000, 7]);
    assert_eq!(totals(&[3, 6]), [24, 24, 1000, 2080, 2000, 2000, 2000, 5]);
    assert_eq!(prediction.spare_disk_bytes_per_s(2, false), 1e9);
}

/// Uses the numbers of the run in tests/releases/reports/2026-12-29-reproduce, where a prediction without yielding was twice the measured rate.
#[test]
fn the_predicted_catch_up_allows_for_yielding_to_clients() {
    let plan = Plan::new(30e6, 6, 60.0, "", 0);
    let mut prediction = prediction(&plan);
    prediction.costs.max_bytes_per_s = 461.7e6;
    let predicted = prediction.catch_up_bytes_per_s(2, 1, true);
    assert!((predicted / 193e6 - 1.0).abs() < 0.1, "{predicted}");
}

#[test]
fn a_loss_a_backlog_a_stall_and_wrong_bytes_fail_but_cpu_only_warns() {
    let judged = |change: fn(&mut ReproduceReport)| {
        let mut report = perfect_report();
        change(&mut report);
        checks::judge(&mut report);
        (report.failures.join(" "), report.doubts.join(" "))
    };
    fn logs(report: &mut ReproduceReport) -> &mut TopicLoad {
        report.loads.get_mut("logs").unwrap()
    }
    fn broker(report: &mut ReproduceReport) -> &mut corelog_report::model::reproduce::BrokerLoad {
        let window = report.windows.get_mut(&Phase::RackKilled).unwrap();
        window.measured.get_mut(&1).unwrap()
    }
    let fails_with = |words: &str, change: fn(&mut ReproduceReport)| {
        assert!(judged(change).0.contains(words), "{words}")
    };
    assert_eq!(judged(|_| ()), (String::new(), String::new()));
    fails_with("FOUND A LOSS", |report| {
        logs(report).audit.outcome = AuditOutcome::Failed
    });
    fails_with("DID NOT KEEP UP", |report| {
        logs(report).sustainability = unsustainable("producers_behind")
    });
    fails_with("DID NOT KEEP UP", |report| logs(report).unsent_records = 1);
    fails_with("waited 11000 ms", |report| {
        logs(report).publish_latency.as_mut().unwrap().max_ms = 11_000.0
    });
    fails_with("disk writes", |report| broker(report).disk_writes *= 1.06);
    fails_with("followers", |report| broker(report).followers -= 1);
    fails_with("PARTIAL: interrupted", |report| {
        report.partial = Some("interrupted".to_owned())
    });
    let (failures, _) =
        judged(|report| logs(report).sustainability = unsustainable("replication_behind"));
    assert!(failures.is_empty(), "the kills shrink the ISR");
    let (failures, doubts) = judged(|report| broker(report).cpu *= 1.2);
    assert!(failures.is_empty() && doubts.contains("CPU"));
}

#[test]
fn the_report_has_every_line_of_the_estimate_the_sizing_and_the_clocks() {
    let mut report = perfect_report();
    report.text = sizings::reference_lines().unwrap();
    report.sizings.insert(
        REFERENCE_DISK.to_owned(),
        corelog_report::model::reproduce::StoredSizing::of(
            &sizings::at_full_scale(&costs(), 500e6).unwrap(),
        ),
    );
    report.workers = ["a:1", "b:2"].map(sample::worker).into();
    report
        .loads
        .get_mut("logs")
        .unwrap()
        .end_to_end_uncertainty_ms = Some(0.25);
    let text = report.text(Columns::WIDE);
    let words = text.split_whitespace().collect::<Vec<_>>().join(" ");
    for expected in [
        "ingest 1 GB/s 1 GB/s 1 GB/s",
        "brokers at 500 MB/s each 6 6.24 6.24",
        "disk space per broker 350 TB 350 TB 350 TB",
        "reference disk 500 MB/s",
        " 7 disk bandwidth",
        "off by up to 0.25 ms",
        "Killed: broker 3, broker 6.",
    ] {
        assert!(
            words.contains(expected),
            "{expected} is missing in:\n{text}"
        );
    }
    assert!(!text.contains("Extrapolation"));
    assert_eq!(report.html("").matches("<svg").count(), 10);
    let json = serde_json::to_value(&report).unwrap();
    assert!(json["stretches"]["rack lost"]["measured"]["1"]["disk_writes"].is_f64());
    assert_eq!(json["costs"]["written_per_byte"], 1.04);
}

#[test]
fn no_kill_takes_the_quorum_and_a_skipped_step_is_reported() {
    let chosen = |racks: &[&str], voters: &[i32], has_commands| {
        let (victims, not_run) = choose_victims(&machines(racks, voters), has_commands);
        (victims.broker, victims.rack, not_run.len())
    };
    let six = ["a", "b", "c", "a", "b", "c"];
    assert_eq!(
        chosen(&six, &[1, 2, 3], true),
        (Some(2), Some(vec![3, 6]), 0)
    );
    assert_eq!(
        chosen(&six, &[1, 3, 6], true),
        (Some(3), Some(vec![2, 5]), 0)
    );
    assert_eq!(chosen(&six, &[1, 2, 3], false), (None, None, 1));
    assert_eq!(chosen(&["", "", ""], &[2], true), (Some(3), None, 1));
    assert_eq!(
        chosen(&["a", "b", "a"], &[1, 2, 3], true),
        (Some(2), None, 1)
    );
}

#[test]
fn brokers_that_share_a_disk_need_room_for_all_replicas() {
    let machines = machines(&[""; 6], &[]);
    assert!(space_problems(full_plan().disk_bytes(), "", &machines, false).is_empty());
    let problems = space_problems(full_plan().disk_bytes(), "", &machines, true);
    assert!(
        problems[0].contains("200.0 GB") && problems[0].contains("596.0 GB"),
        "{problems:?}"
    );
}

#[test]
fn a_broker_alone_in_one_of_three_racks_needs_room_for_a_whole_replica() {
    let mut machines = machines(&["a", "a", "a", "b", "b", "c"], &[]);
    for machine in &mut machines {
        machine.disk_available_bytes = 150_000_000_000;
    }
    let problems = space_problems(full_plan().disk_bytes(), "", &machines, false);
    assert_eq!(problems.len(), 1, "{problems:?}");
    assert!(problems[0].starts_with("broker 6 "), "{problems:?}");
}

#[test]
fn the_report_does_not_show_the_shell_commands() {
    let mut flags = parse(&[]).unwrap();
    let line = "--kill-command secret --rate 5MB/s --restart-command=pass=secret";
    flags.argv = line.split(' ').map(str::to_owned).collect();
    assert_eq!(
        flags.argv_without_secrets().join(" "),
        "--kill-command [hidden] --rate 5MB/s --restart-command=[hidden]"
    );
}

#[test]
fn brokers_whose_kill_command_failed_are_restarted_once() {
    let directory = tempfile::tempdir().unwrap();
    let log = directory.path().join("commands.log");
    let flags = parse(&[
        "--kill-command=echo kill {brokers}; exit 4",
        "--restart-command=echo start $CORELOG_BROKERS",
    ])
    .unwrap();
    let mut faults = Faults::new(&flags, log.clone());
    let error = faults.kill(&[3, 6]).unwrap_err().to_string();
    assert!(
        error.contains("--kill-command for brokers 3,6 failed: exit status: 4"),
        "{error}"
    );
    faults.restart().unwrap();
    faults.restart().unwrap();
    let log = std::fs::read_to_string(log).unwrap();
    let output: Vec<_> = log.lines().filter(|line| !line.starts_with("==")).collect();
    assert_eq!(output, ["kill 3,6", "start 3,6"]);
}
