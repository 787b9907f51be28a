//! The report's sections that describe the brokers and compare their predicted and measured load.

use corelog_perf_engine::plural::counted;
use corelog_perf_engine::probe::histogram::LatencySummary;

use super::section::{MISSED, Section};
use crate::analysis::reproduce::checks::{METRICS, Metric, Unit, difference};
use crate::analysis::reproduce::units::{amount, audit_outcome, bytes, rate};
use crate::model::reproduce::{
    Advice, BATCH_BYTES, BrokerLoad, BrokerLoads, CatchUp, MESSAGE_BYTES, Phase,
    REFERENCE_BROKER_BYTES_PER_S, REFERENCE_BROKERS, REFERENCE_DISK, REPLICATION_FACTOR,
    ReproduceReport, UnitCosts, Window,
};

/// The rounded constants of the sizing example that `size --reference` prints, such as 100,000 s for a day.
const REFERENCE_DAY_S: f64 = 100_000.0;
const REFERENCE_DAYS: f64 = 7.0;
const DATABASE_WRITES_PER_S: f64 = 5000.0;

fn setting(report: &ReproduceReport) -> String {
    let plan = &report.plan;
    let placement = if report.shares_disk {
        " All brokers share one machine and one disk."
    } else {
        ""
    };
    format!(
        "Scale 1/{}: {} in 1 KB messages for at least {:.0} s, {} brokers, replication factor {REPLICATION_FACTOR}, acks=all, {} KiB \
         batches, each record consumed once.{placement}",
        amount(plan.scale()),
        rate(plan.bytes_per_s),
        plan.seconds,
        plan.brokers,
        BATCH_BYTES >> 10,
    )
}

pub fn sections(report: &ReproduceReport) -> Vec<Section<'_>> {
    let mut sections = Vec::new();
    let all_running = report.windows.get(&Phase::AllRunning);
    if !report.loads.is_empty() {
        sections.extend([throughput(report), latency(report)]);
    }
    if !report.workers.is_empty() {
        sections.push(clocks(report));
    }
    if let Some((window, costs)) = all_running.zip(report.costs.as_ref()) {
        sections.push(estimate(report, window, costs, false));
        if report.plan.scale() != 1.0 {
            sections.push(estimate(report, window, costs, true));
        }
    }
    if !report.sizings.is_empty() {
        sections.push(sizings(report));
    }
    sections.extend(
        report
            .rebuild
            .map(|rebuild| catch_up(rebuild, report.shares_disk)),
    );
    sections.push(machines(report));
    sections.extend(report.costs.as_ref().map(unit_costs));
    for (phase, window) in &report.windows {
        sections.push(of_phase(report, *phase, window));
        if *phase == Phase::BrokerKilled {
            sections.extend(all_running.map(|before| shares(before, window)));
        }
    }
    sections
}

fn throughput(report: &ReproduceReport) -> Section<'static> {
    let has_lost_rack = report.windows.contains_key(&Phase::RackKilled);
    let text = format!(
        "{} One continuous load ran through all phases below. Afterwards{} every record was read back and checked against its ack. Rates are in MB/s.",
        setting(report),
        if has_lost_rack {
            ", with the rack still down,"
        } else {
            ""
        }
    );
    let heading = [
        "topic", "offered", "acked", "consumed", "records", "retried", "failed", "audit",
    ];
    let mut section = Section::new("Prediction check: throughput and audit", text, &heading);
    for (topic, load) in &report.loads {
        let rates = [
            load.offered_mb_per_s,
            load.acked_mb_per_s,
            load.consumed_mb_per_s,
        ]
        .map(amount);
        let counts = [
            load.audit.records_acked,
            load.resent.values().sum(),
            load.failed_records(),
        ];
        let audit = audit_outcome(load.audit.outcome);
        section.row(
            topic,
            rates
                .into_iter()
                .chain(counts.map(|count| count.to_string()))
                .chain([audit.to_owned()]),
        );
    }
    section
}

