//! The command line: the list of subcommands, and the flags of the small ones.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Parser, Subcommand};
use clap_complete::Shell;

use crate::commands::commits::CommitsArgs;
use crate::commands::rerun::RerunArgs;
use crate::commands::series::VersusArgs;
use crate::commands::sizing::SizeArgs;
use crate::commands::unit_costs::UnitCostsArgs;
use crate::input::quantity::{self, Bytes};
use crate::results::compare::{self, FailOn};
use crate::setup::run_flags::RunArgs;

/// As `corelog` has them.
const EXIT_CODES: &str = "Exit codes:
  0    measured, and nothing is wrong
  1    it could not be measured, or not to the end; no broker answers
  2    wrong arguments, or what was asked for cannot be run
  3    it was measured and is not as it must be: records are lost, a bound of --fail-on is exceeded, unit costs do not add up
  130  a second Ctrl-C ended it at once";

#[derive(Parser)]
#[command(name = "corelog-perf", version, about, max_term_width = 110, after_help = EXIT_CODES)]
pub struct Cli {
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Subcommand)]
pub enum Command {
    /// Put a load on a broker, measure it, and prove that no record was lost
    Run(Box<RunArgs>),
    /// Measure this machine's disk, loopback network and memory, without a broker
    Baseline(BaselineArgs),
    /// Tell how many brokers a load needs, and what decides it
    Size(Box<SizeArgs>),
    /// Measure what a byte, a request and a partition cost a broker, for `size`, and whether a mixed load costs what they add up to
    UnitCosts(UnitCostsArgs),
    /// Measure how many offset commits a second a broker confirms, and what they cost it
    Commits(CommitsArgs),
    /// List the built-in workloads
    Workloads,
    /// Print what a run found, from its directory
    Show(ShowArgs),
    /// Do a run again as its report says
    Rerun(RerunArgs),
    /// Show what differs between runs, and whether it is more than runs differ by themselves
    Compare(CompareArgs),
    /// Put the same loads on two clusters by turns, and compare
    Versus(VersusArgs),
    /// Be a broker that keeps nothing and answers at once: what a client costs against it is not the broker's cost
    NullBroker(NullBrokerArgs),
    /// Put load on a broker for a run on another machine, which names this one with --workers
    Worker(WorkerArgs),
    /// Print the completions of a shell, such as: source <(corelog-perf completions bash)
    Completions {
        #[arg(value_enum)]
        shell: Shell,
    },
}

#[derive(Args)]
pub struct ShowArgs {
    /// The directory that --out named
    pub directory: PathBuf,
}

#[derive(Args)]
pub struct CompareArgs {
    /// A run's directory or report.json; several runs of one side are parted by commas. The others are compared with the first
    #[arg(required = true, num_args = 2..)]
    pub reports: Vec<String>,
    /// Exit with 3 if a metric is worse by more than this, as p99:10%; may be repeated
    #[arg(long, value_name = "METRIC:PERCENT%", value_parser = compare::parse_fail_on)]
    pub fail_on: Vec<FailOn>,
    /// Compare also what does not compare: other hardware, durability or load
    #[arg(long)]
    pub anyway: bool,
    /// Also write the comparison to this file as a page with charts
    #[arg(long)]
    pub html: Option<PathBuf>,
    /// Also write the comparison to this file as JSON
    #[arg(long)]
    pub json: Option<PathBuf>,
}

#[derive(Args)]
pub struct NullBrokerArgs {
    /// Address to listen on; port 0 takes any that is free
    #[arg(long, default_value = "127.0.0.1:9095")]
    pub listen: SocketAddr,
    /// Partitions of a topic that nobody created
    #[arg(long, default_value_t = 16)]
    pub partitions: u32,
}

#[derive(Args)]
pub struct WorkerArgs {
    /// Address to listen on, as 0.0.0.0:9096; whoever reaches it can put load on any address, so only in a network
    /// that is trusted
    #[arg(long)]
    pub listen: SocketAddr,
}

#[derive(Args)]
pub struct BaselineArgs {
    /// Directory on the disk to measure
    #[arg(long, default_value = ".")]
    pub dir: PathBuf,
    /// How long each measurement takes
    #[arg(long, default_value = "1s", value_parser = quantity::duration)]
    pub baseline_seconds: Duration,
    /// Size of the file that is overwritten and read
    #[arg(long, default_value = "512MiB")]
    pub baseline_bytes: Bytes,
    /// Duration of the sustained write to fresh disk space, which stops early at 8 GiB or a quarter of the free space; 0s skips it
    /// [default: 10 times --baseline-seconds]
    #[arg(long, value_name = "TIME", value_parser = quantity::duration)]
    pub baseline_sustained: Option<Duration>,
    /// Also write the figures to this file as JSON
    #[arg(long)]
    pub json: Option<PathBuf>,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_refused_by_clap(arguments: &[&str]) -> bool {
        Cli::try_parse_from(["corelog-perf", "run"].iter().chain(arguments)).is_err()
    }

    #[test]
    fn every_flag_of_a_run_stands_in_a_group_of_its_help() {
        use clap::CommandFactory;
        let command = Cli::command();
        let run = command.find_subcommand("run").expect("there is a run");
        let ungrouped: Vec<_> = run
            .get_arguments()
            .filter(|flag| flag.get_long().is_some_and(|name| name != "help"))
            .filter(|flag| flag.get_help_heading().is_none())
            .map(|flag| flag.get_id().as_str())
            .collect();
        assert!(ungrouped.is_empty(), "{ungrouped:?}");
    }

    #[test]
    fn a_broker_is_named_as_corelog_names_it() {
        for command in ["run", "unit-costs", "commits"] {
            let argv = ["corelog-perf", command, "-b", "a:1"];
            assert!(Cli::try_parse_from(argv).is_ok(), "{command}");
        }
    }

    #[test]
    fn the_command_line_is_consistent() {
        use clap::CommandFactory;
        Cli::command().debug_assert();
    }

    #[test]
    fn values_without_their_unit_or_of_another_kind_are_refused() {
        assert!(is_refused_by_clap(&["--rate", "200"]));
        assert!(is_refused_by_clap(&["--rate", "ramp:9MB/s..1MB/s"]));
        assert!(is_refused_by_clap(&["--hold", "p99:10"]));
        assert!(is_refused_by_clap(&["--duration", "20"]));
        assert!(is_refused_by_clap(&["--acks", "2"]));
        assert!(is_refused_by_clap(&["--message-size", "0"]));
        assert!(is_refused_by_clap(&["--topic-config", "novalue"]));
    }
}
