//! Tests whole series of runs against the null broker, a stub that acknowledges records without storing them.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::{fs, thread};

use clap::Parser;
use corelog_report::model::series::SeriesReport;

use super::{Series, Subcommand};
use crate::cli::{Cli, Command};
use crate::input::interrupt::Interrupt;
use crate::kafka::null_broker::NullBroker;
use crate::setup::run_flags::RunArgs;

const QUICK: &str = "1-topic-1-partition-1kb --rate 1MB/s --duration 200ms --warmup 0s --consumers 0 --read-duration 0s --audit off \
    --baseline-seconds 0s";

/// Runs `body` with the address of a broker.
fn with_broker<T>(body: impl FnOnce(&str) -> T) -> T {
    let broker = NullBroker::start(([127, 0, 0, 1], 0).into(), 1).expect("a port is free");
    let address = broker.address().to_string();
    let (interrupt, asked) = Interrupt::for_tests();
    let thread = thread::spawn(move || broker.run(&interrupt));
    let result = body(&address);
    asked.store(true, Relaxed);
    thread.join().expect("the broker does not panic");
    result
}

fn never() -> (Interrupt, Arc<AtomicBool>) {
    Interrupt::for_tests()
}

fn versus(flags: &[&str]) -> Series {
    let argv = ["corelog-perf", "versus"].iter().chain(flags);
    match Cli::try_parse_from(argv).expect("clap accepts it").command {
        Command::Versus(arguments) => Series::versus(arguments).expect("a series"),
        _ => unreachable!("it is versus"),
    }
}

fn reports_of(report: &SeriesReport) -> Vec<Vec<String>> {
    let contenders = report.cases.iter().flat_map(|case| &case.contenders);
    contenders
        .map(|it| {
            it.reports
                .iter()
                .map(|path| path.display().to_string())
                .collect()
        })
        .collect()
}

fn script(path: &Path, text: &str) -> String {
    fs::write(path, format!("#!/bin/sh\n{text}\n")).expect("it is written");
    fs::set_permissions(path, fs::Permissions::from_mode(0o755)).expect("it is executable");
    path.display().to_string()
}

#[test]
fn clusters_alternate_and_every_run_writes_its_report() {
    let folder = tempfile::tempdir().expect("a directory");
    let turns = folder.path().join("turns");
    let switch = script(
        &folder.path().join("switch"),
        &format!("echo $1 >> {}", turns.display()),
    );
    let out = folder.path().join("out");
    let report = with_broker(|address| {
        let (a, b) = (format!("one={address}"), format!("two={address}"));
        let out = out.display().to_string();
        let mut flags = vec!["--a", &a, "--b", &b, "--runs", "2", "--switch", &switch];
        flags.extend(["--warm", "0s", "--out", &out, "--"]);
        flags.extend(QUICK.split_whitespace());
        versus(&flags).run(&never().0).expect("it is written")
    });
    assert!(report.complete && report.failure_count() == 0);
    assert_eq!(
        fs::read_to_string(turns).expect("turns"),
        "one\ntwo\none\ntwo\n"
    );
    assert_eq!(
        reports_of(&report),
        [["one-1", "one-2"], ["two-1", "two-2"]]
    );
    for path in [
        "one-1/report.json",
        "two-2/report.html",
        "report.json",
        "report.txt",
        "report.html",
    ] {
        assert!(out.join(path).is_file(), "{path}");
    }
    let throughput = &report.cases[0].comparison.rows[0];
    let values = throughput
        .cells
        .iter()
        .flatten()
        .map(|cell| cell.values.len());
    assert_eq!(values.collect::<Vec<_>>(), [2, 2]);
    let text = fs::read_to_string(out.join("report.txt")).expect("a report");
    assert!(text.contains("pairs"), "{text}");
}

#[test]
fn a_cluster_that_does_not_answer_is_named_before_anything_runs() {
    let folder = tempfile::tempdir().expect("a directory");
    let out = folder.path().join("out").display().to_string();
    let refused = with_broker(|address| {
        let a = format!("one={address}");
        let mut flags = vec!["--a", &a, "--b", "two=127.0.0.1:1", "--out", &out, "--"];
        flags.extend(QUICK.split_whitespace());
        versus(&flags)
            .make_ready()
            .expect_err("nothing listens there")
    });
    assert!(!refused.is_usage() && refused.to_string().contains("127.0.0.1:1"));
}

