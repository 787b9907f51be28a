//! The flags of `unit-costs`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, value_parser};
use corelog_client::security::SecurityArguments;
use corelog_report::write::check_free;

use super::error::UnitCostsError;
use crate::input::{bootstrap, quantity};
use crate::probe::broker_metrics::MetricsUrl;

#[derive(Args, Clone)]
pub struct UnitCostsArgs {
    /// The whole command line, for the report
    #[arg(skip)]
    pub argv: Vec<String>,
    /// Replaces the 50MB/s in the default of --rate
    #[arg(skip)]
    pub preferred_bytes_per_s: Option<u64>,
    /// Whether the measurement runs print no progress output.
    #[arg(skip)]
    pub is_quiet: bool,
    /// Bootstrap server; the broker should be otherwise idle. With three or more brokers, their CPU time is summed and
    /// replication costs are measured too
    #[arg(long, short, default_value_t = bootstrap::unnamed(), value_parser = bootstrap::parse)]
    pub bootstrap: String,
    /// A TLS listener of the same brokers, to measure what TLS adds per GB (c_tls). The TLS and SASL flags then apply only to this
    /// listener, and --bootstrap must be plaintext
    #[arg(long, value_name = "HOST:PORT", value_parser = bootstrap::parse)]
    pub tls_bootstrap: Option<String>,
    /// Process id of the local broker [default: the process that listens on the bootstrap port]
    #[arg(long)]
    pub broker_pid: Option<u32>,
    /// The admin endpoint of every broker, separated by commas, such as http://10.0.0.1:9644. The brokers are then measured through
    /// their metrics and may be on other machines
    #[arg(
        long,
        value_delimiter = ',',
        value_name = "URL",
        conflicts_with = "broker_pid"
    )]
    pub broker_metrics: Vec<MetricsUrl>,
    /// Generate the load on these 'corelog-perf worker' processes (HOST:PORT, separated by commas)
    #[arg(
        long,
        value_name = "ADDRESSES",
        value_delimiter = ',',
        conflicts_with = "tls_bootstrap"
    )]
    pub workers: Vec<String>,
    /// Produce rate of the fixed-rate runs. Costs fall as a broker gets busier, so choose a rate close to the one you plan for. A
    /// first short run finds the broker's maximum with small batches, and a rate above 90 % of that maximum is rejected [default:
    /// 50MB/s, or half of the maximum if that is less]
    #[arg(long, value_parser = quantity::bytes_per_s)]
    pub rate: Option<u64>,
    /// Measurement time of each run and each idle period; the six runs for the write factor take half as long
    #[arg(long, default_value = "5s", value_parser = quantity::duration)]
    pub duration: Duration,
    /// How long to write at the maximum rate before the cold read; the log should outgrow the broker's cache and the page cache
    /// [default: twice --duration]
    #[arg(long, value_parser = quantity::duration)]
    pub fill_duration: Option<Duration>,
    /// Unmeasured load before each measurement
    #[arg(long, default_value = "1s", value_parser = quantity::duration)]
    pub warmup: Duration,
    /// Partitions of the topic under load; the runs for the write factor use at least 100
    #[arg(long, default_value_t = 16, value_parser = value_parser!(u32).range(1..=10_000))]
    pub partitions: u32,
    /// Temporary partitions for measuring the cost of an idle partition. Their memory shows only on a freshly started broker,
    /// because a broker reuses freed memory
    #[arg(long, default_value_t = 1000, value_parser = value_parser!(u32).range(1..=100_000))]
    pub idle_partitions: u32,
    /// Write the JSON report to this file
    #[arg(long)]
    pub json: Option<PathBuf>,
    /// Write report.json, report.html and report.txt to this directory, which must be new or empty
    #[arg(long)]
    pub out: Option<PathBuf>,
    #[command(flatten)]
    pub security: SecurityArguments,
}

impl UnitCostsArgs {
    pub fn check(&self) -> Result<(), UnitCostsError> {
        if self.duration.is_zero() {
            return Err(UnitCostsError::Zero { flag: "duration" });
        }
        if let Some(directory) = &self.out {
            check_free(directory)?;
        }
        match self.fill_duration {
            Some(Duration::ZERO) => Err(UnitCostsError::Zero {
                flag: "fill-duration",
            }),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use crate::cli::{Cli, Command};

    #[test]
    fn a_time_of_zero_is_refused_with_its_flag() {
        for flag in ["--duration", "--fill-duration"] {
            let cli = Cli::try_parse_from(["corelog-perf", "unit-costs", flag, "0s"]).unwrap();
            let Command::UnitCosts(flags) = cli.command else {
                panic!("another command");
            };
            let error = flags.check().unwrap_err();
            assert!(
                error.is_usage() && error.to_string().starts_with(flag),
                "{error}"
            );
        }
    }
}
