//! The full-load runs, and the verdict that opens the report.

use std::time::Duration;

use corelog_report::analysis::reproduce::{checks, verdict};
use corelog_report::document::View;
use corelog_report::document::columns::Columns;
use corelog_report::model::reproduce::{
    Answer, Audit, Batches, BrokerUse, FullLoad, FullLoadRun, Plan, ReproduceReport,
};
use corelog_report::model::run::AuditOutcome;
use corelog_report::sample;
use corelog_report::write::write_json;

use super::super::full_load::earlier::Earlier;
use super::super::full_load::plan::FullLoadPlan;
use super::super::sizings;
use super::{parse, perfect_report, unsustainable};

/// A sample run that reached `share` of the full load. Each broker writes 4 % more than the payload, and needs one core at the full load.
fn run(batches: Batches, brokers: usize, share: f64) -> FullLoadRun {
    let bytes_per_s = share * 1e9 * brokers as f64 / 6.0;
    let kind = if share < 1.0 { "shared_disk" } else { "offer" };
    let limit = serde_json::json!({ "kind": kind, "saturates_broker": false, "evidence": "it was busy", "usage": [] });
    let at_full_load = BrokerUse {
        disk_writes: 520e6,
        network_in: 505e6,
        network_out: 505e6,
        cpu: 1.0,
    };
    FullLoadRun {
        batches,
        seconds: 30.0,
        acked_bytes_per_s: bytes_per_s,
        consumed_bytes_per_s: bytes_per_s,
        share,
        sustainability: None,
        request_bytes: 16_000.0,
        ack_p99_ms: Some(9.0),
        failed_records: 0,
        audit: Audit {
            outcome: AuditOutcome::Passed,
            records_acked: 100,
            records_verified: 100,
            records_deleted: 80,
        },
        limit: serde_json::from_value(limit).unwrap(),
        broker: at_full_load.times(share),
        sized: None,
        argv: vec!["corelog-perf".to_owned(), "run".to_owned()],
    }
}

/// A sample report of `--full-load only`. `large` and `java` are the fractions of the full load reached with each batch size.
fn full_load(brokers: usize, [large, java]: [f64; 2]) -> ReproduceReport {
    let mut report =
        ReproduceReport::new(Default::default(), Plan::new(1e9, brokers, 180.0, "", 0));
    report.checks_prediction = false;
    report.full_load = Some(FullLoad {
        brokers,
        bytes_per_s: 1e9 * brokers as f64 / 6.0,
        shares_disk: brokers == 3,
        shared_cores: (brokers == 3).then_some(2),
        runs: vec![
            run(Batches::Large, brokers, large),
            run(Batches::Java, brokers, java),
        ],
    });
    report
}

/// A sample report of a prediction check in which the cluster kept up.
fn prediction_check(brokers: usize, bytes_per_s: f64) -> ReproduceReport {
    let mut report = perfect_report();
    report.plan = Plan::new(bytes_per_s, brokers, 180.0, "", 0);
    let mut load = report.loads["logs"].clone();
    for topic in &report.plan.topics {
        load.offered_mb_per_s = topic.bytes_per_s / 1e6;
        load.acked_mb_per_s = load.offered_mb_per_s;
        load.consumed_mb_per_s = load.offered_mb_per_s;
        report.loads.insert(topic.label.clone(), load.clone());
    }
    report
}

fn judged(mut report: ReproduceReport) -> ReproduceReport {
    checks::judge(&mut report);
    report.verdict = verdict::of(&report, sizings::reference_advice());
    report
}

#[test]
fn three_brokers_get_500_mb_per_s_with_acks_from_all_replicas_and_retention() {
    let flags = parse(&["--full-load=only", "--rate=5MB/s"]).unwrap();
    let plan = FullLoadPlan::new(&flags, 3);
    for (batches, producer) in [
        (Batches::Large, "--batch-bytes=1000000 "),
        (
            Batches::Java,
            "--batch-bytes=16384 --request-bytes=1048576 --linger-ms=5 ",
        ),
    ] {
        let line = plan
            .arguments(&flags, batches, true)
            .unwrap()
            .argv
            .join(" ");
        for part in [
            producer,
            "--rate=500000000B/s",
            "--replication-factor=3 --acks=all",
            "--consumers=3",
            "min.insync.replicas=3",
            "retention.bytes=",
        ] {
            assert!(line.contains(part), "{part} is missing in {line}");
        }
    }
}

