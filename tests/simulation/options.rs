use std::str::FromStr;
use std::time::Duration;

use clap::Parser;
use corelog_io::planted::Planted;

/// What is to be run.
#[derive(Clone, Debug, Parser)]
#[command(
    about = "Runs whole brokers through crashes, torn writes and failures, each run from one seed"
)]
pub struct Options {
    /// One seed, with its trace if it fails
    #[arg(long, group = "which")]
    pub seed: Option<u64>,

    /// All seeds from A up to, and without, B
    #[arg(long, value_name = "A..B", group = "which")]
    pub seeds: Option<Range>,

    /// As many seeds as fit into so much time, from --from on
    #[arg(long, value_name = "M", group = "which", value_parser = minutes)]
    pub minutes: Option<Duration>,

    /// Where --minutes begins
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub from: u64,

    /// Plants a fault and looks for the first seed that finds it: success is a violation. With --seed: plants it there
    #[arg(long, value_name = "FAULT", conflicts_with_all = ["seeds", "minutes", "all_planted"])]
    pub planted: Option<PlantedFault>,

    /// Plants all faults, one after the other
    #[arg(long, group = "which")]
    pub all_planted: bool,

    /// Of the seeds that once failed, leaves out the slow ones of the cluster scenarios
    #[arg(long, group = "which")]
    pub short: bool,

    /// Clusters of three and five nodes in place of single brokers
    #[arg(long)]
    pub cluster: bool,
    /// Such clusters with replicated partitions under load
    #[arg(long, conflicts_with = "cluster")]
    pub copies: bool,
    /// Such clusters with transactional producers and read_committed consumers
    #[arg(long, conflicts_with_all = ["cluster", "copies"])]
    pub transactions: bool,
    /// Runs the transactional clients against one broker instead of a cluster
    #[arg(long, requires = "transactions")]
    pub single_broker: bool,
    /// Such clusters with tiered topics and a faulty remote store; odd seeds use transactions
    #[arg(long, conflicts_with_all = ["cluster", "copies", "transactions"])]
    pub tiered: bool,
    /// Such clusters with groups whose members use both group protocols
    #[arg(long, conflicts_with_all = ["cluster", "copies", "transactions", "tiered"])]
    pub groups: bool,
    /// Brokers with several disks; the seed chooses a single broker or a cluster, and the clients
    #[arg(long, conflicts_with_all = ["cluster", "copies", "transactions", "tiered", "groups"])]
    pub disks: bool,
    /// Such clusters with share groups; odd seeds use transactions, and every third seed tiered storage
    #[arg(long, conflicts_with_all = ["cluster", "copies", "transactions", "tiered", "groups", "disks"])]
    pub shares: bool,
    /// Such clusters with several disks and default configs, and a share group whose topic grows
    #[arg(long, conflicts_with_all = ["cluster", "copies", "transactions", "tiered", "groups", "disks", "shares"])]
    pub defaults: bool,

    /// Such clusters with a mirror topic that is copied and then promoted
    #[arg(long, conflicts_with_all = ["cluster", "copies", "transactions", "tiered", "groups", "disks", "shares", "defaults"])]
    pub mirror: bool,
    /// Checks replication throttles, the delay of reads from followers and the packets per request, on a cluster without faults
    #[arg(long)]
    pub replication_timing: bool,
    /// Of --seeds or --minutes, plays only the seeds whose brokers have many shards
    #[arg(long, conflicts_with_all = ["seed", "planted", "all_planted", "short", "replication_timing"])]
    pub many_shards: bool,
    /// Runs each seed twice and compares
    #[arg(long)]
    pub twice: bool,

    /// Prints the whole trace
    #[arg(long)]
    pub trace: bool,

    /// What `cargo test` may pass on.
    #[arg(hide = true)]
    pub filter: Vec<String>,
    #[arg(long, hide = true)]
    pub skip: Vec<String>,
    #[arg(long, hide = true)]
    pub nocapture: bool,
    #[arg(long, short, hide = true)]
    pub quiet: bool,
    #[arg(long, hide = true)]
    pub exact: bool,
    #[arg(long, hide = true)]
    pub list: bool,
    #[arg(long, hide = true)]
    pub test_threads: Option<usize>,
}

