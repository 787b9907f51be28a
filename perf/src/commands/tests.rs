//! Tests that every command that takes a report accepts every kind of report, both as a file and as a directory.

use std::fs;
use std::path::{Path, PathBuf};

use clap::Parser;
use corelog_report::analysis::compare::selection::Selection;
use corelog_report::document::View;
use corelog_report::document::columns::Columns;
use corelog_report::model::comparison::Comparison;
use corelog_report::model::schema::Schema;
use corelog_report::sample;
use corelog_report::store::collection::{self, Collection};
use corelog_report::write::write_json;
use serde_json::json;

use super::{reproduce, rerun, sizing};
use crate::cli::{Cli, Command};

const STORED_LOAD: &str =
    "--ingest 1GB/s --retention 1h --disk-space 20TB --cores 16 --memory 64GB";
const REPRODUCE: &str = "2026-12-29-reproduce";
const VERSUS: &str = "2026-12-30-versus-kafka-headline-cloud";

fn stored(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../tests/releases/reports")
        .join(name)
}

/// Reports that measured a broker's throughput and CPU.
fn measurements() -> Vec<PathBuf> {
    let parts = [
        (REPRODUCE, ""),
        (REPRODUCE, "report.json"),
        (REPRODUCE, "report.html"),
        (REPRODUCE, "unit-costs.json"),
        (VERSUS, ""),
        (VERSUS, "report.json"),
        (VERSUS, "cloud/corelog-1"),
    ];
    parts
        .map(|(directory, part)| stored(directory).join(part))
        .into()
}

fn command(subcommand: &str, path: &Path, flags: &str) -> Command {
    let words = subcommand
        .split(' ')
        .chain(path.to_str())
        .chain(flags.split_whitespace());
    Cli::parse_from(["corelog-perf"].into_iter().chain(words)).command
}

fn size(path: &Path) -> Result<String, String> {
    let Command::Size(flags) = command(
        "size --from",
        path,
        "--ingest 50MB/s --retention 1d --disk-space 20TB",
    ) else {
        panic!("another command");
    };
    let sizing = sizing::size(&flags).map_err(|error| error.to_string())?;
    Ok(sizing.short_text(Columns::WIDE))
}

fn compare(paths: &[&Path], selection: Selection<'_>) -> Result<Comparison, String> {
    let arguments: Vec<String> = paths
        .iter()
        .map(|path| path.display().to_string())
        .collect();
    let compared =
        Comparison::select(&arguments, selection, false).map_err(|error| error.to_string())?;
    assert!(!compared.rows.is_empty(), "{paths:?}");
    assert!(compared.html("").contains("<table") && !compared.text(Columns::WIDE).is_empty());
    Ok(compared)
}

fn rerun(path: &Path, flags: &str) -> Result<String, String> {
    let Command::Rerun(flags) = command("rerun", path, flags) else {
        panic!("another command");
    };
    let argv = match rerun::other_command_line(&flags).map_err(|error| error.to_string())? {
        Some(argv) => argv,
        None => rerun::command_line(&flags).unwrap().1,
    };
    Cli::try_parse_from(&argv).map_err(|error| error.to_string())?;
    Ok(argv[1..].join(" "))
}

fn commits_report(directory: &Path) -> PathBuf {
    let path = directory.join("report.json");
    let report = json!({
        "schema": "corelog-perf-commits", "schema_version": 1, "complete": true, "argv": ["corelog-perf", "commits", "--json", "old.json"],
        "commits_per_s": 1000.0, "latency": {"p99_ms": 2.0}
    });
    write_json(&report, &path).unwrap();
    path
}

#[test]
fn size_needs_the_json_of_a_report_and_finds_it_in_the_archive() {
    let results = fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../results")).unwrap();
    let packed = results
        .map(|entry| entry.unwrap().path())
        .find(|path| path.to_str().unwrap().ends_with("-quickstart"))
        .unwrap();
    let directory = tempfile::tempdir().unwrap();
    let alone = directory.path();
    fs::copy(packed.join("report.txt"), alone.join("report.txt")).unwrap();
    for name in ["", "report.txt"] {
        assert!(size(&packed.join(name)).unwrap().contains("You need"));
        let error = size(&alone.join(name)).unwrap_err();
        assert!(error.contains("report.json is missing"), "{error}");
    }
}

