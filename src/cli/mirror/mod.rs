//! `corelog mirror`: the flags and the output of the commands in the crate `corelog-mirror`.
//!
//! Owns: the source's flags, progress lines, tables and the metrics page.
//! Must never know: how records and offsets are copied.
//! Runs on: the main thread. The metrics page has a thread of its own.
//! After a crash: nothing here survives.

mod back;
mod metrics;
mod promote;
mod run;
mod status;
mod trim;

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::cluster_arguments::ClusterArguments;
use super::exit::{CliError, Outcome};
use super::reassign::throttle::parse_rate;
use super::{help, print, print_notice, to_json};
use corelog_base::config::HostPort;
use corelog_client::bootstrap::{with_default_port, without_login};
use corelog_client::security::{Security, SecurityConfigError, read_properties, unused_warning};
use corelog_mirror::{Endpoint, Pattern};

#[derive(Debug, Subcommand)]
pub(super) enum MirrorCommand {
    /// Copy topics, their ACLs, configs and group offsets from the source until SIGTERM or SIGINT.
    #[command(after_long_help = help::MIRROR_RUN)]
    Run(RunArguments),
    /// Show each mirror partition's lag and why it has stopped. Exits with 3 if one needs
    /// attention.
    #[command(after_long_help = help::MIRROR_STATUS)]
    Status(CommonArguments),
    /// Delete what a source without topic ids has deleted, and take its shorter retention.
    #[command(after_long_help = help::MIRROR_TRIM)]
    Trim(CommonArguments),
    /// Open mirror topics to producers, once everything is copied. This cannot be undone.
    #[command(after_long_help = help::MIRROR_PROMOTE)]
    Promote(PromoteArguments),
    /// Append the records that were committed after the promotion to the source, and move the
    /// groups there.
    #[command(after_long_help = help::MIRROR_BACK)]
    Back(BackArguments),
}

#[derive(Args, Debug)]
pub(super) struct CommonArguments {
    /// Bootstrap servers of the source, comma-separated [default: bootstrap.servers in
    /// --source-config; except for run and without credentials, then those that run used]
    #[arg(long, value_name = "HOST[:PORT]", value_delimiter = ',', value_parser = without_login)]
    source: Vec<String>,
    /// Client properties file for the source, like --command-config. All other connection flags
    /// apply to the target
    #[arg(long, value_name = "FILE")]
    source_config: Option<PathBuf>,
    /// Only the topics whose whole name matches, or with '!REGEX' all others [default: all but
    /// the internal ones]
    #[arg(long, value_name = "REGEX")]
    topics: Option<Pattern>,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    cluster: ClusterArguments,
}

#[derive(Args, Debug)]
pub(super) struct RunArguments {
    /// Only the groups whose whole id matches, as for --topics [default: all]
    #[arg(long, value_name = "REGEX")]
    groups: Option<Pattern>,
    /// Limit the compressed bytes per second that this process copies, such as 50MB/s.
    #[arg(long, value_parser = parse_rate)]
    rate: Option<u64>,
    /// Replication factor of new mirror topics [default: the source topic's, or the target's
    /// default.replication.factor if that is higher]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// Copy no ACLs. Clients that the source denies may then read the copies.
    #[arg(long)]
    skip_acls: bool,
    /// Serve Prometheus metrics at http://HOST:PORT/metrics. They show topic names without a
    /// login, so HOST may be empty only if neither cluster has logins.
    #[arg(long, value_name = "HOST:PORT", value_parser = HostPort::parse)]
    metrics: Option<HostPort>,
    #[command(flatten)]
    common: CommonArguments,
}

#[derive(Args, Debug)]
pub(super) struct PromoteArguments {
    /// Do not contact the source. Records that are not copied yet stay behind, and open
    /// transactions are aborted.
    #[arg(long)]
    force: bool,
    /// Only the groups whose whole id matches, as for --topics [default: as in mirror run]
    #[arg(long, value_name = "REGEX")]
    groups: Option<Pattern>,
    #[command(flatten)]
    common: CommonArguments,
}

#[derive(Args, Debug)]
pub(super) struct BackArguments {
    /// Go back even if the source keeps keys whose tombstones the target has compacted away.
    #[arg(long)]
    allow_deleted_keys: bool,
    /// Go back even if the source lets clients read that the target denies.
    #[arg(long)]
    skip_acls: bool,
    /// Only the groups whose whole id matches, as for --topics [default: as in mirror run]
    #[arg(long, value_name = "REGEX")]
    groups: Option<Pattern>,
    #[command(flatten)]
    common: CommonArguments,
}

pub(super) fn run(command: MirrorCommand) -> Result<Outcome, CliError> {
    match command {
        MirrorCommand::Run(arguments) => run::run(&arguments),
        MirrorCommand::Status(arguments) => status::run(&arguments),
        MirrorCommand::Trim(arguments) => trim::run(&arguments),
        MirrorCommand::Promote(arguments) => promote::run(&arguments),
        MirrorCommand::Back(arguments) => back::run(&arguments),
    }
}

impl CommonArguments {
    fn topics(&self) -> Pattern {
        self.topics.clone().unwrap_or_default()
    }

    /// Reads no environment variable, so the target's password never goes to the source.
    fn source(&self) -> Result<Endpoint, CliError> {
        let invalid =
            |error: SecurityConfigError| CliError::Usage(format!("--source-config: {error}"));
        let file = self.source_config.as_deref();
        let mut properties = file
            .map(read_properties)
            .transpose()
            .map_err(invalid)?
            .unwrap_or_default();
        let servers = properties
            .remove("bootstrap.servers")
            .filter(|_| self.source.is_empty());
        if let Some(warning) = file.and_then(|file| unused_warning(file, &properties)) {
            print_notice(&warning);
        }
        let addresses = self
            .source
            .iter()
            .chain(&servers)
            .flat_map(|list| list.split(','));
        Ok(Endpoint {
            addresses: addresses.map(with_default_port).collect(),
            security: Security::from_properties(&properties).map_err(invalid)?,
            timeout: self.cluster.timeout(),
        })
    }

    fn print(
        &self,
        result: &impl serde::Serialize,
        text: impl FnOnce() -> String,
        warnings: &[String],
    ) -> Result<(), CliError> {
        print(&if self.json { to_json(result) } else { text() })?;
        for warning in warnings {
            print_notice(&format!("warning: {warning}"));
        }
        Ok(())
    }
}

fn outcome(has_fault: bool) -> Outcome {
    if has_fault {
        Outcome::FoundFault
    } else {
        Outcome::Done
    }
}
