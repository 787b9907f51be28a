//! Runs the load either in this process or on workers on other machines.

use corelog_report::model::run::{ClockReport, WorkerReport};

use super::error::RunError;
use crate::commands::worker::{ClockOffset, Ended, Link, LinkControl, WorkerError};
use crate::load::load_stage::LoadStage;
use crate::load::record::ProducerNumber;
use crate::load::thread_group::{
    LoadEvent, LoadOrder, LoadResult, ThreadGroup, ThreadGroupControl,
};
use crate::probe::clock::Clock;
use crate::probe::cpu::{CpuUse, MachineShare};
use crate::probe::histogram::LatencyHistogram;

/// A thread group (the producers and consumers of one process), in this process or on a worker, that is connected and ready to start.
pub enum PreparedLoad<'a> {
    Local(Box<ThreadGroup>),
    Remote {
        link: &'a mut Link,
        offset: ClockOffset,
    },
}

/// A thread group's results. For a remote thread group, they include the worker's CPU use.
pub struct ThreadGroupResult {
    pub load: LoadResult,
    pub worker_cpu: Option<WorkerCpu>,
}

pub struct WorkerCpu {
    /// None if the worker could not read its own process statistics.
    pub process: Option<CpuUse>,
    pub machine: MachineShare,
}

pub enum LoadControl {
    Local(ThreadGroupControl),
    Remote(LinkControl),
}

impl PreparedLoad<'_> {
    pub fn control(&self) -> LoadControl {
        match self {
            Self::Local(thread_group) => LoadControl::Local(thread_group.control()),
            Self::Remote { link, .. } => LoadControl::Remote(link.control()),
        }
    }

    /// Runs the load and returns when all its threads have exited. They exit only after `LoadControl::release` says that the consumers may stop.
    pub fn work(
        self,
        start_ns: u64,
        mut on_event: impl FnMut(LoadEvent),
    ) -> Result<ThreadGroupResult, WorkerError> {
        match self {
            Self::Local(thread_group) => Ok(ThreadGroupResult {
                load: thread_group.work(start_ns, &mut on_event),
                worker_cpu: None,
            }),
            Self::Remote { link, offset } => {
                let Ended { load, cpu, machine } = link.work(start_ns, offset, on_event)?;
                let worker_cpu = WorkerCpu {
                    process: cpu,
                    machine,
                };
                Ok(ThreadGroupResult {
                    load,
                    worker_cpu: Some(worker_cpu),
                })
            }
        }
    }
}

impl LoadControl {
    pub fn stop(&self) {
        match self {
            Self::Local(thread_group) => thread_group.stop(),
            Self::Remote(link) => link.stop(),
        }
    }

    pub fn enter(&self, stage: LoadStage) {
        match self {
            Self::Local(thread_group) => thread_group.enter(stage),
            Self::Remote(link) => link.enter(stage),
        }
    }

    pub fn release(&self) {
        match self {
            Self::Local(thread_group) => thread_group.release(),
            Self::Remote(link) => link.release(),
        }
    }
}

/// A worker, with its statistics over all steps.
struct RemoteWorker {
    link: Link,
    /// The offset of the worker's clock from this process's clock, in the last load step.
    clock: Option<WorkerClock>,
    /// The producers that the worker ran in the last step.
    producers: Vec<ProducerNumber>,
    cpu_s: f64,
    payload_bytes: u64,
    lag: LatencyHistogram,
}

/// The offset of a worker's clock during a step.
#[derive(Clone, Copy)]
struct WorkerClock {
    offset: ClockOffset,
    /// The largest possible error of `offset` during the step.
    error_ns: u64,
    /// How far the worker's clock drifted against this process's clock during the step.
    drift_ns: i64,
}

/// The run's workers. If there are none, this process generates the load.
#[derive(Default)]
pub struct Workers(Vec<RemoteWorker>);

impl Workers {
    /// Connects to every worker and reserves it for this run.
    pub fn open(workers: &[String], clock: Clock, group: Option<u64>) -> Result<Self, WorkerError> {
        let open = |address: &String| {
            Ok(RemoteWorker {
                link: Link::open_in_group(address, clock, group)?,
                clock: None,
                producers: Vec::new(),
                cpu_s: 0.0,
                payload_bytes: 0,
                lag: LatencyHistogram::new(),
            })
        };
        workers.iter().map(open).collect::<Result<_, _>>().map(Self)
    }

