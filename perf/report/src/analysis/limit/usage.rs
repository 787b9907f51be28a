//! The utilization of each resource during a load step. Of several brokers, threads or devices, the most utilized one counts.

use std::collections::BTreeMap;

use corelog_perf_engine::plural::counted;
use corelog_perf_engine::probe::cpu::{CpuUse, ThreadUse};

use super::measured::main_threads;
use crate::model::run::{Report, Resource, StepReport, Usage};
use crate::notation::percent;

impl Resource {
    /// The utilization from which the resource counts as saturated. It is below 100 % because a broker does not quite reach a sequential benchmark's
    /// rate, cgroup throttling wastes part of each period, and even a saturated disk idles while responses and new requests are in transit.
    fn saturated_share(self) -> f64 {
        match self {
            Self::BrokerQuota | Self::DiskThrottle | Self::DiskBandwidth | Self::Network => 0.85,
            Self::BrokerCores | Self::BrokerThread | Self::GeneratorThread | Self::MachineCpu => {
                0.9
            }
            Self::DiskTime => 0.75,
        }
    }
}

impl Usage {
    /// One entry for each resource that was measured.
    pub(super) fn all(run: &Report, step: &StepReport) -> Vec<Self> {
        let candidates = [
            broker_quota(step),
            broker_cores(run, step),
            broker_threads(step),
            disk_throttles(step),
            disk_bandwidth(run, step),
            disk_times(step),
            network(run, step).into_iter().collect(),
            generator_threads(step),
            machine_cpu(run, step),
        ];
        let fullest = |candidates: Vec<Self>| {
            let measured = candidates.into_iter().filter(|used| used.share.is_finite());
            measured.max_by(|one, other| one.share.total_cmp(&other.share))
        };
        candidates.into_iter().filter_map(fullest).collect()
    }

    pub(super) fn is_saturated(&self) -> bool {
        self.share >= self.resource.saturated_share()
    }
}

fn usage(resource: Resource, share: f64, evidence: String) -> Usage {
    Usage {
        resource,
        share,
        evidence,
    }
}

fn the_broker(step: &StepReport) -> &'static str {
    if step.cpu.measured_brokers().len() > 1 {
        "the busiest broker"
    } else {
        "the broker"
    }
}

fn broker_quota(step: &StepReport) -> Vec<Usage> {
    let of = |broker: &CpuUse| {
        let (cores, quota) = (broker.cpu_s / step.seconds, broker.cpu_quota_cores?);
        let who = the_broker(step);
        let evidence = format!("{who} used {cores:.2} cores of a cgroup quota of {quota:.2}");
        Some(usage(Resource::BrokerQuota, cores / quota, evidence))
    };
    step.cpu
        .measured_brokers()
        .into_iter()
        .filter_map(of)
        .collect()
}

fn broker_cores(run: &Report, step: &StepReport) -> Vec<Usage> {
    let (cluster, brokers) = (&run.provenance.broker, step.cpu.measured_brokers());
    let pages: Vec<_> = brokers
        .iter()
        .filter(|broker| broker.pid.is_none())
        .collect();
    // `pages` (the brokers measured through metrics endpoints) and `machines` both follow the order of `--broker-metrics`, so they can be zipped.
    // A shard is one thread, so a broker uses at most one core per shard.
    let machines = cluster.machines.iter();
    let of_pages = pages
        .iter()
        .zip(machines.filter(|_| pages.len() == cluster.machines.len()))
        .map(|(broker, machine)| (**broker, machine.cores.min(machine.shards) as u32));
    let of_processes = brokers.iter().filter_map(|broker| {
        let mut processes = cluster.processes.iter();
        let process = processes.find(|process| broker.pid == Some(process.pid))?;
        Some((*broker, process.core_count()?))
    });
    let of = |(broker, available): (&CpuUse, u32)| {
        let (cores, who) = (broker.cpu_s / step.seconds, the_broker(step));
        let evidence = format!(
            "{who} used {cores:.2} of its {}",
            counted(available, "core")
        );
        let share = cores / f64::from(available);
        usage(Resource::BrokerCores, share, evidence)
    };
    of_processes.chain(of_pages).map(of).collect()
}

fn thread(resource: Resource, owner: &str, thread: &ThreadUse, step: &StepReport) -> Usage {
    let (name, share) = (&thread.name, thread.total_s() / step.seconds);
    let evidence = format!("thread {name} of {owner} was {} busy", percent(share));
    usage(resource, share, evidence)
}

fn broker_threads(step: &StepReport) -> Vec<Usage> {
    let brokers = step.cpu.measured_brokers().into_iter();
    brokers
        .flat_map(main_threads)
        .map(|used| thread(Resource::BrokerThread, the_broker(step), used, step))
        .collect()
}

fn generator_threads(step: &StepReport) -> Vec<Usage> {
    let here = ("corelog-perf".to_owned(), &step.cpu.client);
    let workers = step.workers.iter();
    let workers = workers.map(|worker| (format!("worker {}", worker.address), &worker.cpu));
    let mut all = Vec::new();
    for (owner, process) in workers.chain([here]) {
        let threads = process.iter().flat_map(main_threads);
        all.extend(threads.map(|used| thread(Resource::GeneratorThread, &owner, used, step)));
    }
    all
}

fn disk_throttles(step: &StepReport) -> Vec<Usage> {
    let mut all = Vec::new();
    for volume in step
        .cpu
        .measured_brokers()
        .iter()
        .flat_map(|broker| &broker.volumes)
    {
        let (device, throttle) = (&volume.device, volume.throttle);
        let limits = [
            (
                volume.written_bytes,
                throttle.write_bytes_per_s_max,
                1e6,
                "MB/s",
            ),
            (volume.writes, throttle.writes_per_s_max, 1.0, "IOPS"),
        ];
        for (count, limit, per_unit, unit) in limits {
            let Some(limit) = limit else { continue };
            let (rate, limit) = (
                count as f64 / step.seconds / per_unit,
                limit as f64 / per_unit,
            );
            let evidence =
                format!("{device} wrote at {rate:.0} {unit} and is throttled to {limit:.0} {unit}");
            all.push(usage(Resource::DiskThrottle, rate / limit, evidence));
        }
    }
    all
}

