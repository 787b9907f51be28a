//! The flags of `size`.

use std::path::PathBuf;

use clap::{ArgGroup, Args, Parser, value_parser};
use corelog_sizing::defaults::UTILISATION_MAX;
use corelog_sizing::machines::{
    PricePerGb, ProvisionedPrice, VolumePrices, iops_price, price_per_gb, throughput_price,
};

use super::broker_flags::BrokerArgs;
use super::load_flags::DemandArgs;
use super::tiering_flags::TieringArgs;
use crate::input::quantity::{self, Percent};

/// The flags for the reference estimate (the worked example of `size --reference`). The disks are so large that three brokers could hold all data.
pub const REFERENCE_FLAGS: &str = "--ingest 1GB/s --disk-space 1000TB";

/// `--headroom` is the share of a resource that may be used. With a value below this (50 %), the user probably meant the share that stays free.
const HEADROOM_DOUBTFUL_MAX: Percent = Percent { hundredths: 5_000 };

#[derive(Args, Clone)]
#[command(group(ArgGroup::new("traffic").args(["ingest", "load"]).multiple(true)))]
pub struct SizeArgs {
    /// Print the reference estimate (1 million 1 KB messages per second, retained for 7 days, replication factor 3) line by line.
    /// With --from, also calculate it with measured inputs
    #[arg(long = "reference", conflicts_with_all = ["DemandArgs", "BrokerArgs"])]
    pub walkthrough: bool,
    #[command(flatten)]
    pub demand: DemandArgs,
    #[command(flatten)]
    pub broker: BrokerArgs,
    /// Read measured inputs from a report, or from all reports in a directory; may be repeated. A `run` report supplies the broker's
    /// throughput, machine and CPU costs. A `unit-costs` report supplies all CPU and partition costs, and the write factor
    /// for --batch-bytes. A `versus` report sizes both sides, and a `reproduce` report supplies its unit costs and its
    /// run at full load. Flags override reports
    #[arg(long, value_name = "PATH", help_heading = "Broker")]
    pub from: Vec<PathBuf>,
    /// The case of a `versus` or `reproduce` report to size [default: its first case]
    #[arg(long, value_name = "NAME", requires = "from", help_heading = "Broker")]
    pub case: Option<String>,
    /// The most that a broker may use of each resource, also after the loss of a broker or a rack; 70% leaves 30% free [default: 70%]
    #[arg(long, alias = "max-utilisation", value_name = "PERCENT", value_parser = quantity::percent, allow_hyphen_values = true, help_heading = "Broker")]
    pub max_utilization: Option<Percent>,
    /// The same as --max-utilization: the share that may be used, not the share that stays free
    #[arg(long, conflicts_with = "max_utilization", value_name = "PERCENT", value_parser = quantity::percent, allow_hyphen_values = true, help_heading = "Broker")]
    pub headroom: Option<Percent>,
    /// Rank the machine types in this CSV or YAML file by monthly cost. Columns: name,
    /// price_per_month or price_per_hour, and optionally cores, memory, disk_space, disk_rate,
    /// disk_iops, nic, partitions_per_broker, storage_price_per_gb_month,
    /// throughput_price_per_mb_s_month, included_throughput, iops_price_per_month, included_iops
    /// and cross_rack_price_per_gb. Units go in the cells or in the headers, as in "memory (GiB)".
    /// Flags fill the file's gaps
    #[arg(
        long,
        value_name = "FILE",
        requires = "traffic",
        conflicts_with = "walkthrough",
        help_heading = "Cost"
    )]
    pub machines: Option<PathBuf>,
    /// Price of traffic between racks, such as 0.02/GB; add up the charges for both directions
    #[arg(long, value_name = "PRICE", requires = "machines", value_parser = price_per_gb, allow_hyphen_values = true, help_heading = "Cost")]
    pub cross_rack_price: Option<PricePerGb>,
    /// Price consumers as reading from a replica in their own rack (replica.selector.class and client.rack), not from the leader
    #[arg(long, aliases = ["follower-reads", "fetch-from-followers"], requires = "machines", help_heading = "Cost")]
    pub read_from_followers: bool,
    /// Monthly price of the volume of a machine without a disk of its own, such as 0.08/GB; the
    /// volume is sized to the load
    #[arg(long, value_name = "PRICE", requires = "machines", value_parser = price_per_gb, allow_hyphen_values = true, help_heading = "Cost")]
    pub storage_price: Option<PricePerGb>,
    /// Monthly price of a volume's provisioned MB/s, such as 0.04; the throughput is sized to the
    /// load, up to the disk rate
    #[arg(long, value_name = "PRICE", requires = "machines", value_parser = throughput_price, allow_hyphen_values = true, help_heading = "Cost")]
    pub throughput_price: Option<ProvisionedPrice>,
    /// Throughput that a volume has without a charge, such as 125MB/s [default: none]
    #[arg(long, value_name = "RATE", requires = "machines", value_parser = quantity::bytes_per_s, allow_hyphen_values = true, help_heading = "Cost")]
    pub included_throughput: Option<u64>,
    /// Monthly price of a volume's provisioned IOPS, such as 0.005; the IOPS are sized to the load,
    /// up to the disk's limit
    #[arg(long, value_name = "PRICE", requires = "machines", value_parser = iops_price, allow_hyphen_values = true, help_heading = "Cost")]
    pub iops_price: Option<ProvisionedPrice>,
    /// IOPS that a volume has without a charge, such as 3000 [default: 0]
    #[arg(long, value_name = "COUNT", requires = "machines", value_parser = value_parser!(u64).range(0..=1_000_000_000), allow_hyphen_values = true, help_heading = "Cost")]
    pub included_iops: Option<u64>,
    /// After the answer, also show the calculation, every input with its source, and all warnings
    #[arg(long, aliases = ["explain", "verbose"])]
    pub details: bool,
    /// Print JSON instead of text
    #[arg(long)]
    pub json: bool,
    /// Also write an HTML report with a chart to this file
    #[arg(long, value_name = "FILE")]
    pub html: Option<PathBuf>,
    #[command(flatten)]
    pub tiering: TieringArgs,
}

#[derive(Parser)]
struct CommandLine {
    #[command(flatten)]
    flags: SizeArgs,
}

impl SizeArgs {
    pub fn of_reference() -> Self {
        CommandLine::parse_from(["size"].into_iter().chain(REFERENCE_FLAGS.split(' '))).flags
    }

    pub fn utilisation_max(&self) -> Percent {
        self.max_utilization
            .or(self.headroom)
            .unwrap_or(UTILISATION_MAX)
    }

    pub fn volume_prices(&self) -> VolumePrices {
        VolumePrices {
            storage: self.storage_price,
            throughput: self.throughput_price,
            iops: self.iops_price,
            included_bytes_per_s: self.included_throughput,
            included_iops: self.included_iops,
        }
    }

    pub fn headroom_warning(&self) -> Option<String> {
        let used = self.headroom?;
        let hundredths = Percent::ALL.hundredths - used.hundredths;
        (used.hundredths < HEADROOM_DOUBTFUL_MAX.hundredths).then(|| {
            format!(
                "--headroom is the share that may be used. To keep {used} free, set --max-utilization {}%.",
                f64::from(hundredths) / 100.0
            )
        })
    }
}
