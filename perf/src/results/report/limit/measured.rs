//! The fields of a report's JSON that are needed to find a load step's bottleneck. Older reports lack some, so every field has a default.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::more_load::MoreLoad;
use crate::probe::cpu::VolumeUse;
use crate::results::report::Sustainability;

/// Threads that are never the bottleneck, because no request waits for them: Corelog's thread that pre-faults memory, and the JVM's compilers.
const BACKGROUND_THREADS: [&str; 3] = ["page-toucher", "C1 Compiler", "C2 Compiler"];

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Run {
    pub provenance: Provenance,
    pub workload: Workload,
    baseline_before: Option<Baseline>,
    baseline_after: Option<Baseline>,
    baseline_write: Option<Rate>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Provenance {
    pub broker: Cluster,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Cluster {
    pub is_remote: bool,
    pub machines: Vec<BrokerMachine>,
    pub processes: Vec<BrokerProcess>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct BrokerMachine {
    pub cores: u32,
    pub shards: u32,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct BrokerProcess {
    pub pid: Option<u32>,
    cores: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Workload {
    pub topics: u32,
    pub replication_factor: u16,
    pub producers_per_topic: u32,
    pub producer_config: BTreeMap<String, String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Baseline {
    disk: Disk,
    network: Option<Loopback>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Disk {
    measured: Option<MeasuredDisk>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct MeasuredDisk {
    o_direct: bool,
    sustained_write: Option<Rate>,
    writes: Vec<Rate>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Loopback {
    streams: Vec<Rate>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Rate {
    mb_per_s: f64,
    /// The rate of each disk, if the disk benchmark wrote to several at once. `mb_per_s` is then their sum. Empty with a single disk.
    disks: Vec<DeviceRate>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct DeviceRate {
    device: Option<String>,
    mb_per_s: f64,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Step {
    pub seconds: f64,
    pub offered_mb_per_s: Option<f64>,
    pub acked_mb_per_s: f64,
    pub acked_records_per_s: f64,
    pub wire_mb_per_s: f64,
    pub produce_requests_per_s: f64,
    pub unsent_records: u64,
    pub generator: Option<Generator>,
    pub errors: BTreeMap<String, u64>,
    pub outages: Vec<Outage>,
    pub cpu: Cpu,
    pub network: Network,
    pub workers: Vec<Worker>,
    pub timeline: Vec<Second>,
    pub more_load: Vec<MoreLoad>,
    pub sustainability: Option<Sustainability>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Generator {
    pub valid: bool,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Outage {
    pub acks_stopped: Option<bool>,
    pub errors: BTreeMap<String, u64>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Cpu {
    broker: Option<Process>,
    brokers: Vec<Process>,
    pub client: Option<Process>,
    pub machine: Machine,
}

#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Machine {
    pub busy: f64,
    pub others: f64,
    pub steal: f64,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Process {
    in_sum: bool,
    /// None if the broker was measured through its metrics endpoint instead of as a local process.
    pub pid: Option<u32>,
    /// None for a broker that was not measured.
    pub cpu_s: Option<f64>,
    pub cpu_quota_cores: Option<f64>,
    pub disk_written_bytes: Option<f64>,
    pub disk_write_wait_s: Option<f64>,
    pub volumes: Vec<VolumeUse>,
    /// The process's threads, the busiest first.
    threads: Vec<Thread>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Thread {
    pub name: String,
    user_s: f64,
    system_s: f64,
    pub runnable_s: Option<f64>,
    pub voluntary_switches: u64,
    pub involuntary_switches: u64,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Network {
    pub interface: Option<Interface>,
    pub waiting_share: Option<f64>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Interface {
    pub name: String,
    pub sent_bytes: f64,
    pub received_bytes: f64,
    pub speed_mbit_per_s: Option<f64>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Worker {
    pub address: String,
    pub cpu: Option<Process>,
    pub machine: Machine,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Second {
    pub requests_in_flight: f64,
}

impl Run {
    /// One disk's write rate without a broker: the sustained rate, or else the best burst. None for a remote broker, whose disk was not measured.
    pub fn disk_mb_per_s(&self) -> Option<f64> {
        let each = |write: &Rate| write.mb_per_s / write.disks.len().max(1) as f64;
        mean(self.sustained_writes().map(each))
            .or_else(|| mean(self.disks().filter_map(|disk| best(&disk.writes))))
            .filter(|_| !self.provenance.broker.is_remote)
    }

    /// The write rate of `device` without a broker. None unless the disk benchmark wrote to several disks at once, including this one.
    pub fn device_mb_per_s(&self, device: &str) -> Option<f64> {
        let disks = self.sustained_writes().flat_map(|write| &write.disks);
        let named = disks.filter(|disk| disk.device.as_deref() == Some(device));
        mean(named.map(|disk| disk.mb_per_s))
    }

    fn sustained_writes(&self) -> impl Iterator<Item = &Rate> {
        let of_baselines = self.disks().flat_map(|disk| &disk.sustained_write);
        of_baselines.chain(&self.baseline_write)
    }

    /// The disk benchmarks that used O_DIRECT. The others are ignored, because they measured the page cache.
    fn disks(&self) -> impl Iterator<Item = &MeasuredDisk> {
        let disks = self
            .baselines()
            .flat_map(|baseline| &baseline.disk.measured);
        disks.filter(|disk| disk.o_direct)
    }

    pub fn loopback_mb_per_s(&self) -> Option<f64> {
        let networks = self.baselines().flat_map(|baseline| &baseline.network);
        mean(networks.filter_map(|network| best(&network.streams)))
    }

    fn baselines(&self) -> impl Iterator<Item = &Baseline> {
        self.baseline_before.iter().chain(&self.baseline_after)
    }
}

impl Step {
    /// The sustainable rate, or the acknowledged rate if that is unknown.
    pub fn lasting_mb_per_s(&self) -> f64 {
        let verdict = self.sustainability.as_ref();
        let lasting = verdict.and_then(|verdict| verdict.sustainable_mb_per_s);
        lasting.unwrap_or(self.acked_mb_per_s)
    }
}

impl BrokerProcess {
    /// The number of CPUs that the process may run on, counted from a list such as `0-3,8`.
    pub fn core_count(&self) -> Option<u32> {
        let count = |range: &str| {
            let (first, last) = range.split_once('-').unwrap_or((range, range));
            let (first, last): (u16, u16) = (first.parse().ok()?, last.parse().ok()?);
            Some(u32::from(last.checked_sub(first)?) + 1)
        };
        let mut ranges = self.cores.split(',');
        ranges.try_fold(0, |sum: u32, range| sum.checked_add(count(range)?))
    }
}

impl Cpu {
    /// The resource use of each measured broker, without duplicates. The oldest reports have only the brokers' sum, which is returned instead.
    pub fn brokers(&self) -> Vec<&Process> {
        if self.brokers.is_empty() {
            return self.broker.iter().collect();
        }
        let is_measured = |broker: &&Process| broker.in_sum && broker.cpu_s.is_some();
        self.brokers.iter().filter(is_measured).collect()
    }
}

impl Process {
    /// The threads that carry the load: those with at least half the CPU time of the busiest.
    pub fn main_threads(&self) -> impl Iterator<Item = &Thread> {
        let is_background = |thread: &Thread| {
            BACKGROUND_THREADS
                .iter()
                .any(|name| thread.name.starts_with(name))
        };
        let threads = self
            .threads
            .iter()
            .filter(move |thread| !is_background(thread));
        let busiest_s = threads.clone().map(Thread::cpu_s).fold(0.0, f64::max);
        threads.filter(move |thread| thread.cpu_s() >= busiest_s / 2.0)
    }
}

impl Thread {
    pub fn cpu_s(&self) -> f64 {
        self.user_s + self.system_s
    }
}

pub fn mean(values: impl Iterator<Item = f64>) -> Option<f64> {
    let (sum, count) = values.fold((0.0, 0.0), |(sum, count), value| (sum + value, count + 1.0));
    (count > 0.0).then(|| sum / count)
}

fn best(rates: &[Rate]) -> Option<f64> {
    rates.iter().map(|rate| rate.mb_per_s).reduce(f64::max)
}
