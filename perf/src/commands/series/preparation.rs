//! Builds a series from its command line, and checks all that can be checked before the first run.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Command};
use corelog_report::analysis::compare::side::LaggedLatencies;
use corelog_report::write::{check_free, default_directory};

use super::case::{Case, Draft, Subcommand};
use super::points::{cases_of, refusal_by};
use super::set_file::read_set;
use super::turns::{Contender, Series};
use super::warm_up::WarmUpLimits;
use super::{SeriesError, VersusArgs};
use crate::commands::local::LocalArgs;
use crate::commands::rerun::without;
use crate::commands::run::RunError;
use crate::commands::sweep::{self, Sweep, SweepError};
use crate::kafka::client::cluster::Cluster;
use crate::kafka::client::connection::{SecurityScope, security};
use crate::probe::broker_metrics::MetricsError;
use crate::setup::run_flags::RunArgs;

/// The highest accepted `--runs`, to catch a typo.
const RUNS_MAX: u32 = 1_000;

/// Why the series cannot start.
#[derive(Debug, thiserror::Error)]
pub enum NotReady {
    #[error("{0}")]
    Switch(String),
    #[error(transparent)]
    Run(#[from] RunError),
    #[error(transparent)]
    Sweep(#[from] SweepError),
    #[error(transparent)]
    Metrics(#[from] MetricsError),
}

impl NotReady {
    /// Whether this is a usage error, caused by the command-line arguments.
    pub fn is_usage(&self) -> bool {
        match self {
            Self::Switch(_) | Self::Metrics(_) => false,
            Self::Run(error) => error.is_usage(),
            Self::Sweep(_) => true,
        }
    }
}

fn flags_of(subcommand: Subcommand) -> Command {
    let command = Command::new(subcommand.name());
    match subcommand {
        Subcommand::Run => RunArgs::augment_args(command),
        Subcommand::Local => LocalArgs::augment_args(command),
    }
}

/// Removes each `--sweep` from the arguments after the `--` of `versus`, and returns their values.
fn take_sweeps(words: &mut Vec<String>) -> Result<Vec<(String, String)>, SeriesError> {
    let others = without(words.clone(), &[sweep::FLAG]);
    if others.len() == words.len() {
        return Ok(Vec::new());
    }
    let start = ["corelog-perf", "run"].map(str::to_owned);
    let argv = [&start[..], &std::mem::replace(words, others)].concat();
    let run = RunArgs::from_argv(argv).map_err(|source| SeriesError::Arguments {
        case: "versus".to_owned(),
        source,
    })?;
    Ok(run.sweep)
}

impl Series {
    /// Builds the series for `--runs N` or `--sweep` on one cluster.
    pub fn of_runs(subcommand: Subcommand, arguments: &RunArgs) -> Result<Self, SeriesError> {
        // Skip the program name and the subcommand.
        let flags = arguments.argv.iter().skip(2).cloned().collect();
        let mut flags = without(flags, &["--runs", "--out", sweep::FLAG]);
        // `local` keeps these flags, so that it refuses them.
        if subcommand == Subcommand::Run {
            flags = without(flags, &["--json", "--bootstrap"]);
        }
        let sweep = Sweep::parse(&arguments.sweep, &flags_of(subcommand), &flags)?;
        let workload = Path::new(&arguments.workload).file_stem();
        let workload = workload.unwrap_or_default().to_string_lossy();
        // A sweep has few runs of each point, so an excluded latency would leave a gap.
        let (name, directory, lagged_latencies) = if sweep.is_empty() {
            (&*workload, workload.to_string(), LaggedLatencies::Exclude)
        } else {
            ("", format!("{workload}-sweep"), LaggedLatencies::Keep)
        };
        let series = Self {
            argv: arguments.argv.clone(),
            cases: cases_of(&[Draft::new(subcommand, name, flags)], &sweep)?,
            contenders: vec![Contender {
                name: "run".to_owned(),
                bootstrap: arguments.bootstrap.clone(),
                metrics: Vec::new(),
            }],
            runs: arguments.runs,
            switch: None,
            warm_up: None,
            warm_first_a: Duration::ZERO,
            lagged_latencies,
            notes: Vec::new(),
            sweep,
            json: arguments.json.clone(),
            directory: (arguments.out.clone()).unwrap_or_else(|| default_directory(&directory)),
        };
        series.checked()
    }

    pub fn versus(mut arguments: VersusArgs) -> Result<Self, SeriesError> {
        let config_flag = |path: &PathBuf| format!("--command-config={}", path.display());
        let mut flags = arguments.run;
        arguments.sweep.extend(take_sweeps(&mut flags)?);
        flags.extend(arguments.command_config.iter().map(config_flag));
        let sweep = Sweep::parse(&arguments.sweep, &flags_of(Subcommand::Run), &flags)?;
        let mut drafts = match &arguments.set {
            Some(set) => read_set(set, &arguments.cases, &flags, &arguments.defaults)?,
            None => {
                let mut draft = Draft::new(Subcommand::Run, "versus", flags);
                draft.check_for_clusters()?;
                if !sweep.is_empty() {
                    draft.name.clear();
                }
                vec![draft]
            }
        };
        for draft in &mut drafts {
            let of_b = arguments.b_command_config.iter().map(config_flag);
            draft.flags_of_b.extend(of_b);
        }
        let series = Self {
            argv: arguments.argv,
            cases: cases_of(&drafts, &sweep)?,
            contenders: vec![
                Contender {
                    metrics: arguments.a_metrics,
                    ..arguments.a
                },
                Contender {
                    metrics: arguments.b_metrics,
                    ..arguments.b
                },
            ],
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
            sweep,
            json: None,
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
        if let Some(path) = &self.json {
            let parent = path.parent().filter(|parent| *parent != Path::new(""));
            let is_missing = |parent: &Path| !parent.is_dir() && parent != self.directory;
            if path.is_dir() || parent.is_some_and(is_missing) {
                return Err(SeriesError::Json { path: path.clone() });
            }
        }
        match &self.contenders[..] {
            [one, other] if one.name == other.name => Err(SeriesError::SameContender {
                name: one.name.clone(),
            }),
            _ => Ok(self),
        }
    }

    /// Checks that every cluster answers and accepts the topics of every point, so that a wrong
    /// address or value fails before anything is measured.
    pub fn make_ready(&self) -> Result<(), NotReady> {
        let of_b = Vec::from_iter(self.cases.iter().map(Case::of_b));
        for (contender, cases) in self.contenders.iter().zip([&self.cases, &of_b]) {
            let is_existing = |case: &&Case| case.subcommand() == Subcommand::Run;
            let Some(first) = cases.first().filter(is_existing) else {
                continue;
            };
            let _security = SecurityScope::enter(first.plan().map_err(RunError::from)?.security);
            self.switch_to(contender)
                .map_err(|failure| NotReady::Switch(failure.to_string()))?;
            let cluster =
                Cluster::connect(&contender.bootstrap_for(first)?).map_err(RunError::from)?;
            for url in &contender.metrics {
                url.scrape(&security())?;
            }
            for case in cases {
                if let Some(refusal) = refusal_by(&cluster, case, &self.sweep)? {
                    return Err(refusal.into());
                }
            }
        }
        Ok(())
    }
}
