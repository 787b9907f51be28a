//! Runs a series. The clusters alternate run by run, so that a slow period of the machine affects all of them.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::str::FromStr;
use std::time::{Duration, Instant};
use std::{fmt, io};

use corelog_report::analysis::compare::side::{LaggedLatencies, Side};
use corelog_report::model::comparison::Comparison;
use corelog_report::model::run::{AuditOutcome, Loop, Report, StepReport};
use corelog_report::model::schema::{SCHEMA_VERSION, Schema};
use corelog_report::model::series::{CaseReport, ContenderReport, SeriesReport, override_note};
use corelog_report::model::sweep::{Outcome, SweepTable};
use corelog_report::model::warm_up::WarmUpReport;
use corelog_report::notation::number;
use corelog_report::write::{WriteError, write_files, write_json};

use super::SeriesError;
use super::case::{Case, Subcommand, is_directory_name, warm_up_rate};
use super::warm_up::{WarmUpLimits, warm_up};
use crate::commands::local::{self, LocalError};
use crate::commands::run::{self, RunError};
use crate::commands::sweep::{PointResult, Sweep};
use crate::input::bootstrap::with_ports;
use crate::input::interrupt::Interrupt;
use crate::probe::broker_metrics::MetricsUrl;
use crate::results::provenance::{this_machine, this_tool, unix_ms_now, without_secrets};

/// One of the clusters that a series measures.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Contender {
    pub(super) name: String,
    /// The cluster's bootstrap servers. If None, the address in the case's flags or driver file is used.
    pub(super) bootstrap: Option<String>,
    /// The endpoints of its brokers, from `--a-metrics` or `--b-metrics`.
    pub(super) metrics: Vec<MetricsUrl>,
}

impl Contender {
    pub(super) fn bootstrap_for(&self, case: &Case) -> Result<String, RunError> {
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
                    metrics: Vec::new(),
                })
            }
            _ => Err(format!("'{text}' is not NAME=HOST:PORT")),
        }
    }
}

pub struct Series {
    pub(super) argv: Vec<String>,
    pub(super) cases: Vec<Case>,
    pub(super) contenders: Vec<Contender>,
    /// Runs per case and cluster.
    pub(super) runs: u32,
    /// The limits of each warm-up. None for `run --runs`, which has no separate warm-up.
    pub(super) warm_up: Option<WarmUpLimits>,
    /// Extra warm-up time for the first cluster in the first case (`--warm-first-a`), for a JVM that has just started.
    pub(super) warm_first_a: Duration,
    pub(super) lagged_latencies: LaggedLatencies,
    pub(super) notes: Vec<String>,
    /// The `--switch` command. It runs before each warm-up and run, with the cluster's name as its argument, and must succeed.
    pub(super) switch: Option<PathBuf>,
    pub(super) sweep: Sweep,
    /// The file of `--json`, which gets a copy of the summary.
    pub(super) json: Option<PathBuf>,
    pub directory: PathBuf,
}

/// Why a run or a warm-up failed.
pub(super) enum Failure {
    Switch(PathBuf, io::Error),
    SwitchEnded(PathBuf, std::process::ExitStatus),
    Series(SeriesError),
    Run(run::RunError),
    Local(LocalError),
    Ended(String),
    Audit,
}