    pub fn are_remote(&self) -> bool {
        !self.0.is_empty()
    }

    pub fn address(&self, worker: usize) -> &str {
        self.0[worker].link.address()
    }

    /// The producers that a worker had in the last step.
    pub fn producers(&self, worker: usize) -> &[ProducerNumber] {
        &self.0[worker].producers
    }

    /// Connects all producers of the load, in this process or on the workers.
    pub fn prepare(
        &mut self,
        order: LoadOrder,
        clock: Clock,
    ) -> Result<Vec<PreparedLoad<'_>>, RunError> {
        if !self.are_remote() {
            return Ok(vec![PreparedLoad::Local(Box::new(ThreadGroup::gather(
                order, clock,
            )?))]);
        }
        let orders = order.deal(self.0.len());
        for (remote, order) in self.0.iter_mut().zip(orders) {
            let offset = remote.link.measure_clock()?;
            remote.clock = Some(WorkerClock {
                offset,
                error_ns: offset.uncertainty_ns,
                drift_ns: 0,
            });
            remote.producers = order.producers.iter().map(|it| it.number).collect();
            remote.link.prepare(order, offset)?;
        }
        let mut prepared = Vec::new();
        for remote in &mut self.0 {
            remote.link.await_ready()?;
            let clock = remote.clock.expect("it was just measured");
            prepared.push(PreparedLoad::Remote {
                link: &mut remote.link,
                offset: clock.offset,
            });
        }
        Ok(prepared)
    }

    /// Adds a step's results to the worker's statistics.
    pub fn took(&mut self, worker: usize, result: &ThreadGroupResult) {
        let remote = &mut self.0[worker];
        let used = result
            .worker_cpu
            .as_ref()
            .and_then(|worker_cpu| worker_cpu.process.as_ref());
        remote.cpu_s += used.map_or(0.0, |used| used.cpu_s);
        remote.payload_bytes += result.load.measured.acked_bytes();
        remote.lag.merge(&result.load.lag);
    }

    /// Measures after a step how far the workers' clocks have drifted.
    pub fn compare_clocks(&mut self) -> Result<(), WorkerError> {
        for remote in &mut self.0 {
            let now = remote.link.measure_clock()?;
            let Some(clock) = &mut remote.clock else {
                continue;
            };
            clock.drift_ns = now.offset_ns - clock.offset.offset_ns;
            let error_at_end_ns = clock.drift_ns.unsigned_abs() + now.uncertainty_ns;
            clock.error_ns = error_at_end_ns.max(clock.offset.uncertainty_ns);
        }
        Ok(())
    }

    /// The largest error of an end-to-end latency whose producer and consumer run on different workers. None if only one clock is involved.
    pub fn end_to_end_uncertainty_ms(&self) -> Option<f64> {
        let clocks = self.0.iter().filter_map(|remote| remote.clock);
        let mut errors_ns: Vec<u64> = clocks.map(|clock| clock.error_ns).collect();
        if errors_ns.len() < 2 {
            return None;
        }
        errors_ns.sort_unstable();
        Some(errors_ns.iter().rev().take(2).sum::<u64>() as f64 / 1e6)
    }

    pub fn reports(&self, clock: Clock) -> Vec<WorkerReport> {
        let report = |remote: &RemoteWorker| {
            let host = remote.link.host();
            let payload_gb = remote.payload_bytes as f64 / 1e9;
            let of_clock = |it: WorkerClock| ClockReport {
                // Compare the worker's wall clock with ours at the same instant: the origin of the worker's monotonic clock.
                wall_clock_ahead_ms: (host.origin_unix_ns
                    - (clock.origin_unix_ns() - it.offset.offset_ns))
                    as f64
                    / 1e6,
                uncertainty_ms: it.error_ns as f64 / 1e6,
                drift_ms: it.drift_ns as f64 / 1e6,
            };
            WorkerReport {
                address: remote.link.address().to_owned(),
                hostname: host.hostname.clone(),
                machine: host.machine.clone(),
                clock: remote.clock.map(of_clock),
                cpu_s_per_gb: (payload_gb > 0.0).then(|| remote.cpu_s / payload_gb),
                lag: remote.lag.summary(),
            }
        };
        self.0.iter().map(report).collect()
    }
}
