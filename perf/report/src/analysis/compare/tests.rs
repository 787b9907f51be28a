//! Tests comparisons of stored reports.

use std::fs;
use std::path::Path;

use serde_json::json;

use super::comparison::parse_fail_on;
use super::side::{LaggedLatencies, Side};
use crate::document::columns::Columns;
use crate::document::{View, assert_layout};
use crate::model::comparison::{Comparison, Row, StepChecks, Verdict};
use crate::model::metric::Metric;
use crate::sample;

/// Stores a report whose second step has a p99 publish latency of `p99_ms`.
fn store(directory: &Path, name: &str, p99_ms: f64) -> String {
    let (report, _) = sample::report();
    let mut value = serde_json::to_value(&report).expect("a report is JSON");
    value["steps"][1]["publish_latency"]["p99_ms"] = p99_ms.into();
    // As in a report from before steps had this verdict.
    for step in value["steps"].as_array_mut().expect("steps") {
        step.as_object_mut()
            .expect("a step")
            .remove("sustainability");
    }
    let path = directory.join(name);
    fs::write(&path, value.to_string()).expect("it is written");
    path.display().to_string()
}

/// The p99 ratio and verdict of the second side.
fn p99(comparison: &Comparison) -> (f64, Verdict) {
    let is_p99 = |row: &&Row| row.metric == Metric::P99 && row.phase == "produce, 10.0 MB/s";
    let row = comparison.rows.iter().find(is_p99).expect("a p99");
    let cell = row.cells[1].as_ref().expect("the second side has it");
    let difference = cell.against_first.expect("the first side has it");
    (cell.median, difference.verdict)
}

#[test]
fn a_difference_counts_only_beyond_the_spread_of_the_runs() {
    let directory = tempfile::tempdir().expect("a directory");
    let run = |name: &str, p99_ms| store(directory.path(), name, p99_ms);
    let three = |name: &str, p99_ms: [f64; 3]| {
        let runs = [0, 1, 2].map(|number| run(&format!("{name}{number}"), p99_ms[number]));
        runs.join(",")
    };
    let base = three("a", [10.0, 12.0, 11.0]);
    let same = three("b", [11.0, 13.0, 12.0]);
    let worse = three("c", [20.0, 21.0, 20.5]);
    let compared = Comparison::select(&[base.clone(), same], Default::default(), false).unwrap();
    assert_eq!(p99(&compared), (12.0, Verdict::WithinSpread));
    let compared =
        Comparison::select(&[worse.clone(), base.clone()], Default::default(), false).unwrap();
    assert_eq!(p99(&compared), (11.0, Verdict::Better));
    let compared = Comparison::select(&[base, worse], Default::default(), false).unwrap();
    assert_eq!(p99(&compared), (20.5, Verdict::Worse));
}

#[test]
fn the_page_opens_with_the_headline_and_one_chart() {
    let directory = tempfile::tempdir().expect("a directory");
    let sides = ["a", "b"].map(|name| store(directory.path(), name, 10.0));
    let mut compared = Comparison::select(&sides, Default::default(), false).unwrap();
    (compared.sides[0].name, compared.sides[1].name) = ("kafka".into(), "corelog".into());
    assert_eq!(
        compared.answer(),
        "Compared with kafka, corelog has no significant gain. Significance needs three runs of each side."
    );
    let limits: Vec<String> = compared.sides[0]
        .checks
        .iter()
        .map(StepChecks::in_words)
        .collect();
    assert_eq!(limits, ["produce, max: limited by an unknown cause"]);

    assert_layout(&compared.html(""), "p99 latency against throughput");
    compared.rows.retain(|row| row.phase == "produce, max");
    assert_layout(&compared.html(""), "Medians");
}

