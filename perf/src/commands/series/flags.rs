//! The flags of `corelog-perf versus`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

use super::turns::Contender;
use crate::input::quantity::{self, Bytes};
use crate::probe::broker_metrics::MetricsUrl;
use crate::setup::run_flags::name_and_value;

#[derive(Args)]
pub struct VersusArgs {
    /// The whole command line, for the report
    #[arg(skip)]
    pub argv: Vec<String>,
    /// The reference cluster
    #[arg(long, value_name = "NAME=HOST:PORT")]
    pub a: Contender,
    /// The cluster to compare with the reference; ratios are B / A
    #[arg(long, value_name = "NAME=HOST:PORT")]
    pub b: Contender,
    /// The metrics endpoint of each remote broker of cluster A, separated by commas: Corelog's admin listener, a JMX exporter or a node
    /// exporter
    #[arg(long, value_name = "URL", value_delimiter = ',')]
    pub a_metrics: Vec<MetricsUrl>,
    /// The same for cluster B
    #[arg(long, value_name = "URL", value_delimiter = ',')]
    pub b_metrics: Vec<MetricsUrl>,
    /// Kafka client properties file with the TLS and SASL settings for both clusters. The other TLS and SASL flags of 'run' go after --
    #[arg(long, value_name = "FILE")]
    pub command_config: Option<PathBuf>,
    /// The same for cluster B alone, instead of --command-config
    #[arg(long, value_name = "FILE")]
    pub b_command_config: Option<PathBuf>,
    /// Read the cases from this YAML file instead of the command line
    #[arg(long, value_name = "FILE")]
    pub set: Option<PathBuf>,
    /// Run only these cases of the set, separated by commas
    #[arg(long, value_delimiter = ',', requires = "set")]
    pub cases: Vec<String>,
    /// Compare the clusters at each value of a flag of 'run', such as batch-bytes=16KiB,1MB, and report one table and one chart. A
    /// second --sweep runs every combination
    #[arg(long, value_name = "NAME=A,B,C", value_parser = name_and_value)]
    pub sweep: Vec<(String, String)>,
    /// Runs per case and cluster, in the order A, B, A, B ...
    #[arg(long, default_value_t = 3)]
    pub runs: u32,
    /// Shortest warm-up per case and cluster; the warm-up then continues until throughput and broker CPU per GB are steady. 0s skips it
    #[arg(long, value_name = "TIME", default_value = "3s", value_parser = quantity::duration)]
    pub warm: Duration,
    /// Longest warm-up per case and cluster; a cluster that is not steady by then is measured and flagged. 0s skips the warm-up
    #[arg(long, value_name = "TIME", default_value = "3m", value_parser = quantity::duration)]
    pub warm_max: Duration,
    /// Measured time of a warm-up round; an unmeasured quarter of that comes first
    #[arg(long, value_name = "TIME", default_value = "4s", value_parser = quantity::duration)]
    pub warm_round: Duration,
    /// Add this time to --warm and --warm-max for cluster A in the first case, for a JVM that has just started
    #[arg(long, value_name = "TIME", default_value = "0s", value_parser = quantity::duration)]
    pub warm_first_a: Duration,
    /// Replace the warm-up topic once its replicas hold this much, to bound disk usage
    #[arg(long, value_name = "SIZE", default_value = "4GB", value_parser = quantity::bytes_with_unit)]
    pub warm_bytes: Bytes,
    /// A flag of 'run' for the cases of the set that do not have it, such as baseline-seconds=50ms; may be repeated
    #[arg(long = "default", value_name = "FLAG=VALUE", requires = "set", value_parser = name_and_value)]
    pub defaults: Vec<(String, String)>,
    /// Keep the latencies of steps whose load generator lagged, and list them as upper bounds
    #[arg(long)]
    pub keep_lagged: bool,
    /// A line for the top of the report, such as a description of the disks; may be repeated
    #[arg(long = "note", value_name = "TEXT")]
    pub notes: Vec<String>,
    /// Run this command before each warm-up and run, with the cluster's name as its argument, for example to pause the other cluster
    #[arg(long, value_name = "COMMAND")]
    pub switch: Option<PathBuf>,
    /// Directory for all reports; it must be new or empty [default: results/DATE-versus]
    #[arg(long)]
    pub out: Option<PathBuf>,
    /// The workload and flags of 'corelog-perf run'; with --set, flags for every case. The report lists the case's own flags that they replace
    #[arg(last = true)]
    pub run: Vec<String>,
}
