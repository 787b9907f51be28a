//! The flags of `corelog-perf local`: those of `run`, and a few for the brokers.

use std::path::PathBuf;

use clap::{Arg, Args, Parser, value_parser};
use corelog_report::write::check_free;

use super::error::LocalError;
use crate::commands::run::RunError;
use crate::setup::run_flags::{RunArgs, name_and_value};
use crate::setup::workload;

pub const SUBCOMMAND: &str = "local";

const BROKERS: &str = "Temporary brokers";

/// The configs that `--set` rejects, because they could make a broker keep data outside the temporary directory, use an address other
/// than loopback, or join another cluster.
const RESERVED_CONFIGS: [&str; 14] = [
    "admin.listener",
    "advertised.listeners",
    "advertised.peer.listener",
    "broker.id",
    "controller.listener.names",
    "controller.quorum.bootstrap.servers",
    "controller.quorum.voters",
    "listeners",
    "log.dir",
    "log.dirs",
    "metadata.log.dir",
    "node.id",
    "peer.listener",
    "process.roles",
];

#[derive(Args)]
#[command(mut_args = adapt_run_flag)]
pub struct LocalArgs {
    /// Number of brokers. Several brokers share this machine's cores, memory and disk
    #[arg(help_heading = BROKERS, long, default_value_t = 1, value_name = "COUNT", value_parser = value_parser!(u16).range(1..=5))]
    pub brokers: u16,
    /// Directory on the disk to measure; the brokers' data is in a temporary subdirectory. Repeat the flag or separate directories
    /// by commas for several disks: each broker then has a log directory in each
    #[arg(help_heading = BROKERS, long, default_value = ".", value_delimiter = ',')]
    pub dir: Vec<PathBuf>,
    /// Config of all brokers, such as log.flush.interval.messages=1; may be repeated
    #[arg(help_heading = BROKERS, long, value_name = "NAME=VALUE", value_parser = name_and_value)]
    pub set: Vec<(String, String)>,
    /// The corelog program [default: next to corelog-perf, or else on PATH]
    #[arg(help_heading = BROKERS, long, value_name = "FILE")]
    pub binary: Option<PathBuf>,
    /// Be the supervisor of the brokers; `local` starts itself with this flag
    #[arg(long, hide = true)]
    pub supervisor: bool,
    #[command(flatten)]
    pub run: RunArgs,
}

/// Adapts a flag that `local` inherits from `run` for `--help`: hides the flag if `local` rejects it, or changes its text if `local` differs.
fn adapt_run_flag(flag: Arg) -> Arg {
    match flag.get_id().as_str() {
        "bootstrap" | "broker_pid" | "broker_metrics" | "workers" | "json" | "saturate" => flag.hide(true),
        "runs" => flag.help("Runs for each point of a --sweep. Every run has new brokers"),
        "command_config" => flag.env(None).help("Kafka client properties file with producer and consumer properties, such as linger.ms"),
        "tls_ca" | "tls_cert" | "tls_key" => flag.hide(true).env(None),
        id if id.starts_with("sasl_") => flag.hide(true),
        "tls" => flag.help("Use TLS for the load and between the brokers, with a generated certificate"),
        "replication" => flag.help(
            "Replication factor of the created topics [default: from the driver, or the number of brokers up to 3]",
        ),
        "acks" => flag.help("The producers' acks config [default: from the driver, or all with several brokers, or 1]"),
        "out" => flag.help(
            "Write the report and the estimate to this directory, which must be new or empty [default: results/DATE-WORKLOAD]",
        ),
        _ => flag,
    }
}

/// Parses `corelog-perf local ...` without depending on the other subcommands.
#[derive(Parser)]
#[command(name = "corelog-perf")]
enum LocalCommand {
    Local(Box<LocalArgs>),
}

impl LocalArgs {
    /// Parses a whole `corelog-perf local ...` command line, and applies the defaults.
    pub fn from_argv(argv: Vec<String>) -> Result<Self, clap::Error> {
        let LocalCommand::Local(mut arguments) = LocalCommand::try_parse_from(&argv)?;
        arguments.run.argv = argv;
        arguments.apply_defaults();
        Ok(*arguments)
    }

