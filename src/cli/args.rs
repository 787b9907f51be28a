//! The top-level command line: subcommands, broker flags and the list of exit codes.

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand, ValueEnum};
use clap_complete::Shell;

use super::acl::AclCommand;
use super::cluster::ClusterCommand;
use super::config::ConfigArguments;
use super::consume::ConsumeArguments;
use super::group::GroupCommand;
use super::help;
use super::migrate::MigrateCommand;
use super::mirror::MirrorCommand;
use super::produce::ProduceArguments;
use super::quota::QuotaCommand;
use super::reassign::partitions::PartitionCommand;
use super::schema::SchemaCommand;
use super::topic::TopicCommand;
use super::transaction::TransactionCommand;
use super::user::UserCommand;

/// The list of exit codes at the end of `--help`.
const EXIT_CODES: &str = "Exit codes:
  0    success; for a broker, a clean shutdown with everything flushed
  1    failure: the broker could not start or hit an error, or the cluster rejected the request or is unreachable
  2    invalid arguments, or an unknown or invalid config
  3    a check failed: preflight reported FAIL, log verify found damage, migrate check found something that Corelog refuses, cluster health, a mirror command or transaction list --hanging found a problem, a schema is invalid or incompatible, or consume --decode met a record that it cannot decode
  128+N  a second signal N ended the process immediately (SIGINT: 130, SIGTERM: 143)
  134  the process panicked (SIGABRT); this is a bug, and has the same effect on the data as kill -9

Logs go to stderr. RUST_LOG sets the level, for example RUST_LOG=debug or RUST_LOG=corelog::storage=debug,info.";

/// Corelog, a message broker that speaks the Kafka protocol.
#[derive(Debug, Parser)]
#[command(name = "corelog", version = env!("CORELOG_BUILD_VERSION"), after_help = EXIT_CODES)]
#[command(after_long_help = format!("{}\n\n{EXIT_CODES}", help::COMMON))]
pub(super) struct Arguments {
    #[command(subcommand)]
    pub(super) command: Command,
}

#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Run a broker until SIGTERM or SIGINT; a second signal exits immediately.
    Broker(BrokerArguments),
    /// Check whether a broker can run on this machine and use its remote store, and suggest fixes.
    Preflight {
        #[command(flatten)]
        configs: StaticConfigArguments,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Dump or verify log files, or declare a disk replaced.
    #[command(after_long_help = help::LOG)]
    Log {
        #[command(subcommand)]
        command: LogCommand,
    },
    /// Check, describe and rebalance the cluster, list and drain disks, drain and remove brokers, elect partition leaders, and change the voters.
    Cluster {
        #[command(subcommand)]
        command: ClusterCommand,
    },
    /// Create, list, describe, alter and delete topics, and delete their oldest records.
    Topic {
        #[command(subcommand)]
        command: TopicCommand,
    },
    /// Move partitions to other brokers or disks, and list or cancel moves.
    #[command(after_long_help = help::PARTITION)]
    Partition {
        #[command(subcommand)]
        command: PartitionCommand,
    },
    /// List, describe and delete consumer groups, and reset or delete their offsets.
    Group {
        #[command(subcommand)]
        command: GroupCommand,
    },
    /// Add, list and remove ACLs.
    #[command(after_long_help = help::ACL)]
    Acl {
        #[command(subcommand)]
        command: AclCommand,
    },
    /// List, describe and abort transactions.
    #[command(after_long_help = help::TRANSACTION)]
    Transaction {
        #[command(subcommand)]
        command: TransactionCommand,
    },
    /// List all configs, or show and change the configs of a topic or broker.
    Config(ConfigArguments),
    /// Create, alter, delete and list SCRAM users.
    #[command(after_long_help = help::USER)]
    User {
        #[command(subcommand)]
        command: UserCommand,
    },
    /// Set, delete and list client quotas.
    Quota {
        #[command(subcommand)]
        command: QuotaCommand,
    },
    /// List, show, register, check and delete schemas in a schema registry.
    #[command(after_long_help = help::SCHEMA)]
    Schema {
        #[command(subcommand)]
        command: SchemaCommand,
    },
    /// Produce one record per line of stdin or a file.
    #[command(after_long_help = help::PRODUCE)]
    Produce(ProduceArguments),
    /// Consume and print records, alone or as a member of a consumer group.
    #[command(after_long_help = help::CONSUME)]
    Consume(ConsumeArguments),
    /// Copy topics and groups from Kafka or Corelog with the same offsets, switch over, or go back.
    #[command(after_long_help = help::MIRROR)]
    Mirror {
        #[command(subcommand)]
        command: MirrorCommand,
    },
    /// Check a Kafka cluster before a move to Corelog, and copy what mirroring leaves behind.
    Migrate {
        #[command(subcommand)]
        command: MigrateCommand,
    },
    /// Print a shell completion script, for example: source <(corelog completions bash)
    Completions {
        #[arg(value_enum)]
        shell: Shell,
    },
    /// Write a man page for each subcommand, for example: corelog man-pages ~/.local/share/man/man1
    ManPages {
        /// The directory for the pages; it is created if needed.
        #[arg(value_name = "DIR")]
        directory: PathBuf,
    },
    /// Parse schemas for the broker that started this process.
    #[command(name = corelog_schema::WORKER_COMMAND, hide = true)]
    SchemaWorker,
}