fn latency(report: &ReproduceReport) -> Section<'static> {
    let uncertainties = report
        .loads
        .values()
        .filter_map(|load| load.end_to_end_uncertainty_ms);
    let clocks = match uncertainties.reduce(f64::max) {
        Some(ms) => format!(
            "End-to-end latency starts on one worker's clock and ends on another's, so it may be off by up to {} ms. Ack latency uses one clock.",
            amount(ms)
        ),
        None => "One clock took all times, so clock offsets have no effect.".to_owned(),
    };
    let text = format!("In ms, over all phases, including the time to fill a batch. {clocks}");
    let heading = [
        "topic",
        "ack p50",
        "p99",
        "max",
        "end-to-end p50",
        "p99",
        "max",
    ];
    let mut section = Section::new("Latency", text, &heading);
    let cells = |latency: Option<LatencySummary>| {
        latency.map_or_else(Default::default, |latency| {
            [latency.p50_ms, latency.p99_ms, latency.max_ms].map(amount)
        })
    };
    for (topic, load) in &report.loads {
        section.row(
            topic,
            [load.publish_latency, load.end_to_end_latency]
                .into_iter()
                .flat_map(cells),
        );
    }
    section
}

fn clocks(report: &ReproduceReport) -> Section<'static> {
    let text = "Each worker's offset from the coordinator's clock is measured before the load and subtracted from its timestamps, so the \
                offset itself does not affect latency. What remains is the uncertainty: half a round trip plus the drift during the load. \
                End-to-end latency may be off by the sum of two workers' uncertainties.";
    let heading = [
        "worker",
        "cores",
        "offset, ms",
        "drift, ms",
        "uncertainty, ms",
    ];
    let mut section = Section::new("Workers and their clocks", text, &heading);
    for worker in &report.workers {
        let times = worker.clock.iter().flat_map(|clock| {
            [
                format!("{:+.3}", clock.wall_clock_ahead_ms),
                format!("{:+.3}", clock.drift_ms),
                format!("{:.3}", clock.uncertainty_ms),
            ]
        });
        section.row(
            &worker.address,
            std::iter::once(worker.machine.cores.to_string()).chain(times),
        );
    }
    section
}

/// Recomputes each step of the sizing example of `size --reference` from the brokers' loads. Each entry has the step's key (`what` in that
/// command's JSON), a display name and the value.
fn estimate_lines(
    loads: &BrokerLoads,
    framed_per_byte: f64,
    broker_count: f64,
) -> [(&'static str, &'static str, f64); 11] {
    let sum = |read: fn(&BrokerLoad) -> f64| loads.values().map(read).sum::<f64>();
    let (stored, written) = (sum(|load| load.storage), sum(|load| load.disk_writes));
    let retained = stored * REFERENCE_DAY_S * REFERENCE_DAYS;
    let of_one_replica = retained / f64::from(REPLICATION_FACTOR);
    let messages_per_s = stored / framed_per_byte / MESSAGE_BYTES as f64;
    [
        ("in", "ingest", sum(|load| load.taken_in) / framed_per_byte),
        (
            "storage a day",
            "storage per day",
            of_one_replica / REFERENCE_DAYS,
        ),
        ("kept, one copy", "retained, one replica", of_one_replica),
        ("kept, all copies", "retained, all replicas", retained),
        ("without the copies", "without replication", of_one_replica),
        (
            "for one day only",
            "with one day of retention",
            retained / REFERENCE_DAYS,
        ),
        ("disk writes", "disk writes", written),
        (
            "brokers",
            "brokers at 500 MB/s each",
            written / REFERENCE_BROKER_BYTES_PER_S,
        ),
        (
            "counted as a database",
            "servers if sized like a database",
            messages_per_s / DATABASE_WRITES_PER_S,
        ),
        (
            "network in, each broker",
            "network in per broker",
            sum(|load| load.network_in) / broker_count,
        ),
        (
            "disk space, each broker",
            "disk space per broker",
            retained / broker_count,
        ),
    ]
}

