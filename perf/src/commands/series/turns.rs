//! Runs a series. The clusters alternate run by run, so that a slow period of the machine affects all of them.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::str::FromStr;
use std::time::Duration;

use super::VersusArgs;
use super::case::{Case, is_directory_name, override_note, read_set};
use super::report::{CaseReport, ContenderReport, SERIES_SCHEMA, SERIES_SCHEMA_VERSION};
use super::warm_up::{WarmUpLimits, WarmUpReport, warm_up};
use super::{SeriesError, SeriesReport, write_directory};
use crate::commands::rerun::without;
use crate::commands::run::{self, RunError};
use crate::input::bootstrap::with_ports;
use crate::input::interrupt::Interrupt;
use crate::kafka::client::cluster::Cluster;
use crate::kafka::client::connection::SecurityScope;
use crate::results::compare::{Comparison, LaggedLatencies, Side};
use crate::results::report::provenance::{Machine, Tool, unix_ms_now};
use crate::results::report::{
    AuditOutcome, Loop, Report, StepReport, WriteError, check_free, default_directory, number,
};
use crate::setup::run_flags::RunArgs;

/// The highest accepted `--runs`, to catch a typo.
const RUNS_MAX: u32 = 1_000;

/// One of the clusters that a series measures.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Contender {
    name: String,
    /// The cluster's bootstrap servers. If None, the address in the case's flags or driver file is used.
    bootstrap: Option<String>,
}

impl Contender {
    fn bootstrap_for(&self, case: &Case) -> Result<String, RunError> {
        match &self.bootstrap {
            Some(bootstrap) => Ok(bootstrap.clone()),
            None => Ok(case.plan()?.bootstrap),
        }
    }
}

impl FromStr for Contender {
    type Err = String;

    /// Parses `NAME=HOST:PORT`. The name is also used for the cluster's report directories.
    fn from_str(text: &str) -> Result<Self, String> {
        match text.split_once('=') {
            Some((name, bootstrap)) if is_directory_name(name) && !bootstrap.is_empty() => {
                Ok(Self {
                    name: name.to_owned(),
                    bootstrap: Some(with_ports(bootstrap)),
                })
            }
            _ => Err(format!("'{text}' is not NAME=HOST:PORT")),
        }
    }
}

pub struct Series {
    argv: Vec<String>,
    cases: Vec<Case>,
    contenders: Vec<Contender>,
    /// Runs per case and cluster.
    runs: u32,
    /// The limits of each warm-up. None for `run --runs`, which has no separate warm-up.
    warm_up: Option<WarmUpLimits>,
    /// Extra warm-up time for the first cluster in the first case (`--warm-first-a`), for a JVM that has just started.
    warm_first_a: Duration,
    lagged_latencies: LaggedLatencies,
    notes: Vec<String>,
    /// The `--switch` command. It runs before each warm-up and run, with the cluster's name as its argument, and must succeed.
    switch: Option<PathBuf>,
    pub directory: PathBuf,
}

/// Why a run or a warm-up failed.
enum Failure {
    Switch(PathBuf, io::Error),
    SwitchEnded(PathBuf, std::process::ExitStatus),
    Series(SeriesError),
    Run(run::RunError),
    Ended(String),
    Audit,
}

/// Why the series cannot start.
#[derive(Debug, thiserror::Error)]
pub enum NotReady {
    #[error("{0}")]
    Switch(String),
    #[error(transparent)]
    Run(#[from] RunError),
}

impl NotReady {
    /// Whether this is a usage error, caused by the command-line arguments.
    pub fn is_usage(&self) -> bool {
        matches!(self, Self::Run(error) if error.is_usage())
    }
}

impl Series {
    /// Builds the series for `run --runs N`.
    pub fn of_runs(arguments: &RunArgs) -> Result<Self, SeriesError> {
        // Skip the program name and the subcommand.
        let flags = arguments.argv.iter().skip(2).cloned().collect();
        let flags = without(flags, &["--runs", "--out", "--json", "--bootstrap"]);
        let name = Path::new(&arguments.workload)
            .file_stem()
            .unwrap_or_default()
            .to_string_lossy();
        let series = Self {
            argv: arguments.argv.clone(),
            cases: vec![Case::new(&name, "", flags)?],
            contenders: vec![Contender {
                name: "run".to_owned(),
                bootstrap: arguments.bootstrap.clone(),
            }],
            runs: arguments.runs,
            switch: None,
            warm_up: None,
            warm_first_a: Duration::ZERO,
            lagged_latencies: LaggedLatencies::Exclude,
            notes: Vec::new(),
            directory: arguments
                .out
                .clone()
                .unwrap_or_else(|| default_directory(&name)),
        };
        series.checked()
    }

