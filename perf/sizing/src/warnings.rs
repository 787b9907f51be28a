//! The warnings that the user should read before acting on an estimate.

use corelog_perf_engine::input::quantity::Percent;
use corelog_perf_engine::plural::counted;

use crate::broker_capacity::BrokerCapacity;
use crate::constraint::Constraint;
use crate::cpu::CPU_UNITS_PER_CORE;
use crate::demand::Demand;
use crate::disk_writes::{DiskWrites, Spill};
use crate::fan_out::cpu_needs;
use crate::groups::Groups;
use crate::measured::Measured;
use crate::notation::{bytes, bytes_per_s, count, number, seconds, share};
use crate::resource::Resource;
use crate::source::{Source, Sourced};
use crate::spread::Spread;
use crate::topic_load::SpaceRule;
use crate::topic_shares::{self, TopicShare};

/// Warn if the planned rate is higher, or the planned request size smaller, than the measured one by more than this factor.
const EXTRAPOLATION_MAX: f64 = 10.0;

/// Replaces `EXTRAPOLATION_MAX` for the rate if the benchmark did not saturate the broker. It is lower, because such a broker's CPU cost per
/// GB falls quickly as the rate rises.
const UNSATURATED_EXTRAPOLATION_MAX: f64 = 2.0;

/// The fraction by which the fullest broker's replica count may exceed the mean before the spread is reported as uneven.
const UNEVEN: f64 = 0.1;
/// Warn if one partition needs more than this of a core.
const SHARD_USE_MAX: f64 = 0.7;

/// Returns the warnings about the measured inputs, the most important first.
pub fn of_inputs(
    demand: &Demand,
    broker: &BrokerCapacity,
    spread: &Spread,
    utilisation_max: Percent,
    measured: &Measured,
) -> Vec<String> {
    let mut warnings = Vec::new();
    if matches!(broker.cost.lead_ns_per_gb.source, Source::Report(_)) {
        // Compute the planned rate per broker from the broker count that the resources other than CPU need. CPU costs measured at a low rate
        // are too high and add brokers. That would lower the rate per broker, and so suppress the warning about those very costs.
        let brokers = Constraint::all(demand, broker, spread.held_max())
            .iter()
            .filter(|constraint| constraint.resource != Resource::Cpu)
            .map(|constraint| constraint.brokers(utilisation_max))
            .fold(demand.replication_factor.value, u64::max)
            .min(spread.shape.brokers);
        let stored = demand.peak_bytes_per_s() as f64 * demand.replication_factor.value as f64;
        warnings.extend(extrapolated_rate(measured, stored / brokers as f64));
        warnings.extend(extrapolated_size(measured, demand.sized_request_bytes()));
    }
    let is_raised = |planned: &Sourced<u64>, measured: &Option<Sourced<u64>>| {
        let is_above = |measured: &Sourced<u64>| planned.value > measured.value;
        planned.source == Source::Flag && measured.as_ref().is_some_and(is_above)
    };
    let is_larger_machine = is_raised(&broker.cores, &measured.cores)
        || is_raised(&broker.disk_bytes_per_s, &measured.disk_bytes_per_s);
    if let Some(reached) = &broker.stored_bytes_per_s_max
        && reached.source != Source::Flag
        && is_larger_machine
    {
        warnings.push(format!(
            "The plan stays within the {} that the broker reached, whatever --disk-rate and --cores say. --broker-rate overrides that.",
            bytes_per_s(reached.value as f64)
        ));
    }
    warnings.extend(measured.warnings.iter().cloned());
    warnings
}

/// Warns if `planned_bytes_per_s`, the rate that one broker stores, is far above the rate at which the CPU costs were measured.
pub fn extrapolated_rate(measured: &Measured, planned_bytes_per_s: f64) -> Option<String> {
    let measured_at = measured.cost_bytes_per_s? as f64;
    let factor = planned_bytes_per_s / measured_at;
    let factor_max = if measured.cpu_curve.is_some() && measured.stored_bytes_per_s_max.is_none() {
        UNSATURATED_EXTRAPOLATION_MAX
    } else {
        EXTRAPOLATION_MAX
    };
    (factor > factor_max).then(|| {
        format!(
            "CPU costs are extrapolated {}-fold, from {} to {} per broker, and are probably too high. Measure near that rate.",
            number(factor.round()),
            bytes_per_s(measured_at),
            bytes_per_s(planned_bytes_per_s)
        )
    })
}

fn extrapolated_size(measured: &Measured, request_bytes: u64) -> Option<String> {
    let measured_at = measured.cost_request_bytes? as f64;
    let factor = measured_at / request_bytes as f64;
    (factor > EXTRAPOLATION_MAX).then(|| {
        format!(
            "CPU costs are extrapolated {}-fold, from requests of {} to requests of {}. Measure with that size.",
            number(factor.round()),
            bytes(measured_at),
            bytes(request_bytes as f64)
        )
    })
}