#[test]
fn both_sides_are_warmed_before_the_runs_of_a_case_and_every_report_says_so() {
    let folder = tempfile::tempdir().expect("a directory");
    let out = folder.path().join("out");
    let turns = folder.path().join("turns");
    let switch = script(
        &folder.path().join("switch"),
        &format!("echo $1 >> {}", turns.display()),
    );
    let report = with_broker(|address| {
        let (a, b) = (format!("one={address}"), format!("two={address}"));
        let out = out.display().to_string();
        let mut flags = vec!["--a", &a, "--b", &b, "--runs", "1", "--switch", &switch];
        flags.extend(["--warm", "50ms", "--warm-max", "50ms"]);
        flags.extend(["--note", "Volume: slow", "--out", &out, "--"]);
        flags.extend(QUICK.split_whitespace());
        versus(&flags).run(&never().0).expect("it is written")
    });
    assert_eq!(report.cases[0].failures, [""; 0]);
    assert_eq!(
        fs::read_to_string(turns).expect("turns"),
        "one\ntwo\none\ntwo\n"
    );
    for (file, expected) in [
        ("report.json", "too_few_rounds"),
        ("report.txt", "two: warmed up for"),
        ("report.txt", "NOT STEADY"),
        ("report.html", "two: warmed up for"),
        ("report.html", "NOT STEADY"),
    ] {
        let text = fs::read_to_string(out.join(file)).expect("a report");
        assert!(
            text.contains(expected) && text.contains("Volume: slow"),
            "{text}"
        );
    }
}

#[test]
fn a_failed_run_is_reported_and_the_series_continues() {
    let folder = tempfile::tempdir().expect("a directory");
    let switch = script(&folder.path().join("switch"), "[ $1 = two ]");
    let out = folder.path().join("out").display().to_string();
    let report = with_broker(|address| {
        let (a, b) = (format!("one={address}"), format!("two={address}"));
        let mut flags = vec!["--a", &a, "--b", &b, "--runs", "1", "--switch", &switch];
        flags.extend(["--warm-max", "0s", "--out", &out, "--"]);
        flags.extend(QUICK.split_whitespace());
        versus(&flags).run(&never().0).expect("it is written")
    });
    assert_eq!(report.failure_count(), 1);
    assert!(report.cases[0].failures[0].starts_with("one-1: "));
    assert_eq!(reports_of(&report), [vec![], vec!["two-1".to_owned()]]);
}

#[test]
fn a_run_repeated_keeps_its_flags_and_gets_directories_of_its_own() {
    let folder = tempfile::tempdir().expect("a directory");
    let out = folder.path().display().to_string();
    let report = with_broker(|address| {
        let argv = format!("corelog-perf run {QUICK} --runs 2 --bootstrap {address} --out {out}");
        let argv = argv.split_whitespace().map(str::to_owned).collect();
        let arguments = RunArgs::from_argv(argv).expect("a run");
        let series = Series::of_runs(Subcommand::Run, &arguments).expect("a series");
        series.run(&never().0).expect("it is written")
    });
    assert_eq!(reports_of(&report), [["run-1", "run-2"]]);
    let again = report.cases[0].run.join(" ");
    assert_eq!(
        again,
        QUICK.split_whitespace().collect::<Vec<_>>().join(" ")
    );
    let first = fs::read_to_string(folder.path().join("run-1/report.json")).expect("a report");
    assert!(
        !first.contains("--runs"),
        "a run's own command line is that of one run"
    );
}

fn sweep(subcommand: Subcommand, flags: &str) -> Result<Series, String> {
    let argv = format!("corelog-perf {} {flags}", subcommand.name());
    let argv: Vec<String> = argv.split_whitespace().map(str::to_owned).collect();
    let run = match Cli::try_parse_from(&argv).expect("clap accepts it").command {
        Command::Run(run) => *run,
        Command::Local(local) => local.run,
        _ => unreachable!("it is run or local"),
    };
    Series::of_runs(subcommand, &RunArgs { argv, ..run }).map_err(|error| error.to_string())
}

fn outcomes(report: &SeriesReport) -> Vec<String> {
    let json = serde_json::to_value(report).expect("it serializes");
    let rows = json["sweep"]["rows"].as_array().expect("a table").iter();
    rows.map(|row| row["outcome"].as_str().expect("a name").to_owned())
        .collect()
}