    pub fn versus(mut arguments: VersusArgs) -> Result<Self, SeriesError> {
        let config_flag = |path: &PathBuf| format!("--command-config={}", path.display());
        arguments
            .run
            .extend(arguments.command_config.iter().map(config_flag));
        let of_b: Vec<String> = arguments.b_command_config.iter().map(config_flag).collect();
        let cases = match &arguments.set {
            Some(set) => read_set(set, &arguments.cases, &arguments.run, &arguments.defaults)?,
            None => vec![Case::for_clusters("versus", "", arguments.run)?],
        };
        let series = Self {
            argv: arguments.argv,
            cases: cases
                .into_iter()
                .map(|case| case.with_flags_of_b(of_b.clone()))
                .collect::<Result<_, _>>()?,
            contenders: vec![arguments.a, arguments.b],
            runs: arguments.runs,
            warm_up: Some(WarmUpLimits {
                min: arguments.warm,
                max: arguments.warm_max,
                round: arguments.warm_round,
                topic_bytes: arguments.warm_bytes.0,
            }),
            warm_first_a: arguments.warm_first_a,
            lagged_latencies: if arguments.keep_lagged {
                LaggedLatencies::Keep
            } else {
                LaggedLatencies::Exclude
            },
            notes: arguments.notes,
            switch: arguments.switch,
            directory: arguments.out.unwrap_or_else(|| default_directory("versus")),
        };
        series.checked()
    }

    fn checked(self) -> Result<Self, SeriesError> {
        if !(1..=RUNS_MAX).contains(&self.runs) {
            return Err(SeriesError::Runs {
                got: self.runs,
                max: RUNS_MAX,
            });
        }
        check_free(&self.directory)?;
        match &self.contenders[..] {
            [one, other] if one.name == other.name => Err(SeriesError::SameContender {
                name: one.name.clone(),
            }),
            _ => Ok(self),
        }
    }

    /// Checks that every cluster answers, so that a wrong address fails before anything is measured.
    pub fn make_ready(&self) -> Result<(), NotReady> {
        let Some(case) = self.cases.first() else {
            return Ok(());
        };
        for (contender, case) in self.contenders.iter().zip(&[case.clone(), case.of_b()]) {
            let _security = SecurityScope::enter(case.plan().map_err(RunError::from)?.security);
            self.switch_to(contender)
                .map_err(|failure| NotReady::Switch(failure.to_string()))?;
            Cluster::connect(&contender.bootstrap_for(case)?).map_err(RunError::from)?;
        }
        Ok(())
    }

    fn warm(
        &self,
        case: &Case,
        contender: &Contender,
        limits: WarmUpLimits,
        interrupt: &Interrupt,
    ) -> Result<WarmUpReport, Failure> {
        let plan = case.plan().map_err(|error| Failure::Run(error.into()))?;
        // Also skip the warm-up of a case without producers: it reads an existing topic, so it has no load to put on a temporary topic.
        if limits.skips() || plan.only_reads() || interrupt.is_asked() {
            return Ok(WarmUpReport::skipped());
        }
        eprintln!("== {}: warming up {} ==", case.name(), contender.name);
        self.switch_to(contender)?;
        let bootstrap = contender.bootstrap_for(case).map_err(Failure::Run)?;
        let report = warm_up(case, &bootstrap, limits, interrupt);
        eprintln!("{}: {report}", contender.name);
        Ok(report)
    }

    fn switch_to(&self, contender: &Contender) -> Result<(), Failure> {
        let Some(switch) = &self.switch else {
            return Ok(());
        };
        let ended = Command::new(switch)
            .arg(&contender.name)
            .stdin(Stdio::null())
            .status();
        let status = ended.map_err(|error| Failure::Switch(switch.clone(), error))?;
        match status.success() {
            true => Ok(()),
            false => Err(Failure::SwitchEnded(switch.clone(), status)),
        }
    }

    /// Runs all cases. The summary is written after each case, so that it survives however the series ends.
    pub fn run(&self, interrupt: &Interrupt) -> Result<SeriesReport, WriteError> {
        let mut report = SeriesReport {
            schema: SERIES_SCHEMA,
            schema_version: SERIES_SCHEMA_VERSION,
            complete: false,
            started_unix_ms: unix_ms_now(),
            argv: self.argv.clone(),
            tool: Tool::this(),
            machine: Machine::this(),
            runs: self.runs,
            notes: self.notes.clone(),
            cases: Vec::new(),
        };
        for (number, case) in self.cases.iter().enumerate() {
            if interrupt.is_asked() {
                break;
            }
            report.cases.push(self.case(number, case, interrupt));
            write_directory(&report, &self.directory)?;
        }
        report.complete = !interrupt.is_asked();
        write_directory(&report, &self.directory)?;
        Ok(report)
    }

