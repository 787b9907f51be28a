//! A case is a named set of `corelog-perf run` or `local` flags that a series runs several times.

use std::time::Duration;

use super::SeriesError;
use crate::commands::local::{self, LocalArgs};
use crate::commands::rerun::{SHORT_BOOTSTRAP, without};
use crate::commands::sweep::{self, Point};
use crate::input::quantity::Rate;
use crate::setup::plan::{LoadPlan, PlanError};
use crate::setup::run_flags::{ArgvError, ClientFileUse, RunArgs};

/// Flags that the series sets itself for each run, so a case (a named set of `run` flags) must not have them.
const OWN_FLAGS: [&str; 7] = [
    sweep::FLAG,
    "--bootstrap",
    "--out",
    "--json",
    "--runs",
    "--broker-pid",
    "--broker-metrics",
];

/// Flags that a warm-up round drops or sets itself.
const NOT_OF_A_WARM_UP: [&str; 18] = [
    "--fail-on",
    "--scale",
    "--bootstrap",
    "--topic",
    "--rate",
    "--hold",
    "--try-duration",
    "--duration",
    "--warmup",
    "--backlog",
    "--backlog-drain-ratio",
    "--rebalance-every",
    "--baseline-seconds",
    "--baseline-write",
    "--write-factor-dir",
    "--read-duration",
    "--audit",
    "--broker-metrics",
];

/// The subcommand that a case's flags belong to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subcommand {
    Run,
    /// Every run starts its own brokers.
    Local,
}

impl Subcommand {
    pub fn name(self) -> &'static str {
        match self {
            Self::Run => "run",
            Self::Local => local::SUBCOMMAND,
        }
    }
}

/// A case as the user wrote it. Its flags may be valid only together with the values of a sweep.
#[derive(Clone, Debug)]
pub struct Draft {
    pub subcommand: Subcommand,
    /// Empty if a sweep's points alone name the cases.
    pub name: String,
    pub what: String,
    /// The arguments after the subcommand.
    pub flags: Vec<String>,
    /// Extra flags for cluster B of `versus`, such as a topic config that cluster A does not have.
    pub flags_of_b: Vec<String>,
    /// The flags of the case file that the command line replaced, with their values.
    pub overridden: Vec<String>,
    /// The name of an earlier case whose warm-up also serves this case.
    pub warmed_by: Option<String>,
}

impl Draft {
    pub fn new(subcommand: Subcommand, name: &str, flags: Vec<String>) -> Self {
        Self {
            subcommand,
            name: name.to_owned(),
            what: String::new(),
            flags,
            flags_of_b: Vec::new(),
            overridden: Vec::new(),
            warmed_by: None,
        }
    }

    /// Removes the flags that `more` also has, and notes them as overridden.
    pub fn drop_overridden(&mut self, more: &[String]) {
        let (kept, overridden) = split_overridden(std::mem::take(&mut self.flags), more);
        self.flags = kept;
        self.overridden.extend(overridden);
    }

    /// A case for several clusters must not name a cluster.
    pub fn check_for_clusters(&self) -> Result<(), SeriesError> {
        let flag_of = |argument: &String| {
            let flag = match argument.split('=').next().unwrap_or_default() {
                short if short.starts_with(SHORT_BOOTSTRAP) => "--bootstrap",
                flag => flag,
            };
            OWN_FLAGS.into_iter().find(|own| *own == flag)
        };
        match self.flags.iter().chain(&self.flags_of_b).find_map(flag_of) {
            Some(flag) => Err(SeriesError::OwnFlag {
                case: self.name.clone(),
                flag,
            }),
            None => Ok(()),
        }
    }
}

/// A case whose flags have been validated.
#[derive(Clone, Debug)]
pub struct Case {
    name: String,
    /// Its flags include those of `point`.
    draft: Draft,
    point: Point,
}

impl Case {
    pub fn new(name: String, mut draft: Draft, point: Point) -> Result<Self, SeriesError> {
        if !is_directory_name(&name) {
            return Err(SeriesError::Name { name });
        }
        draft.drop_overridden(&point.replaced_flags());
        draft.flags.extend(point.words());
        let case = Self { name, draft, point };
        case.check()?;
        if !case.draft.flags_of_b.is_empty() {
            case.of_b().check()?;
        }
        Ok(case)
    }

    fn check(&self) -> Result<(), SeriesError> {
        let case = self.name.clone();
        match self.subcommand() {
            Subcommand::Run => {
                let plan = self.arguments(&[])?.plan();
                plan.map(drop)
                    .map_err(|source| SeriesError::Plan { case, source })
            }
            Subcommand::Local => {
                let checked = self.local_arguments(&[])?.check();
                checked.map_err(|source| SeriesError::Local {
                    case,
                    source: Box::new(source),
                })
            }
        }
    }