impl Series {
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
        let report = warm_up(case, &bootstrap, &contender.metrics, limits, interrupt);
        eprintln!("{}: {report}", contender.name);
        Ok(report)
    }

    pub(super) fn switch_to(&self, contender: &Contender) -> Result<(), Failure> {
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
            schema: Schema::Series.name().to_owned(),
            schema_version: SCHEMA_VERSION,
            complete: false,
            started_unix_ms: unix_ms_now(),
            argv: without_secrets(&self.argv),
            tool: this_tool(),
            machine: this_machine(),
            runs: self.runs,
            notes: self.notes.clone(),
            cases: Vec::new(),
            sweep: None,
            failed_conditions: Vec::new(),
        };
        for (number, case) in self.cases.iter().enumerate() {
            if interrupt.is_asked() {
                break;
            }
            let measured = self.case(number, case, &mut report.failed_conditions, interrupt);
            report.cases.push(measured);
            self.write(&mut report, interrupt)?;
        }
        report.complete = !interrupt.is_asked();
        let has_conditions =
            |case: &Case| case.arguments(&[]).is_ok_and(|run| !run.fail_on.is_empty());
        if !report.complete && self.cases.iter().any(has_conditions) {
            report
                .failed_conditions
                .push("the series did not finish".to_owned());
        }
        self.write(&mut report, interrupt)?;
        Ok(report)
    }

    fn write(&self, report: &mut SeriesReport, interrupt: &Interrupt) -> Result<(), WriteError> {
        report.sweep = (!self.sweep.is_empty()).then(|| self.sweep_table(&report.cases, interrupt));
        write_files(report, report, &report.tool, &self.directory)?;
        self.json
            .iter()
            .try_for_each(|path| write_json(report, path))
    }

    /// `started` are the reports of the cases so far.
    fn sweep_table(&self, started: &[CaseReport], interrupt: &Interrupt) -> SweepTable {
        let points = self
            .cases
            .iter()
            .enumerate()
            .map(|(number, case)| PointResult {
                case: case.name(),
                workload: case.workload(),
                point: case.point(),
                comparison: started.get(number).map(|report| &report.comparison),
                without_runs: if number >= started.len() {
                    Outcome::NotRun
                } else if number + 1 == started.len() && interrupt.is_asked() {
                    Outcome::Interrupted
                } else {
                    Outcome::Failed
                },
            });
        let clusters = Vec::from_iter(self.contenders.iter().map(|side| side.name.as_str()));
        crate::commands::sweep::table(&self.sweep, &clusters, &Vec::from_iter(points))
    }

    fn case(
        &self,
        number: usize,
        case: &Case,
        failed_conditions: &mut Vec<String>,
        interrupt: &Interrupt,
    ) -> CaseReport {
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
        // A backlog pauses the consumers, which a warm-up does not, so their rates may differ.
        let plan = case.plan().ok().filter(|plan| plan.backlog.is_none());
        let warmed_rate = plan.as_ref().map(|plan| warm_up_rate(plan).to_string());
        let mut results_mb_per_s = vec![Vec::new(); self.contenders.len()];
        for run in 1..=self.runs {
            for (side, (contender, case)) in self.contenders.iter().zip(&cases).enumerate() {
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
                    Ok(report) => {
                        eprintln!("{name}: {}", in_short(&report));
                        let named = |text| format!("{}: {text}", path.display());
                        failed_conditions.extend(report.failed_conditions.iter().map(named));
                        reports[side].push((run, path));
                        let mut steps = report.steps.iter();
                        let warmed = steps.find(|step| Some(&step.rate) == warmed_rate.as_ref());
                        results_mb_per_s[side].extend(warmed.map(|step| step.acked_mb_per_s));
                        let has_next = run < self.runs || number + 1 < self.cases.len();
                        if has_next && report.has_used_quota() {
                            await_quota(interrupt);
                        }
                    }
                    Err(failure) => {
                        audit_failed |= matches!(failure, Failure::Audit);
                        eprintln!("{name}: {failure}");
                        failures.push(format!("{name}: {failure}"));
                    }
                }
            }
        }
        for (warm_up, results) in warm_ups.iter_mut().flatten().zip(&results_mb_per_s) {
            super::warm_up::check_against(warm_up, results);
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

            run: without_secrets(case.flags()),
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
    ) -> Result<Report, Failure> {
        self.switch_to(contender)?;
        let mut flags = vec!["--out".to_owned(), directory.display().to_string()];
        if let Some(bootstrap) = &contender.bootstrap {
            flags.extend(["--bootstrap".to_owned(), bootstrap.clone()]);
        }
        flags.extend(contender.metrics.iter().map(MetricsUrl::flag));
        let (finished, problems) = match case.subcommand() {
            Subcommand::Run => {
                let arguments = case.arguments(&flags).map_err(Failure::Series)?;
                let finished = run::run_and_write(&arguments, interrupt).map_err(Failure::Run)?;
                (finished, Vec::new())
            }
            Subcommand::Local => {
                let arguments = case.local_arguments(&flags).map_err(Failure::Series)?;
                let run = local::run(arguments, interrupt).map_err(Failure::Local)?;
                for problem in &run.problems {
                    eprintln!("corelog-perf: {problem}");
                }
                (run.finished.map_err(Failure::Local)?, run.problems)
            }
        };
        match finished.report.failure {
            _ if finished.report.audit.outcome == AuditOutcome::Failed => Err(Failure::Audit),
            Some(reason) => Err(Failure::Ended(reason)),
            None if !finished.report.complete => Err(Failure::Ended("interrupted".into())),
            None if !problems.is_empty() => Err(Failure::Ended(problems.join("; "))),
            None => Ok(finished.report),
        }
    }
}

/// Keeps the quota that one run has used up out of the next run's results.
fn await_quota(interrupt: &Interrupt) {
    eprintln!("waiting for the quota");
    let until = Instant::now() + run::QUOTA_WINDOW;
    while Instant::now() < until && !interrupt.is_asked() {
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// A one-line summary of a run.
fn in_short(report: &Report) -> String {
    let step = |step: &StepReport| {
        let p99 = step.publish_latency.filter(|_| step.load == Loop::Open);
        let p99 = p99.map_or_else(String::new, |all| {
            format!(", p99 {} ms", number(all.p99_ms))
        });
        let verdict = if step.sustainability.sustainable {
            ""
        } else {
            ", not sustainable"
        };
        format!(
            "{}: {} MB/s{p99}{verdict}",
            step.rate,
            number(step.acked_mb_per_s)
        )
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
            Self::Local(error) => error.fmt(f),
            Self::Ended(reason) => f.write_str(reason),
            Self::Audit => {
                f.write_str("audit failed: records were lost, duplicated, reordered or changed")
            }
        }
    }
}
