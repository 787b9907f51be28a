//! The command line: the list of subcommands, and the flags of the simple subcommands.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Parser, Subcommand};
use clap_complete::Shell;
use corelog_report::analysis::compare::comparison::{Regression, parse_fail_on};

use crate::commands::capture::CaptureArgs;
use crate::commands::commits::CommitsArgs;
use crate::commands::local::LocalArgs;
use crate::commands::reproduce::ReproduceArgs;
use crate::commands::rerun::RerunArgs;
use crate::commands::series::VersusArgs;
use crate::commands::sizing::SizeArgs;
use crate::commands::unit_costs::UnitCostsArgs;
use crate::commands::worker::WorkerArgs;
use crate::input::quantity::{self, Bytes};
use crate::setup::run_flags::RunArgs;

/// The help text that lists the exit codes. They are the same as those of `corelog`.
const EXIT_CODES: &str = "Exit codes:
  0    success
  1    the measurement failed or did not finish, or no broker is reachable
  2    invalid arguments or input files
  3    a check failed: the audit, a --fail-on limit, the check of the unit costs, or a check of reproduce
  130  aborted by a second Ctrl-C";

#[derive(Parser)]
#[command(name = "corelog-perf", version = env!("CORELOG_BUILD_VERSION"), about, max_term_width = 110, after_help = EXIT_CODES)]
#[command(mut_subcommands = crate::help::with_examples)]
pub struct Cli {
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Subcommand)]
pub enum Command {
    /// Run a workload against a cluster, measure it, and check that no record was lost
    Run(Box<RunArgs>),
    /// Start temporary brokers on this machine, run a workload, size the reference estimate from the report, and clean up
    Local(Box<LocalArgs>),
    /// Measure this machine's disk, loopback network and memory, without a broker
    Baseline(BaselineArgs),
    /// Read the workload of a running Kafka or Corelog cluster, to size it or to replay it
    Capture(CaptureArgs),
    /// Calculate how many brokers a load needs and which resource limits it
    Size(Box<SizeArgs>),
    /// Measure a broker's CPU cost per byte, request and partition, as input for `size`
    UnitCosts(UnitCostsArgs),
    /// Run the reference estimate of 1 GB/s on an existing cluster, and compare each broker's load with a prediction
    Reproduce(Box<ReproduceArgs>),
    /// Measure the rate, latency and CPU cost of offset commits
    Commits(CommitsArgs),
    /// List the built-in workloads
    Workloads,
    /// Print the text report of an earlier run
    Show(ShowArgs),
    /// Repeat a run with the command line stored in its report
    Rerun(RerunArgs),
    /// Compare reports, and show whether the differences exceed the spread between runs
    Compare(CompareArgs),
    /// Run the same workloads against two clusters in alternating runs, and compare them
    Versus(VersusArgs),
    /// Run a broker that acknowledges and discards all records, to measure a client alone
    NullBroker(NullBrokerArgs),
    /// Generate load for a `run --workers` on another machine
    Worker(WorkerArgs),
    /// Print shell completions, for use as in: source <(corelog-perf completions bash)
    Completions {
        #[arg(value_enum)]
        shell: Shell,
    },
    /// Write a man page for each subcommand
    ManPages {
        /// Directory for the pages; it is created if needed
        #[arg(value_name = "DIR")]
        directory: PathBuf,
    },
    /// Write the text and the page of a report of `scripts/reproduce --one-broker`, for that script
    #[command(hide = true)]
    RenderOneBroker {
        /// Directory of the report
        directory: PathBuf,
    },
}

#[derive(Args)]
pub struct ShowArgs {
    /// Directory or JSON file of the report
    pub directory: PathBuf,
}

#[derive(Args)]
pub struct CompareArgs {
    /// Report directories or report.json files, one argument per side; separate several runs of one side with commas. Each side is
    /// compared with the first. A versus report alone gives both sides
    #[arg(required = true)]
    pub reports: Vec<String>,
    /// The case to take from reports of versus and reproduce [default: the first case of the first such report]
    #[arg(long, value_name = "NAME")]
    pub case: Option<String>,
    /// The cluster to take from each of several versus reports [default: cluster B]
    #[arg(long, value_name = "NAME")]
    pub side: Option<String>,
    /// Exit with code 3 if a metric is worse by more than this, such as p99:10%; may be repeated
    #[arg(long, value_name = "METRIC:PERCENT%", value_parser = parse_fail_on)]
    pub fail_on: Vec<Regression>,
    /// Compare the runs even if their hardware, durability or workload differ
    #[arg(long)]
    pub anyway: bool,
    /// Also write the comparison to this file as HTML with charts
    #[arg(long)]
    pub html: Option<PathBuf>,
    /// Also write the comparison to this file as JSON
    #[arg(long)]
    pub json: Option<PathBuf>,
}

#[derive(Args)]
pub struct NullBrokerArgs {
    /// Address to listen on; port 0 picks a free port
    #[arg(long, default_value = "127.0.0.1:9095")]
    pub listen: SocketAddr,
    /// Partition count of automatically created topics
    #[arg(long, default_value_t = 16)]
    pub partitions: u32,
}

#[derive(Args)]
pub struct BaselineArgs {
    /// Directory on the disk to measure
    #[arg(long, default_value = ".")]
    pub dir: PathBuf,
    /// Duration of each measurement
    #[arg(long, default_value = "1s", value_parser = quantity::duration)]
    pub baseline_seconds: Duration,
    /// Size of the file that is overwritten and read
    #[arg(long, default_value = "512MiB")]
    pub baseline_bytes: Bytes,
    /// Duration of the sustained write to fresh disk space, which stops early at 8 GiB or a quarter of the free space; 0s skips it
    /// [default: 10 times --baseline-seconds]
    #[arg(long, value_name = "TIME", value_parser = quantity::duration)]
    pub baseline_sustained: Option<Duration>,
    /// Also write the results to this file as JSON
    #[arg(long)]
    pub json: Option<PathBuf>,
}

#[cfg(test)]
#[path = "../../tests/support/command_reference.rs"]
mod command_reference;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_reference_matches_the_definitions() {
        let security = command_reference::SharedFlags::of::<
            corelog_client::security::SecurityArguments,
        >("TLS and SASL flags", Some("TLS and SASL"));
        let program = <Cli as clap::CommandFactory>::command();
        command_reference::check("../docs/command-reference.md", program, &[security]);
    }

    fn is_refused_by_clap(arguments: &[&str]) -> bool {
        Cli::try_parse_from(["corelog-perf", "run"].iter().chain(arguments)).is_err()
    }

    #[test]
    fn every_run_flag_has_a_help_heading() {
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