#[test]
fn every_point_of_a_sweep_is_checked_before_the_first_runs() {
    use Subcommand::{Local, Run};
    for (subcommand, flags, reason) in [
        (Run, "--sweep acks=1,2", "--sweep acks=2: invalid value '2'"),
        (
            Run,
            "--sweep acks=all,1 --sweep idempotence=false,true",
            "acks=1, idempotence=true: idempotence needs",
        ),
        (
            Run,
            "--sweep payload-file=Cargo.toml,missing --message-size 100",
            "payload-file=missing",
        ),
        (Run, "--sweep partitions=1,2 --topic t", "remove --topic"),
        (
            Run,
            "--sweep command-property=linger.ms=1,2 --linger-ms 3",
            "a flag overrides it",
        ),
        (
            Run,
            "--sweep acks=1,all --json missing/a.json",
            "existing directory",
        ),
        (Run, "--sweep brokers=1,3", "no such flag"),
        (
            Local,
            "--sweep brokers=3,1 --replication-factor 3",
            "brokers=1: replication factor 3",
        ),
        (Local, "--sweep dir=.,missing", "no such directory"),
        (Local, "--sweep set=log.dirs=a,b", "sets this config itself"),
        (Local, "--sweep acks=1,all -b a:1", "--bootstrap works only"),
    ] {
        let refused = sweep(subcommand, flags).err().expect(flags);
        assert!(refused.contains(reason), "{flags}: {refused}");
    }
}

#[test]
fn flags_need_to_be_valid_only_together_with_the_swept_values() {
    assert!(
        sweep(
            Subcommand::Run,
            "--compression-ratio 3 --sweep compression=lz4,zstd"
        )
        .is_ok()
    );
}

#[test]
fn values_that_differ_only_in_punctuation_get_directories_of_their_own() {
    let series = sweep(Subcommand::Run, "--sweep topic=a_b,a-b").expect("a series");
    let names = Vec::from_iter(series.cases.iter().map(|case| case.name()));
    assert_eq!(names, ["topic-a-b", "topic-a-b_2"]);
}

#[test]
fn a_sweep_keeps_the_cases_and_the_other_configs_of_a_set() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    fs::write(
        &file,
        "cases: [{name: one, run: --acks 0 --topic-config a=1}]",
    )
    .expect("it is written");
    let set = file.path().display().to_string();
    let flags =
        format!("--a a=a:1 --b b=b:1 --set {set} --sweep acks=1,all -- --sweep topic-config=b=1,2");
    let series = versus(&Vec::from_iter(flags.split(' ')));
    let last = series.cases.last().expect("four cases");
    assert_eq!(last.name(), "one_acks-all_b-2");
    assert_eq!(
        last.flags().join(" "),
        "--topic-config a=1 --acks=all --topic-config=b=2"
    );
    assert_eq!(last.overridden(), ["--acks", "0"]);
}

#[test]
fn a_failed_point_keeps_the_results_of_the_others() {
    let folder = tempfile::tempdir().expect("a directory");
    let (payload, out) = (folder.path().join("payload"), folder.path().join("out"));
    fs::write(&payload, [b'x'; 4096]).expect("it is written");
    let report = with_broker(|address| {
        let (file, out) = (payload.display(), out.display());
        let flags =
            format!("{QUICK} -b {address} --out {out} --sweep payload-file={file},Cargo.toml");
        let series = sweep(Subcommand::Run, &flags).expect("a series");
        fs::remove_file(&payload).expect("it exists");
        series.run(&never().0).expect("it is written")
    });
    assert_eq!(outcomes(&report), ["failed", "measured"]);
    let page = fs::read_to_string(out.join("report.html")).expect("a page");
    corelog_report::document::assert_layout(&page, "Each point");
    assert_eq!(
        (
            page.matches("<figure>").count(),
            page.matches("<table").count()
        ),
        (1, 1)
    );
}

#[test]
fn an_interrupted_sweep_lists_the_points_that_did_not_run() {
    let folder = tempfile::tempdir().expect("a directory");
    let flags = format!("--out {} --sweep acks=1,all", folder.path().display());
    let (interrupt, asked) = Interrupt::for_tests();
    asked.store(true, Relaxed);
    let series = sweep(Subcommand::Run, &flags).expect("a series");
    let report = series.run(&interrupt).expect("it is written");
    assert_eq!(outcomes(&report), ["not_run", "not_run"]);
}
