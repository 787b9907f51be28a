//! Decides what limited a load step. The first rule that applies wins, so the rules are ordered by the strength of their evidence. Reaching
//! a hard limit, such as a CPU quota, is conclusive even on a busy machine. Reaching the disk's benchmarked rate is not, because other processes
//! may have slowed the benchmark.

use std::collections::BTreeMap;

use corelog_perf_engine::kafka::client::failure::Failure;
use corelog_perf_engine::plural::counted;
use corelog_perf_engine::probe::cpu::{CpuUse, ThreadUse};

use super::measured::main_threads;
use super::usage::is_disk_shared;
use crate::analysis::statistics::mean;
use crate::model::run::{
    Limit, LimitKind, MoreLoad, Outage, ReasonKind, Report, Resource, StepReport, Usage,
};
use crate::notation::percent;

/// In a report without verdicts, a step that acknowledges this share of the offered rate kept up.
const OFFER_MET: f64 = 0.99;

/// A step that sent every record also counts as keeping up if its acks fell short by at most this share, and by at most `EDGE_S_MAX` seconds of
/// load. Records that are in flight at the start or end of a short measured window explain such a gap.
const EDGE_SHARE_MAX: f64 = 0.1;
const EDGE_S_MAX: f64 = 1.0;

/// If this share of the records failed, failures count as the bottleneck: the acknowledged rate then leaves out much of the broker's work.
const FAILED_SHARE_MIN: f64 = 0.05;

/// Other processes can be blamed for the rate if they used at least this share of all cores. Less can be the kernel's own work for the load.
const OTHERS_MIN: f64 = 0.2;

/// A thread that waits for a core this share of the time is slowed by it.
const WAITING_MIN: f64 = 0.2;

/// A thread that runs or waits for a core this share of the time needs a core of its own.
const NEEDS_CORE: f64 = 0.9;

/// Other processes are blamed for a busy disk only if it wrote at least this much more than the brokers did. Less can be the file system's journal.
const OTHER_WRITES_MB_PER_S_MIN: f64 = 20.0;

/// With fewer requests or bytes than this in flight to a broker, the round-trip time sets the rate. The producers are then the bottleneck, even
/// if the disk looks busy.
const WINDOW_REQUESTS_MIN: f64 = 3.0;
const WINDOW_BYTES_MIN: f64 = 2e6;

/// This many requests in flight are always enough to keep a broker busy, however small they are.
const WINDOW_REQUESTS_ENOUGH: f64 = 16.0;

/// The producers count as waiting at their in-flight limit if the mean number of requests in flight reaches this share of that limit. The share is
/// low because requests are sampled only once a second, and with a limit of one request a sample often shows none.
const WINDOW_FULL: f64 = 0.3;

/// If requests to a local broker take this long on average, they queued in the broker: no round trip on one machine is that slow.
const QUEUED_S_MIN: f64 = 0.1;

/// If a broker has this many disk writes in progress per request, the requests spend most of their time at the disk.
const WRITES_PER_REQUEST_MIN: f64 = 0.6;

/// The path to a broker is full if sent bytes waited for it in this share of the samples.
const NETWORK_WAITING_MIN: f64 = 0.8;

/// If the load uses more of the machine's CPU, sent bytes may wait for the kernel instead.
const NETWORK_OWN_CPU_MAX: f64 = 0.5;

type Finding = Option<(LimitKind, String)>;

struct Evidence<'a> {
    run: &'a Report,
    step: &'a StepReport,
    usage: &'a [Usage],
}

