//! The errors that prevent a series from starting.

use std::path::PathBuf;

use corelog_report::write::OccupiedError;

use crate::commands::local::LocalError;
use crate::commands::sweep::SweepError;
use crate::setup::plan::PlanError;
use crate::setup::run_flags::ArgvError;

#[derive(Debug, thiserror::Error)]
pub enum SeriesError {
    #[error("{path}: {source}", path = path.display())]
    Read {
        path: PathBuf,
        source: std::io::Error,
    },
    #[error("{path}: not a valid set of cases: {source}", path = path.display())]
    Set {
        path: PathBuf,
        source: crate::input::yaml::YamlError,
    },
    #[error("{path}: the file has no cases", path = path.display())]
    NoCases { path: PathBuf },
    #[error("case '{name}' is defined twice")]
    SameName { name: String },
    #[error("unknown case '{name}'; the set has: {known}")]
    UnknownCase { name: String, known: String },
    #[error(
        "'{name}' cannot name a directory: use letters, digits, '.', '_' and '-', and start with a letter or digit"
    )]
    Name { name: String },
    #[error("case '{case}': unclosed quote: {run}")]
    Quotes { case: String, run: String },
    #[error("case '{case}': {source}")]
    Arguments { case: String, source: ArgvError },
    #[error("case '{case}': {source}")]
    Plan { case: String, source: PlanError },
    #[error("case '{case}': {source}")]
    Local {
        case: String,
        source: Box<LocalError>,
    },
    #[error(transparent)]
    Sweep(#[from] SweepError),
    #[error(
    "case '{case}' must not set {flag}: versus sets it for each run{}",
    if *flag == "--broker-metrics" { ", from --a-metrics and --b-metrics" } else { "" }
)]
    OwnFlag { case: String, flag: &'static str },
    #[error(transparent)]
    Occupied(#[from] OccupiedError),
    #[error("--json {}: name a file in an existing directory", path.display())]
    Json { path: PathBuf },
    #[error("both clusters are named '{name}'")]
    SameContender { name: String },
    #[error("--runs must be from 1 to {max}, not {got}")]
    Runs { got: u32, max: u32 },
}

impl SeriesError {
    /// The message without the name of the case, and without the usage text that clap appends.
    pub(super) fn reason(&self) -> String {
        match self {
            Self::Arguments { source, .. } => {
                let text = source.to_string();
                let first = text.split("\n\n").next().unwrap_or_default();
                Vec::from_iter(first.trim_start_matches("error:").split_whitespace()).join(" ")
            }
            Self::Plan { source, .. } => source.to_string(),
            Self::Local { source, .. } => source.to_string(),
            other => other.to_string(),
        }
    }
}