fn estimate(
    report: &ReproduceReport,
    window: &Window,
    costs: &UnitCosts,
    is_extrapolated: bool,
) -> Section<'static> {
    let (scale, times) = (report.plan.scale(), amount(report.plan.scale()));
    let (mut section, factor, broker_count) = if is_extrapolated {
        let text = format!(
            "These values are not measurements. They are the values above multiplied by {times} and spread over {REFERENCE_BROKERS} brokers."
        );
        let heading = [
            "",
            "reference",
            &format!("predicted x {times}"),
            &format!("this run x {times}"),
        ];
        (
            Section::new("Extrapolation to 1 GB/s", text, &heading),
            scale,
            REFERENCE_BROKERS,
        )
    } else {
        let text = "The reference estimate is 1 million 1 KB messages per second, retained for 7 days, with replication factor 3, on brokers \
                    that each write 500 MB/s. Ingest, disk writes and network traffic were measured. Storage is the measured growth rate \
                    projected over days of 100,000 s, as in the estimate; with days of 86,400 s it is 14 % less. Predicted and resulting \
                    broker counts are not rounded up.";
        let heading = [
            "",
            &format!("reference / {times}"),
            "predicted",
            "from this run",
        ];
        (
            Section::new("The reference estimate at this run's scale", text, &heading),
            1.0,
            report.plan.brokers as f64,
        )
    };
    let [predicted, measured] = [&window.predicted, &window.measured]
        .map(|loads| estimate_lines(loads, costs.replica.framed_per_byte, broker_count));
    for ((what, name, predicted), (_, _, measured)) in predicted.into_iter().zip(measured) {
        let Some(line) = report.text.iter().find(|line| line.what == what) else {
            continue;
        };
        let spread = if what.ends_with("each broker") {
            REFERENCE_BROKERS / broker_count
        } else {
            1.0
        };
        let reference = line.value / scale * spread;
        let show: fn(f64) -> String = match line.unit.as_str() {
            "bytes" => bytes,
            "bytes_per_s" => rate,
            _ => amount,
        };
        section.row(
            name,
            [reference, predicted, measured].map(|value| show(value * factor)),
        );
    }
    section
}

fn sizings(report: &ReproduceReport) -> Section<'static> {
    let text = "Calculated by corelog-perf size for 1 GB/s with the measured costs, on brokers with 350 TB of disk, 1 GB/s of network, 16 \
                cores and 64 GB, in three equal racks. The reference estimate uses the full bandwidth of six disks, so any write overhead \
                raises its lower bound. The measured disk rate is too low if the load generator was the limit. Costs from nearly idle \
                brokers overstate the CPU that busy ones need.";
    let heading = ["", "disk", "lower bound", "to buy", "total cores", "limit"];
    let mut section = Section::new("Brokers needed at full scale", text, &heading);
    let counts = |advice: Option<Advice>| {
        let counts = advice
            .into_iter()
            .flat_map(|advice| [advice.lower_bound, advice.to_buy]);
        counts.map(|count| count.to_string())
    };
    let disk = std::iter::once(rate(REFERENCE_BROKER_BYTES_PER_S));
    section.row(
        "reference estimate",
        disk.chain(counts(report.verdict.brokers)),
    );
    let cell =
        |value: Option<f64>, show: fn(f64) -> String| value.map_or_else(|| "-".to_owned(), show);
    for (disk, sizing) in &report.sizings {
        let mut cells = vec![cell(sizing.disk_bytes_per_s(), rate)];
        cells.extend(counts(sizing.advice()));
        cells.push(cell(sizing.cores(), amount));
        cells.push(sizing.limit().unwrap_or_else(|| "-".to_owned()));
        section.row(
            if disk == REFERENCE_DISK {
                "reference disk"
            } else {
                "measured disk"
            },
            cells,
        );
    }
    section
}

fn unit_costs(costs: &UnitCosts) -> Section<'static> {
    let text = "Measured by corelog-perf unit-costs before the load, on other topics. The predictions use only these costs, the rates and \
                the replica assignment.";
    let mut section = Section::new("Unit costs", text, &["", "measured"]);
    let replica = &costs.replica;
    for (name, value) in [
        (
            "CPU-s/GB to receive and write (c_lead)",
            costs.produce_cpu_s_per_gb,
        ),
        (
            "CPU-s/GB to serve a consumer (c_fetch)",
            costs.fetch_cpu_s_per_gb,
        ),
        (
            "CPU-s/GB to serve a follower (c_send)",
            replica.send_cpu_s_per_gb,
        ),
        (
            "CPU-s/GB on a follower (c_follow)",
            replica.follow_cpu_s_per_gb,
        ),
        (
            "bytes sent by a producer and stored per payload byte",
            replica.framed_per_byte,
        ),
        (
            "bytes written by each replica per payload byte",
            replica.written_per_byte,
        ),
        (
            "bytes sent to each follower per payload byte",
            replica.wire_per_byte,
        ),
    ] {
        section.row(name, [format!("{value:.3}")]);
    }
    section
}