#[test]
fn the_full_load_needs_little_space_only_if_retention_is_checked_often() {
    let plan = FullLoadPlan::new(&parse(&["--full-load-duration=1h"]).unwrap(), 3);
    assert!(plan.disk_bytes(Duration::from_millis(500)) < 10e9);
    assert!(plan.disk_bytes(Duration::from_secs(300)) > 450e9);
}

#[test]
fn the_answer_is_a_plain_yes_only_if_six_brokers_carried_the_rate() {
    for (report, expected) in [
        (prediction_check(6, 1e9), Answer::Measured),
        (full_load(6, [1.0, 1.0]), Answer::Measured),
        (full_load(3, [1.0, 1.0]), Answer::Extrapolated),
        (prediction_check(3, 500e6), Answer::Extrapolated),
        (full_load(3, [1.0, 0.6]), Answer::Partly),
        (full_load(3, [0.98, 0.6]), Answer::NotReached),
        (prediction_check(6, 50e6), Answer::NotTested),
        (prediction_check(12, 1e9), Answer::NotTested),
    ] {
        let verdict = verdict::of(&report, sizings::reference_advice());
        assert_eq!(verdict.answer, expected, "{}", verdict.summary);
    }
}

#[test]
fn a_run_that_lost_failed_or_left_out_records_is_no_yes() {
    let answer = |change: fn(&mut FullLoadRun)| {
        let mut report = full_load(3, [1.0, 1.0]);
        report
            .full_load
            .as_mut()
            .unwrap()
            .runs
            .iter_mut()
            .for_each(change);
        let report = judged(report);
        (report.verdict.answer, report.failures.len())
    };
    let lost = answer(|run| run.audit.outcome = AuditOutcome::Failed);
    assert_eq!(lost, (Answer::AuditFailed, 2));
    let unfinished = answer(|run| run.audit.outcome = AuditOutcome::Incomplete);
    assert_eq!(unfinished, (Answer::NotReached, 2));
    assert_eq!(
        answer(|run| run.failed_records = 1),
        (Answer::NotReached, 0)
    );
    let unverified = answer(|run| run.audit.records_verified -= 1);
    assert_eq!(unverified, (Answer::NotReached, 0));

    let mut behind = prediction_check(6, 1e9);
    behind.loads.get_mut("logs").unwrap().sustainability = unsustainable("consumers_behind");
    assert_eq!(
        verdict::of(&behind, sizings::reference_advice()).answer,
        Answer::NotReached
    );
    let mut partial = full_load(3, [1.0, 1.0]);
    partial.partial = Some("interrupted".to_owned());
    assert_eq!(
        verdict::of(&partial, sizings::reference_advice()).answer,
        Answer::Incomplete
    );
}

#[test]
fn a_full_load_is_carried_only_if_its_run_is_sustainable() {
    let mut report = full_load(3, [1.0, 0.985]);
    let runs = &mut report.full_load.as_mut().unwrap().runs;
    runs[0].sustainability = Some(unsustainable("rate_dropped"));
    runs[1].sustainability = Some(corelog_report::model::run::Sustainability::at(492.0));
    assert_eq!(
        Vec::from_iter(runs.iter().map(FullLoadRun::is_carried)),
        [false, true]
    );
    assert!(
        verdict::of(&report, sizings::reference_advice()).measured[1]
            .contains("not sustainable: it fell behind")
    );
}

#[test]
fn a_slow_machine_gets_its_share_its_limit_and_one_brokers_needs_but_no_failure() {
    let report = judged(full_load(3, [0.5, 0.25]));
    assert_eq!(report.failures, [""; 0]);
    let verdict = &report.verdict;
    for (sentences, part) in [
        (&verdict.summary, "50 % with large batches and 25 % with"),
        (&verdict.summary, "the disk that the brokers share"),
        (
            &verdict.measured[0],
            "one machine with 2 cores and one disk",
        ),
        (&verdict.measured[2], "0.25 cores, 130 MB/s of disk writes"),
        (&verdict.extrapolated.join(" "), "520 MB/s of disk writes"),
    ] {
        assert!(sentences.contains(part), "{part} is missing in {sentences}");
    }
}

