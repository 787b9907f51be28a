//! Tests the flags of a sweep, and its table with made-up reports.

use clap::{Args, Command};
use corelog_report::analysis::compare::side::{LaggedLatencies, Side};
use corelog_report::document::View;
use corelog_report::document::columns::Columns;
use corelog_report::model::comparison::Comparison;
use corelog_report::model::series::SeriesReport;
use corelog_report::model::sweep::Outcome;
use corelog_report::sample;
use serde_json::{Value, json};

use super::*;
use crate::setup::run_flags::{RunArgs, name_and_value};

fn parse(swept: &str, others: &str) -> Result<Sweep, SweepError> {
    let swept = Vec::from_iter(swept.split(' ').map(|text| name_and_value(text).unwrap()));
    let words = Vec::from_iter(others.split_whitespace().map(str::to_owned));
    Sweep::parse(&swept, &RunArgs::augment_args(Command::new("run")), &words)
}

fn command_lines(swept: &str, others: &str) -> Vec<String> {
    let points = parse(swept, others).unwrap().points();
    points.iter().map(|point| point.words().join(" ")).collect()
}

#[test]
fn two_flags_give_every_combination_and_the_last_changes_fastest() {
    assert_eq!(
        command_lines("acks=1,all replication-factor=1,3", ""),
        [
            "--acks=1 --replication-factor=1",
            "--acks=1 --replication-factor=3",
            "--acks=all --replication-factor=1",
            "--acks=all --replication-factor=3",
        ]
    );
}

#[test]
fn a_config_and_a_flag_without_a_value_can_be_swept() {
    for swept in ["topic-config=a.b=1,2", "topic-config=a.b=1,a.b=2"] {
        assert_eq!(
            command_lines(swept, "--topic-config c=1"),
            ["--topic-config=a.b=1", "--topic-config=a.b=2"]
        );
    }
    assert_eq!(command_lines("saturate=false,true", ""), ["", "--saturate"]);
}

#[test]
fn a_wrong_sweep_is_refused_with_its_reason() {
    let many = format!(
        "partitions={}",
        Vec::from_iter((1..52).map(|n| n.to_string())).join(",")
    );
    for (swept, others, reason) in [
        ("acks=1,all topics=1,2 partitions=1,2", "", "at most 2"),
        (&format!("{many} acks=1,all"), "", "102 points"),
        ("partitons=1,2", "", "did you mean 'partitions'"),
        ("flush.messages=1,2", "", "topic-config=flush.messages=A,B"),
        ("out=a,b", "", "the same for all points"),
        ("binary=a,b", "", "the same for all points"),
        ("replication-factor=1,2 replication-factor=3,4", "", "twice"),
        ("acks=1,all", "--acks=0", "both set and swept"),
        (
            "replication-factor=1,2",
            "--replication-factor 3",
            "both set and swept",
        ),
        (
            "topic-config=a=1,2",
            "--topic-config a=3",
            "both set and swept",
        ),
        ("topic-config=1,2", "", "one config"),
        ("topic-config=a=1,b=2", "", "one config"),
        ("command-property=ssl.key.password=a,b", "", "secret"),
        ("acks=1", "", "at least two"),
        ("acks=1,,all", "", "no empty value"),
        ("acks=1,all,1", "", "1 is listed twice"),
        ("saturate=1,2", "", "false and true"),
    ] {
        let refused = parse(swept, others).expect_err(swept).to_string();
        assert!(refused.contains(reason), "{swept}: {refused}");
    }
}

/// One run whose first step, at the maximum rate, has this rate and this verdict.
fn measured(acked_mb_per_s: f64, verdict: Value) -> Comparison {
    let mut report = serde_json::to_value(sample::report().0).unwrap();
    report["steps"][0]["acked_mb_per_s"] = acked_mb_per_s.into();
    report["steps"][0]["sustainability"] = verdict;
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, report.to_string()).unwrap();
    Comparison::of(&[Side::of_runs("run", [(1, &file)], LaggedLatencies::Keep)])
}

#[test]
fn only_a_rate_that_lasts_leads_the_table_and_a_point_without_runs_keeps_its_row() {
    let verdict = |is_sustainable: bool, lasting_mb_per_s: Option<f64>| {
        let reasons = json!([{"kind": "replication_behind", "text": "followers fell behind"}]);
        json!({
            "sustainable": is_sustainable, "reasons": if is_sustainable { json!([]) } else { reasons },
            "sustainable_mb_per_s": lasting_mb_per_s, "unseen": [],
        })
    };
    let comparisons = [
        measured(90.0, verdict(false, None)),
        measured(80.0, verdict(false, Some(30.0))),
        measured(50.0, verdict(true, Some(50.0))),
    ];
    let sweep = parse("partitions=1,2,3,4", "").unwrap();
    let points = sweep.points();
    let names = Vec::from_iter(points.iter().map(Point::name));
    let results = points.iter().enumerate().map(|(index, point)| PointResult {
        case: &names[index],
        workload: "",
        point,
        comparison: comparisons.get(index),
        without_runs: Outcome::NotRun,
    });
    let table = table(&sweep, &["run"], &Vec::from_iter(results));
    let answer = table.answer();
    let expected = "The highest throughput at max is 50.0 MB/s (partitions=3), and the lowest is 30.0 MB/s (partitions=2).";
    assert!(answer.starts_with(expected), "{answer}");
    let series = SeriesReport {
        complete: true,
        sweep: Some(table),
        ..SeriesReport::default()
    };
    for output in [series.text(Columns::WIDE), series.html("")] {
        for part in [
            "partitions=1 at max: NOT SUSTAINABLE: followers fell behind",
            "not run",
            "at 20.0 MB/s",
        ] {
            assert!(output.contains(part), "{part}: {output}");
        }
    }
    assert!(series.html("").contains("90.0 MB/s, not sustainable"));
    let text = series.text(Columns::OF_A_FILE);
    assert!(
        text.lines().all(|line| line.chars().count() <= 80),
        "{text}"
    );
}