#[test]
fn size_takes_each_measurement_of_a_broker() {
    let packed = ["2026-12-29-sizing", "2026-12-30-versus-kafka-headline"].map(stored);
    for path in measurements().iter().chain(&packed) {
        let answer = size(path).unwrap_or_else(|error| panic!("{error}"));
        assert!(answer.contains("You need"), "{path:?}: {answer}");
    }
    let directory = tempfile::tempdir().unwrap();
    assert!(
        size(&commits_report(directory.path()))
            .unwrap_err()
            .contains("offset commits")
    );
}

#[test]
fn compare_and_show_take_each_report() {
    let (commits, run) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    write_json(&sample::report().0, &run.path().join("report.json")).unwrap();
    let others = [
        commits_report(commits.path()),
        commits.path().to_owned(),
        run.path().to_owned(),
        stored("2026-12-29-sizing"),
    ];
    for path in measurements().iter().chain(&others) {
        compare(&[path, path], Selection::default()).unwrap_or_else(|error| panic!("{error}"));
        let table = || Comparison::within(&Collection::open(path).unwrap(), None).is_ok();
        assert!(
            collection::stored_text(path).is_some() || table(),
            "{path:?}"
        );
    }
    let mixed = compare(&[commits.path(), run.path()], Selection::default());
    assert!(mixed.is_err_and(|error| error.contains("not comparable")));
}

#[test]
fn show_takes_the_report_of_a_script() {
    for name in [
        "2026-12-29-outage/report.json",
        "2026-12-30-groups",
        "2026-12-31-java-cloud",
    ] {
        assert!(collection::stored_text(&stored(name)).is_some(), "{name}");
    }
}

#[test]
fn compare_takes_both_sides_of_one_versus_report_and_one_side_of_each_of_several() {
    let versus = stored(VERSUS);
    let names = |paths: &[&Path], side| {
        let compared = compare(paths, Selection { case: None, side })?;
        Ok::<_, String>(
            compared
                .sides
                .into_iter()
                .map(|side| side.name)
                .collect::<Vec<_>>(),
        )
    };
    assert_eq!(names(&[&versus], None).unwrap(), ["kafka", "corelog"]);
    assert!(names(&[&versus, &versus], None).unwrap()[0].ends_with("(cloud, corelog)"));
    assert!(names(&[&versus, &versus], Some("kafka")).unwrap()[1].ends_with("(cloud, kafka)"));
    assert!(
        names(&[&versus, &versus], Some("other"))
            .unwrap_err()
            .contains("kafka, corelog")
    );
    assert!(
        names(&[&stored(REPRODUCE)], None)
            .unwrap_err()
            .contains("only one side")
    );
}

#[test]
fn rerun_repeats_each_measurement_but_no_program_that_it_names() {
    let versus = rerun(&stored(VERSUS), "--out new").unwrap();
    assert!(
        versus.starts_with("versus")
            && versus.contains("--out new -- ")
            && !versus.contains("--switch"),
        "{versus}"
    );
    assert!(
        rerun(&stored(VERSUS), "-b a:1")
            .unwrap_err()
            .contains("two clusters")
    );
    assert!(
        rerun(&stored(VERSUS).join("cloud/corelog-1"), "")
            .unwrap()
            .starts_with("run")
    );
    let costs = rerun(&stored(REPRODUCE).join("unit-costs.json"), "-b a:1").unwrap();
    assert!(
        costs.starts_with("unit-costs") && !costs.contains("23000"),
        "{costs}"
    );
    assert!(
        rerun(&stored(REPRODUCE), "")
            .unwrap_err()
            .contains("scripts/reproduce --binaries")
    );
    let elsewhere = rerun(&stored(REPRODUCE), "-b a:1 --broker-metrics http://a:2").unwrap();
    assert!(
        elsewhere.starts_with("reproduce --rate=30000000B/s --duration=60s"),
        "{elsewhere}"
    );
    let directory = tempfile::tempdir().unwrap();
    assert_eq!(
        rerun(&commits_report(directory.path()), "").unwrap(),
        "commits"
    );
}

#[test]
fn reproduce_takes_the_unit_costs_of_each_report_that_has_them() {
    let costs = stored(REPRODUCE).join("unit-costs.json");
    let directory = tempfile::tempdir().unwrap();
    std::fs::copy(&costs, directory.path().join("report.json")).unwrap();
    for path in [
        costs,
        stored(REPRODUCE),
        stored(REPRODUCE).join("report.json"),
        directory.path().to_owned(),
    ] {
        assert!(reproduce::costs::read(&path).unwrap().produce_cpu_s_per_gb > 0.0);
    }
    assert!(reproduce::costs::read(&stored(VERSUS)).is_err());
}

