//! Adds the factors that the reference estimate (the example calculation in `docs/sizing.md`) leaves out: broker failures, headroom and CPU.

use std::cmp::Ordering;

use corelog_perf_engine::input::quantity::Percent;

use super::inputs::{REPLICATION_FACTOR, RETENTION_DAYS, ROUNDED_DAY_S, limit};
use crate::consequences::Rebuild;
use crate::constraint::{BrokerCounts, Constraint};
use crate::demand::Demand;
use crate::estimate::Estimate;
use crate::groups::Groups;
use crate::line::Line;
use crate::notation::{bytes, bytes_per_s, count, number};
use crate::resource::Resource;
use crate::source::Sourced;

pub fn lines(
    rounded: &Demand,
    exact: &Demand,
    writes: &Constraint,
    brokers: &BrokerCounts,
    headroom: Percent,
) -> Vec<Line> {
    let n = brokers.at_full;
    let (limit, has) = (limit(writes), writes.broker_has as f64);
    let of_days = |demand: &Demand| {
        Rebuild::of(
            demand.kept_bytes() as f64 / n as f64,
            writes.broker_has as u64,
            writes.per_broker(n),
            demand.retention_s.value,
        )
    };
    // Compute the time to rebuild a lost broker twice: with real days (86,400 s), and with the example's rounded days (100,000 s). Each
    // result is compared with a retention that uses the same day length.
    let (rebuild, rebuild_rounded) = (of_days(exact), of_days(rounded));
    let left = n - 1;
    let after_loss = writes.per_broker(left);
    let enough = if after_loss > has { "above" } else { "within" };
    let out = (Groups::whole(REPLICATION_FACTOR - 1) + rounded.reader_groups.value)
        .times(rounded.peak_bytes_per_s().into());
    let than_retention = match rebuild.seconds.total_cmp(&(exact.retention_s.value as f64)) {
        Ordering::Less => "shorter than",
        Ordering::Equal => "equal to",
        Ordering::Greater => "longer than",
    };
    let writes = bytes_per_s(writes.cluster_needs as f64);
    vec![
        Line::new(
            "with one broker lost",
            format!("{writes} / {left} remaining brokers"),
            after_loss,
            "bytes_per_s",
        )
        .remark(format!("{enough} a broker's limit of {limit}")),
        Line::new(
            "brokers to survive that",
            format!("{writes} / {limit}, rounded up, + 1"),
            brokers.one_lost as f64,
            "brokers",
        ),
        Line::new(
            "brokers at the headroom",
            format!("{writes} / ({limit} x {headroom}), rounded up"),
            brokers.at_headroom as f64,
            "brokers",
        ),
        Line::new(
            "brokers for both",
            format!("{writes} / ({limit} x {headroom}), rounded up, + 1"),
            brokers.at_headroom_one_lost as f64,
            "brokers",
        ),
        Line::new(
            "refilling a lost broker",
            format!("{} / {limit}", bytes(rebuild.broker_bytes)),
            rebuild.seconds,
            "s",
        )
        .exactly(rebuild.seconds)
        .remark(format!(
            "{than_retention} the retention of {RETENTION_DAYS} days; the rounded {} take as many days of {} s",
            bytes(rebuild_rounded.broker_bytes),
            count(ROUNDED_DAY_S)
        )),
        Line::new(
            "network out, each broker",
            format!(
                "{} x ({REPLICATION_FACTOR} - 1 followers + {} consumer group) / {n} brokers",
                bytes_per_s(rounded.peak_bytes_per_s() as f64),
                rounded.reader_groups.value
            ),
            out as f64 / n as f64,
            "bytes_per_s",
        )
        .remark(format!(
            "each additional consumer group adds {}",
            bytes_per_s(rounded.peak_bytes_per_s() as f64 / n as f64)
        )),
    ]
}

/// Computes the load's CPU use from the CPU costs per byte, request and partition. The example calculation itself ignores CPU.
pub fn cpu(estimate: &Estimate, machine_cores: Option<&Sourced<u64>>) -> Vec<Line> {
    let (load, costs, brokers) = (
        &estimate.demand,
        &estimate.broker.cost,
        estimate.brokers.at_full,
    );
    let gb_per_s = load.peak_uncompressed_bytes_per_s() as f64 / 1e9;
    let cores = estimate.cpu.cluster_cores;
    let parts = [
        ("c_lead", &costs.lead_ns_per_gb),
        ("c_fetch", &costs.fetch_ns_per_gb),
        ("c_send", &costs.send_ns_per_gb),
        ("c_follow", &costs.follow_ns_per_gb),
    ];
    let of_each = Line::new(
        "cores of each broker",
        format!("{} cores / {brokers} brokers", number(cores)),
        cores / brokers as f64,
        "cores",
    );
    let mut lines: Vec<Line> = parts
        .into_iter()
        .map(|(name, value)| {
            let cpu_s_per_gb = value.value as f64 / 1e9;
            Line::new(name, value.source.to_string(), cpu_s_per_gb, "CPU-s/GB")
        })
        .collect();
    let of_requests = [
        ("c_request", &costs.request_ns),
        ("c_fetch_request", &costs.fetch_request_ns),
        ("c_partition, each second", &costs.partition_ns_per_s),
    ];
    let known = of_requests.iter().filter(|(_, cost)| cost.value > 0);
    lines.extend(known.map(|(name, cost)| {
        Line::new(name, cost.source.to_string(), cost.value as f64 / 1e3, "us")
    }));
    lines.push(Line::new(
        "cores of all brokers",
        format!("{}, for {} GB/s", Resource::Cpu.formula(), number(gb_per_s)),
        cores,
        "cores",
    ));
    lines.push(match machine_cores {
        Some(machine) => {
            of_each.remark(format!("the measured machine has {}", count(machine.value)))
        }
        None => of_each,
    });
    lines
}
