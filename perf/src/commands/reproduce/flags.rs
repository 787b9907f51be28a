//! The flags of `reproduce`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use corelog_client::security::SecurityArguments;

use crate::input::{bootstrap, quantity};
use crate::probe::broker_metrics::MetricsUrl;
use crate::results::report::provenance::{HIDDEN, without_secret};

const RATE_BYTES_PER_S_MIN: u64 = 1_000_000;
const DURATION_MIN: Duration = Duration::from_secs(20);
const DURATION_MAX: Duration = Duration::from_secs(24 * 3600);
const TOPIC_PREFIX_BYTES_MAX: usize = 200;

#[derive(Args)]
pub struct ReproduceArgs {
    /// The whole command line, for the report
    #[arg(skip)]
    pub argv: Vec<String>,
    /// Bootstrap servers of an otherwise idle cluster with at least three brokers
    #[arg(long, short, default_value_t = bootstrap::unnamed(), value_parser = bootstrap::parse)]
    pub bootstrap: String,
    /// The admin endpoint of every broker, separated by commas, such as http://10.0.0.1:9644. An https endpoint gets the same trust
    /// store and credentials as the brokers
    #[arg(long, required = true, value_delimiter = ',', value_name = "URL")]
    pub broker_metrics: Vec<MetricsUrl>,
    /// Generate the load on these 'corelog-perf worker' processes (HOST:PORT, separated by commas). This process still reads every
    /// record back, so run it near the cluster
    #[arg(long, value_name = "ADDRESSES", value_delimiter = ',')]
    pub workers: Vec<String>,
    /// Total produce rate, at least 1MB/s
    #[arg(long, default_value = "1GB/s", value_parser = rate)]
    pub rate: u64,
    /// Duration of the load, 20s to 24h. Slow kills and catch-up extend it, up to three times. Measuring the unit costs adds 2 to 8
    /// minutes
    #[arg(long, default_value = "3m", value_parser = duration)]
    pub duration: Duration,
    /// Use this JSON report of 'corelog-perf unit-costs' on the same cluster instead of measuring the costs
    #[arg(long, value_name = "FILE")]
    pub unit_costs: Option<PathBuf>,
    /// Shell command that kills brokers with SIGKILL and keeps them down. {brokers} and $CORELOG_BROKERS are their node ids,
    /// separated by commas. Without it, no broker is killed and those steps are reported as not run
    #[arg(long, value_name = "COMMAND", requires = "restart_command")]
    pub kill_command: Option<String>,
    /// Shell command that starts killed brokers again, with the same placeholders. It also runs after a failure or Ctrl-C
    #[arg(long, value_name = "COMMAND", requires = "kill_command")]
    pub restart_command: Option<String>,
    /// Prefix of the topics clicks, orders and logs, which must not exist and are deleted afterwards
    #[arg(long, default_value = "reproduce-", value_name = "TEXT", value_parser = topic_prefix)]
    pub topic_prefix: String,
    /// Only check the brokers, admin endpoints, workers, disk space and topic names
    #[arg(long)]
    pub check: bool,
    /// Write report.html, report.json and report.txt to this directory, which must be new or empty [default:
    /// results/DATE-reproduce]
    #[arg(long, value_name = "DIR")]
    pub out: Option<PathBuf>,
    #[command(flatten)]
    pub security: SecurityArguments,
}

impl ReproduceArgs {
    /// The shell commands are hidden whole, because they can hold a secret in any form.
    pub fn argv_without_secrets(&self) -> Vec<String> {
        let is_command_flag = |word: &str| matches!(word, "--kill-command" | "--restart-command");
        let mut words = Vec::new();
        let mut is_command = false;
        for word in &self.argv {
            words.push(match word.split_once('=') {
                _ if is_command => HIDDEN.to_owned(),
                Some((flag, _)) if is_command_flag(flag) => format!("{flag}={HIDDEN}"),
                _ => without_secret(word),
            });
            is_command = is_command_flag(word.as_str());
        }
        words
    }
}

fn rate(text: &str) -> Result<u64, String> {
    let rate = quantity::bytes_per_s(text).map_err(|error| error.to_string())?;
    if rate < RATE_BYTES_PER_S_MIN {
        return Err("the rate must be at least 1MB/s".to_owned());
    }
    Ok(rate)
}

fn duration(text: &str) -> Result<Duration, String> {
    let duration = quantity::duration(text).map_err(|error| error.to_string())?;
    if !(DURATION_MIN..=DURATION_MAX).contains(&duration) {
        return Err("the duration must be between 20s and 24h".to_owned());
    }
    Ok(duration)
}

fn topic_prefix(text: &str) -> Result<String, String> {
    let is_legal = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    if text.len() > TOPIC_PREFIX_BYTES_MAX || !text.chars().all(is_legal) {
        return Err(format!(
            "expected at most {TOPIC_PREFIX_BYTES_MAX} letters, digits, '.', '_' and '-'"
        ));
    }
    Ok(text.to_owned())
}