pub fn limit(run: &Report, step: &StepReport) -> Limit {
    let usage = Usage::all(run, step);
    let evidence = Evidence {
        run,
        step,
        usage: &usage,
    };
    let (kind, evidence) = evidence
        .offer()
        .or_else(|| evidence.quota())
        .or_else(|| evidence.many_failures())
        .or_else(|| evidence.saturated(Resource::BrokerQuota, LimitKind::BrokerCpu))
        .or_else(|| evidence.saturated(Resource::BrokerCores, LimitKind::BrokerCpu))
        .or_else(|| evidence.saturated(Resource::BrokerThread, LimitKind::BrokerCpu))
        .or_else(|| evidence.other_writers())
        .or_else(|| evidence.disk(Resource::DiskThrottle))
        .or_else(|| evidence.saturated(Resource::GeneratorThread, LimitKind::Generator))
        .or_else(|| evidence.waiting_for_others())
        .or_else(|| evidence.disk(Resource::DiskBandwidth))
        .or_else(|| evidence.shared_quota())
        .or_else(|| evidence.full_path())
        .or_else(|| evidence.queue_in_broker())
        .or_else(|| evidence.too_few_cores())
        .or_else(|| evidence.saturated(Resource::Network, LimitKind::Network))
        .or_else(|| evidence.reason(ReasonKind::ReplicationBehind, LimitKind::Replication))
        .or_else(|| evidence.reason(ReasonKind::ConsumersBehind, LimitKind::Consumers))
        .or_else(|| evidence.failures())
        .or_else(|| evidence.plateau())
        .or_else(|| evidence.reason(ReasonKind::RateDropped, LimitKind::Burst))
        .or_else(|| evidence.small_window())
        .or_else(|| evidence.busy_disk())
        .or_else(|| evidence.late_generator())
        .unwrap_or_else(|| (LimitKind::Unknown, evidence.nothing_saturated()));
    Limit::new(kind, evidence, usage)
}

/// Counts the failed records, except those still unanswered at the end of the step, which are a sign of saturation rather than of failure.
fn failed_count(errors: &BTreeMap<String, u64>) -> u64 {
    let never_answered = Failure::NeverAnswered.to_string();
    let failed = errors.iter().filter(|(error, _)| **error != never_answered);
    failed.fold(0, |sum, (_, count)| sum.saturating_add(*count))
}

