//! The report's tables about the full-load runs.

use super::section::Section;
use crate::analysis::reproduce::units::{amount, audit_outcome, bytes, percent, rate};
use crate::model::reproduce::{
    BrokerUse, FullLoad, FullLoadRun, REFERENCE_BROKER_BYTES_PER_S, REPLICATION_FACTOR,
    RETENTION_BYTES, SEGMENT_BYTES,
};

pub fn sections(full_load: &FullLoad) -> [Section<'static>; 2] {
    [runs(full_load), broker(full_load)]
}

fn runs(full_load: &FullLoad) -> Section<'static> {
    let text = format!(
        "{} in 1 KB messages on {} brokers, replication factor {REPLICATION_FACTOR}, acks=all from every replica, each record consumed \
         once. Retention keeps {} MiB of each partition, in segments of {} MiB. Both runs use corelog-perf's own idempotent producer.",
        rate(full_load.bytes_per_s),
        full_load.brokers,
        RETENTION_BYTES >> 20,
        SEGMENT_BYTES >> 20
    );
    let names = full_load.runs.iter().map(|run| run.batches.name());
    let heading: Vec<_> = std::iter::once("").chain(names).collect();
    let mut section = Section::new("Full load on each broker", text, &heading);
    let mut row = |name: &str, cell: fn(&FullLoadRun) -> String| {
        section.row(name, full_load.runs.iter().map(cell));
    };
    row("batch.size", |run| {
        run.batches.producer_config().0.to_string()
    });
    row("linger.ms", |run| {
        run.batches.producer_config().1.to_string()
    });
    row("mean request", |run| bytes(run.request_bytes));
    row("acknowledged", |run| rate(run.acked_bytes_per_s));
    row("consumed", |run| rate(run.consumed_bytes_per_s));
    row("share of the full load", |run| percent(run.share));
    // Omit the latency if the run did not reach the offered rate: it would only show how long the backlog had been growing.
    row("ack p99 at the full load", |run| {
        let p99_ms = run.ack_p99_ms.filter(|_| run.has_reached_rate());
        p99_ms.map_or_else(|| "-".to_owned(), |ms| format!("{} ms", amount(ms)))
    });
    row("records acknowledged", |run| {
        run.audit.records_acked.to_string()
    });
    row("verified", |run| run.audit.records_verified.to_string());
    row("deleted by retention", |run| {
        run.audit.records_deleted.to_string()
    });
    row("failed", |run| run.failed_records.to_string());
    row("audit", |run| audit_outcome(run.audit.outcome).to_owned());
    section
}

fn broker(full_load: &FullLoad) -> Section<'static> {
    let text = "Of each resource, the most that one broker used. Scaled values are not measurements: they assume that the use is \
                proportional to the rate. A busier broker usually needs less CPU per byte.";
    let heading = ["", "disk writes", "network in", "network out", "cores"];
    let mut section = Section::new("What one broker needs", text, &heading);
    let estimate = [REFERENCE_BROKER_BYTES_PER_S; 3].map(rate);
    section.row("the estimate", estimate.into_iter().chain(["-".to_owned()]));
    let cells = |used: BrokerUse| {
        let rates = [used.disk_writes, used.network_in, used.network_out].map(rate);
        rates.into_iter().chain([amount(used.cpu)])
    };
    for run in &full_load.runs {
        section.row(run.batches.name(), cells(run.broker));
        let scaled = run.broker_at_full_load(full_load.brokers);
        if let Some(scaled) = scaled.filter(|_| !run.has_reached_rate()) {
            section.row("scaled to the full load", cells(scaled));
        }
    }
    section
}