#[test]
fn json_of_another_kind_beside_a_report_is_left_out() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::copy(
        stored(REPRODUCE).join("unit-costs.json"),
        directory.path().join("costs.json"),
    )
    .unwrap();
    write_json(
        &json!({"schema": "corelog-perf-sizing", "schema_version": 1}),
        &directory.path().join("sizing.json"),
    )
    .unwrap();
    assert!(size(directory.path()).is_ok());
}

/// Every report that the repository stores, with each case of a series.
fn stored_cases() -> Vec<(PathBuf, Option<String>)> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let folders = ["results", "tests/releases/reports"]
        .map(|folder| fs::read_dir(root.join(folder)).unwrap());
    let mut paths = Vec::from_iter(
        folders
            .into_iter()
            .flatten()
            .map(|entry| entry.unwrap().path()),
    );
    paths.retain(|path| path.is_dir());
    paths.sort();
    let cases = |path: PathBuf| match Collection::open(&path) {
        Ok(opened) if opened.is(Schema::Series) => Vec::from_iter(
            opened
                .cases
                .into_iter()
                .map(|case| (path.clone(), Some(case.name))),
        ),
        _ => vec![(path, None)],
    };
    paths.into_iter().flat_map(cases).collect()
}

/// The broker count of each side, then each step's limits and checks, then the verdicts.
fn conclusions(path: &Path, case: Option<&str>) -> String {
    let case_flag = case.map_or_default(|case| format!("--case {case}"));
    let flags = format!(
        "corelog-perf size --from {} {case_flag} {STORED_LOAD}",
        path.display()
    );
    let Command::Size(arguments) = Cli::try_parse_from(flags.split_whitespace())
        .unwrap()
        .command
    else {
        panic!("another command");
    };
    let mut words = Vec::new();
    if let Ok(sizing) = sizing::size(&arguments) {
        let json = serde_json::to_value(sizing).unwrap();
        let sides = json["sides"].as_array().map_or(vec![&json], |sides| {
            sides.iter().map(|side| &side["sizing"]).collect()
        });
        words.extend(
            sides
                .iter()
                .map(|side| format!("{}:{}", side["answer"]["brokers_needed"], side["binding"])),
        );
    }
    let (path, selection) = (path.display().to_string(), Selection { case, side: None });
    let compared = Comparison::select(std::slice::from_ref(&path), selection, false)
        .or_else(|_| Comparison::select(&[path.clone(), path], selection, false));
    if let Ok(compared) = compared {
        let json = serde_json::to_value(compared).unwrap();
        let list = |value: &serde_json::Value| value.as_array().cloned().unwrap_or_default();
        let checks = list(&json["sides"])
            .into_iter()
            .flat_map(|side| list(&side["checks"]));
        words.extend(
            checks.map(|step| format!("{}{}", step["limits"], step["sustainable"]["passed"])),
        );
        let verdicts = list(&json["rows"])
            .into_iter()
            .map(|row| row["cells"][1]["against_first"]["verdict"].clone());
        words.push(
            verdicts
                .map(|verdict| match verdict.as_str() {
                    Some("better") => '+',
                    Some("worse") => '-',
                    Some("within_spread" | "equal") => '=',
                    _ => '?',
                })
                .collect(),
        );
    }
    words.join(" ").replace('"', "")
}

/// Users decided with these results, so no change of the readers may alter them. Update a line
/// only for an intended change, with `CORELOG_UPDATE_DOCS=1`.
#[test]
fn every_stored_report_gives_the_same_verdicts_and_broker_counts() {
    let line = |(path, case): (PathBuf, Option<String>)| {
        let name = path.file_name().unwrap().display();
        let line = format!(
            "{name} {} {}",
            case.as_deref().unwrap_or("-"),
            conclusions(&path, case.as_deref())
        );
        format!("{}\n", line.trim_end())
    };
    let found = String::from_iter(stored_cases().into_iter().map(line));
    let path = stored("conclusions.txt");
    if std::env::var_os("CORELOG_UPDATE_DOCS").is_some() {
        fs::write(&path, &found).unwrap();
    }
    assert_eq!(found, fs::read_to_string(path).unwrap());
}
