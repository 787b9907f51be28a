//! The calculation behind the answer of `size`.

use corelog_report::document::columns::Column;
use corelog_report::document::{Document, Table};
use corelog_sizing::constraint::ConstraintReport;
use corelog_sizing::estimate::Estimate;
use corelog_sizing::line::Line;
use corelog_sizing::notation::{bytes, bytes_per_s, cost, count, cpu_us, number, seconds, share};
use corelog_sizing::source::{Source, Sourced};
use corelog_sizing::walkthrough::{Part, Walkthrough};

use super::outcome::Sizing;
use super::{charts, cores_rows, deciding_topics};
use crate::output::plural::counted;

pub const SYMBOLS: &str = "U is the peak ingest, I the same after compression, L its record batches (I times the framing factor), \
     R the replication factor, F the consumer groups, C those that read \
     from disk, Q the Produce requests per second, T the retention time and P the partitions.";

/// A name, a value and the value's source.
pub type Row = (&'static str, String, String);

/// The calculation behind a result. Each side of a `versus` report has its own.
pub fn derivation(out: &mut Document, sizing: &Sizing) {
    match sizing {
        Sizing::Estimate(estimate) => write_estimate(out, estimate),
        Sizing::Walkthrough(walkthrough) => write_walkthrough(out, walkthrough),
        Sizing::Machines(ranking) => super::ranking_text::write(out, ranking),
        Sizing::Sides(_) => {}
    }
}

/// The rows that describe the load.
pub fn demand_rows(estimate: &Estimate) -> Vec<Row> {
    let demand = &estimate.demand;
    let row = |name, value: String, source: &Source| (name, value, source.to_string());
    let rate = |value: u64| bytes_per_s(value as f64);
    let tiering = demand.tiering.iter().flat_map(|tiering| {
        let (local, remote) = (&tiering.local_retention_s, &tiering.remote_reader_groups);
        [
            row(
                "local retention",
                seconds(local.value as f64),
                &local.source,
            ),
            row(
                "groups that read from the bucket",
                remote.value.to_string(),
                &remote.source,
            ),
        ]
    });
    let rows = [
        row(
            "average ingest",
            rate(demand.ingest_bytes_per_s.value),
            &demand.ingest_bytes_per_s.source,
        ),
        row(
            "peak factor",
            number(demand.peak_factor.value),
            &demand.peak_factor.source,
        ),
        row(
            "compression ratio",
            number(demand.compression_ratio.value),
            &demand.compression_ratio.source,
        ),
        row(
            "message size",
            bytes(demand.message_bytes.value as f64),
            &demand.message_bytes.source,
        ),
        row(
            "replication factor",
            count(demand.replication_factor.value),
            &demand.replication_factor.source,
        ),
        row("racks", count(demand.racks.value), &demand.racks.source),
        row(
            "retention",
            seconds(demand.retention_s.value as f64),
            &demand.retention_s.source,
        ),
        row(
            "consumer groups",
            demand.reader_groups.value.to_string(),
            &demand.reader_groups.source,
        ),
        row(
            "groups that read from disk",
            demand.cold_reader_groups.value.to_string(),
            &demand.cold_reader_groups.source,
        ),
        row(
            "Produce request size",
            bytes(demand.request_bytes.value as f64),
            &demand.request_bytes.source,
        ),
        match &demand.batch_bytes {
            Some(size) => row("batch size", bytes(size.value as f64), &size.source),
            None => (
                "batch size",
                bytes(demand.stored_batch_bytes() as f64),
                "assumed: one batch per request; see --batch-bytes".to_owned(),
            ),
        },
        row(
            "framing factor",
            format!("{:.3}", demand.framing_factor.value),
            &demand.framing_factor.source,
        ),
        row(
            "write path",
            demand.write_path.value.name().to_owned(),
            &demand.write_path.source,
        ),
        row(
            "busiest topic",
            rate(demand.topic_ingest_bytes_per_s.value),
            &demand.topic_ingest_bytes_per_s.source,
        ),
        row(
            "rate of one consumer",
            rate(demand.consumer_bytes_per_s.value),
            &demand.consumer_bytes_per_s.source,
        ),
        row(
            "partitions",
            count(demand.partitions.value),
            &demand.partitions.source,
        ),
        row(
            "segment size",
            bytes(demand.segment_bytes.value as f64),
            &demand.segment_bytes.source,
        ),
        row(
            "newest data kept in memory",
            seconds(demand.cached_s.value as f64),
            &demand.cached_s.source,
        ),
    ];
    let commits = demand.commit_interval_ms.iter().map(|ms| {
        row(
            "transaction interval",
            format!("{} ms", count(ms.value)),
            &ms.source,
        )
    });
    let quiet = demand.quiet.iter().flat_map(|quiet| {
        let gap = seconds(quiet.gap_ms.value as f64 / 1e3);
        [
            row(
                "quiet partitions",
                count(quiet.count.value),
                &quiet.count.source,
            ),
            row("time between their messages", gap, &quiet.gap_ms.source),
        ]
    });
    let lost = &demand.lost_broker_count;
    let lost = row("brokers lost at once", count(lost.value), &lost.source);
    let deadline = demand.rebuild_s_max.iter();
    let deadline =
        deadline.map(|time| row("rebuild deadline", seconds(time.value as f64), &time.source));
    let others = quiet
        .chain(commits)
        .chain(tiering)
        .chain([lost])
        .chain(deadline);
    rows.into_iter().chain(others).collect()
}

/// The rows that describe one broker's capacity.
pub fn broker_rows(estimate: &Estimate) -> Vec<Row> {
    let broker = &estimate.broker;
    let costs = &broker.cost;
    let row = |name, value: String, source: &Source| (name, value, source.to_string());
    let known = |name, amount: &Option<Sourced<u64>>, shown: fn(f64) -> String| {
        let amount = amount.as_ref()?;
        Some(row(name, shown(amount.value as f64), &amount.source))
    };
    let disks = Some(broker.disk_count.clone()).filter(|disks| disks.value > 1);
    let limits = [
        known("disks, which share the amounts below", &disks, number),
        known(
            "broker throughput",
            &broker.stored_bytes_per_s_max,
            bytes_per_s,
        ),
        known("disk space", &broker.disk_bytes, bytes),
        known("ack buffer per shard", &broker.ack_buffer_bytes, bytes),
        known(
            "CPU quota, cores",
            &broker.cpu_quota_millicores,
            |millicores| number(millicores / 1e3),
        ),
        costs.curve.as_ref().map(|curve| {
            let factor = curve.value.light_use / curve.value.light_load;
            let text = if curve.value.has_one_rate() {
                "higher".to_owned()
            } else {
                format!("{factor:.1} times")
            };
            row("CPU per GB at light load", text, &curve.source)
        }),
        known("disk IOPS", &broker.disk_iops, number),
        known("disk read rate", &broker.disk_read_bytes_per_s, bytes_per_s),
    ];
    let rest = [
        row(
            "disk write rate",
            bytes_per_s(broker.disk_bytes_per_s.value as f64),
            &broker.disk_bytes_per_s.source,
        ),
        row(
            "network, each direction",
            bytes_per_s(broker.nic_bytes_per_s.value as f64),
            &broker.nic_bytes_per_s.source,
        ),
        row("cores", count(broker.cores.value), &broker.cores.source),
        row(
            "memory",
            bytes(broker.memory_bytes.value as f64),
            &broker.memory_bytes.source,
        ),
        row(
            "replica limit",
            count(broker.partitions_max.value),
            &broker.partitions_max.source,
        ),
        row(
            "memory per replica",
            bytes(broker.partition_memory_bytes.value as f64),
            &broker.partition_memory_bytes.source,
        ),
        row(
            "write factor",
            format!("{:.3}", broker.written_bytes_per_mb.value as f64 / 1e6),
            &broker.written_bytes_per_mb.source,
        ),
        row(
            "wire factor",
            format!("{:.3}", broker.wire_bytes_per_mb.value as f64 / 1e6),
            &broker.wire_bytes_per_mb.source,
        ),
        row(
            "c_lead",
            cost(costs.lead_ns_per_gb.value),
            &costs.lead_ns_per_gb.source,
        ),
        row(
            "c_fetch",
            cost(costs.fetch_ns_per_gb.value),
            &costs.fetch_ns_per_gb.source,
        ),
        row(
            "c_send",
            cost(costs.send_ns_per_gb.value),
            &costs.send_ns_per_gb.source,
        ),
        row(
            "c_follow",
            cost(costs.follow_ns_per_gb.value),
            &costs.follow_ns_per_gb.source,
        ),
        row(
            "c_cold",
            cost(costs.cold_ns_per_gb.value),
            &costs.cold_ns_per_gb.source,
        ),
        row(
            "c_request",
            cpu_us(costs.request_ns.value),
            &costs.request_ns.source,
        ),
        row(
            "c_fetch_request",
            cpu_us(costs.fetch_request_ns.value),
            &costs.fetch_request_ns.source,
        ),
        row(
            "c_partition, per second",
            cpu_us(costs.partition_ns_per_s.value),
            &costs.partition_ns_per_s.source,
        ),
    ];
    let tls = costs.tls_ns_per_gb.as_ref();
    let tls = tls.map(|tls| row("c_tls", cost(tls.value), &tls.source));
    limits
        .into_iter()
        .flatten()
        .chain(rest)
        .chain(tls)
        .collect()
}

/// The broker count for each safety margin.
pub fn count_rows(estimate: &Estimate) -> Vec<(String, u64)> {
    let brokers = &estimate.brokers;
    let headroom = estimate.headroom_percent;
    let mut rows = vec![
        ("at 100 %".to_owned(), brokers.at_full),
        ("with one broker lost".to_owned(), brokers.one_lost),
        (format!("at {headroom}"), brokers.at_headroom),
        (
            format!("at {headroom} with one broker lost"),
            brokers.at_headroom_one_lost,
        ),
    ];
    let lost = match (
        estimate.demand.lost_broker_count.value,
        estimate.survives_rack_loss(),
    ) {
        (1, false) => None,
        (1, true) => Some("a rack".to_owned()),
        _ => estimate.planned_loss(),
    };
    let needed = estimate.answer.brokers_needed;
    rows.extend(lost.map(|lost| (format!("at {headroom} with {lost} lost"), needed)));
    rows
}

/// What follows from the chosen broker count, such as cross-rack traffic and the time to rebuild a broker. Each row has a name, a value and a remark.
pub fn consequence_rows(estimate: &Estimate) -> Vec<Row> {
    let rebuild = &estimate.rebuild;
    let group = &estimate.consumer_group;
    let database = &estimate.database_model;
    let retention = seconds(estimate.demand.retention_s.value as f64);
    let than_kept = if rebuild.longer_than_retention {
        format!("LONGER than the retention of {retention}")
    } else {
        format!("within the retention of {retention}")
    };
    let beside = match rebuild.seconds_beside_new_writes {
        Some(time) => format!("{} while the broker also takes new writes", seconds(time)),
        None => "it never finishes while the broker also takes new writes".to_owned(),
    };
    let cache = &estimate.cache;
    let at_peak = if cache.lag_seconds_max_at_peak < cache.lag_seconds_max {
        format!("; {} at the peak", seconds(cache.lag_seconds_max_at_peak))
    } else {
        String::new()
    };
    let cross = &estimate.cross_rack;
    let (from_leaders, from_followers) = (
        cross.consume_from_leaders_bytes_per_s,
        cross.consume_from_followers_bytes_per_s,
    );
    vec![
        (
            "consumer lag served from memory",
            seconds(cache.lag_seconds_max),
            format!(
                "an upper bound: the fullest broker caches {} (half of its memory) and appends {} as leader and follower{at_peak}",
                bytes(cache.broker_bytes as f64),
                bytes_per_s(cache.append_bytes_per_s)
            ),
        ),
        (
            "cross-rack traffic",
            bytes_per_s(cross.total_bytes_per_s(from_leaders)),
            format!(
                "on average, over {}: producers {}, replication {}, consumers {}",
                counted(count(cross.racks), "rack"),
                bytes_per_s(cross.produce_bytes_per_s),
                bytes_per_s(cross.replication_bytes_per_s),
                bytes_per_s(from_leaders)
            ),
        ),
        (
            "with reads from followers",
            bytes_per_s(cross.total_bytes_per_s(from_followers)),
            format!(
                "consumers {}, if replica.selector.class and client.rack are set",
                bytes_per_s(from_followers)
            ),
        ),
        (
            "time to rebuild a broker",
            seconds(rebuild.seconds),
            format!(
                "{} at {}, {than_kept}; {beside}",
                bytes(rebuild.broker_bytes),
                bytes_per_s(rebuild.bytes_per_s as f64)
            ),
        ),
        (
            "partitions of the busiest topic",
            count(group.partitions),
            format!(
                "a consumer group needs {}, one per partition; each broker leads {}",
                counted(count(group.partitions_needed), "consumer"),
                group.leaders_per_broker()
            ),
        ),
        (
            "time to fill a segment",
            seconds(group.segment_seconds),
            format!(
                "at {} per partition",
                bytes_per_s(group.partition_bytes_per_s)
            ),
        ),
        (
            "size of a partition",
            bytes(group.partition_bytes),
            match estimate.bucket {
                Some(_) => "a rebuild copies only what is not in the bucket".to_owned(),
                None => "a rebuild copies this much data".to_owned(),
            },
        ),
        (
            "if sized like a database",
            counted(count(database.servers), "server"),
            format!(
                "{} replica writes/s / {} writes/s per server: {}",
                number(database.writes_per_s),
                count(database.server_writes_per_s),
                database.verdict
            ),
        ),
    ]
}

fn write_estimate(out: &mut Document, estimate: &Estimate) {
    let brokers = counted(count(estimate.chosen_brokers.value), "broker");
    if !estimate.topics.is_empty() {
        deciding_topics::write(out, estimate);
    }
    out.heading("Brokers needed");
    let counts = count_rows(estimate).into_iter();
    out.facts(counts.map(|(what, brokers)| (what, count(brokers), String::new())));
    out.chart(|| Some(charts::of_estimate(estimate)));
    out.heading(format!("Utilization of the fullest of {brokers}"));
    let head = [vec!["all up".to_owned()], failure_names(estimate)].concat();
    write_constraints(out, estimate, &head, utilisations);
    out.heading("Demand, and the brokers that an even spread would need");
    let at_headroom = format!("at {}", estimate.headroom_percent);
    let head = ["demand", "per broker", "at 100 %", &at_headroom].map(str::to_owned);
    write_constraints(out, estimate, &head, |constraint| {
        vec![
            constraint.shown.cluster_needs.clone(),
            constraint.shown.broker_has.clone(),
            count(constraint.brokers_at_full),
            count(constraint.brokers_at_headroom),
        ]
    });
    let formulas = estimate.constraints.iter().map(|constraint| {
        vec![
            format!("  {}", constraint.resource.name()),
            constraint.formula.to_owned(),
        ]
    });
    out.table(Table::new(&[Column::Name, Column::Prose]).rows(formulas));
    out.line(format!("  {SYMBOLS}"));
    out.heading(format!("With {brokers}"));
    out.facts(consequence_rows(estimate));
    if let Some(bucket) = &estimate.bucket {
        out.heading("Tiered storage");
        write_lines(out, &bucket.lines);
    }
    out.heading("Cores and fan-out");
    out.facts(cores_rows::rows(estimate));
    out.heading("Load");
    out.facts(demand_rows(estimate));
    out.heading("One broker");
    out.facts(broker_rows(estimate));
    write_remarks(out, &estimate.remarks)
}

/// The names of the failures in [`utilisations`].
pub fn failure_names(estimate: &Estimate) -> Vec<String> {
    let mut names = ["broker lost", "rack lost", "healed"]
        .map(str::to_owned)
        .to_vec();
    let lost_count = estimate.demand.lost_broker_count.value;
    if lost_count > 1 {
        names.insert(1, format!("{lost_count} lost"));
    }
    names
}

/// Formats one resource's utilization on the fullest broker: with all brokers up, and then after
/// each failure.
pub fn utilisations(constraint: &ConstraintReport) -> Vec<String> {
    let mut all = vec![
        Some(constraint.utilisation),
        constraint.utilisation_one_lost,
    ];
    all.extend(constraint.utilisation_brokers_lost.map(Some));
    all.extend([
        constraint.utilisation_rack_lost,
        constraint.utilisation_healed,
    ]);
    let shown = |used: Option<f64>| used.map_or_else(|| "-".to_owned(), share);
    all.into_iter().map(shown).collect()
}

/// A table with one row per resource.
fn write_constraints(
    out: &mut Document,
    estimate: &Estimate,
    head: &[String],
    cells_of: impl Fn(&ConstraintReport) -> Vec<String>,
) {
    let laid_out = [vec![Column::Name], vec![Column::Range; head.len()]].concat();
    let head = [vec![String::new()], head.to_vec()].concat();
    let rows = estimate.constraints.iter().map(|constraint| {
        let name = format!("  {}", constraint.resource.name());
        [vec![name], cells_of(constraint)].concat()
    });
    out.table(Table::new(&laid_out).head(head).rows(rows));
    out.blank();
}

fn write_remarks(out: &mut Document, remarks: &[String]) {
    if !remarks.is_empty() {
        out.heading("Remarks");
    }
    remarks
        .iter()
        .for_each(|remark| out.line(format!("  {remark}")))
}

fn write_walkthrough(out: &mut Document, walkthrough: &Walkthrough) {
    out.heading("The reference estimate");
    write_lines(out, &walkthrough.text.in_the_text);
    out.heading("Failures and headroom");
    write_lines(out, &walkthrough.text.left_out);
    out.heading("With tiered storage");
    write_lines(out, &walkthrough.text.tiered);
    out.chart(|| Some(charts::of_reference(walkthrough)));
    if let Some(part) = &walkthrough.measured {
        write_measured(out, part);
    }
}

fn write_measured(out: &mut Document, part: &Part) {
    out.heading("The estimate with measured inputs");
    out.line(format!(
        "  write rate per broker: {} ({})",
        bytes_per_s(part.disk_bytes_per_s.value as f64),
        part.disk_bytes_per_s.source
    ));
    for remark in &part.remarks {
        out.line(format!("  {remark}"));
    }
    write_lines(out, &part.in_the_text);
    out.heading("Failures and headroom, with measured inputs");
    write_lines(out, &part.left_out);
    write_lines(out, &part.cpu);
    out.heading("With tiered storage and measured inputs");
    write_lines(out, &part.tiered)
}

fn write_lines(out: &mut Document, lines: &[Line]) {
    let rows = lines.iter().map(|line| {
        let formula = match &line.remark {
            Some(remark) => format!("= {}\n({remark})", line.formula),
            None => format!("= {}", line.formula),
        };
        (line.label, line.shown.clone(), formula)
    });
    out.facts(rows);
}