impl Evidence<'_> {
    fn usage_of(&self, resource: Resource) -> Option<&Usage> {
        self.usage.iter().find(|used| used.resource == resource)
    }

    fn saturated(&self, resource: Resource, kind: LimitKind) -> Finding {
        let used = self.usage_of(resource).filter(|used| used.is_saturated())?;
        Some((kind, used.evidence.clone()))
    }

    fn disk(&self, resource: Resource) -> Finding {
        let kind = match is_disk_shared(self.step) {
            Some(false) => LimitKind::Disk,
            Some(true) | None => LimitKind::SharedDisk,
        };
        self.saturated(resource, kind)
    }

    /// Busy time alone shows no limit: NVMe and RAID are always busy at a tenth of their rate. A
    /// long queue does, because more load is then already waiting.
    fn busy_disk(&self) -> Finding {
        let (kind, busy) = self
            .disk(Resource::DiskTime)
            .or_else(|| self.queue_at_remote_disk())?;
        let request_s = self.requests_in_flight().unwrap_or(0.0) / self.step.produce_requests_per_s;
        Some(match kind {
            LimitKind::Disk if request_s.is_finite() && request_s >= QUEUED_S_MIN => (
                kind,
                format!("{busy}, and requests queued for {:.0} ms", request_s * 1e3),
            ),
            LimitKind::Disk => (LimitKind::DiskBusy, busy),
            _ => (kind, busy),
        })
    }

    fn plateau(&self) -> Finding {
        let (_, busy) = self.busy_disk()?;
        let highest = MoreLoad::plateau_mb_per_s(self.step.acked_mb_per_s, &self.step.more_load)?;
        let producers = self.step.more_load.last()?.producers;
        let evidence = format!(
            "{busy}; with up to {producers} producers, the rate stopped rising at {highest:.0} MB/s"
        );
        Some((LimitKind::Disk, evidence))
    }

    fn offer(&self) -> Finding {
        let step = self.step;
        let share = step.acked_mb_per_s / step.offered_mb_per_s?;
        let gap = 1.0 - share;
        let is_edge =
            step.unsent_records == 0 && gap <= EDGE_SHARE_MAX && gap * step.seconds <= EDGE_S_MAX;
        let kept_up = match step.verdict() {
            Some(verdict) if verdict.sustainable => true,
            Some(verdict)
                if verdict
                    .reasons
                    .iter()
                    .any(|reason| reason.kind != ReasonKind::Errors) =>
            {
                false
            }
            _ => share >= OFFER_MET || is_edge,
        };
        kept_up.then(|| {
            (
                LimitKind::Offer,
                "the broker kept up with the load".to_owned(),
            )
        })
    }

    fn reason(&self, reason: ReasonKind, kind: LimitKind) -> Finding {
        let found = self.step.verdict()?.reason(reason)?;
        Some((kind, found.text.clone()))
    }

    fn quota(&self) -> Finding {
        self.reason(ReasonKind::Quota, LimitKind::Quota)
            .or_else(|| {
                let quota = self.step.verdict()?.throttled_by.as_ref()?;
                Some((LimitKind::Quota, format!("{quota} throttled the load")))
            })
    }

    fn full_path(&self) -> Finding {
        let share = self.step.network.waiting_share?;
        let evidence = format!(
            "sent bytes waited for the network in {} of the samples",
            percent(share)
        );
        let machine = self.step.cpu.machine;
        let is_full =
            share >= NETWORK_WAITING_MIN && machine.busy - machine.others <= NETWORK_OWN_CPU_MAX;
        is_full.then_some((LimitKind::Network, evidence))
    }

    /// The broker and load generator processes that ran on this machine.
    fn processes(&self) -> impl Iterator<Item = &CpuUse> {
        let brokers = self.step.cpu.measured_brokers().into_iter();
        let local = brokers.filter(|_| !self.run.provenance.broker.is_remote);
        local.chain(&self.step.cpu.client)
    }

    /// Returns the thread for which `seconds` is highest, and those seconds as a share of the step's duration.
    fn thread_by(&self, seconds: impl Fn(&ThreadUse) -> Option<f64>) -> Option<(&ThreadUse, f64)> {
        let threads = self.processes().flat_map(main_threads);
        threads
            .filter_map(|thread| Some((thread, seconds(thread)? / self.step.seconds)))
            .max_by(|one, other| one.1.total_cmp(&other.1))
    }

    fn others(&self) -> Option<String> {
        let machine = self.step.cpu.machine;
        // With workers, ignore the other processes' CPU time: a worker on this machine would be counted among them.
        let others = if self.step.workers.is_empty() {
            machine.others
        } else {
            0.0
        };
        (others + machine.steal >= OTHERS_MIN).then(|| {
            format!(
                "other processes used {} of the CPU, and steal was {}",
                percent(others),
                percent(machine.steal)
            )
        })
    }

    fn waiting_for_others(&self) -> Finding {
        let others = self.others()?;
        let (thread, share) = self.thread_by(|thread| thread.runnable_s)?;
        let (name, waited) = (&thread.name, percent(share));
        let evidence = format!("{others}; {name} waited {waited} of the time");
        (share >= WAITING_MIN).then_some((LimitKind::OtherProcesses, evidence))
    }

    fn other_writers(&self) -> Finding {
        let disk = [Resource::DiskThrottle, Resource::DiskTime];
        let (_, busy) = disk.into_iter().find_map(|resource| self.disk(resource))?;
        let brokers = self.step.cpu.measured_brokers();
        let mut volumes: Vec<_> = brokers.iter().flat_map(|broker| &broker.volumes).collect();
        volumes.sort_by_key(|volume| &volume.device);
        volumes.dedup_by_key(|volume| &volume.device);
        let all_bytes: f64 = volumes
            .iter()
            .map(|volume| volume.written_bytes as f64)
            .sum();
        let own_bytes = brokers.iter().map(|broker| broker.disk_written_bytes);
        let own_bytes: f64 = own_bytes.sum::<Option<u64>>()? as f64;
        let other_mb_per_s = (all_bytes - own_bytes) / 1e6 / self.step.seconds;
        let evidence =
            format!("{busy}, and other processes wrote {other_mb_per_s:.0} MB/s of that");
        (all_bytes >= 1.5 * own_bytes && other_mb_per_s >= OTHER_WRITES_MB_PER_S_MIN)
            .then_some((LimitKind::OtherProcesses, evidence))
    }

    /// Detects that the load generator used up its cgroup CPU quota, either alone or together with brokers in the same container.
    fn shared_quota(&self) -> Finding {
        let quota = self.step.cpu.client.as_ref()?.cpu_quota_cores?;
        let members = self.processes();
        let members = members.filter(|process| process.cpu_quota_cores == Some(quota));
        let cpu_s: Vec<f64> = members.map(|process| process.cpu_s).collect();
        let cores = cpu_s.iter().sum::<f64>() / self.step.seconds;
        let (kind, who) = match cpu_s.len() {
            1 => (LimitKind::Generator, "corelog-perf"),
            _ => (LimitKind::SharedCores, "they"),
        };
        let evidence = format!("{who} used {cores:.2} cores of a cgroup quota of {quota:.2}");
        (cores >= NEEDS_CORE * quota).then_some((kind, evidence))
    }

    /// Detects requests that queue inside a local broker whose threads mostly sleep. It applies only if the broker's disk was not measured at all.
    fn queue_in_broker(&self) -> Finding {
        let disk = [Resource::DiskBandwidth, Resource::DiskTime];
        let brokers = self.step.cpu.measured_brokers();
        let busiest_threads: Vec<&ThreadUse> = brokers
            .iter()
            .filter_map(|broker| main_threads(broker).next())
            .collect();
        // Older reports lack the time spent waiting for a core. A thread then counts as starved if it was preempted more often than it slept.
        let is_starved = |thread: &&ThreadUse| match thread.runnable_s {
            Some(runnable_s) => runnable_s >= WAITING_MIN * self.step.seconds,
            None => thread.involuntary_switches > thread.voluntary_switches,
        };
        let (in_flight, window) = (self.requests_in_flight()?, self.window_requests()?);
        // Little's law: the mean time per request is the requests in flight divided by the request rate.
        let request_s = in_flight / self.step.produce_requests_per_s;
        let is_queue = disk
            .iter()
            .all(|resource| self.usage_of(*resource).is_none())
            && !busiest_threads.is_empty()
            && !busiest_threads.iter().any(is_starved)
            && self.failures().is_none()
            && window >= WINDOW_REQUESTS_MIN
            && request_s.is_finite()
            && request_s >= QUEUED_S_MIN;
        let evidence = format!(
            "{in_flight:.0} requests were in flight and each took {:.0} ms, while the broker's threads mostly slept; the disk was not measured",
            request_s * 1e3
        );
        is_queue.then_some((LimitKind::BrokerQueue, evidence))
    }

    fn too_few_cores(&self) -> Finding {
        let full = self.saturated(Resource::MachineCpu, LimitKind::SharedCores);
        let wanted_s = |thread: &ThreadUse| Some(thread.total_s() + thread.runnable_s?);
        let starved = self
            .thread_by(wanted_s)
            .filter(|(_, share)| *share >= NEEDS_CORE);
        let starved = starved.map(|(thread, share)| {
            let ran = thread.total_s() / self.step.seconds;
            let (name, ran, waited) = (&thread.name, percent(ran), percent(share - ran));
            format!("thread {name} ran {ran} of the time and waited for a core {waited}")
        });
        let is_stolen = self.step.cpu.machine.steal >= OTHERS_MIN;
        let shortage = full.map(|(_, evidence)| evidence).or(starved);
        if let Some(others) = self.others().filter(|_| is_stolen || shortage.is_some()) {
            return Some((LimitKind::OtherProcesses, others));
        }
        let shortage = shortage?;
        if self.run.provenance.broker.is_remote {
            return Some((LimitKind::Generator, shortage));
        }
        let brokers = self.step.cpu.measured_brokers();
        let brokers_s: f64 = brokers.iter().map(|broker| broker.cpu_s).sum();
        let generator_s = self.step.cpu.client.as_ref().map(|client| client.cpu_s);
        let split = generator_s
            .filter(|_| !brokers.is_empty())
            .map(|generator_s| {
                format!(
                    "; {} used {:.2} cores and the generator {:.2}",
                    counted(brokers.len(), "broker"),
                    brokers_s / self.step.seconds,
                    generator_s / self.step.seconds
                )
            });
        Some((
            LimitKind::SharedCores,
            shortage + &split.unwrap_or_default(),
        ))
    }

    fn many_failures(&self) -> Finding {
        let failed = failed_count(&self.step.errors) as f64;
        let acked = self.step.acked_records_per_s * self.step.seconds;
        self.failures()
            .filter(|_| failed > FAILED_SHARE_MIN * (failed + acked))
    }

    fn failures(&self) -> Finding {
        let failed = failed_count(&self.step.errors);
        let is_backlog = |outage: &&Outage| {
            !outage.acks_stopped
                && !outage.failures.errors.is_empty()
                && failed_count(&outage.failures.errors) == 0
        };
        let outages = self
            .step
            .outages
            .iter()
            .filter(|outage| !is_backlog(outage))
            .count();
        let evidence = format!(
            "{} and {}",
            counted(failed, "failed record"),
            counted(outages, "outage")
        );
        (failed > 0 || outages > 0).then_some((LimitKind::Failures, evidence))
    }

    /// The mean number of requests in flight to all brokers. The last sample is skipped, because it is taken after the load has stopped.
    fn requests_in_flight(&self) -> Option<f64> {
        let (_, seconds) = self.step.timeline.split_last()?;
        mean(
            seconds
                .iter()
                .map(|second| second.requests_in_flight as f64),
        )
    }

    /// How many requests all producers together may have in flight to one broker.
    fn window_requests(&self) -> Option<f64> {
        let load = &self.run.workload;
        let each = load
            .producer_config
            .get("max.in.flight.requests.per.connection")?;
        Some(
            each.parse::<f64>().ok()?
                * f64::from(load.producers_per_topic)
                * f64::from(load.topics),
        )
    }

    fn small_window(&self) -> Finding {
        let requests = self.window_requests()?;
        let bytes = requests * self.step.wire_mb_per_s * 1e6 / self.step.produce_requests_per_s;
        let is_small = requests < WINDOW_REQUESTS_MIN
            || (requests < WINDOW_REQUESTS_ENOUGH && bytes < WINDOW_BYTES_MIN);
        let is_full = self.requests_in_flight()? >= WINDOW_FULL * requests;
        let evidence = format!(
            "the producers waited for responses with at most {} ({:.0} kB) in flight per broker",
            counted(requests as u64, "request"),
            bytes / 1e3
        );
        (is_small && is_full && bytes.is_finite()).then_some((LimitKind::InFlight, evidence))
    }

    /// Detects a remote broker's busy disk. Corelog's metrics have the total time of all disk writes, which gives the mean number in progress.
    fn queue_at_remote_disk(&self) -> Finding {
        let brokers = self.step.cpu.measured_brokers();
        let waits_s = brokers.iter().filter_map(|broker| broker.disk_write_wait_s);
        let writes = waits_s.reduce(f64::max)? / self.step.seconds;
        let replicas = f64::from(self.run.workload.replication_factor.max(1));
        let requests = self.requests_in_flight()? * replicas / brokers.len() as f64;
        let evidence = format!(
            "a broker had {writes:.1} disk writes in progress on average, for {requests:.1} requests in flight"
        );
        (writes >= WRITES_PER_REQUEST_MIN * requests.max(WINDOW_REQUESTS_MIN))
            .then_some((LimitKind::Disk, evidence))
    }

    fn late_generator(&self) -> Finding {
        let is_late = !self.step.generator.valid;
        is_late.then(|| (LimitKind::Generator, "it sent its requests late".to_owned()))
    }

    fn nothing_saturated(&self) -> String {
        let has = |resources: &[Resource]| {
            resources
                .iter()
                .any(|resource| self.usage_of(*resource).is_some())
        };
        let has_write_waits = self
            .step
            .cpu
            .measured_brokers()
            .iter()
            .any(|broker| broker.disk_write_wait_s.is_some());
        let broker_count = self.run.provenance.broker.brokers.len();
        let missing = match (
            has(&[Resource::BrokerCores, Resource::BrokerThread]),
            has(&[Resource::DiskBandwidth, Resource::DiskTime]) || has_write_waits,
        ) {
            (true, true) if self.step.cpu.part_of(broker_count).is_some() => {
                "; not every broker was measured (see --broker-metrics)"
            }
            (true, true) => "",
            (true, false) => "; the broker's disk was not measured",
            (false, true) => "; the broker's CPU was not measured",
            (false, false) => {
                "; the broker's CPU and disk were not measured (see --broker-metrics)"
            }
        };
        let fullest = self
            .usage
            .iter()
            .max_by(|one, other| one.share.total_cmp(&other.share));
        let closest = fullest.map_or_else(String::new, |used| {
            format!(" (the closest: {})", used.evidence)
        });
        format!("no measured resource was saturated{closest}{missing}")
    }
}
