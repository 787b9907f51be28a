//! The flags of `commits`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, value_parser};
use corelog_client::security::SecurityArguments;

use super::error::CommitsError;
use crate::input::bootstrap;
use crate::input::quantity;

#[derive(Args)]
pub struct CommitsArgs {
    /// The whole command line, for the report
    #[arg(skip)]
    pub argv: Vec<String>,
    /// Bootstrap server
    #[arg(long, short, default_value_t = bootstrap::unnamed(), value_parser = bootstrap::parse)]
    pub bootstrap: String,
    /// Number of groups that commit offsets; they have no members, so the broker checks no generation
    #[arg(long, default_value_t = 1000, value_parser = value_parser!(u32).range(1..=100_000))]
    pub groups: u32,
    /// Connections per group coordinator, each with its own thread
    #[arg(long, default_value_t = 8, value_parser = value_parser!(u32).range(1..=1_000))]
    pub connections: u32,
    /// Commits in flight per connection, each for a different group. Apache Kafka handles one request per connection at a time
    #[arg(long, default_value_t = 16, value_parser = value_parser!(u32).range(1..=1_000))]
    pub in_flight: u32,
    /// Partitions per commit
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u32).range(1..=1_000))]
    pub partitions: u32,
    /// Total commits per second to offer [default: a closed loop, which sends a commit when a response arrives]
    #[arg(long, value_parser = value_parser!(u32).range(1..=10_000_000))]
    pub rate: Option<u32>,
    /// Measurement time
    #[arg(long, default_value = "10s", value_parser = quantity::duration)]
    pub duration: Duration,
    /// Unmeasured load before the measurement
    #[arg(long, default_value = "2s", value_parser = quantity::duration)]
    pub warmup: Duration,
    /// Process ids of the local brokers, separated by commas [default: the processes that listen on the cluster's addresses]
    #[arg(long, value_delimiter = ',', value_name = "PID")]
    pub broker_pid: Vec<u32>,
    /// Write the JSON report to this file
    #[arg(long)]
    pub json: Option<PathBuf>,
    #[command(flatten)]
    pub security: SecurityArguments,
}

impl CommitsArgs {
    pub fn check(&self) -> Result<(), CommitsError> {
        if self.duration.is_zero() {
            return Err(CommitsError::Zero { flag: "duration" });
        }
        let total_in_flight = u64::from(self.connections) * u64::from(self.in_flight);
        if total_in_flight > u64::from(self.groups) {
            return Err(CommitsError::TooFewGroups {
                groups: self.groups,
                connections: self.connections,
                in_flight: self.in_flight,
            });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::cli::{Cli, Command};

    fn refused(flags: &[&str]) -> Option<CommitsError> {
        let cli = Cli::try_parse_from(["corelog-perf", "commits"].iter().chain(flags));
        match cli.expect("clap accepts it").command {
            Command::Commits(arguments) => arguments.check().err(),
            _ => panic!("another command"),
        }
    }

    #[test]
    fn invalid_flags_are_refused_and_the_defaults_are_valid() {
        assert!(refused(&[]).is_none());
        let none = refused(&["--duration", "0s"]);
        assert!(matches!(
            none,
            Some(CommitsError::Zero { flag: "duration" })
        ));
        let few = refused(&["--groups", "9", "--connections", "2", "--in-flight", "5"]);
        assert!(matches!(few, Some(CommitsError::TooFewGroups { .. })));
    }
}
