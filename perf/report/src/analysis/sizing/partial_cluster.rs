//! A run that measured only some of its brokers. Their CPU time and disk writes are not those of the
//! cluster, which carried the whole payload.

use std::path::Path;

use corelog_perf_engine::load::keys::KeyDistributor;
use corelog_perf_engine::probe::cpu::CpuUse;

use crate::model::run::{CpuReport, Report};

/// With this many partitions per broker, an uneven remainder changes a broker's load by little.
const EVEN_PARTITIONS_PER_BROKER: usize = 8;

/// Estimates the cluster's costs from those of the measured brokers, if all had the same load.
pub fn extrapolate(report: &mut Report) {
    if !is_spread_evenly(report) {
        return;
    }
    let broker_count = report.provenance.broker.brokers.len();
    for step in &mut report.steps {
        let written_gb = per_gb(&step.cpu, broker_count, |used| {
            Some(used.disk_written_bytes? as f64 / 1e9)
        });
        step.write_amplification = step.write_amplification.or(written_gb);
    }
    let of_reads = report.reads.iter_mut().map(|read| &mut read.cpu);
    for cpu in report
        .steps
        .iter_mut()
        .map(|step| &mut step.cpu)
        .chain(of_reads)
    {
        let cost = per_gb(cpu, broker_count, |used| Some(used.cpu_s));
        cpu.broker_cpu_s_per_gb = cpu.broker_cpu_s_per_gb.or(cost);
    }
}

/// None if the run measured all brokers or none.
pub fn warning(path: &Path, report: &Report) -> Option<String> {
    let broker_count = report.provenance.broker.brokers.len();
    let measured = report
        .steps
        .iter()
        .find_map(|step| step.cpu.part_of(broker_count))?;
    let consequence = if is_spread_evenly(report) {
        "The plan assumes that the others did as much"
    } else {
        "Their loads differed, so the plan's CPU costs are assumed"
    };
    Some(format!(
        "{} measured {measured} of {broker_count} brokers. {consequence}; name all with --broker-metrics.",
        path.display()
    ))
}

fn is_spread_evenly(report: &Report) -> bool {
    let (load, brokers) = (
        &report.workload,
        report.provenance.broker.brokers.len().max(1),
    );
    let partitions = load.topics as usize * load.partitions_per_topic as usize;
    let is_even =
        partitions.is_multiple_of(brokers) || partitions >= EVEN_PARTITIONS_PER_BROKER * brokers;
    partitions > 0
        && is_even
        && load.classes.is_empty()
        && load.key_distributor != KeyDistributor::Zipf
}

/// What `broker_count` brokers like the measured ones used per GB of payload.
fn per_gb(cpu: &CpuReport, broker_count: usize, amount: fn(&CpuUse) -> Option<f64>) -> Option<f64> {
    let (count, measured) = (cpu.part_of(broker_count)?, cpu.measured_brokers());
    let sum: f64 = measured.iter().copied().map(amount).sum::<Option<f64>>()?;
    (measured.len() == count && cpu.payload_gb > 0.0)
        .then(|| sum / count as f64 * broker_count as f64 / cpu.payload_gb)
}