#[test]
fn the_text_of_two_sides_fits_a_terminal_of_80_columns() {
    let directory = tempfile::tempdir().expect("a directory");
    let run = |name: &str, p99_ms| store(directory.path(), name, p99_ms);
    let side = |name: &str, p99_ms: [f64; 3]| {
        [0, 1, 2].map(|number| run(&format!("{name}{number}"), p99_ms[number]))
    };
    let sides = [
        side("a", [10.0, 12.5, 11.0]),
        side("b", [123.0, 0.456, 100.0]),
    ];
    let mut compared =
        Comparison::select(&sides.map(|side| side.join(",")), Default::default(), false).unwrap();
    for (number, side) in compared.sides.iter_mut().enumerate() {
        side.name = format!("side{number}");
    }
    let text = compared.text(Columns::OF_A_FILE);
    for line in text.lines() {
        assert!(line.chars().count() <= 80, "{line}\n{text}");
    }
    assert!(text.contains("produce, 10.0 MB/s\n"), "{text}");
}

#[test]
fn two_runs_of_a_side_give_no_spread() {
    let directory = tempfile::tempdir().expect("a directory");
    let run = |name, p99_ms| store(directory.path(), name, p99_ms);
    let base = format!("{},{}", run("a0", 10.0), run("a1", 10.1));
    let other = format!("{},{}", run("b0", 20.0), run("b1", 20.1));
    let compared = Comparison::select(&[base, other], Default::default(), false).unwrap();
    assert_eq!(p99(&compared).1, Verdict::SpreadUnknown);
    assert!(!compared.text(Columns::WIDE).contains("WORSE"));
    assert!(!compared.html("").contains("bad\""));
}

#[test]
fn runs_of_one_side_that_are_unlike_each_other_are_refused_unless_asked_for() {
    let directory = tempfile::tempdir().expect("a directory");
    let run = |name| store(directory.path(), name, 10.0);
    let (base, same) = (run("a"), run("b"));
    for (pointer, other, what) in [
        ("/workload/durability/acks", json!(-1), "durability: acks"),
        ("/workload/producerRates/0", json!("500 MB/s"), "rates"),
        (
            "/workload/producerConfig/linger.ms",
            json!("50"),
            "producer config: linger.ms",
        ),
        ("/workload/topics", json!(2), "topics"),
    ] {
        let unlike = run("unlike");
        let text = fs::read_to_string(&unlike).unwrap();
        let mut value: serde_json::Value = serde_json::from_str(&text).unwrap();
        *value.pointer_mut(pointer).expect("it is there") = other;
        fs::write(&unlike, value.to_string()).unwrap();
        for sides in [
            [format!("{base},{unlike}"), same.clone()],
            [same.clone(), format!("{base},{unlike}")],
        ] {
            let refused = Comparison::select(&sides, Default::default(), false)
                .expect_err(what)
                .to_string();
            let names_both = [&base, &unlike].iter().all(|path| refused.contains(*path));
            assert!(refused.contains(what) && names_both, "{refused}");
            let shown = Comparison::select(&sides, Default::default(), true).expect("shown");
            assert!(
                shown.differing[0].starts_with(what),
                "{:?}",
                shown.differing
            );
        }
    }
}

#[test]
fn a_bound_on_an_unmeasured_metric_is_an_error() {
    let directory = tempfile::tempdir().expect("a directory");
    let run = |name| store(directory.path(), name, 10.0);
    let (base, other) = (run("a"), run("b"));
    let check = |metric: &str| {
        let compared =
            Comparison::select(&[base.clone(), other.clone()], Default::default(), false).unwrap();
        let bound = [parse_fail_on(&format!("{metric}:10%")).unwrap()];
        compared
            .check_bounds(&bound)
            .map_err(|error| error.to_string())
    };
    assert_eq!(check("p99"), Ok(()));
    let refused = check("fetch").expect_err("no run reads");
    assert!(
        refused.contains("--fail-on fetch") && refused.contains("no run"),
        "{refused}"
    );
    let text = fs::read_to_string(&other).unwrap();
    let mut value: serde_json::Value = serde_json::from_str(&text).unwrap();
    value["steps"][1]["publish_latency"] = serde_json::Value::Null;
    fs::write(&other, value.to_string()).unwrap();
    let refused = check("p99").expect_err("one run has no latency");
    assert!(
        refused.contains(&other) && refused.contains("10.0 MB/s"),
        "{refused}"
    );
}

