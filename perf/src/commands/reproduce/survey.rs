//! Checks the cluster before `reproduce` changes anything, and chooses the brokers to kill.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use corelog_report::model::reproduce::{Batches, Plan, REPLICATION_FACTOR};

use super::flags::{FullLoadArg, ReproduceArgs};
use super::full_load::plan::{FullLoadPlan, RETENTION_CHECK};
use super::loads;
use crate::commands::worker::Link;
use crate::kafka::client::cluster::{BrokerAddress, Cluster};
use crate::kafka::client::connection::{Connection, security};
use crate::probe::broker_metrics::{BrokerMachine, MetricsUrl};
use crate::probe::clock::Clock;
use crate::results::provenance::io_backend_of;

/// The extra space required on each disk, for the maximum-rate runs of `unit-costs` and for preallocated segments.
const SPARE_DISK_BYTES: f64 = 2e9;

pub struct Broker {
    pub address: BrokerAddress,
    pub page: MetricsUrl,
    pub machine: BrokerMachine,
}

pub struct Survey {
    pub cluster: Cluster,
    /// By node id.
    pub brokers: BTreeMap<i32, Broker>,
    pub io_backend: Option<String>,
    pub shares_disk: bool,
    pub plan: Plan,
    /// None without `--full-load`.
    pub full_load: Option<FullLoadPlan>,
    pub victims: Victims,
    /// A sentence for each step that will be skipped.
    pub not_run: Vec<String>,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Victims {
    pub broker: Option<i32>,
    pub rack: Option<Vec<i32>>,
}

impl Survey {
    /// Inspects the cluster and the workers. The error lists every problem found.
    pub fn take(flags: &ReproduceArgs) -> Result<Self, Vec<String>> {
        let mut problems = Vec::new();
        for worker in &flags.workers {
            let link = Link::open(worker.trim(), Clock::start());
            problems.extend(link.err().map(|error| error.to_string()));
        }
        let pages = read_pages(&flags.broker_metrics, &mut problems);
        let found = Cluster::connect(&flags.bootstrap)
            .and_then(|cluster| Ok((cluster.brokers()?, cluster)));
        let (addresses, cluster) = match found {
            Ok(found) => found,
            Err(error) => return Err([problems, vec![error.to_string()]].concat()),
        };
        let broker_count = addresses.len();
        let io_backend = io_backend_of(&addresses);
        let brokers = pair(addresses, pages, &mut problems);
        if broker_count < REPLICATION_FACTOR.into() {
            problems.push(format!("replication factor {REPLICATION_FACTOR} needs as many brokers, but the cluster has {broker_count}"));
            return Err(problems);
        }
        let plan = Plan::new(
            flags.rate as f64,
            broker_count,
            flags.duration.as_secs_f64(),
            &flags.topic_prefix,
            flags.workers.len(),
        );
        let full_load =
            (flags.full_load != FullLoadArg::No).then(|| FullLoadPlan::new(flags, broker_count));
        let shares_disk = shares_disk(&brokers);
        let machines: Vec<_> = brokers
            .values()
            .map(|broker| broker.machine.clone())
            .collect();
        let mut topics = Vec::new();
        if let Some(full_load) = &full_load {
            topics.extend(Batches::ALL.map(|batches| full_load.topic(batches)));
            problems.extend(
                full_load
                    .arguments(flags, Batches::Large, shares_disk)
                    .err(),
            );
            let bytes = full_load.disk_bytes(RETENTION_CHECK.longest(&cluster));
            let advice = "lower --full-load-duration or log.retention.check.interval.ms";
            problems.extend(space_problems(bytes, advice, &machines, shares_disk));
        }
        if flags.checks_prediction() {
            topics.extend(plan.topics.iter().map(|topic| topic.name.clone()));
            problems.extend(loads::arguments(flags, &plan.topics[0], plan.seconds).err());
            let (bytes, advice) = (plan.disk_bytes(), "lower --rate or --duration");
            problems.extend(space_problems(bytes, advice, &machines, shares_disk));
        }
        for topic in &topics {
            match cluster.partition_states(topic) {
                Ok(None) => {}
                Ok(Some(_)) => problems.push(format!(
                    "topic {topic} exists; choose another --topic-prefix"
                )),
                Err(error) => problems.push(format!("topic {topic}: {error}")),
            }
        }
        if !problems.is_empty() {
            return Err(problems);
        }
        let (victims, not_run) = if flags.checks_prediction() {
            choose_victims(&machines, flags.kill_command.is_some())
        } else {
            let skipped = "NOT RUN: the prediction check, which kills a broker and a rack. --full-load only skips it.";
            (Victims::default(), vec![skipped.to_owned()])
        };
        Ok(Self {
            cluster,
            brokers,
            io_backend,
            shares_disk,
            plan,
            full_load,
            victims,
            not_run,
        })
    }
}

fn read_pages(
    urls: &[MetricsUrl],
    problems: &mut Vec<String>,
) -> BTreeMap<i32, (MetricsUrl, BrokerMachine)> {
    let mut pages = BTreeMap::new();
    for url in urls {
        match url.machine(&security()) {
            Ok(Some(machine)) => {
                let node = machine.node_id;
                if let Some((other, _)) = pages.insert(node, (url.clone(), machine)) {
                    problems.push(format!("{other} and {url} both belong to node {node}"));
                }
            }
            Ok(None) => problems.push(format!(
                "{url} does not export corelog_node_info; it needs Corelog 0.2.0 or later"
            )),
            Err(error) => problems.push(error.to_string()),
        }
    }
    pages
}

fn pair(
    addresses: Vec<(i32, BrokerAddress)>,
    mut pages: BTreeMap<i32, (MetricsUrl, BrokerMachine)>,
    problems: &mut Vec<String>,
) -> BTreeMap<i32, Broker> {
    let mut brokers = BTreeMap::new();
    for (node, address) in addresses {
        if let Err(error) = Connection::open(&address.0) {
            problems.push(format!("broker {node}: {error}"));
        }
        match pages.remove(&node) {
            Some((page, machine)) => {
                brokers.insert(
                    node,
                    Broker {
                        address,
                        page,
                        machine,
                    },
                );
            }
            None => problems.push(format!(
                "broker {node} at {} has no working endpoint in --broker-metrics",
                address.0
            )),
        }
    }
    for (node, (page, _)) in pages {
        problems.push(format!(
            "{page} belongs to node {node}, which is not an active broker of this cluster"
        ));
    }
    brokers
}

/// Whether all brokers share one disk. That is assumed if they are on one host and their file systems have the same size.
fn shares_disk(brokers: &BTreeMap<i32, Broker>) -> bool {
    let disks = brokers.values().map(|broker| {
        let host = broker.address.0.rsplit_once(':').map(|(host, _)| host);
        let is_loopback = |host: &&str| host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
        (
            host.filter(|host| !is_loopback(host)),
            broker.machine.disk_bytes,
        )
    });
    disks.collect::<BTreeSet<_>>().len() == 1
}

/// Returns a message for each broker that lacks the disk space for its part of `bytes`, which is the total size of all replicas.
pub fn space_problems(
    bytes: f64,
    advice: &str,
    machines: &[BrokerMachine],
    shares_disk: bool,
) -> Vec<String> {
    let replica_count = usize::from(REPLICATION_FACTOR);
    let racks: BTreeSet<_> = machines
        .iter()
        .map(|machine| machine.rack.as_ref())
        .collect();
    // With no more racks than replicas, each rack holds at least one replica of every partition. So a broker in a small rack needs more space.
    let has_replica_per_rack = racks.len() <= replica_count && !racks.contains(&None);
    let needed_bytes = |machine: &BrokerMachine| {
        let in_rack = machines.iter().filter(|other| other.rack == machine.rack);
        let disk_count = if shares_disk {
            1
        } else if has_replica_per_rack {
            machines.len().min(replica_count * in_rack.count())
        } else {
            machines.len()
        };
        bytes / disk_count as f64 + SPARE_DISK_BYTES
    };
    let short = machines
        .iter()
        .filter(|&machine| (machine.disk_available_bytes as f64) < needed_bytes(machine));
    let problem = |machine: &BrokerMachine| {
        format!(
            "broker {} has {:.1} GB of disk space available, but {:.1} GB are needed; {advice}",
            machine.node_id,
            machine.disk_available_bytes as f64 / 1e9,
            needed_bytes(machine) / 1e9
        )
    };
    short.map(problem).collect()
}

/// Chooses one broker and one rack to kill. Neither may hold half or more of the controller quorum's voters. The broker must be outside the
/// rack, so that the data-loss audit, which runs while the rack is down, also reads the replicas that caught up after that broker's restart.
pub fn choose_victims(machines: &[BrokerMachine], has_commands: bool) -> (Victims, Vec<String>) {
    if !has_commands {
        let reason = "NOT RUN: killing and restarting a broker, and killing a rack. They need --kill-command and --restart-command.";
        return (Victims::default(), vec![reason.to_owned()]);
    }
    let voters = machines.iter().filter(|machine| machine.is_voter);
    let voters: Vec<_> = voters.map(|machine| machine.node_id).collect();
    let keeps_quorum = |nodes: &[i32]| {
        let lost_count = nodes.iter().filter(|node| voters.contains(node)).count();
        lost_count == 0 || 2 * lost_count < voters.len()
    };
    let mut racks: BTreeMap<_, Vec<i32>> = BTreeMap::new();
    for machine in machines {
        racks
            .entry(machine.rack.as_ref())
            .or_default()
            .push(machine.node_id);
    }
    let has_racks = racks.len() >= REPLICATION_FACTOR.into() && !racks.contains_key(&None);
    let rack = racks
        .into_values()
        .filter(|nodes| has_racks && keeps_quorum(nodes))
        .max();
    // Try the first broker last, because clients usually bootstrap from it.
    let nodes = machines.iter().map(|machine| machine.node_id);
    let mut nodes = nodes.cycle().skip(1).take(machines.len());
    let broker = nodes
        .find(|node| keeps_quorum(&[*node]) && !rack.iter().flatten().any(|lost| lost == node));
    let mut not_run = Vec::new();
    if broker.is_none() {
        not_run.push(
            "NOT RUN: killing and restarting a broker. The controller would lose its quorum."
                .to_owned(),
        );
    }
    if !has_racks {
        not_run.push(
            "NOT RUN: killing a rack. It needs broker.rack on every broker, and three racks."
                .to_owned(),
        );
    } else if rack.is_none() {
        not_run.push("NOT RUN: killing a rack. The controller would lose its quorum.".to_owned());
    }
    (Victims { broker, rack }, not_run)
}
