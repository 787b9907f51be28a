//! `corelog-perf rerun`: rebuilds the command line that repeats the run of a stored report.

use std::path::{Path, PathBuf};

use corelog_client::bootstrap::without_login;
use corelog_client::security::SecurityArguments;
use corelog_report::model::AnyReport;
use corelog_report::model::reproduce::ReproduceReport;
use corelog_report::model::schema::Schema;
use corelog_report::store::scripts;
use corelog_report::store::stored::{StoredError, StoredReport};
use corelog_report::write::{OccupiedError, check_free};

use crate::input::withheld_login;
use crate::results::provenance::{HIDDEN, without_secrets};
use crate::setup::run_flags::{ArgvError, ClientFileUse, RunArgs};

#[derive(clap::Args)]
pub struct RerunArgs {
    /// Directory or JSON file of a report of run, local, versus, unit-costs, commits or reproduce
    pub report: PathBuf,
    /// Directory for the new report; it must be new or empty
    #[arg(long)]
    pub out: Option<PathBuf>,
    /// Run against this cluster instead of the one in the report. A rerun with credentials needs it
    #[arg(long, short, value_parser = without_login)]
    pub bootstrap: Option<String>,
    /// The admin endpoints of that cluster, separated by commas
    #[arg(long, value_name = "URL", requires = "bootstrap")]
    pub broker_metrics: Option<String>,
    // If any of these flags is given, they replace the TLS and SASL flags in the report.
    #[command(flatten)]
    pub security: SecurityArguments,
}

#[derive(Debug, thiserror::Error)]
pub enum RerunError {
    #[error(transparent)]
    Report(#[from] StoredError),
    #[error(transparent)]
    Out(#[from] OccupiedError),
    #[error("{path}: the report does not contain the command line of the run", path = path.display())]
    NoCommandLine { path: PathBuf },
    #[error("{path}: this version cannot run the report's command line: {source}", path = path.display())]
    CommandLine { path: PathBuf, source: ArgvError },
    #[error("{path}: a script made this report, and rerun executes no program that a report names. Its command line was: {line}", path = path.display())]
    Script { path: PathBuf, line: String },
    #[error(
        "the report omits a secret of its command line; run that command again with the secret"
    )]
    Secret,
    #[error(
        "a versus report has two clusters, so --bootstrap and the TLS and SASL flags cannot replace them. Its command line was: {0}"
    )]
    TwoClusters(String),
}

/// Flags that the rerun of a single run always drops: the output paths, and `--runs`, because one run of a series is repeated alone. The flags
/// in `CLUSTER_FLAGS` are dropped only if the rerun names another cluster.
const OUTPUT_FLAGS: [&str; 3] = ["--out", "--json", "--runs"];
const CLUSTER_FLAGS: [&str; 4] = [
    "--bootstrap",
    "--broker-pid",
    "--broker-metrics",
    "--tls-bootstrap",
];

/// The flags that name a program to execute. A rerun drops them, because a stored report must not be able to choose a program.
const PROGRAMS: [&str; 4] = [
    "--switch",
    "--kill-command",
    "--restart-command",
    "--binary",
];

/// The short form of `--bootstrap`. Its value is attached or in the next argument.
pub const SHORT_BOOTSTRAP: &str = "-b";

/// Anyone can write a report, so only `--bootstrap` says which cluster gets the credentials. That
/// flag also replaces every other server of the report.
pub fn withhold_login_unless_named(arguments: &RerunArgs) {
    if arguments.bootstrap.is_some() {
        return;
    }
    let argv = scripts::command_line(&arguments.report).unwrap_or_default();
    withheld_login::withhold(match argv.get(1).map(String::as_str) {
        Some("versus") => {
            let line = without_secrets(&argv).join(" ");
            format!("check its command line, and run it yourself: {line}")
        }
        _ => "pass --bootstrap HOST:PORT, and --broker-metrics for the metrics".to_owned(),
    });
}

