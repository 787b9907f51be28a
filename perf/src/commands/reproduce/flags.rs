//! The flags of `reproduce`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};
use corelog_client::security::SecurityArguments;

use crate::commands::worker::REPRODUCE_PREFIX;
use crate::input::{bootstrap, quantity};
use crate::probe::broker_metrics::MetricsUrl;
use crate::results::provenance::{HIDDEN, without_secret};
use crate::setup::run_flags::RunArgs;

const RATE_BYTES_PER_S_MIN: u64 = 1_000_000;
const DURATION_MIN: Duration = Duration::from_secs(20);
const FULL_LOAD_DURATION_MIN: Duration = Duration::from_secs(5);
const DURATION_MAX: Duration = Duration::from_secs(24 * 3600);
const TOPIC_PREFIX_BYTES_MAX: usize = 200;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum FullLoadArg {
    /// Run only the load at --rate
    No,
    /// Run the full load first
    Yes,
    /// Skip the unit costs, the load at --rate and the kills
    Only,
}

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
    /// Whether to give each broker the load that one of six has at 1 GB/s, whatever --rate is: 500 MB/s in total on three brokers.
    /// It runs with large batches and with those of a default Java producer. Falling short of that rate is reported, but is no failure
    #[arg(long, default_value = "no")]
    pub full_load: FullLoadArg,
    /// Measurement time of each of the two full-load runs, 5s to 24h
    #[arg(long, default_value = "30s", value_name = "DURATION", value_parser = full_load_duration)]
    pub full_load_duration: Duration,
    /// Include the full-load runs of this earlier report of 'corelog-perf reproduce', which may be of another cluster
    #[arg(long, value_name = "DIR", conflicts_with_all = ["full_load", "full_load_duration"])]
    pub full_load_from: Option<PathBuf>,
    /// Take the costs from this report of 'unit-costs' or 'reproduce' on the same cluster, a file or a directory
    #[arg(long, value_name = "FILE")]
    pub unit_costs: Option<PathBuf>,
    /// Shell command that kills brokers with SIGKILL and keeps them down. {brokers} and $CORELOG_BROKERS are their node ids,
    /// separated by commas. Without it, no broker is killed and those steps are reported as not run
    #[arg(long, value_name = "COMMAND", requires = "restart_command")]
    pub kill_command: Option<String>,
    /// Shell command that starts killed brokers again, with the same placeholders. It also runs after a failure or Ctrl-C
    #[arg(long, value_name = "COMMAND", requires = "kill_command")]
    pub restart_command: Option<String>,
    /// Prefix of the topics clicks, orders, logs, full-load-large and full-load-java, which must not exist and are deleted afterwards
    #[arg(long, default_value = REPRODUCE_PREFIX, value_name = "TEXT", value_parser = topic_prefix)]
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
    pub fn checks_prediction(&self) -> bool {
        self.full_load != FullLoadArg::Only
    }

    /// Completes the command line of a `corelog-perf run` with the cluster, the workers and the credentials.
    pub fn run_arguments(&self, mut argv: Vec<String>) -> Result<RunArgs, String> {
        argv.push(format!("--bootstrap={}", self.bootstrap));
        let workers = self.workers.iter();
        argv.extend(workers.map(|worker| format!("--workers={worker}")));
        argv.extend(self.security.words());
        let arguments = RunArgs::from_argv(argv).map_err(|error| error.to_string())?;
        arguments.plan().map_err(|error| error.to_string())?;
        Ok(arguments)
    }

    /// The command line for the report, with secrets hidden. The kill and restart commands are hidden entirely, as any part may be a secret.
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
    duration_from(DURATION_MIN, text)
}

fn full_load_duration(text: &str) -> Result<Duration, String> {
    duration_from(FULL_LOAD_DURATION_MIN, text)
}

fn duration_from(shortest: Duration, text: &str) -> Result<Duration, String> {
    let duration = quantity::duration(text).map_err(|error| error.to_string())?;
    if !(shortest..=DURATION_MAX).contains(&duration) {
        let seconds = shortest.as_secs();
        return Err(format!("the duration must be between {seconds}s and 24h"));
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