    /// Returns this case with cluster B's extra flags appended.
    pub fn of_b(&self) -> Self {
        let mut case = self.clone();
        case.draft.flags.append(&mut case.draft.flags_of_b);
        case
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// The name without the values of a sweep.
    pub fn workload(&self) -> &str {
        &self.draft.name
    }

    pub fn point(&self) -> &Point {
        &self.point
    }

    pub fn subcommand(&self) -> Subcommand {
        self.draft.subcommand
    }

    pub fn what(&self) -> &str {
        &self.draft.what
    }

    pub fn flags(&self) -> &[String] {
        &self.draft.flags
    }

    pub fn overridden(&self) -> &[String] {
        &self.draft.overridden
    }

    pub fn is_warmed_by(&self, earlier: &Self) -> bool {
        self.draft.warmed_by.as_ref() == Some(&earlier.draft.name) && self.point == earlier.point
    }

    pub fn plan(&self) -> Result<LoadPlan, PlanError> {
        self.known_arguments(&[]).plan()
    }

    /// Builds the arguments of one warm-up round: the case's load on `topic`, without machine benchmarks, read benchmarks or the data-loss audit.
    /// `duration` is the measured part of the round.
    pub fn warm_up_round(
        &self,
        bootstrap: &str,
        topic: &str,
        duration: Duration,
    ) -> Result<RunArgs, PlanError> {
        let rate = match warm_up_rate(&self.plan()?) {
            Rate::Bytes(per_s) => format!("{per_s}B/s"),
            Rate::Records(per_s) => format!("{per_s}msg/s"),
            Rate::Max | Rate::PercentOfMax(_) => "max".to_owned(),
        };
        let duration_ms = duration.as_millis().max(1);
        let mut round = self.clone();
        round.draft.flags = without(round.draft.flags, &NOT_OF_A_WARM_UP);
        let mut arguments = round.known_arguments(&[
            format!("--bootstrap={bootstrap}"),
            format!("--topic={topic}"),
            format!("--rate={rate}"),
            format!("--warmup={}ms", duration_ms / 4),
            format!("--duration={duration_ms}ms"),
            "--baseline-seconds=0s".to_owned(),
            "--read-duration=0s".to_owned(),
            "--audit=off".to_owned(),
        ]);
        // Skip the workload file's consumer backlog, or the round would last until that backlog is built and drained.
        arguments.skip_backlog = true;
        arguments.keep_topic = false;
        arguments.saturate = false;
        // The topic is new, and reading it between rounds would disturb the warm-up.
        arguments.allow_data_loss = true;
        Ok(arguments)
    }

    /// Parses the case's validated flags plus `more`, which must be valid with any case.
    pub fn known_arguments(&self, more: &[String]) -> RunArgs {
        self.arguments(more)
            .expect("the flags are known to be good")
    }

    /// Parses the case's flags, followed by `more`.
    pub fn arguments(&self, more: &[String]) -> Result<RunArgs, SeriesError> {
        if self.subcommand() == Subcommand::Local {
            return Ok(self.local_arguments(more)?.run);
        }
        let mut run = RunArgs::from_argv(self.argv(more)).map_err(|error| self.refused(error))?;
        run.embedding.client_file_use = ClientFileUse::Everything;
        Ok(run)
    }

    /// Like `arguments`, with the flags for the brokers of `local`.
    pub fn local_arguments(&self, more: &[String]) -> Result<LocalArgs, SeriesError> {
        LocalArgs::from_argv(self.argv(more)).map_err(|error| self.refused(error.into()))
    }

    fn argv(&self, more: &[String]) -> Vec<String> {
        let start = ["corelog-perf", self.subcommand().name()].map(str::to_owned);
        [&start, self.flags(), more].concat()
    }

    fn refused(&self, source: ArgvError) -> SeriesError {
        let case = self.name.clone();
        SeriesError::Arguments { case, source }
    }
}

/// The rate of a case's warm-up: `max` for a search or if any step uses it, or else the last rate.
pub fn warm_up_rate(plan: &LoadPlan) -> Rate {
    let rates = plan.offer.rates();
    match rates.last() {
        Some(last) if !rates.contains(&Rate::Max) => *last,
        _ => Rate::Max,
    }
}

pub fn is_directory_name(name: &str) -> bool {
    let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    name.starts_with(|c: char| c.is_ascii_alphanumeric()) && name.chars().all(plain)
}

/// Whether `words` contains `flag`. Only the flag names are compared, not any value after `=`.
pub fn has_flag(words: &[String], flag: &str) -> bool {
    words
        .iter()
        .any(|word| word.split('=').next() == flag.split('=').next())
}

/// Splits a case's command-line `words` in two: those to keep, and the flags (with their values) that `more` overrides.
fn split_overridden(words: Vec<String>, more: &[String]) -> (Vec<String>, Vec<String>) {
    let mut awaits_value = false;
    words.into_iter().partition(|word| {
        if !word.starts_with("--") {
            return !std::mem::take(&mut awaits_value);
        }
        let is_overridden = has_flag(more, word);
        awaits_value = is_overridden && !word.contains('=');
        !is_overridden
    })
}