/// Rebuilds the arguments of the run in `arguments.report`. The output paths come from `arguments`, never from the old run.
pub fn run_again(arguments: &RerunArgs) -> Result<RunArgs, RerunError> {
    let (path, argv) = command_line(arguments)?;
    let mut run =
        RunArgs::from_argv(argv).map_err(|source| RerunError::CommandLine { path, source })?;
    run.embedding.client_file_use = ClientFileUse::Recorded;
    Ok(run)
}

/// The report's path, and its command line with the new output directory and cluster.
pub fn command_line(arguments: &RerunArgs) -> Result<(PathBuf, Vec<String>), RerunError> {
    let report = StoredReport::read(&arguments.report)?;
    let path = report.path.clone();
    let Some(argv) = scripts::command_line(&arguments.report) else {
        return Err(RerunError::NoCommandLine { path });
    };
    let mut argv = without(argv, &OUTPUT_FLAGS);
    argv = on_cluster(argv, arguments);
    let security = arguments.security.words();
    // Replace the TLS and SASL flags only for `run`, because `local` creates its own certificates.
    if !security.is_empty() && argv.get(1).is_some_and(|subcommand| subcommand == "run") {
        argv = without(argv, &SecurityArguments::VALUE_FLAGS);
        argv.retain(|word| word != "--tls");
        argv.extend(security);
    }
    if argv.iter().any(|word| word.contains(HIDDEN)) {
        return Err(RerunError::Secret);
    }
    // Use the client properties recorded in the report: the properties file may have changed since, or the environment may have named it.
    argv = without(argv, &["--command-property"]);
    let recorded = report
        .report
        .provenance_and_workload()
        .into_iter()
        .flat_map(|(_, workload)| &workload.command_properties);
    argv.extend(recorded.map(|(name, value)| format!("--command-property={name}={value}")));
    if let Some(out) = &arguments.out {
        argv.extend(["--out".to_owned(), out.display().to_string()]);
    }
    Ok((path, argv))
}

/// The command line that repeats a report of a subcommand such as `versus` or `commits`. None for a single run's report: see `run_again`.
pub fn other_command_line(arguments: &RerunArgs) -> Result<Option<Vec<String>>, RerunError> {
    let path = arguments.report.clone();
    let (report, argv) = match (StoredReport::read(&path), scripts::command_line(&path)) {
        (Ok(report), _) if report.schema() == Schema::Run => return Ok(None),
        (Ok(report), Some(argv)) if argv.len() > 1 && !is_script(&argv) => (report, argv),
        (Ok(ref report), Some(_))
            if let AnyReport::Reproduce(stored) = &report.report
                && arguments.bootstrap.is_some() =>
        {
            let argv = reproduce_command_line(stored);
            (report.clone(), argv)
        }
        (_, Some(argv)) if is_script(&argv) => {
            return Err(RerunError::Script {
                path,
                line: argv.join(" "),
            });
        }
        (Ok(_), _) => return Err(RerunError::NoCommandLine { path }),
        (Err(error), _) => return Err(error.into()),
    };
    let security = arguments.security.words();
    if argv[1] == "versus" && (arguments.bootstrap.is_some() || !security.is_empty()) {
        return Err(RerunError::TwoClusters(without_secrets(&argv).join(" ")));
    }
    let mut argv = on_cluster(without(argv, &["--out", "--json"]), arguments);
    let with_programs = argv.len();
    argv = without(argv, &PROGRAMS);
    if argv.len() < with_programs {
        eprintln!(
            "corelog-perf: left out the commands of {}, because rerun executes no program that a report names",
            PROGRAMS.join(", ")
        );
    }
    if !security.is_empty() {
        argv = without(argv, &SecurityArguments::VALUE_FLAGS);
        argv.retain(|word| word != "--tls");
        argv.extend(security);
    }
    if argv.iter().any(|word| word.contains(HIDDEN)) {
        return Err(RerunError::Secret);
    }
    if let Some(out) = &arguments.out {
        // Insert the output flag before any `--`, because `versus` passes everything after `--` on to its runs.
        let at = argv
            .iter()
            .position(|word| word == "--")
            .unwrap_or(argv.len());
        argv.splice(at..at, output_flag(&report, out)?);
    }
    Ok(Some(argv))
}

