//! Finds the brokers and reads their resource use: from /proc for local brokers, and otherwise from their metrics pages.

use std::collections::BTreeSet;
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::time::Duration;

use crate::kafka::client::cluster::BrokerAddress;
use crate::kafka::client::connection::security;
use crate::probe::broker_metrics::{BrokerMachine, MetricsError, MetricsSnapshot, MetricsUrl};
use crate::probe::cpu::{CpuSnapshot, CpuUse, Interface, Pid, pid_listening_on};
use crate::setup::run_flags::RunArgs;

/// The connect timeout when probing whether a broker is local. A broker that takes longer to accept is assumed to be remote.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, thiserror::Error)]
pub enum BrokersError {
    #[error("--broker-pid {pid}: cannot read the process in /proc: {source}")]
    Process { pid: u32, source: std::io::Error },
    #[error("--broker-metrics: {0}")]
    Metrics(#[from] MetricsError),
}

/// Checks that every process and metrics page that the flags name can be read.
pub fn check(arguments: &RunArgs) -> Result<(), BrokersError> {
    for &pid in &arguments.broker_pid {
        CpuSnapshot::take(Pid(pid)).map_err(|source| BrokersError::Process { pid, source })?;
    }
    for url in &arguments.broker_metrics {
        url.scrape(&security())?;
    }
    Ok(())
}

enum Source {
    Process {
        pid: Pid,
        /// The listen address, by which the process is found again after a restart.
        address: Option<SocketAddr>,
    },
    Page(MetricsUrl),
}

struct Broker {
    source: Source,
    is_on_this_machine: bool,
    /// Whether this source counts in the sum over all brokers. False for the metrics page of a local broker whose process is also measured.
    in_sum: bool,
}

pub struct Brokers {
    brokers: Vec<Broker>,
    /// The network interface of the bootstrap connection.
    pub interface: Option<Interface>,
    /// Whether the bootstrap broker is on another machine.
    pub is_remote: bool,
    pub cluster_size: usize,
}

/// A snapshot of one broker's resource use.
pub struct Reading {
    pub source: String,
    pub is_on_this_machine: bool,
    pub in_sum: bool,
    used: Result<Used, NotMeasured>,
}

/// Why a broker's resource use is unknown.
#[derive(Clone)]
pub struct NotMeasured {
    pub reason: String,
    /// False if only its metrics page was slow or bad.
    pub has_stopped: bool,
}

impl NotMeasured {
    fn stopped(reason: impl ToString) -> Self {
        Self {
            reason: reason.to_string(),
            has_stopped: true,
        }
    }
}

impl From<MetricsError> for NotMeasured {
    fn from(error: MetricsError) -> Self {
        Self {
            reason: error.to_string(),
            has_stopped: matches!(
                error,
                MetricsError::NoPage {
                    is_refused: true,
                    ..
                }
            ),
        }
    }
}

enum Used {
    Process(CpuSnapshot),
    Page(MetricsSnapshot),
}

impl Brokers {
    /// Finds the brokers that the flags name. Without `--broker-pid`, it uses the local processes that listen on the cluster's addresses.
    pub fn find(arguments: &RunArgs, bootstrap: &str, cluster: &[(i32, BrokerAddress)]) -> Self {
        let addresses = std::iter::once(bootstrap).chain(cluster.iter().map(|(_, it)| &*it.0));
        let mut processes: Vec<(Pid, Option<SocketAddr>)> = Vec::new();
        if arguments.broker_pid.is_empty() && !arguments.embedding.ignores_processes {
            for (pid, address) in addresses.filter_map(listener_at) {
                if processes.iter().all(|(known, _)| *known != pid) {
                    processes.push((pid, Some(address)));
                }
            }
        } else {
            for &pid in &arguments.broker_pid {
                if !processes.contains(&(Pid(pid), None)) {
                    processes.push((Pid(pid), None));
                }
            }
        }
        let pages = distinct_pages(&arguments.broker_metrics, cluster);
        // The pages count instead of the processes if only they cover the whole cluster.
        let is_local = |url: &&&MetricsUrl| ends_of(url.authority()).is_some_and(is_one_machine);
        let has_processes = !processes.is_empty()
            && (pages.len() < cluster.len()
                || processes.len() >= pages.iter().filter(is_local).count());
        let of_process = |(pid, address)| Broker {
            source: Source::Process { pid, address },
            is_on_this_machine: true,
            in_sum: has_processes,
        };
        let of_page = |url: &MetricsUrl| {
            let is_on_this_machine = ends_of(url.authority()).is_some_and(is_one_machine);
            Broker {
                source: Source::Page(url.clone()),
                is_on_this_machine,
                in_sum: !(is_on_this_machine && has_processes),
            }
        };
        let bootstrap_ends = ends_of(bootstrap);
        Self {
            cluster_size: cluster.len(),
            is_remote: !bootstrap_ends.is_some_and(is_one_machine),
            brokers: processes
                .into_iter()
                .map(of_process)
                .chain(pages.into_iter().map(of_page))
                .collect(),
            interface: bootstrap_ends
                .and_then(|(local, remote)| Interface::between(local.ip(), remote.ip())),
        }
    }

