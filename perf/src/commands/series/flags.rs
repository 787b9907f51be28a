//! The flags of `corelog-perf versus`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

use super::turns::Contender;
use crate::input::quantity;

#[derive(Args)]
pub struct VersusArgs {
    /// The whole command line, for the report
    #[arg(skip)]
    pub argv: Vec<String>,
    /// The cluster that is compared with
    #[arg(long, value_name = "NAME=HOST:PORT")]
    pub a: Contender,
    /// The cluster that is compared
    #[arg(long, value_name = "NAME=HOST:PORT")]
    pub b: Contender,
    /// Cases from this file, instead of one from the command line
    #[arg(long, value_name = "FILE")]
    pub set: Option<PathBuf>,
    /// Only these cases of the set
    #[arg(long, value_delimiter = ',', requires = "set")]
    pub cases: Vec<String>,
    /// Runs of each case on each cluster: A, B, A, B ...
    #[arg(long, default_value_t = 3)]
    pub runs: u32,
    /// Load on each cluster before the first turn, which is in no figure, so that neither is measured cold; 0s leaves it out
    #[arg(long, value_name = "TIME", default_value = "3s", value_parser = quantity::duration)]
    pub warm: Duration,
    /// Run this before each turn with the cluster's name behind it, for instance to stop one broker and start the other
    #[arg(long, value_name = "COMMAND")]
    pub switch: Option<PathBuf>,
    /// Where all reports go: a directory that is new, or empty [default: results/DATE-versus]
    #[arg(long)]
    pub out: Option<PathBuf>,
    /// The workload and the flags of 'corelog-perf run'; with a set, flags that every case gets
    #[arg(last = true)]
    pub run: Vec<String>,
}