#[test]
fn requests_that_the_end_of_an_overloaded_run_cuts_off_have_not_failed() {
    let failed = |unsent_records| {
        let (mut report, _) = sample::report();
        report.steps.remove(0);
        let errors = [("NEVER_ANSWERED", 5), ("REQUEST_TIMED_OUT", 2)];
        report.steps[0].errors = errors.map(|(name, count)| (name.to_owned(), count)).into();
        report.steps[0].unsent_records = unsent_records;
        let run = FullLoadRun::of(Batches::Large, &report).unwrap();
        run.failed_records
    };
    assert_eq!([0, 1].map(failed), [7, 2]);
}

#[test]
fn the_report_of_a_real_cluster_says_what_was_not_measured() {
    let gaps = verdict::of(&prediction_check(6, 1e9), sizings::reference_advice())
        .not_measured
        .join("; ");
    assert!(gaps.contains("Java") && gaps.contains("7 days"), "{gaps}");
    assert!(
        !gaps.contains("separate") && !gaps.contains("loss"),
        "{gaps}"
    );
    let gaps = verdict::of(&full_load(3, [1.0, 1.0]), sizings::reference_advice())
        .not_measured
        .join("; ");
    assert!(gaps.contains("separate") && gaps.contains("loss"), "{gaps}");
}

#[test]
fn write_overhead_makes_six_disks_of_500_mb_per_s_too_few() {
    let write_factor = run(Batches::Large, 3, 0.5).write_factor(3).unwrap();
    assert!((write_factor - 1.04).abs() < 1e-9);
    let at_full = |factor| sizings::broker_counts(factor).unwrap().at_full;
    assert_eq!([1.0, write_factor, 2.1].map(at_full), [6, 7, 13]);
    assert_eq!(run(Batches::Large, 3, 0.0).write_factor(3), None);
}

#[test]
fn the_report_leads_with_the_lower_bound_and_the_count_to_buy() {
    let mut report = full_load(3, [1.0, 1.0]);
    let runs = &mut report.full_load.as_mut().unwrap().runs;
    runs[0].sized = sizings::broker_counts(1.04).ok();
    runs[1].sized = sizings::broker_counts(2.1).ok();
    let report = judged(report);
    let text = report.text(Columns::WIDE);
    let opening = Vec::from_iter(text.split("\n\n").next().unwrap().split_whitespace()).join(" ");
    for form in [opening, report.html("")] {
        assert!(form.contains("at least 6 brokers. Buy 9,"), "{form}");
    }
    let measured = report.verdict.extrapolated.join(" ");
    assert!(
        measured.contains("9 with large batches and 18 with"),
        "{measured}"
    );
}

#[test]
fn every_form_of_the_report_opens_with_the_verdict_and_ends_with_the_command_lines() {
    let mut report = prediction_check(6, 50e6);
    report.full_load = full_load(3, [1.0, 1.0]).full_load;
    report.verdict = verdict::of(&report, sizings::reference_advice());
    let is_in_order = |text: &str, parts: &[&str]| {
        let places: Vec<_> = parts.iter().map(|part| text.find(part).unwrap()).collect();
        assert!(places.is_sorted(), "{parts:?} in {text}");
    };
    let text = report.text(Columns::WIDE);
    assert!(text.starts_with("Do six brokers carry 1 GB/s?\nYes, by extrapolation"));
    assert!(text.ends_with("corelog-perf run\n"));
    let parts = [
        "Yes, by",
        "<svg",
        "Measured</h2>",
        "<table",
        "Command lines",
    ];
    is_in_order(&report.html(""), &parts);
    let json = serde_json::to_string(&report).unwrap();
    is_in_order(&json, &["yes_extrapolated", "failures"]);
}

#[test]
fn an_earlier_full_load_is_included_with_its_run_reports_unless_it_is_partial() {
    let [first, second] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let read = |report: &ReproduceReport| {
        write_json(report, &first.path().join("report.json")).unwrap();
        Earlier::read(first.path()).map_err(|error| error.to_string())
    };
    let refusal = |report: &ReproduceReport| read(report).err().unwrap();
    let mut report = full_load(3, [1.0, 0.5]);
    assert!(refusal(&perfect_report()).contains("no full-load runs"));
    assert!(refusal(&report).contains("full-load-large.json"));
    for name in ["full-load-large.json", "full-load-java.json"] {
        std::fs::write(first.path().join(name), "{}").unwrap();
    }
    let included = read(&report).unwrap().copy_to(second.path()).unwrap();
    assert_eq!(included.runs[1].share, 0.5);
    assert!(second.path().join("full-load-java.json").exists());
    report.partial = Some("interrupted".to_owned());
    assert!(refusal(&report).contains("stopped early"));
}