#[derive(Debug, Subcommand)]
pub(super) enum LogCommand {
    /// Print the batches of a segment, a partition or all partitions, or the entries of an index.
    ///
    /// Batches that are only in the journal are shown and marked.
    Dump {
        /// A .log, .index or .timeindex file, a partition's directory, or a log directory; may be several.
        #[arg(value_name = "DIR|FILE", required = true)]
        paths: Vec<PathBuf>,
        /// Print JSON, one document per line.
        #[arg(long)]
        json: bool,
        /// Also print each record's key, value and headers.
        #[arg(long)]
        records: bool,
    },
    /// Check every CRC, the order of offsets and leader epochs, both indexes, the state files and the journal.
    ///
    /// After a power loss, this may report writes that were not synced. The broker repairs such a log at its next start.
    Verify {
        /// A segment file, a partition's directory, or a log directory; may be several.
        #[arg(value_name = "DIR|FILE", required = true)]
        paths: Vec<PathBuf>,
        /// Print JSON.
        #[arg(long)]
        json: bool,
        /// Also check each record, decompressing batches as needed.
        #[arg(long)]
        records: bool,
    },
    /// Declare that an empty directory replaces a lost disk of a broker with several directories.
    ///
    /// At its next start, the broker creates the lost replicas again. Partitions without another replica lose their local records. The
    /// declaration holds only for that start.
    ReplaceDir {
        /// The empty directory on the new disk. The broker's user must be able to write to it.
        #[arg(value_name = "DIR")]
        directory: PathBuf,
        /// Give up no records: a partition without another replica stays offline until `corelog cluster elect --unclean`.
        #[arg(long)]
        keep_offline: bool,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
}

#[derive(Args, Debug)]
pub(super) struct StaticConfigArguments {
    /// A properties file with broker configs, such as Kafka's server.properties.
    #[arg(long, value_name = "FILE.properties")]
    pub(super) config: Option<PathBuf>,
    /// Read KAFKA_* environment variables as configs, as Kafka's container images do: KAFKA_NUM_PARTITIONS or
    /// KAFKA_CFG_NUM_PARTITIONS sets num.partitions. They override the file, and --set overrides them.
    #[arg(long)]
    pub(super) config_from_env: bool,
    /// Set one config, overriding the file; may be repeated.
    #[arg(long, value_name = "NAME=VALUE")]
    pub(super) set: Vec<String>,
    /// The data directory, or one for each disk, comma-separated or repeated; sets log.dirs [default: ./corelog-data]
    #[arg(long, value_name = "DIR")]
    pub(super) data: Vec<PathBuf>,
}

#[derive(Args, Debug)]
pub(super) struct BrokerArguments {
    #[command(flatten)]
    pub(super) configs: StaticConfigArguments,
    /// Format of the broker's log output; sets log.format.
    #[arg(long, value_enum)]
    pub(super) log_format: Option<LogFormatArgument>,
    /// The same as --log-format json.
    #[arg(long, conflicts_with = "log_format")]
    json: bool,
    /// Once the broker is ready, print its bound addresses on stdout, as one line of JSON. Port 0 in a listener picks a free port.
    #[arg(long)]
    pub(super) print_addresses: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(super) enum LogFormatArgument {
    Human,
    Json,
}

impl BrokerArguments {
    /// The `--set` assignments, followed by those of the flags that are shorthand for a config.
    pub(super) fn assignments(&self) -> Vec<String> {
        let format = self
            .log_format
            .or(self.json.then_some(LogFormatArgument::Json));
        let format = format.map(|format| match format {
            LogFormatArgument::Human => "log.format=human".to_owned(),
            LogFormatArgument::Json => "log.format=json".to_owned(),
        });
        self.configs.set.iter().cloned().chain(format).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn the_definition_is_consistent() {
        Arguments::command().debug_assert();
    }

    #[test]
    fn every_command_has_a_json_flag_unless_it_prints_a_file_for_another_program() {
        let mut commands = vec![Arguments::command()];
        while let Some(command) = commands.pop() {
            commands.extend(command.get_subcommands().cloned());
            let has_json = command
                .get_arguments()
                .any(|flag| flag.get_long() == Some("json"));
            let name = command.get_name();
            let is_exempt = command.has_subcommands()
                || command.is_hide_set()
                || ["completions", "man-pages", "script"].contains(&name);
            assert!(has_json || is_exempt, "{name}");
        }
    }

    #[test]
    fn the_replication_factor_flag_has_aliases() {
        for flag in ["--replication-factor", "--replication", "--copies", "-r"] {
            let parsed = Arguments::parse_from(["corelog", "topic", "create", "t", flag, "3"]);
            let parsed = format!("{parsed:?}");
            assert!(parsed.contains("replication_factor: Some(3)"), "{parsed}");
        }
    }

    #[test]
    fn a_flag_for_a_setting_wins_over_set() {
        let line = "corelog broker --set log.format=human --set num.partitions=3 --log-format json";
        let Command::Broker(broker) = Arguments::parse_from(line.split(' ')).command else {
            panic!("{line}")
        };
        assert_eq!(
            broker.assignments(),
            ["log.format=human", "num.partitions=3", "log.format=json"]
        );
    }
}