    /// Enables replication for several brokers, unless flags or a driver file set the replication factor.
    pub(super) fn apply_defaults(&mut self) {
        self.run.saturate = true;
        let has_classes =
            workload::find(&self.run.workload).is_ok_and(|load| !load.classes.is_empty());
        if self.brokers > 1 && self.run.driver.is_none() && !has_classes {
            self.run.replication.get_or_insert(self.brokers.min(3));
            self.run.embedding.is_replicated = true;
        }
    }

    /// Refuses an invalid command line before any broker starts.
    pub fn check(&self) -> Result<(), LocalError> {
        let run = &self.run;
        let only_for_run = [
            ("bootstrap", run.bootstrap.is_some()),
            ("broker-pid", !run.broker_pid.is_empty()),
            ("broker-metrics", !run.broker_metrics.is_empty()),
            ("workers", !run.workers.is_empty()),
            ("json", run.json.is_some()),
        ];
        if let Some((flag, _)) = only_for_run.into_iter().find(|(_, is_set)| *is_set) {
            return Err(LocalError::OnlyForRun(flag));
        }
        if run.runs != 1 {
            return Err(LocalError::RunsWithoutSweep);
        }
        if let Some(missing) = self.dir.iter().find(|parent| !parent.is_dir()) {
            return Err(LocalError::NoDirectory(missing.clone()));
        }
        let is_allowed = |word: &String| word == "--tls" || word.starts_with("--command-config=");
        if !run.security.words().iter().all(is_allowed) {
            return Err(LocalError::OnlyTls);
        }
        let mut names = self.set.iter().map(|(name, _)| name.trim());
        if let Some(name) = names.find(|name| RESERVED_CONFIGS.contains(name)) {
            return Err(LocalError::ReservedConfig(name.to_owned()));
        }
        let plan = run.plan().map_err(RunError::from)?;
        let (protocol, replication) = (plan.security.protocol(), plan.replication);
        if protocol.uses_sasl() || protocol.uses_tls() != run.security.tls {
            return Err(LocalError::OnlyTls);
        }
        if replication > self.brokers && (plan.classes.is_empty() || run.replication.is_some()) {
            return Err(LocalError::TooFewBrokers {
                replication,
                brokers: self.brokers,
            });
        }
        if let Some(directory) = &run.out {
            check_free(directory).map_err(RunError::from)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::load::producer::frame::Acks;

    fn parse(flags: &str) -> LocalArgs {
        let words = ["corelog-perf", SUBCOMMAND].into_iter();
        let words = words.chain(flags.split_whitespace());
        LocalArgs::from_argv(words.map(str::to_owned).collect()).expect(flags)
    }

    #[test]
    fn several_brokers_are_measured_with_replication_unless_flags_say_otherwise() {
        for (flags, replication, acks) in [
            ("", 1, Acks::Leader),
            ("--brokers 3", 3, Acks::All),
            ("--brokers 5", 3, Acks::All),
            (
                "--brokers 3 --replication-factor 1 --acks 1",
                1,
                Acks::Leader,
            ),
            ("--brokers 3 --command-property acks=1", 3, Acks::Leader),
        ] {
            let plan = parse(flags).run.plan().unwrap();
            assert_eq!(
                (plan.replication, plan.acks),
                (replication, acks),
                "{flags}"
            );
        }
        let run = parse("--brokers 3 --driver kafka.yaml").run;
        assert!(run.replication.is_none() && !run.embedding.is_replicated);
    }

    #[test]
    fn several_directories_are_repeated_or_separated_by_commas() {
        assert_eq!(parse("").dir, [PathBuf::from(".")]);
        assert_eq!(
            parse("--dir a,b --dir c").dir,
            ["a", "b", "c"].map(PathBuf::from)
        );
    }

    #[test]
    fn flags_that_do_not_fit_temporary_brokers_are_usage_errors() {
        assert!(parse("--set num.partitions=3").check().is_ok());
        for flags in [
            "--bootstrap 127.0.0.1:1",
            "--broker-pid 1",
            "--runs 2",
            "--sasl-username alice",
            "--json report.json",
            "--set log.dirs=elsewhere",
            "--set metadata.log.dir=elsewhere",
            "--replication-factor 2",
            "no-such-workload",
        ] {
            assert!(
                parse(flags).check().is_err_and(|error| error.is_usage()),
                "{flags}"
            );
        }
    }
}