fn of_phase<'a>(report: &ReproduceReport, phase: Phase, window: &'a Window) -> Section<'a> {
    let down: Vec<_> = window
        .down
        .iter()
        .map(|node| format!("broker {node}"))
        .collect();
    let down = down.join(", ");
    let what = match phase {
        Phase::AllRunning => "Each leader receives records from producers and sends them to two followers and one consumer.".to_owned(),
        Phase::BrokerKilled => format!("Killed: {down}. Followers take over its partitions. No replica is reassigned, so no broker writes more than before."),
        Phase::RackKilled => format!("Killed: {down}. A partition loses at most one of its three replicas. The other two are enough for acks=all."),
    };
    let mut section = Section::new(
        phase.title(),
        format!("{what} Measured over {:.0} s.", window.seconds),
        &["", ""],
    );
    section.rows[0].extend(window.predicted.keys().map(|node| format!("broker {node}")));
    section.window = Some(window);
    for metric in &METRICS {
        let values = metric.values(window);
        for (side, (name, kind)) in [(metric.name, "predicted"), ("", "measured")]
            .into_iter()
            .enumerate()
        {
            let cells = values.iter().map(|pair| show(metric, pair[side]));
            section.row(name, std::iter::once(kind.to_owned()).chain(cells));
        }
        let limit = metric.difference_max(&report.plan, window);
        if limit > 0.0 {
            let cells = values.into_iter().map(difference).map(|difference| {
                format!(
                    "{:+.1}%{}",
                    100.0 * difference,
                    if difference.abs() > limit { MISSED } else { "" }
                )
            });
            section.row(
                "",
                std::iter::once(format!("within {:.0}%?", 100.0 * limit)).chain(cells),
            );
        }
    }
    section
}

fn shares(before: &Window, after: &Window) -> Section<'static> {
    let count = before.predicted.len();
    let text = format!(
        "Each broker's produce traffic relative to before the kill. The mean is {count}/{}, but a broker can get more, because leadership \
         moves in whole partitions and only to their other replicas.",
        count - 1
    );
    let mut section = Section::new("Load on the remaining brokers", text, &[""]);
    section.rows[0].extend(after.predicted.keys().map(|node| format!("broker {node}")));
    section.rows[0].push("mean".to_owned());
    let mean = |loads: &BrokerLoads| {
        loads.values().map(|load| load.taken_in).sum::<f64>() / loads.len() as f64
    };
    for (kind, before, after) in [
        ("predicted", &before.predicted, &after.predicted),
        ("measured", &before.measured, &after.measured),
    ] {
        let ratios = after
            .iter()
            .map(|(node, load)| load.taken_in / before[node].taken_in);
        section.row(
            kind,
            ratios
                .chain([mean(after) / mean(before)])
                .map(|ratio| format!("{ratio:.2}")),
        );
    }
    section
}

fn catch_up(catch_up: CatchUp, shares_disk: bool) -> Section<'static> {
    let spare = if shares_disk {
        "the disk's write rate, measured with the unit costs, minus the other brokers' concurrent writes"
    } else {
        "one broker's share of the highest rate measured with the unit costs"
    };
    let text = format!(
        "The spare bandwidth is {spare}. Catch-up uses only a part of it, because it yields to clients: each shard writes 512 KiB at a \
         time and syncs. The prediction assumes a fixed pause for each such round."
    );
    let mut section = Section::new(
        "Catch-up after the restart",
        text,
        &[
            "backlog",
            "spare bandwidth",
            "predicted",
            "measured",
            "from restart to in sync",
        ],
    );
    let measured = catch_up
        .measured
        .map_or_else(|| "too short to measure".to_owned(), rate);
    section.row(
        bytes(catch_up.bytes),
        [
            rate(catch_up.spare_disk),
            rate(catch_up.predicted),
            measured,
            format!("{:.1} s", catch_up.in_sync_after_s),
        ],
    );
    section
}

fn machines(report: &ReproduceReport) -> Section<'static> {
    let machine = &report.provenance.machine;
    let text = format!(
        "From the brokers' admin endpoints. I/O backend: {}. corelog-perf ran on {}, {}, kernel {}.",
        report.io_backend.as_deref().unwrap_or("not reported"),
        machine.cpu_model,
        counted(machine.cores, "core"),
        machine.kernel
    );
    let mut section = Section::new(
        "Brokers",
        text,
        &["", "rack", "cores", "shards", "memory", "disk"],
    );
    for broker in &report.brokers {
        let rack = broker.rack.clone().unwrap_or_else(|| "-".to_owned());
        let sizes = [broker.memory_bytes, broker.disk_bytes].map(|size| bytes(size as f64));
        section.row(
            format!("broker {}", broker.node_id),
            [rack, broker.cores.to_string(), broker.shards.to_string()]
                .into_iter()
                .chain(sizes),
        );
    }
    section
}

pub fn show(metric: &Metric, value: f64) -> String {
    if metric.unit == Unit::BytesPerS {
        rate(value)
    } else {
        amount(value)
    }
}