fn is_script(argv: &[String]) -> bool {
    argv.first()
        .is_some_and(|program| program.contains("scripts/"))
}

/// Builds a `corelog-perf reproduce` command line from the report's plan. It is for reports whose stored command line is `scripts/reproduce`.
fn reproduce_command_line(report: &ReproduceReport) -> Vec<String> {
    let full_load = match report.full_load {
        None => "no",
        Some(_) if !report.checks_prediction => "only",
        Some(_) => "yes",
    };
    let (rate, seconds) = (report.plan.bytes_per_s, report.plan.seconds);
    let line = format!(
        "corelog-perf reproduce --rate={rate:.0}B/s --duration={seconds:.0}s --full-load={full_load}"
    );
    line.split(' ').map(str::to_owned).collect()
}

/// The flag that makes the rerun write to `out`. For `commits`, which only has `--json` and creates no directory, this creates `out`.
fn output_flag(report: &StoredReport, out: &Path) -> Result<[String; 2], RerunError> {
    if report.schema() != Schema::Commits {
        return Ok(["--out".to_owned(), out.display().to_string()]);
    }
    check_free(out)?;
    let failed = |source| OccupiedError::Io {
        path: out.to_owned(),
        source,
    };
    std::fs::create_dir_all(out).map_err(failed)?;
    Ok([
        "--json".to_owned(),
        out.join("report.json").display().to_string(),
    ])
}

fn on_cluster(mut argv: Vec<String>, arguments: &RerunArgs) -> Vec<String> {
    // Only the user may give up a topic's records, and a stored report is not the user.
    argv.retain(|word| word != "--allow-data-loss");
    if let Some(bootstrap) = &arguments.bootstrap {
        argv = without(argv, &CLUSTER_FLAGS);
        argv.extend(["--bootstrap".to_owned(), bootstrap.clone()]);
        argv.extend(
            arguments
                .broker_metrics
                .iter()
                .map(|urls| format!("--broker-metrics={urls}")),
        );
    }
    argv
}

/// Removes these flags and their values from `argv`, in both the `--flag value` and the `--flag=value` form.
pub fn without(argv: Vec<String>, flags: &[&str]) -> Vec<String> {
    let mut kept = Vec::with_capacity(argv.len());
    let mut argv = argv.into_iter();
    while let Some(argument) = argv.next() {
        let is_short = argument.starts_with(SHORT_BOOTSTRAP);
        let (name, has_value) = match argument.split_once('=') {
            _ if is_short => ("--bootstrap", argument != SHORT_BOOTSTRAP),
            Some((name, _)) => (name, true),
            None => (argument.as_str(), false),
        };
        if !flags.contains(&name) {
            kept.push(argument);
        } else if !has_value {
            let _value = argv.next();
        }
    }
    kept
}

#[cfg(test)]
mod tests {

    use clap::Parser;
    use corelog_report::sample;

    use super::*;
    use crate::cli::{Cli, Command};

    fn rerun(argv: &[&str], more: &[&str]) -> Result<RunArgs, RerunError> {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("report.json");
        let (mut report, _) = sample::report();
        report.provenance.argv = argv.iter().map(ToString::to_string).collect();
        corelog_report::write::write_json(&report, &path).expect("it is written");
        let rerun = ["corelog-perf", "rerun"]
            .map(ToString::to_string)
            .into_iter();
        let rerun = rerun.chain([path.display().to_string()]);
        let cli = Cli::try_parse_from(rerun.chain(more.iter().map(ToString::to_string)));
        match cli.expect("clap accepts it").command {
            Command::Rerun(arguments) => run_again(&arguments),
            _ => panic!("another command"),
        }
    }

