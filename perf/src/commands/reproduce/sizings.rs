//! Calls `corelog-perf size` through its flags, to get its sizing example (`--reference`) and the brokers needed for 1 GB/s.

use std::path::Path;

use clap::Parser;
use corelog_report::model::reproduce::{
    Advice, BATCH_BYTES, BrokerCounts, REFERENCE_BROKER_BYTES_PER_S, REPLICATION_FACTOR,
    ReferenceLine, UnitCosts,
};
use corelog_sizing::estimate::Estimate;
use corelog_sizing::walkthrough::Walkthrough;

use crate::commands::sizing::{self, SizeArgs, Sizing};

#[derive(Parser)]
struct CommandLine {
    #[command(flatten)]
    flags: SizeArgs,
}

/// The counts of the reference estimate, which assumes brokers that write 500 MB/s.
pub fn reference_advice() -> Option<Advice> {
    let reference = reference(None).ok()?;
    Some(Advice {
        lower_bound: reference.text.brokers.at_full,
        to_buy: reference.brokers_of_size,
    })
}

/// The counts for the reference load on the brokers of a report, and the warnings of `size`. None
/// if `size` refuses the report.
pub fn measured_advice(report: &Path) -> Option<(Advice, Vec<String>)> {
    let measured = reference(Some(report)).ok()?.measured?;
    Some((Advice::of(measured.estimate.as_ref()?), measured.warnings))
}

/// The steps of the sizing example that `size --reference` prints.
pub fn reference_lines() -> Result<Vec<ReferenceLine>, String> {
    let lines = reference(None)?
        .text
        .in_the_text
        .into_iter()
        .map(|line| ReferenceLine {
            what: line.what.to_owned(),
            label: line.label.to_owned(),
            formula: line.formula,
            value: line.value,
            unit: line.unit.to_owned(),
            shown: line.shown,
            exact: line.exact,
            remark: line.remark,
        });
    Ok(lines.collect())
}

pub fn at_full_scale(costs: &UnitCosts, disk_bytes_per_s: f64) -> Result<Estimate, String> {
    let load = format!(
        "--ingest=1Mmsg/s --message-size=1KB --disk-space=350TB --cores=16 --memory=64GB --request-size={BATCH_BYTES}B \
         --disk-rate={disk_bytes_per_s:.0}B/s"
    );
    let mut words: Vec<_> = load.split(' ').map(str::to_owned).collect();
    if costs.doubt.is_none() {
        words.push(format!("--from={}", costs.path.display()));
        return estimate(words);
    }
    // Pass the costs as flags, because `size --from` rejects a unit costs report that failed its self-check.
    let cpu = [
        ("lead", costs.produce_cpu_s_per_gb),
        ("fetch", costs.fetch_cpu_s_per_gb),
        ("send", costs.replica.send_cpu_s_per_gb),
        ("follow", costs.replica.follow_cpu_s_per_gb),
    ];
    words.extend(cpu.map(|(name, cost)| format!("--c-{name}={:.3}s/GB", cost.max(0.001))));
    let factors = [
        ("write", costs.replica.written_per_byte),
        ("wire", costs.replica.wire_per_byte),
    ];
    words.extend(factors.map(|(name, factor)| format!("--{name}-factor={:.4}", factor.max(1.0))));
    estimate(words)
}

/// The brokers needed for 1 GB/s on disks of 500 MB/s, if a replica writes `write_factor` bytes to disk per payload byte. All other resources
/// are set high, so only disk bandwidth counts.
pub fn broker_counts(write_factor: f64) -> Result<BrokerCounts, String> {
    let in_racks = |racks: u16| {
        let words = format!(
            "--ingest=1Mmsg/s --message-size=1KB --disk-rate={REFERENCE_BROKER_BYTES_PER_S:.0}B/s --write-factor={:.4} --racks={racks} \
             --retention=1h --disk-space=350TB --nic=10GB/s --cores=64",
            write_factor.max(1.0)
        );
        estimate(words.split(' ').map(str::to_owned).collect())
    };
    let counts = in_racks(1)?.brokers;
    Ok(BrokerCounts {
        at_full: counts.at_full,
        at_headroom_one_lost: counts.at_headroom_one_lost,
        to_buy: Some(in_racks(REPLICATION_FACTOR)?.answer.brokers_needed),
    })
}

fn reference(from: Option<&Path>) -> Result<Walkthrough, String> {
    let from = from.map(|report| format!("--from={}", report.display()));
    match size(["--reference".to_owned()].into_iter().chain(from).collect())? {
        Sizing::Walkthrough(reference) => Ok(*reference),
        _ => Err("the report has several sides".to_owned()),
    }
}

fn estimate(words: Vec<String>) -> Result<Estimate, String> {
    match size(words)? {
        Sizing::Estimate(estimate) => Ok(*estimate),
        _ => Err("the report has several sides".to_owned()),
    }
}

fn size(words: Vec<String>) -> Result<Sizing, String> {
    let words = std::iter::once("size".to_owned()).chain(words);
    let parsed = CommandLine::try_parse_from(words).map_err(|error| error.to_string())?;
    sizing::size(&parsed.flags).map_err(|error| error.to_string())
}