/// The scenario that a seed runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Single,
    Cluster,
    Copies,
    Transactions,
    SingleBrokerTransactions,
    Tiered,
    Groups,
    Disks,
    Shares,
    Defaults,
    Mirror,
}

impl Kind {
    pub const ALL: [Self; 11] = [
        Self::Single,
        Self::Cluster,
        Self::Copies,
        Self::Transactions,
        Self::SingleBrokerTransactions,
        Self::Tiered,
        Self::Groups,
        Self::Disks,
        Self::Shares,
        Self::Defaults,
        Self::Mirror,
    ];

    pub fn flag(self) -> &'static str {
        match self {
            Self::Single => "",
            Self::Cluster => "--cluster ",
            Self::Copies => "--copies ",
            Self::Transactions => "--transactions ",
            Self::SingleBrokerTransactions => "--transactions --single-broker ",
            Self::Tiered => "--tiered ",
            Self::Groups => "--groups ",
            Self::Disks => "--disks ",
            Self::Shares => "--shares ",
            Self::Defaults => "--defaults ",
            Self::Mirror => "--mirror ",
        }
    }
}

impl Options {
    /// Whether the filters of `cargo test` exclude this program's one test, which is named `simulation`.
    pub fn is_filtered_out(&self) -> bool {
        let matches = |filter: &String| "simulation".contains(filter.as_str());
        !self.filter.iter().all(matches) || self.skip.iter().any(matches)
    }

    pub fn kind(&self) -> Kind {
        match (self.cluster, self.copies, self.transactions) {
            _ if self.tiered => Kind::Tiered,
            _ if self.disks => Kind::Disks,
            _ if self.shares => Kind::Shares,
            _ if self.defaults => Kind::Defaults,
            _ if self.mirror => Kind::Mirror,
            _ if self.groups => Kind::Groups,
            (true, _, _) => Kind::Cluster,
            (_, true, _) => Kind::Copies,
            (_, _, true) if self.single_broker => Kind::SingleBrokerTransactions,
            (_, _, true) => Kind::Transactions,
            _ => Kind::Single,
        }
    }
}

fn minutes(text: &str) -> Result<Duration, &'static str> {
    let minutes = text.parse().ok().filter(|it| (0.001..=1e6).contains(it));
    minutes
        .map(|it: f64| Duration::from_secs_f64(60.0 * it))
        .ok_or("expected a number from 0.001 to 1000000")
}

/// A half-open range of seeds.
#[derive(Clone, Copy, Debug)]
pub struct Range {
    pub from: u64,
    pub to: u64,
}

impl FromStr for Range {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parts = text.split_once("..").ok_or("expected A..B")?;
        let number = |text: &str| text.parse::<u64>().map_err(|error| error.to_string());
        let (from, to) = (number(parts.0)?, number(parts.1)?);
        if from < to {
            Ok(Self { from, to })
        } else {
            Err("the first seed lies behind the last".to_owned())
        }
    }
}

/// A planted fault by its name on the command line: `ack-before-write`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlantedFault(pub Planted);

impl PlantedFault {
    pub fn name(self) -> String {
        name_of(self.0)
    }
}

/// `AckBeforeWrite` is `ack-before-write`.
fn name_of(planted: Planted) -> String {
    let mut name = String::new();
    for letter in format!("{planted:?}").chars() {
        if letter.is_uppercase() && !name.is_empty() {
            name.push('-');
        }
        name.extend(letter.to_lowercase());
    }
    name
}

/// Few seeds expose a header that a truncation has left unsynced, so the writer's crash test plants that fault instead.
pub fn all_planted() -> Vec<Planted> {
    let all = Planted::ALL.iter().copied();
    all.filter(|it| *it != Planted::AckBufferNotVoided)
        .collect()
}

impl FromStr for PlantedFault {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut all = all_planted().into_iter().map(PlantedFault);
        all.find(|it| it.name() == text).ok_or_else(|| {
            let names: Vec<_> = all_planted().into_iter().map(name_of).collect();
            format!("expected one of {}", names.join(", "))
        })
    }
}
