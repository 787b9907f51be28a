//! Calls `corelog-perf size` through its flags and its JSON, to get its sizing example (`--reference`) and the brokers needed for 1 GB/s.

use std::path::Path;

use clap::Parser;
use corelog_sizing::defaults::UTILISATION_MAX;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::costs::UnitCosts;
use super::full_load::report::BrokerCounts;
use super::plan::{BATCH_BYTES, REFERENCE_BROKER_BYTES_PER_S, REPLICATION_FACTOR};
use crate::commands::sizing::{self, SizeArgs};

#[derive(Parser)]
struct CommandLine {
    #[command(flatten)]
    flags: SizeArgs,
}

/// The two counts with which every report of `reproduce` leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Advice {
    /// Enough if every broker may be fully used, and none fails.
    pub lower_bound: u64,
    /// What `size` recommends.
    pub to_buy: u64,
}

impl Advice {
    /// Reads the JSON of `size`.
    pub fn of(sizing: &Value) -> Option<Self> {
        Some(Self {
            lower_bound: sizing["brokers"]["at_full"].as_u64()?,
            to_buy: sizing["answer"]["brokers_needed"].as_u64()?,
        })
    }

    /// `premise` says which brokers the counts are for.
    pub fn sentence(self, premise: &str) -> String {
        format!(
            "{premise}, 1 GB/s needs at least {} brokers. Buy {}, which stay within {UTILISATION_MAX} after the loss of a broker or a rack.",
            self.lower_bound, self.to_buy
        )
    }
}

/// The counts of the reference estimate, which assumes brokers that write 500 MB/s.
pub fn reference_advice() -> Option<Advice> {
    let sizing = size(vec!["--reference".to_owned()]).ok()?;
    Some(Advice {
        lower_bound: sizing["text"]["brokers"]["at_full"].as_u64()?,
        to_buy: sizing["brokers_of_size"].as_u64()?,
    })
}

/// The counts for the reference load on the brokers of a report, and the warnings of `size`. None
/// if `size` refuses the report.
pub fn measured_advice(report: &Path) -> Option<(Advice, Vec<String>)> {
    let sizing = size(vec![
        "--reference".to_owned(),
        format!("--from={}", report.display()),
    ]);
    let measured = &sizing.ok()?["measured"];
    let warnings = Vec::deserialize(&measured["warnings"]).unwrap_or_default();
    Some((Advice::of(&measured["estimate"])?, warnings))
}

/// The steps of the sizing example that `size --reference` prints, each with `what`, `value` and `unit`.
pub fn reference_lines() -> Result<Vec<Value>, String> {
    let sizing = size(vec!["--reference".to_owned()])?;
    let lines = sizing["text"]["in_the_text"].as_array();
    lines
        .cloned()
        .ok_or_else(|| "the reference estimate has no lines".to_owned())
}

pub fn at_full_scale(costs: &UnitCosts, disk_bytes_per_s: f64) -> Result<Value, String> {
    let load = format!(
        "--ingest=1Mmsg/s --message-size=1KB --disk-space=350TB --cores=16 --memory=64GB --request-size={BATCH_BYTES}B \
         --disk-rate={disk_bytes_per_s:.0}B/s"
    );
    let mut words: Vec<_> = load.split(' ').map(str::to_owned).collect();
    if costs.doubt.is_none() {
        words.push(format!("--from={}", costs.path.display()));
        return size(words);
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
    size(words)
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
        size(words.split(' ').map(str::to_owned).collect())
    };
    let counts = BrokerCounts::deserialize(&in_racks(1)?["brokers"]);
    Ok(BrokerCounts {
        to_buy: Advice::of(&in_racks(REPLICATION_FACTOR)?).map(|advice| advice.to_buy),
        ..counts.map_err(|error| error.to_string())?
    })
}

fn size(words: Vec<String>) -> Result<Value, String> {
    let words = std::iter::once("size".to_owned()).chain(words);
    let parsed = CommandLine::try_parse_from(words).map_err(|error| error.to_string())?;
    let sizing = sizing::size(&parsed.flags).map_err(|error| error.to_string())?;
    serde_json::to_value(sizing).map_err(|error| error.to_string())
}
