//! What the rules take from a run's baselines and threads.

use corelog_perf_engine::baseline::disk::DiskBaseline;
use corelog_perf_engine::baseline::network::NetworkBaseline;
use corelog_perf_engine::baseline::sustained::SustainedWrite;
use corelog_perf_engine::probe::cpu::{CpuUse, ThreadUse};

use crate::analysis::statistics::mean;
use crate::model::run::Report;

/// Threads that are never the bottleneck, because no request waits for them: Corelog's thread that pre-faults memory, and the JVM's compilers.
const BACKGROUND_THREADS: [&str; 3] = ["page-toucher", "C1 Compiler", "C2 Compiler"];

impl Report {
    /// One disk's write rate without a broker: the sustained rate, or else the best burst. None for
    /// a remote broker, whose disk was not measured.
    pub(super) fn disk_mb_per_s(&self) -> Option<f64> {
        let each = |write: &SustainedWrite| write.mb_per_s / write.disks.len().max(1) as f64;
        let best = |disk: &DiskBaseline| {
            disk.writes
                .iter()
                .map(|write| write.mb_per_s)
                .reduce(f64::max)
        };
        mean(self.sustained_writes().map(each))
            .or_else(|| mean(self.direct_disks().filter_map(best)))
            .filter(|_| !self.provenance.broker.is_remote)
    }

    /// The write rate of `device` without a broker. None unless the disk benchmark wrote to several disks at once, including this one.
    pub(super) fn device_mb_per_s(&self, device: &str) -> Option<f64> {
        let disks = self.sustained_writes().flat_map(|write| &write.disks);
        let named = disks.filter(|disk| disk.device.as_deref() == Some(device));
        mean(named.map(|disk| disk.mb_per_s))
    }

    fn sustained_writes(&self) -> impl Iterator<Item = &SustainedWrite> {
        let of_baselines = self.direct_disks().flat_map(|disk| &disk.sustained_write);
        of_baselines.chain(&self.baseline_write)
    }

    /// The disk benchmarks that used O_DIRECT. The others measured the page cache.
    fn direct_disks(&self) -> impl Iterator<Item = &DiskBaseline> {
        let disks = self
            .baselines()
            .filter_map(|baseline| baseline.disk.measured());
        disks.filter(|disk| disk.o_direct)
    }

    pub(super) fn loopback_mb_per_s(&self) -> Option<f64> {
        let best = |network: &NetworkBaseline| {
            network
                .streams
                .iter()
                .map(|rate| rate.mb_per_s)
                .reduce(f64::max)
        };
        mean(
            self.baselines()
                .flat_map(|baseline| &baseline.network)
                .filter_map(best),
        )
    }
}

/// The threads that carry the load: those with at least half the CPU time of the busiest.
pub fn main_threads(process: &CpuUse) -> impl Iterator<Item = &ThreadUse> {
    let is_background = |thread: &ThreadUse| {
        BACKGROUND_THREADS
            .iter()
            .any(|name| thread.name.starts_with(name))
    };
    let threads = process
        .threads
        .iter()
        .filter(move |thread| !is_background(thread));
    let busiest_s = threads.clone().map(ThreadUse::total_s).fold(0.0, f64::max);
    threads.filter(move |thread| thread.total_s() >= busiest_s / 2.0)
}
