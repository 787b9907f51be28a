//! Tests sizing from the reports of `versus` and of `run --runs`.

use std::path::Path;

use corelog_report::document::columns::Columns;
use serde_json::{Value, json};

use super::reports::write;
use super::saturation::saturated;
use super::{Sizing, sized, words};
use crate::commands::sizing::summary::merged_warnings;

/// Writes a `versus` report with the cases `small` and `large`. In `large`, every cluster is ten times as fast.
fn write_series(directory: &Path, sides: &[(&str, f64)]) {
    let case = |(case, factor): (&str, f64)| {
        let contender = |(name, mb_per_s): &(&str, f64)| {
            let mut run = saturated();
            run["steps"][0]["acked_mb_per_s"] = json!(mb_per_s * factor);
            run["steps"][0]["consumed_mb_per_s"] = json!(mb_per_s * factor);
            run["provenance"]["broker"]["settings"] = match *name {
                "corelog" => json!({"admin.listener": ""}),
                _ => json!({"num.io.threads": "8"}),
            };
            write(directory, &format!("{case}/{name}-1/report.json"), &run);
            json!({"name": name, "reports": [format!("{case}/{name}-1")]})
        };
        json!({"name": case, "contenders": sides.iter().map(contender).collect::<Vec<_>>()})
    };
    let cases = [("small", 1.0), ("large", 10.0)].map(case);
    let series = json!({"schema": "corelog-perf-series", "schema_version": 1, "cases": cases});
    write(directory, "report.json", &series);
}

fn json_from(path: &Path, flags: &str) -> Result<Value, String> {
    let arguments = [&["--from", path.to_str().unwrap()], &words(flags)[..]].concat();
    let sizing = sized(&arguments).map_err(|error| error.to_string())?;
    let short = sizing.short_text(Columns::OF_A_FILE);
    assert!(short.lines().count() <= 15, "{short}");
    Ok(serde_json::to_value(&sizing).unwrap())
}

fn of_sides(sizing: &Value, pointer: &str) -> Value {
    let sides = sizing["sides"].as_array().unwrap().iter();
    sides
        .map(|side| side.pointer(pointer).unwrap().clone())
        .collect()
}

#[test]
fn both_sides_of_the_chosen_case_are_sized() {
    let directory = tempfile::tempdir().unwrap();
    write_series(directory.path(), &[("kafka", 30.0), ("corelog", 60.0)]);
    let saturation = "/sizing/capacity/at_full/ingest_bytes_per_s_max";
    let first = json_from(directory.path(), "--brokers 3").unwrap();
    assert_eq!(of_sides(&first, "/name"), json!(["kafka", "corelog"]));
    assert_eq!(
        of_sides(&first, saturation),
        json!([30_000_000, 60_000_000])
    );
    let file = directory.path().join("report.json");
    let large = json_from(
        &file,
        "--brokers 3 --case large --nic 2GB/s --write-factor 1",
    )
    .unwrap();
    assert_eq!(
        of_sides(&large, saturation),
        json!([300_000_000, 600_000_000])
    );
    let error = json_from(&file, "--brokers 3 --case other").unwrap_err();
    assert!(error.contains("small, large"), "{error}");
}

#[test]
fn only_corelog_is_limited_to_64_brokers() {
    let directory = tempfile::tempdir().unwrap();
    write_series(directory.path(), &[("kafka", 30.0), ("corelog", 30.0)]);
    let sizing = json_from(directory.path(), "--ingest 1GB/s --disk-space 350TB").unwrap();
    assert_eq!(
        of_sides(&sizing, "/sizing/answer/brokers"),
        json!([144, null])
    );
}

#[test]
fn a_series_on_one_cluster_gives_one_estimate() {
    let directory = tempfile::tempdir().unwrap();
    write_series(directory.path(), &[("corelog", 60.0)]);
    let sizing = json_from(directory.path(), "--brokers 3").unwrap();
    assert_eq!(
        sizing["broker"]["stored_bytes_per_s_max"]["value"],
        60_000_000
    );
}

#[test]
fn a_stored_series_is_read_from_its_archive() {
    let directory = tempfile::tempdir().unwrap();
    write_series(directory.path(), &[("kafka", 30.0), ("corelog", 60.0)]);
    let unpacked = json_from(directory.path(), "--brokers 3").unwrap();
    let packed = std::process::Command::new("tar")
        .args([
            "-cJf",
            "runs.tar.xz",
            "--remove-files",
            "small",
            "large",
            "report.json",
        ])
        .current_dir(directory.path())
        .status();
    assert!(packed.unwrap().success());
    assert_eq!(
        json_from(directory.path(), "--brokers 3").unwrap(),
        unpacked
    );
}