    fn case(&self, number: usize, case: &Case, interrupt: &Interrupt) -> CaseReport {
        if let Some(note) = override_note(case.overridden()) {
            eprintln!("{}: {note}", case.name());
        }
        let mut reports = vec![Vec::new(); self.contenders.len()];
        let mut failures = Vec::new();
        let mut warm_ups = Vec::new();
        let cases = [case.clone(), case.of_b()];
        for (contender, case) in self.contenders.iter().zip(&cases) {
            let warmed = self.warm_up.map(|mut limits| {
                if self.cases[..number]
                    .iter()
                    .any(|earlier| case.is_warmed_by(earlier))
                {
                    return WarmUpReport::skipped();
                }
                if number == 0 && *contender == self.contenders[0] {
                    limits = limits.longer_by(self.warm_first_a);
                }
                self.warm(case, contender, limits, interrupt)
                    .unwrap_or_else(|failure| WarmUpReport::failed(failure.to_string()))
            });
            if let Some(reason) = warmed.as_ref().and_then(|report| report.failure.as_ref()) {
                let failure = format!("{} warm-up: {reason}", contender.name);
                eprintln!("{failure}");
                failures.push(failure);
            }
            warm_ups.push(warmed);
        }
        let mut audit_failed = false;
        for run in 1..=self.runs {
            for ((contender, case), reports) in self.contenders.iter().zip(&cases).zip(&mut reports)
            {
                if interrupt.is_asked() {
                    break;
                }
                let name = format!("{}-{run}", contender.name);
                eprintln!(
                    "== case {} of {}: {}, {name} of {} ==",
                    number + 1,
                    self.cases.len(),
                    case.name(),
                    self.runs
                );
                let path = self.path_of(case).join(&name);
                match self.run_once(case, contender, &self.directory.join(&path), interrupt) {
                    Ok(result) => {
                        eprintln!("{name}: {result}");
                        reports.push((run, path));
                    }
                    Err(failure) => {
                        audit_failed |= matches!(failure, Failure::Audit);
                        eprintln!("{name}: {failure}");
                        failures.push(format!("{name}: {failure}"));
                    }
                }
            }
        }
        let sides: Vec<Side> = self
            .contenders
            .iter()
            .zip(&reports)
            .map(|(contender, reports)| {
                let runs = reports
                    .iter()
                    .map(|(run, path)| (*run, self.directory.join(path)));
                Side::of_runs(&contender.name, runs, self.lagged_latencies)
            })
            .collect();
        CaseReport {
            name: case.name().to_owned(),
            what: case.what().to_owned(),
            run: case.flags().to_vec(),
            overridden: case.overridden().to_vec(),
            failures,
            audit_failed,
            contenders: self
                .contenders
                .iter()
                .zip(warm_ups.into_iter().zip(reports))
                .map(|(contender, (warm_up, reports))| ContenderReport {
                    warm_up,
                    name: contender.name.clone(),
                    bootstrap: contender.bootstrap.clone(),
                    reports: reports.into_iter().map(|(_run, path)| path).collect(),
                })
                .collect(),
            comparison: Comparison::of(&sides),
        }
    }

    /// A case's directory, relative to the directory of the series. A single case gets no subdirectory.
    fn path_of(&self, case: &Case) -> PathBuf {
        match self.cases.len() {
            1 => PathBuf::new(),
            _ => PathBuf::from(case.name()),
        }
    }

    fn run_once(
        &self,
        case: &Case,
        contender: &Contender,
        directory: &Path,
        interrupt: &Interrupt,
    ) -> Result<String, Failure> {
        self.switch_to(contender)?;
        let mut flags = vec!["--out".to_owned(), directory.display().to_string()];
        if let Some(bootstrap) = &contender.bootstrap {
            flags.extend(["--bootstrap".to_owned(), bootstrap.clone()]);
        }
        let arguments = case.arguments(&flags).map_err(Failure::Series)?;
        let finished = run::run_and_write(&arguments, interrupt).map_err(Failure::Run)?;
        match finished.report.failure {
            _ if finished.report.audit.outcome == AuditOutcome::Failed => Err(Failure::Audit),
            Some(reason) => Err(Failure::Ended(reason)),
            None if !finished.report.complete => Err(Failure::Ended("interrupted".into())),
            None => Ok(in_short(&finished.report)),
        }
    }
}

/// A one-line summary of a run.
fn in_short(report: &Report) -> String {
    let step = |step: &StepReport| {
        let p99 = step.publish_latency.filter(|_| step.load == Loop::Open);
        let p99 = p99.map_or_else(String::new, |it| format!(", p99 {} ms", number(it.p99_ms)));
        format!("{}: {} MB/s{p99}", step.rate, number(step.acked_mb_per_s))
    };
    let steps = report.steps.iter().map(step);
    let reads = report
        .reads
        .iter()
        .map(|read| format!("fetched {} MB/s", number(read.mb_per_s)));
    steps.chain(reads).collect::<Vec<_>>().join("; ")
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Switch(command, error) => {
                write!(f, "{} could not be started: {error}", command.display())
            }
            Self::SwitchEnded(command, status) => {
                write!(f, "{} failed: {status}", command.display())
            }
            Self::Series(error) => error.fmt(f),
            Self::Run(error) => error.fmt(f),
            Self::Ended(reason) => f.write_str(reason),
            Self::Audit => {
                f.write_str("audit failed: records were lost, duplicated, reordered or changed")
            }
        }
    }
}