    #[test]
    fn the_recorded_client_properties_apply_whatever_the_file_now_says() {
        let directory = tempfile::tempdir().expect("a directory");
        let [path, file] = ["report.json", "client"].map(|name| directory.path().join(name));
        std::fs::write(&file, "linger.ms=99\nbatch.size=99").expect("it is written");
        let (mut report, _) = sample::report();
        let flag = format!("--command-config={}", file.display());
        report.provenance.argv = vec!["corelog-perf".to_owned(), "run".to_owned(), flag];
        report.workload.command_properties = [("linger.ms".to_owned(), "20".to_owned())].into();
        corelog_report::write::write_json(&report, &path).expect("it is written");
        let arguments = RerunArgs {
            report: path,
            out: None,
            bootstrap: None,
            broker_metrics: None,
            security: SecurityArguments::default(),
        };
        let plan = run_again(&arguments)
            .expect("a run")
            .plan()
            .expect("a plan");
        assert_eq!(plan.linger.as_millis(), 20);
        assert_eq!(plan.ignored[0].not_applied, ["batch.size", "linger.ms"]);
    }

    #[test]
    fn a_short_flag_is_left_out_with_its_value() {
        for short in [
            &["-b", "a:1"][..],
            &["-ba:1"],
            &["-b=a:1"],
            &["--bootstrap=a:1"],
        ] {
            let argv = short.iter().chain(&["--rate", "max"]);
            let left = without(argv.map(ToString::to_string).collect(), &["--bootstrap"]);
            assert_eq!(left, ["--rate", "max"], "{short:?}");
        }
    }

    #[test]
    fn a_run_is_repeated_as_it_was_but_writes_elsewhere() {
        let argv = [
            "corelog-perf",
            "run",
            "1-topic-16-partitions-1kb",
            "--rate",
            "max,20%",
            "--bootstrap",
            "a:1",
            "--out",
            "old",
            "--json=old.json",
        ];
        let again = rerun(&argv, &["--out", "new"]).expect("a run");
        assert_eq!(again.workload, "1-topic-16-partitions-1kb");
        assert_eq!(
            (again.rate.len(), again.bootstrap.as_deref()),
            (2, Some("a:1"))
        );
        assert_eq!(again.out, Some(PathBuf::from("new")));
        assert_eq!(again.json, None);
        let repeated = argv[..7].iter().chain(["--out", "new"].iter());
        assert!(again.argv.iter().eq(repeated), "{:?}", again.argv);
        let elsewhere = rerun(&argv, &["--bootstrap", "b:2"]).expect("a run");
        assert_eq!(
            (elsewhere.bootstrap.as_deref(), elsewhere.out),
            (Some("b:2"), None)
        );
    }

    #[test]
    fn a_search_and_a_ramp_are_repeated_with_their_bounds() {
        let search = [
            "corelog-perf",
            "run",
            "--rate",
            "search",
            "--hold",
            "p99:10ms",
        ];
        let again = rerun(&search, &[]).expect("a run").plan().expect("a plan");
        let hold = again.offer.search().expect("a search").hold;
        assert_eq!(hold.to_string(), "p99 <= 10 ms");
        let ramp = ["corelog-perf", "run", "--rate=ramp:1MB/s..3MB/s:3"];
        let again = rerun(&ramp, &[]).expect("a run").plan().expect("a plan");
        assert_eq!(again.offer.rates().len(), 3);
    }

    #[test]
    fn a_report_of_another_command_is_refused() {
        for argv in [
            &["corelog-perf", "baseline"][..],
            &["corelog-perf", "run", "--no-such"],
        ] {
            assert!(matches!(
                rerun(argv, &[]),
                Err(RerunError::CommandLine { .. })
            ));
        }
    }
}