/// Returns the warnings about the planned cluster. `lag_seconds` is how many seconds of data a broker's cache holds at the peak rate.
pub fn of_cluster(
    demand: &Demand,
    broker: &BrokerCapacity,
    spread: &Spread,
    lag_seconds: f64,
) -> Vec<String> {
    let shape = spread.shape;
    let mut warnings = Vec::new();
    if shape.replication_factor == 1 {
        warnings
            .push("With replication factor 1, the loss of a broker loses its records.".to_owned());
    } else if shape.racks == 2 {
        warnings.push(
            "With 2 racks, the loss of one can stop the controller, and writes with acks=all. Use 3 racks."
                .to_owned(),
        );
    }
    let lost_count = shape.lost_broker_count;
    if lost_count > 1 {
        warnings.push(format!(
            "Writes survive {lost_count} lost brokers only with min.insync.replicas of at most {} and with {} controller voters.",
            shape.replication_factor - lost_count,
            2 * lost_count + 1
        ));
    }
    let partitions = counted(count(shape.partitions), "partition");
    let needed = demand.consumer_group_partitions();
    if demand.reader_groups.value > Groups::NONE && needed > shape.partitions {
        warnings.push(format!(
            "At {} each, the consumers of a group need {} partitions to keep up, but the plan has {partitions}.",
            bytes_per_s(demand.consumer_bytes_per_s.value as f64),
            count(needed)
        ));
    }
    let [leader_cpu, _] = cpu_needs(demand, broker, spread.held_max());
    let leader_cores = leader_cpu as f64 / CPU_UNITS_PER_CORE as f64;
    if let Some((topic, share)) = topic_shares::hottest(demand, Resource::Cpu)
        && leader_cores * share > SHARD_USE_MAX
    {
        warnings.insert(0, format!("One core serves a partition, but the hottest partition of {topic} needs {} cores. More brokers do not help.", number(leader_cores * share)));
    } else if leader_cores > shape.partitions as f64 {
        warnings.push(format!(
            "One core serves a partition, but the leaders of {partitions} need {} cores. Use more partitions.",
            number(leader_cores)
        ));
    }
    if lag_seconds.round() < demand.cached_s.value.min(demand.retention_s.value) as f64 {
        warnings.push(format!(
            "The default cache holds at most {} of the peak load, less than the {} of --cached. Add memory, or raise log.tail.cache.bytes.",
            seconds(lag_seconds),
            seconds(demand.cached_s.value as f64)
        ));
    }
    warnings
}

/// Warns if partitions buffer so few bytes per disk write that their data is written twice: to the journal (the write-ahead log), and later to
/// the segment.
pub fn spill(demand: &Demand, broker: &BrokerCapacity, spread: &Spread) -> Option<String> {
    let advice = match DiskWrites::of(demand, broker, spread.held_max()).spill? {
        Spill::SlowPartitions => "each partition receives less than 24 KiB within flush.ms. Use fewer partitions or larger batches".to_owned(),
        Spill::ShortTransactions => "each partition receives less than 48 KiB between two commits. Commit less often".to_owned(),
        Spill::SmallBuffer { shard_bytes_needed } => format!(
            "too many partitions share the ack buffers. Raise log.ack.buffer.bytes, and plan with --ack-buffer-bytes {}MiB",
            shard_bytes_needed.div_ceil(1 << 20)
        ),
    };
    Some(format!(
        "Small batches are written twice, because {advice}."
    ))
}

/// Warns if the fullest broker holds many more replicas than the mean.
pub fn uneven(spread: &Spread) -> Option<String> {
    let shape = spread.shape;
    let mean = shape.replication_factor as f64 / shape.brokers as f64;
    let above_mean = spread.held_max() / mean - 1.0;
    let advice =
        if shape.racks <= shape.replication_factor && !shape.brokers.is_multiple_of(shape.racks) {
            "Make the racks equally large, or set --racks 1 if there are none"
        } else {
            "More partitions spread better"
        };
    (above_mean > UNEVEN).then(|| {
        format!(
            "Replicas do not spread evenly: the fullest broker is {} above the mean. {advice}.",
            share(above_mean)
        )
    })
}

/// Warns about the topics that count with their present size although they grow.
pub fn growth(topics: &[TopicShare]) -> Vec<String> {
    let rules = [
        (SpaceRule::Unlimited, "Topics without a retention limit", ""),
        (SpaceRule::Compacted, "Compacted topics", "up to "),
    ];
    let warnings = rules.into_iter().filter_map(|(rule, subject, bound)| {
        let per_day: f64 = topics
            .iter()
            .filter(|topic| topic.space_rule == rule)
            .filter_map(|topic| topic.growth_bytes_per_day)
            .sum();
        (per_day > 0.0).then(|| {
            format!(
                "{subject} count with their present size, and grow by {bound}{} a day.",
                bytes(per_day)
            )
        })
    });
    warnings.collect()
}