#[test]
fn a_bound_fails_only_if_its_metric_got_worse_by_more() {
    let directory = tempfile::tempdir().expect("a directory");
    let reports = [
        store(directory.path(), "a", 10.0),
        store(directory.path(), "b", 11.5),
    ];
    let compared = Comparison::select(&reports, Default::default(), false).unwrap();
    assert_eq!(p99(&compared), (11.5, Verdict::SpreadUnknown));
    let failures = |bound| {
        let bound = [parse_fail_on(bound).unwrap()];
        compared.failures(&bound).count()
    };
    assert_eq!(
        (failures("p99:10%"), failures("p99:20%"), failures("p50:0%")),
        (1, 0, 0)
    );
}

#[test]
fn other_durability_is_refused_unless_asked_for() {
    let directory = tempfile::tempdir().expect("a directory");
    let reports = [
        store(directory.path(), "a", 10.0),
        store(directory.path(), "b", 10.0),
    ];
    let text = fs::read_to_string(&reports[1]).unwrap();
    fs::write(&reports[1], text.replace("\"acks\":1", "\"acks\":-1")).unwrap();
    let refused = Comparison::select(&reports, Default::default(), false).expect_err("refused");
    assert!(refused.to_string().contains("durability"), "{refused}");
    assert!(Comparison::select(&reports, Default::default(), true).is_ok());
}

#[test]
fn a_run_that_is_not_valid_and_another_schema_are_refused() {
    let directory = tempfile::tempdir().expect("a directory");
    let good = store(directory.path(), "a", 10.0);
    let text = fs::read_to_string(&good).unwrap();
    let bad = directory.path().join("b").display().to_string();
    for (from, to, why) in [
        ("\"complete\":true", "\"complete\":false", "not valid"),
        ("\"schema_version\":", "\"schema_version\":9", "schema"),
        ("{", "", "JSON"),
    ] {
        fs::write(&bad, text.replacen(from, to, 1)).unwrap();
        let refused = Comparison::select(&[good.clone(), bad.clone()], Default::default(), true);
        let refused = refused.expect_err("refused").to_string();
        assert!(refused.contains(why), "{refused}");
    }
}

#[test]
fn a_generator_that_lagged_costs_only_the_latencies_of_its_step() {
    let directory = tempfile::tempdir().expect("a directory");
    let sides = ["a", "b"].map(|name| store(directory.path(), name, 10.0));
    let mut late: serde_json::Value =
        serde_json::from_str(&fs::read_to_string(&sides[1]).unwrap()).unwrap();
    late["steps"][1]["generator"]["valid"] = false.into();
    fs::write(&sides[1], late.to_string()).unwrap();
    let compared = Comparison::select(&sides, Default::default(), false).unwrap();
    let missing = compared.rows.iter().filter(|row| row.cells[1].is_none());
    let missing = Vec::from_iter(missing.map(|row| (row.phase.as_str(), row.unit.as_str())));
    assert_eq!(missing, [("produce, 10.0 MB/s", "ms"); 5]);
    assert_eq!(compared.sides[1].left_out.len(), 1);
}

#[test]
fn runs_made_together_exclude_and_report_invalid_results() {
    let directory = tempfile::tempdir().expect("a directory");
    let paths = ["a", "b", "c", "d"].map(|name| store(directory.path(), name, 10.0));
    let change = |path: &String, from: &str, to: &str| {
        let text = fs::read_to_string(path).unwrap();
        fs::write(path, text.replacen(from, to, 1)).unwrap();
    };
    change(&paths[1], "\"complete\":true", "\"complete\":false");
    let mut late: serde_json::Value =
        serde_json::from_str(&fs::read_to_string(&paths[2]).unwrap()).unwrap();
    late["steps"][1]["generator"]["valid"] = false.into();
    fs::write(&paths[2], late.to_string()).unwrap();
    let kept = Side::of_runs("both", (1..).zip(&paths), LaggedLatencies::Keep);
    assert_eq!((kept.left_out.len(), kept.lagged.len()), (1, 1));
    assert!(
        kept.samples
            .values()
            .all(|sample| sample.values().len() == 3)
    );
    let side = Side::of_runs("both", (1..).zip(&paths), LaggedLatencies::Exclude);
    assert_eq!((side.run_count, side.left_out.len()), (3, 2));
    let compared = Comparison::of(&[side]);
    let runs_of = |metric| {
        let row = compared
            .rows
            .iter()
            .find(|row| row.metric == metric && row.phase == "produce, 10.0 MB/s");
        row.and_then(|row| row.cells[0].as_ref())
            .map(|cell| cell.values.len())
    };
    assert_eq!(
        (runs_of(Metric::P99), runs_of(Metric::Throughput)),
        (Some(2), Some(3))
    );
}