    /// The pids of the local brokers. The bootstrap broker comes first, unless flags name the pids.
    pub fn pids(&self) -> Vec<Pid> {
        let pid = |broker: &Broker| match broker.source {
            Source::Process { pid, .. } => Some(pid),
            Source::Page(_) => None,
        };
        self.brokers.iter().filter_map(pid).collect()
    }

    /// The brokers' hardware, from those metrics pages that answer and describe their machine.
    pub fn machines(&self) -> Vec<BrokerMachine> {
        let machine = |broker: &Broker| match &broker.source {
            Source::Page(url) => url.hardware(&security()).ok()?,
            Source::Process { .. } => None,
        };
        self.brokers.iter().filter_map(machine).collect()
    }

    pub fn read(&self) -> Vec<Reading> {
        self.brokers.iter().map(Broker::read).collect()
    }
}

impl Broker {
    fn read(&self) -> Reading {
        let (source, used) = match &self.source {
            Source::Process { pid, address } => {
                let again = || CpuSnapshot::take(pid_listening_on((*address)?)?).ok();
                let used = CpuSnapshot::take(*pid).or_else(|error| again().ok_or(error));
                let pid = used.as_ref().map_or(*pid, CpuSnapshot::pid);
                let used = used.map(Used::Process).map_err(NotMeasured::stopped);
                (format!("process {}", pid.0), used)
            }
            Source::Page(url) => {
                let used = url.scrape(&security()).map(Used::Page);
                (url.to_string(), used.map_err(NotMeasured::from))
            }
        };
        Reading {
            source,
            is_on_this_machine: self.is_on_this_machine,
            in_sum: self.in_sum,
            used,
        }
    }
}

impl Reading {
    /// Returns the broker's resource use since `earlier`, or the reason why it is unknown.
    pub fn since(&self, earlier: &Self) -> Result<CpuUse, NotMeasured> {
        let restarted = || NotMeasured::stopped("it restarted during the measurement");
        let both = match (&self.used, &earlier.used) {
            (Ok(now), Ok(before)) => (now, before),
            (_, Err(gap)) if gap.has_stopped => return Err(gap.clone()),
            (Err(gap), _) | (_, Err(gap)) => return Err(gap.clone()),
        };
        match both {
            (Used::Process(now), Used::Process(before)) => now
                .is_of_same_process(before)
                .then(|| now.since(before))
                .ok_or_else(restarted),
            (Used::Page(now), Used::Page(before)) => page_since(now, before).ok_or_else(restarted),
            _ => unreachable!("a broker is always measured by the same means"),
        }
    }
}

/// The resource use between two scrapes of a metrics page. None if the counters were reset by a restart.
fn page_since(now: &MetricsSnapshot, before: &MetricsSnapshot) -> Option<CpuUse> {
    let is_same = now.start_s == before.start_s && now.cpu_s >= before.cpu_s;
    let since =
        |of: fn(&MetricsSnapshot) -> Option<u64>| Some(of(now)?.saturating_sub(of(before)?));
    is_same.then(|| CpuUse {
        cpu_s: now.cpu_s - before.cpu_s,
        rss_bytes: now.rss_bytes,
        disk_written_bytes: since(|it| it.disk_written_bytes),
        disk_read_bytes: since(|it| it.disk_read_bytes),
        disk_write_wait_s: (now.disk_write_wait_s.zip(before.disk_write_wait_s))
            .map(|(now_s, before_s)| now_s - before_s),
        network_received_bytes: since(|it| it.network_received_bytes),
        network_sent_bytes: since(|it| it.network_sent_bytes),
        replication_received_bytes: since(|it| it.replication_received_bytes),
        replication_sent_bytes: since(|it| it.replication_sent_bytes),
        ..CpuUse::default()
    })
}

/// The process that listens at an address of this machine, and the address.
fn listener_at(address: &str) -> Option<(Pid, SocketAddr)> {
    let ends = ends_of(address)?;
    let remote = ends.1;
    is_one_machine(ends).then_some(())?;
    Some((pid_listening_on(remote)?, remote))
}

/// Connects to `address` and returns the connection's local and remote address.
fn ends_of(address: &str) -> Option<(SocketAddr, SocketAddr)> {
    // Fall back to port 80, because the address of a metrics URL may have no port.
    let resolved = address
        .to_socket_addrs()
        .or_else(|_| (address, 80).to_socket_addrs());
    resolved.ok()?.find_map(|candidate| {
        let stream = TcpStream::connect_timeout(&candidate, PROBE_TIMEOUT).ok()?;
        Some((stream.local_addr().ok()?, stream.peer_addr().ok()?))
    })
}

fn is_one_machine((local, remote): (SocketAddr, SocketAddr)) -> bool {
    local.ip() == remote.ip() || remote.ip().is_loopback()
}

/// One page for each broker. Two URLs can reach the same node, and a node may be only a controller
/// or belong to another cluster. Either would hide that a broker is not measured.
fn distinct_pages<'a>(
    urls: &'a [MetricsUrl],
    cluster: &[(i32, BrokerAddress)],
) -> Vec<&'a MetricsUrl> {
    let (mut seen_urls, mut seen_nodes) = (BTreeSet::new(), BTreeSet::new());
    let is_new = |url: &&MetricsUrl| {
        let node = url
            .machine(&security())
            .ok()
            .flatten()
            .map(|machine| machine.node_id);
        let is_new_broker =
            |node| cluster.iter().any(|(id, _)| *id == node) && seen_nodes.insert(node);
        seen_urls.insert(url.to_string()) && node.is_none_or(is_new_broker)
    };
    let is_of_process =
        |url: &&MetricsUrl| !url.scrape(&security()).is_ok_and(|page| page.is_of_machine);
    let pages: Vec<_> = urls.iter().filter(is_new).collect();
    // A machine's page includes its broker's process, so the two kinds must not be added up.
    let (of_processes, of_machines): (Vec<_>, Vec<_>) =
        pages.iter().copied().partition(is_of_process);
    let mut kinds = [of_processes, of_machines].into_iter();
    kinds
        .find(|kind| kind.len() >= cluster.len())
        .unwrap_or(pages)
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use clap::Parser;

    use super::*;
    use crate::cli::{Cli, Command};

    fn arguments(flags: &[&str]) -> RunArgs {
        let cli = Cli::try_parse_from(["corelog-perf", "run"].iter().chain(flags));
        match cli.expect("clap accepts it").command {
            Command::Run(arguments) => *arguments,
            _ => panic!("another command"),
        }
    }

    #[test]
    fn brokers_of_one_process_are_measured_once_and_unreachable_brokers_not_at_all() {
        let listeners = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let [bootstrap, second, gone] = listeners
            .each_ref()
            .map(|it| it.local_addr().unwrap().to_string());
        let [_bootstrap, _second, third] = listeners;
        drop(third);
        let cluster = [(1, BrokerAddress(second)), (2, BrokerAddress(gone))];
        let brokers = Brokers::find(&arguments(&[]), &bootstrap, &cluster);
        assert_eq!(brokers.pids(), [Pid::this()]);
        let named = Brokers::find(&arguments(&["--broker-pid", "1,2"]), &bootstrap, &cluster);
        assert_eq!(named.pids(), [Pid(1), Pid(2)]);
    }

    #[test]
    fn a_local_metrics_page_is_not_added_to_its_own_process() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let url = format!("http://{address}/metrics");
        let flags = arguments(&["--broker-metrics", &url]);
        let in_sum = |brokers: Brokers| -> Vec<bool> {
            brokers.brokers.iter().map(|it| it.in_sum).collect()
        };
        assert_eq!(in_sum(Brokers::find(&flags, &address, &[])), [true, false]);
        let closed_address = TcpListener::bind("127.0.0.1:0")
            .unwrap()
            .local_addr()
            .unwrap();
        assert_eq!(
            in_sum(Brokers::find(&flags, &closed_address.to_string(), &[])),
            [true]
        );
    }

    #[test]
    fn a_refused_scrape_is_a_stopped_broker_and_a_timeout_is_not() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/metrics", listener.local_addr().unwrap());
        let broker = Broker {
            source: Source::Page(url.parse().unwrap()),
            is_on_this_machine: true,
            in_sum: true,
        };
        let silent = broker.read();
        drop(listener);
        let refused = broker.read();
        let has_stopped =
            |now: &Reading, before| now.since(before).is_err_and(|gap| gap.has_stopped);
        assert!(!has_stopped(&silent, &silent));
        assert!(has_stopped(&refused, &silent) && has_stopped(&silent, &refused));
    }

    #[test]
    fn counters_that_were_reset_are_not_measured() {
        let scraped = |cpu_s, start_s| MetricsSnapshot {
            cpu_s,
            start_s: Some(start_s),
            disk_written_bytes: Some(cpu_s as u64),
            ..MetricsSnapshot::default()
        };
        let used = page_since(&scraped(5.0, 1.0), &scraped(2.0, 1.0)).unwrap();
        assert_eq!((used.cpu_s, used.disk_written_bytes), (3.0, Some(3)));
        assert!(page_since(&scraped(5.0, 2.0), &scraped(2.0, 1.0)).is_none());
        assert!(page_since(&scraped(1.0, 1.0), &scraped(2.0, 1.0)).is_none());
    }

    #[test]
    fn a_process_that_is_not_there_is_refused_before_the_run() {
        assert!(matches!(
            check(&arguments(&["--broker-pid", "4194305"])),
            Err(BrokersError::Process { pid: 4_194_305, .. })
        ));
        assert!(check(&arguments(&[])).is_ok());
    }
}
