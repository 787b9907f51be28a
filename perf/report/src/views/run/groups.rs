//! Consumer groups in a load step.

use corelog_perf_engine::load::consumer::group::Consumption;
use corelog_perf_engine::plural::counted;
use corelog_perf_engine::probe::histogram::LatencySummary;

use crate::document::Document;
use crate::model::run::{Report, StepReport};
use crate::notation::number;

/// Describes how the consumers got their partitions.
pub fn assignment(protocol: Option<&str>, assignor: &str) -> String {
    match protocol {
        None => "consumers have fixed partitions and commit no offsets".to_owned(),
        Some(protocol) => format!(
            "each subscription is a consumer group ({protocol} protocol, '{assignor}' assignor)"
        ),
    }
}

pub fn write_step(out: &mut Document, step: &StepReport) {
    let Some(groups) = &step.groups else {
        return;
    };
    let rate = &step.rate;
    let with_p99 = |what: &str, latency: &Option<LatencySummary>| {
        latency.as_ref().map_or_else(String::new, |it| {
            let (p50, p99, max) = (number(it.p50_ms), number(it.p99_ms), number(it.max_ms));
            format!(" ({what} p50 {p50} ms, p99 {p99} ms, max {max} ms)")
        })
    };
    out.line(format!(
        "At {rate}: {}, {} with {} each; {}{}; {}{}.",
        counted(groups.groups, "consumer group"),
        counted(groups.members, "member"),
        match (
            groups.partitions_per_member_min,
            groups.partitions_per_member_max
        ) {
            (min, max) if min == max => counted(min, "partition"),
            (min, max) => format!("{min} to {max} partitions"),
        },
        counted(groups.rebalances, "rebalance"),
        with_p99("pause per member", &groups.rebalance_pause),
        counted(groups.commits, "commit"),
        with_p99("latency", &groups.commit_latency)
    ))
}

/// Writes whether the consumer groups received every record. In the text report, this follows the audit of the log.
pub fn write_consumption(out: &mut Document, report: &Report) {
    let has_groups = report.steps.iter().any(|step| step.groups.is_some());
    match &report.audit.consumption {
        None if has_groups => out.line("Consumption: unknown; the records that the groups received could not be compared with the log."),
        None => {},
        Some(it) => {
            let line = format!("{}.", sentence(it));
if it.skipped > 0 { out.failure(line); } else { out.line(line); }
            it.first_skipped
                .iter()
                .for_each(|skipped| out.line(format!("  {skipped}")))
        }
    }
}

fn sentence(it: &Consumption) -> String {
    let Consumption {
        records,
        repeated,
        unread,
        skipped,
        deleted,
        ..
    } = it;
    match (skipped, unread) {
        (0, unread) if *deleted > 0 => format!(
            "Consumption: the broker deleted {deleted} of {records} records before the groups reached them; {unread} were not reached \
             in time, and {repeated} arrived more than once"
        ),
        (0, 0) => format!(
            "Consumption: the groups received all {records} records, {repeated} of them more than once"
        ),
        (0, unread) => format!(
            "Consumption: the groups received all of the {records} records except the last {unread}, which they did not reach \
             in time; {repeated} arrived more than once"
        ),
        (skipped, unread) => format!(
            "CONSUMPTION FAILED: the groups skipped {skipped} of {records} records; {unread} were not reached in time, and \
             {repeated} arrived more than once"
        ),
    }
}