#[test]
fn the_answer_opens_with_the_cheaper_side_or_with_the_limit_that_both_share() {
    let directory = tempfile::tempdir().unwrap();
    write_series(directory.path(), &[("kafka", 30.0), ("corelog", 60.0)]);
    let list = directory.path().join("machines.csv");
    std::fs::write(&list, "name,cores,memory,disk_space,disk_rate,nic,price_per_month\nm1,64,256GB,100TB,2GB/s,100MB/s,$1000\n").unwrap();
    let answer = |flags: &str| {
        let from = directory.path().display();
        let sizing = sized(&words(&format!(
            "--from {from} --ingest 100MB/s --retention 1h {flags}"
        )))
        .unwrap();
        assert!(sizing.html().contains("Side by side"));
        sizing.answer(Columns::WIDE)
    };
    let machines = format!("--machines {}", list.display());
    for (flags, parts) in [
        ("", ["corelog needs ", " brokers, and kafka "]),
        (&machines, ["corelog costs $", " per month, and kafka $"]),
        (
            &format!("{machines} --case large"),
            ["Both cost the same, $", "because the network is the limit"],
        ),
    ] {
        let answer = answer(flags);
        assert!(
            answer.starts_with(parts[0]) && answer.contains(parts[1]),
            "{answer}"
        );
    }
}

#[test]
fn costs_within_one_percent_are_the_same() {
    let directory = tempfile::tempdir().unwrap();
    write_series(directory.path(), &[("kafka", 300.0), ("corelog", 600.0)]);
    let list = directory.path().join("machines.csv");
    std::fs::write(&list, "name,cores,memory,disk_space,disk_rate,nic,price_per_month\nm1,64,256GB,100TB,2GB/s,100MB/s,$1000\n").unwrap();
    let (from, list) = (directory.path().display(), list.display());
    let flags = format!("--from {from} --ingest 100MB/s --retention 1h --machines {list}");
    for (factor, start) in [
        (1.009, "Both cost the same, about $"),
        (1.02, "corelog costs $"),
    ] {
        let Ok(Sizing::Sides(mut sides)) = sized(&words(&flags)) else {
            panic!("no sides");
        };
        let Sizing::Machines(ranking) = &mut sides.sides[0].sizing else {
            panic!("no ranking");
        };
        ranking.ranked[0].cost_per_month.total *= factor;
        let answer = Sizing::Sides(sides).answer(Columns::WIDE);
        assert!(answer.starts_with(start), "{answer}");
    }
}

#[test]
fn a_plan_has_the_rate_at_which_the_latency_target_held() {
    let directory = tempfile::tempdir().unwrap();
    let rate = |hold: Value, found: Value| {
        let mut run = super::reports::report();
        if found.is_null() {
            run["steps"] = json!([]);
        }
        run["search"] = json!({"hold": hold, "found": found, "reason": "even 1 MB/s failed"});
        let path = write(directory.path(), "report.json", &run);
        let sizing = json_from(&path, "--ingest 1GB/s --retention 1h")?;
        Ok::<_, String>(sizing["broker"]["stored_bytes_per_s_max"]["value"].clone())
    };
    let target = json!({"end_to_end_latency": {"quantile": "p99", "max_ms": 20.0}});
    assert_eq!(
        rate(target.clone(), json!("300.0 MB/s")),
        Ok(json!(300_000_000))
    );
    assert_eq!(rate(json!("keep_up"), json!("300.0 MB/s")), Ok(Value::Null));
    assert!(
        rate(target, Value::Null)
            .unwrap_err()
            .contains("even 1 MB/s failed")
    );
}

#[test]
fn shared_warnings_come_once_and_the_sides_take_turns_with_the_rest() {
    let sides = [("a", ["1", "both", "2"]), ("b", ["both", "3", "4"])];
    let sides = sides.map(|(name, lines)| (name, lines.map(str::to_owned).to_vec()));
    assert_eq!(
        merged_warnings(&sides),
        ["both", "a: 1", "b: 3", "a: 2", "b: 4"]
    );
}