/// Whether several brokers write to one device. None if their devices were not measured.
pub(super) fn is_disk_shared(step: &StepReport) -> Option<bool> {
    let brokers = step.cpu.measured_brokers();
    let volumes = brokers.iter().flat_map(|broker| &broker.volumes);
    let mut devices: Vec<&str> = volumes.map(|volume| volume.device.as_str()).collect();
    devices.sort_unstable();
    let is_shared = devices.windows(2).any(|pair| pair[0] == pair[1]);
    (!devices.is_empty() || brokers.len() == 1).then_some(is_shared)
}

/// Compares the brokers' disk writes with the disk's benchmarked rate. It counts all bytes written, including replicas, journal writes and padding.
fn disk_bandwidth(run: &Report, step: &StepReport) -> Vec<Usage> {
    let Some(baseline) = run.disk_mb_per_s() else {
        return Vec::new();
    };
    let of = |who: &str, mb_per_s: f64| {
        let evidence = format!(
            "{who} wrote {mb_per_s:.0} MB/s to a disk that writes {baseline:.0} MB/s without a broker"
        );
        usage(Resource::DiskBandwidth, mb_per_s / baseline, evidence)
    };
    let brokers = step.cpu.measured_brokers();
    if brokers.iter().any(|broker| broker.volumes.len() > 1) {
        return bandwidth_of_each_disk(run, step, baseline);
    }
    let each = brokers
        .iter()
        .filter_map(|broker| Some(broker.disk_written_bytes? as f64 / 1e6 / step.seconds));
    let each: Vec<f64> = each.collect();
    if each.len() > 1 && is_disk_shared(step) != Some(false) {
        return vec![of(&counted(each.len(), "broker"), each.iter().sum())];
    }
    let each = each.into_iter();
    each.map(|mb_per_s| of(the_broker(step), mb_per_s))
        .collect()
}

/// The bandwidth utilization of each disk. A process has one write counter for all its disks, so that count is split among them in proportion to
/// the devices' own write counters.
fn bandwidth_of_each_disk(run: &Report, step: &StepReport, mean_baseline: f64) -> Vec<Usage> {
    let mut by_device = BTreeMap::<&str, f64>::new();
    for broker in step.cpu.measured_brokers() {
        let all_bytes: f64 = broker
            .volumes
            .iter()
            .map(|volume| volume.written_bytes as f64)
            .sum();
        let own_share = broker
            .disk_written_bytes
            .map_or(f64::NAN, |own| own as f64 / all_bytes);
        for volume in &broker.volumes {
            *by_device.entry(&volume.device).or_default() +=
                own_share * volume.written_bytes as f64;
        }
    }
    let count = by_device.len();
    let of = |(device, bytes): (&str, f64)| {
        let mb_per_s = bytes / 1e6 / step.seconds;
        let baseline = run.device_mb_per_s(device).unwrap_or(mean_baseline);
        let evidence = format!(
            "{device}, the fullest of {count} disks, took {mb_per_s:.0} MB/s and writes {baseline:.0} MB/s without a broker"
        );
        usage(Resource::DiskBandwidth, mb_per_s / baseline, evidence)
    };
    by_device.into_iter().map(of).collect()
}

fn disk_times(step: &StepReport) -> Vec<Usage> {
    let volumes = step.cpu.measured_brokers().into_iter();
    let volumes = volumes.flat_map(|broker| &broker.volumes);
    volumes
        .map(|volume| {
            let share = volume.busy_s / step.seconds;
            let evidence = format!(
                "{} was busy {} of the time, writing {:.0} MB/s in {:.0} writes/s",
                volume.device,
                percent(share),
                volume.written_bytes as f64 / 1e6 / step.seconds,
                volume.writes as f64 / step.seconds
            );
            usage(Resource::DiskTime, share, evidence)
        })
        .collect()
}

fn network(run: &Report, step: &StepReport) -> Option<Usage> {
    let interface = step.network.interface.as_ref()?;
    let mb_per_s = interface.sent_bytes.max(interface.received_bytes) as f64 / 1e6 / step.seconds;
    let (capacity, source) = match interface.speed_mbit_per_s {
        Some(speed) => (speed as f64 / 8.0, "its link speed"),
        None if interface.name == "lo" => (run.loopback_mb_per_s()?, "its baseline"),
        None => return None,
    };
    let name = &interface.name;
    let evidence =
        format!("interface {name} carried {mb_per_s:.0} MB/s, and {source} is {capacity:.0} MB/s");
    Some(usage(Resource::Network, mb_per_s / capacity, evidence))
}

fn machine_cpu(run: &Report, step: &StepReport) -> Vec<Usage> {
    let workers = step.workers.iter();
    let workers = workers.map(|worker| (format!("worker {}", worker.address), worker.machine));
    // Leave this machine out if workers generate the load and the brokers are remote, because it then does none of the work.
    let has_load = step.workers.is_empty() || !run.provenance.broker.is_remote;
    let here = has_load.then(|| ("this machine".to_owned(), step.cpu.machine));
    workers
        .chain(here)
        .map(|(name, machine)| {
            let share = machine.busy + machine.steal;
            let evidence = format!("the cores of {name} were {} busy", percent(share));
            usage(Resource::MachineCpu, share, evidence)
        })
        .collect()
}