/// A side of three runs whose step at 10 MB/s acknowledged `acked_mb_per_s`, with this verdict.
fn side_at(
    directory: &Path,
    name: &str,
    acked_mb_per_s: f64,
    verdict: &serde_json::Value,
) -> String {
    let run = |number: u8| {
        let path = store(
            directory,
            &format!("{name}{number}"),
            100.0 / acked_mb_per_s,
        );
        let mut report: serde_json::Value =
            serde_json::from_str(&fs::read_to_string(&path).unwrap()).unwrap();
        report["steps"][1]["acked_mb_per_s"] = acked_mb_per_s.into();
        report["steps"][1]["sustainability"] = verdict.clone();
        fs::write(&path, report.to_string()).unwrap();
        path
    };
    [0, 1, 2].map(run).join(",")
}

/// Compares a side that sustains 12 MB/s with a side that acknowledges 15.2 but falls behind.
fn against_an_unsustainable_side(lasting_mb_per_s: Option<f64>) -> [Comparison; 2] {
    let directory = tempfile::tempdir().expect("a directory");
    let kept_up =
        json!({"sustainable": true, "reasons": [], "sustainable_mb_per_s": 12.0, "unseen": []});
    let behind = json!({
        "sustainable": false, "reasons": [{"kind": "replication_behind", "text": "followers are 38 s behind"}],
        "sustainable_mb_per_s": lasting_mb_per_s, "unseen": [],
    });
    let one = side_at(directory.path(), "a", 12.0, &kept_up);
    let other = side_at(directory.path(), "b", 15.2, &behind);
    [[one.clone(), other.clone()], [other, one]]
        .map(|sides| Comparison::select(&sides, Default::default(), false).unwrap())
}

fn throughput(comparison: &Comparison) -> (f64, Verdict) {
    let is_wanted =
        |row: &&Row| row.metric == Metric::Throughput && row.phase == "produce, 10.0 MB/s";
    let row = comparison.rows.iter().find(is_wanted).expect("a row");
    let cell = row.cells[1].as_ref().expect("the second side has it");
    (cell.median, cell.against_first.expect("a ratio").verdict)
}

#[test]
fn an_unsustainable_side_counts_with_the_rate_that_lasts_and_every_output_says_why() {
    let [compared, swapped] = against_an_unsustainable_side(Some(9.4));
    assert_eq!(throughput(&compared), (9.4, Verdict::Worse));
    assert_eq!(throughput(&swapped), (12.0, Verdict::Better));
    let bound = [parse_fail_on("throughput:10%").unwrap()];
    assert_eq!(compared.failures(&bound).count(), 1);
    for comparison in [compared, swapped] {
        let table = comparison.text(Columns::WIDE);
        assert!(table.contains("15.2 MB/s acknowledged"), "{table}");
        let json = serde_json::to_string(&comparison).unwrap();
        for output in [table, json, comparison.answer()] {
            assert!(output.contains("followers are 38 s behind"), "{output}");
        }
    }
}

#[test]
fn a_side_without_a_rate_that_lasts_wins_neither_throughput_nor_latency() {
    for comparison in against_an_unsustainable_side(None) {
        assert_eq!(throughput(&comparison).1, Verdict::NotSustainable);
        assert_eq!(p99(&comparison).1, Verdict::NotSustainable);
        let answer = comparison.answer();
        assert!(!answer.contains("times the"), "{answer}");
        let bound = [parse_fail_on("throughput:10%").unwrap()];
        let refused = comparison
            .check_bounds(&bound)
            .expect_err("no rate to check");
        assert!(refused.to_string().contains("no sustainable rate"));
    }
}

#[test]
fn a_small_ratio_keeps_two_digits() {
    let shown = [350.0, 1.0, 0.25, 0.0029].map(crate::model::comparison::shown_ratio);
    assert_eq!(shown, ["350.00", "1.00", "0.25", "0.0029"]);
}
