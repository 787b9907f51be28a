//! Performs the runs in order and derives the unit costs from them.

use std::collections::BTreeSet;
use std::time::Duration;

use corelog_report::model::run::{ReadKind, ReadReport, Report};
use corelog_report::model::schema::{SCHEMA_VERSION, Schema};
use corelog_report::model::unit_costs::{
    Absent, AtLargeBatches, Check, Costs, Fit, Fits, Load, Measurement, PartitionCosts, ReadCost,
    ReadFrom, ReplicationCosts, Segment, TlsCost, UnitCostsReport,
};

use super::disk_writes::{DiskWrites, WriteFactors};
use super::error::UnitCostsError;
use super::fit::{Point, fit};
use super::flags::UnitCostsArgs;
use super::measurement::{self, Measures, Shape};
use super::partitions::Partitions;
use super::quiet::Quiet;
use super::replication_runs::ReplicationRuns;
use super::tls;
use crate::input::interrupt::Interrupt;
use crate::input::quantity::Bytes;
use crate::kafka::client::cluster::Cluster;
use crate::kafka::client::connection::SecurityScope;
use crate::results::provenance::without_secrets;

/// The batch sizes of the runs to which the cost model is fitted, from large to small. Comparing their CPU use gives the cost per request.
const BATCH_BYTES: [u64; 3] = [1_000_000, 131_072, 32_768];
/// The batch size of the validation run, which is not used for fitting.
const CHECK_BATCH_BYTES: u64 = 65_536;

/// The default rate in bytes per second, if the broker is fast enough.
const RATE_DEFAULT: u64 = 50_000_000;

/// The highest accepted `--rate`, as a fraction of the broker's maximum. A broker cannot reliably sustain a higher rate.
const ASKED_SHARE_MAX: f64 = 0.9;
const DEFAULT_SHARE_MAX: f64 = 0.5;

/// The lowest acceptable maximum produce rate. A slower broker is starved of resources, so a measurement would be meaningless.
const TAKES_MB_PER_S_MIN: f64 = 2.0;

/// The duration of the run that finds the broker's maximum rate.
const PROBE_DURATION: Duration = Duration::from_secs(2);

/// The default `--fill-duration`, as a multiple of `--duration`. In our runs, this made the log larger than the broker's cache.
const FILL_DURATIONS: u32 = 2;

/// A read counts as cold only if at least this fraction of its bytes came from disk.
const COLD_FROM: f64 = 0.9;

/// The resolution of the kernel's CPU times. A run's cost is rounded up to at least this, because `fit` needs positive costs.
const CPU_SEEN_S_MIN: f64 = 0.01;
/// The report warns if other programs used more than this fraction of the machine, because that may change the costs.
const OTHERS_NOTED: f64 = 0.1;

/// Performs all runs. They take about 19 times `--duration`, plus one or two seconds for each of the 15 runs. A cluster needs 10 more runs.
pub fn measure(
    flags: &UnitCostsArgs,
    interrupt: &Interrupt,
) -> Result<UnitCostsReport, UnitCostsError> {
    flags.check()?;
    let (flags, tls_flags) = &tls::split(flags)?;
    let _security = SecurityScope::enter(
        flags
            .security
            .load_and_warn(|warning| eprintln!("{warning}"))?,
    );
    check_pages(flags)?;
    let probe = probe(flags);
    let quiet = Quiet::learn(flags, &probe, interrupt)?;
    let (rate, max_bytes_per_s) = paced_rate(flags, &probe, interrupt)?;
    let paced = |batch_bytes: u64, has_consumer: bool| Shape {
        name: format!(
            "batches of {}{}",
            Bytes(batch_bytes),
            if has_consumer {
                ", with a consumer"
            } else {
                ""
            }
        ),
        rate_bytes_per_s: Some(rate),
        duration: flags.duration,
        batch_bytes,
        has_consumer,
        partitions: flags.partitions,
        topic: None,
        reads_back: false,
        replication_factor: 1,
        measures: Measures::Cpu,
    };
    let run = |shape: &Shape| {
        quiet.wait()?;
        measurement::run(flags, shape, interrupt)
    };
    quiet.wait()?;
    let (partitions, written) = Partitions { flags, interrupt }.measure()?;
    let (filled, fill) = run(&Shape {
        name: "maximum rate, then read back".to_owned(),
        rate_bytes_per_s: None,
        duration: flags
            .fill_duration
            .unwrap_or(flags.duration * FILL_DURATIONS),
        reads_back: true,
        ..paced(BATCH_BYTES[0], false)
    })?;
    let produced = BATCH_BYTES
        .iter()
        .map(|&batch_bytes| Ok(run(&paced(batch_bytes, false))?.0))
        .collect::<Result<Vec<_>, UnitCostsError>>()?;
    let consumed = BATCH_BYTES
        .iter()
        .map(|&batch_bytes| Ok(run(&paced(batch_bytes, true))?.0))
        .collect::<Result<Vec<_>, UnitCostsError>>()?;
    let of_check = Shape {
        name: format!(
            "check: batches of {}, with a consumer",
            Bytes(CHECK_BATCH_BYTES)
        ),
        ..paced(CHECK_BATCH_BYTES, true)
    };
    let (mixed, last) = run(&of_check)?;
    let (costs, fits) = fitted(&partitions, &produced, &consumed)?;
    let check = Check::of(&costs, &mixed.load(), mixed.broker_cores);
    let at_large_batches = at_large_batches(&costs, &produced[0], &consumed[0]);
    let reads: Vec<ReadCost> = fill.reads.iter().filter_map(read_cost).collect();
    let mut measurements = vec![written, filled];
    measurements.extend(produced);
    measurements.extend(consumed);
    measurements.push(mixed);
    let mut tls = None;
    if let Some(tls_flags) = tls_flags {
        let (cost, more) = tls::measure(
            [flags, tls_flags],
            &paced(BATCH_BYTES[0], true),
            &quiet,
            interrupt,
        )?;
        tls = Some(cost);
        measurements.extend(more);
    }
    let replication_shapes = BATCH_BYTES.map(|it| paced(it, false));
    let (replication, more) = ReplicationRuns::of(
        flags,
        interrupt,
        &quiet,
        max_bytes_per_s * DEFAULT_SHARE_MAX,
    )?
    .map(|it| it.measure(&replication_shapes, &of_check, &costs))
    .transpose()?
    .unzip();
    measurements.extend(more.into_iter().flatten());
    let disk_writes = DiskWrites {
        flags,
        interrupt,
        quiet: &quiet,
        rate_bytes_per_s: rate,
    };
    let (write_factors, more) = disk_writes.measure()?;
    measurements.extend(more);
    quiet.wait()?;
    Ok(whole(
        flags,
        Parts {
            costs,
            fits,
            check,
            at_large_batches,
            reads,
            partitions,
            replication,
            tls,
            write_factors,
            measurements,
        },
        last,
    ))
}

/// Checks that `--broker-metrics` has one distinct URL per broker. A CPU total that lacks a broker, or counts one twice, would give wrong costs.
fn check_pages(flags: &UnitCostsArgs) -> Result<(), UnitCostsError> {
    let pages = &flags.broker_metrics;
    if pages.is_empty() {
        return Ok(());
    }
    let broker_count = Cluster::connect(&flags.bootstrap)?.brokers()?.len();
    let distinct: BTreeSet<_> = pages.iter().map(ToString::to_string).collect();
    match [pages.len(), distinct.len()]
        .into_iter()
        .find(|count| *count != broker_count)
    {
        Some(page_count) => Err(UnitCostsError::PageCount {
            broker_count,
            page_count,
        }),
        None => Ok(()),
    }
}

fn probe(flags: &UnitCostsArgs) -> Shape {
    let [.., smallest] = BATCH_BYTES;
    Shape {
        name: format!(
            "finding the maximum rate with batches of {}",
            Bytes(smallest)
        ),
        rate_bytes_per_s: None,
        duration: flags.duration.min(PROBE_DURATION),
        batch_bytes: smallest,
        has_consumer: true,
        partitions: flags.partitions,
        topic: None,
        reads_back: false,
        replication_factor: 1,
        measures: Measures::Cpu,
    }
}

/// Finds the broker's maximum rate in a short probe run. Returns the rate for all fixed-rate runs, and that maximum, in bytes per second.
/// The probe also fails early if the broker's CPU time cannot be read.
fn paced_rate(
    flags: &UnitCostsArgs,
    shape: &Shape,
    interrupt: &Interrupt,
) -> Result<(u64, f64), UnitCostsError> {
    let (probe, _) = measurement::run(flags, shape, interrupt)?;
    let preferred = flags.preferred_bytes_per_s.unwrap_or(RATE_DEFAULT);
    let rate = rate_of(flags.rate, preferred, probe.produced_mb_per_s)?;
    eprintln!(
        "fixed-rate runs use {:.1} MB/s; the maximum is {:.1} MB/s",
        rate as f64 / 1e6,
        probe.produced_mb_per_s
    );
    Ok((rate, probe.produced_mb_per_s * 1e6))
}

/// Returns the `--rate` value `asked`, or an error if it is too close to the broker's maximum. Without `--rate`, it picks a safe rate.
fn rate_of(asked: Option<u64>, preferred: u64, takes_mb_per_s: f64) -> Result<u64, UnitCostsError> {
    if takes_mb_per_s < TAKES_MB_PER_S_MIN {
        return Err(UnitCostsError::TakesTooLittle { takes_mb_per_s });
    }
    let takes = takes_mb_per_s * 1e6;
    let most = takes * ASKED_SHARE_MAX;
    match asked {
        Some(asked) if asked as f64 > most => Err(UnitCostsError::RateTooHigh {
            asked_mb_per_s: asked as f64 / 1e6,
            takes_mb_per_s,
            most_mb_per_s: (most / 1e6).floor(),
            batch: Bytes(BATCH_BYTES[BATCH_BYTES.len() - 1]),
        }),
        Some(asked) => Ok(asked),
        None => Ok(preferred.min((takes * DEFAULT_SHARE_MAX) as u64)),
    }
}

/// The inputs of the report.
struct Parts {
    costs: Costs,
    fits: Fits,
    check: Check,
    at_large_batches: AtLargeBatches,
    reads: Vec<ReadCost>,
    partitions: PartitionCosts,
    replication: Option<ReplicationCosts>,
    tls: Option<TlsCost>,
    write_factors: WriteFactors,
    measurements: Vec<Measurement>,
}

/// Fits the produce costs to the runs without a consumer, and then the fetch costs to the extra cost of the runs with a consumer.
fn fitted(
    partitions: &PartitionCosts,
    produced: &[Measurement],
    consumed: &[Measurement],
) -> Result<(Costs, Fits), UnitCostsError> {
    let mut costs = Costs {
        idle_cores: partitions.before.broker_cores,
        partition_cores: partitions.cores_each(),
        produce: Vec::new(),
        fetch: Vec::new(),
    };
    let of_produce = |load: &Load| [load.produced_gb_per_s, load.produce_requests_per_s];
    let of_fetch = |load: &Load| [load.consumed_gb_per_s, load.requests_read_per_s()];
    let produce = fit_over(&costs, "producing", produced, of_produce)?;
    costs.produce = segments(&costs, "producing", produced, of_produce)?;
    let fetch = fit_over(&costs, "reading", consumed, of_fetch)?;
    costs.fetch = segments(&costs, "reading", consumed, of_fetch)?;
    Ok((costs, Fits { produce, fetch }))
}

/// Fits one `Segment` of the piecewise linear cost model between each run and the run with the next smaller batches.
fn segments(
    known: &Costs,
    what: &str,
    measurements: &[Measurement],
    amounts: impl Fn(&Load) -> [f64; 2],
) -> Result<Vec<Segment>, UnitCostsError> {
    let smaller = &BATCH_BYTES[1..];
    let pairs = measurements.windows(2).zip(smaller);
    pairs
        .map(|(pair, &request_bytes_min)| {
            let [cpu_s_per_gb, request_cpu_s] = fit_over(known, what, pair, &amounts)?.unit_costs;
            Ok(Segment {
                request_bytes_min,
                cpu_s_per_gb,
                request_cpu_s,
            })
        })
        .collect()
}

/// Fits a cost per GB and a cost per request to the CPU use that remains in each run after subtracting the `known` costs.
fn fit_over(
    known: &Costs,
    what: &str,
    measurements: &[Measurement],
    amounts: impl Fn(&Load) -> [f64; 2],
) -> Result<Fit, UnitCostsError> {
    let points: Vec<Point> = measurements
        .iter()
        .map(|measurement| Point {
            amounts: amounts(&measurement.load()),
            cost: (measurement.broker_cores - known.cores(&measurement.load()))
                .max(CPU_SEEN_S_MIN / measurement.seconds),
        })
        .collect();
    fit(&points).ok_or_else(|| UnitCostsError::NotValid {
        name: what.to_owned(),
        reason: "the runs do not separate the cost of bytes from the cost of requests; increase --duration".to_owned(),
    })
}

fn at_large_batches(
    costs: &Costs,
    produced: &Measurement,
    consumed: &Measurement,
) -> AtLargeBatches {
    let lead = produced.broker_cores - costs.idle_cores;
    let both = consumed.broker_cores - costs.idle_cores;
    let lead_cpu_s_per_gb = lead / produced.load().produced_gb_per_s;
    let of_lead = lead_cpu_s_per_gb * consumed.load().produced_gb_per_s;
    AtLargeBatches {
        batch_bytes: BATCH_BYTES[0],
        lead_cpu_s_per_gb,
        fetch_cpu_s_per_gb: (both - of_lead) / consumed.load().consumed_gb_per_s,
    }
}

fn read_cost(read: &ReadReport) -> Option<ReadCost> {
    if read.failure.is_some() {
        return None;
    }
    // Treat unknown disk reads as 0. The function `whole` then adds a remark that the source of the bytes is unknown.
    let disk_read_bytes = read.cpu.broker.as_ref()?.disk_read_bytes.unwrap_or(0);
    Some(ReadCost {
        what: match read.kind {
            ReadKind::Recent => ReadFrom::Memory,
            ReadKind::Backlog => ReadFrom::Start,
            // A replay occurs only in runs on an existing topic, so it gives no unit cost.
            ReadKind::Replay => return None,
        },
        mb_per_s: read.mb_per_s,
        seconds: read.seconds,
        broker_cpu_s_per_gb: read.cpu.broker_cpu_s_per_gb?,
        disk_read_bytes,
        from_disk: disk_read_bytes as f64 / 1e9 / read.cpu.payload_gb,
    })
}

fn whole(flags: &UnitCostsArgs, parts: Parts, last: Report) -> UnitCostsReport {
    let mut absent: Vec<Absent> = ["c_send", "c_follow"]
        .into_iter()
        .filter(|_| parts.replication.is_none())
        .map(|cost| Absent {
            cost: cost.to_owned(),
            reason:
                "needs three brokers, local or with Corelog's --broker-metrics, and no --broker-pid"
                    .to_owned(),
        })
        .collect();
    let write_factors = parts.write_factors.unwrap_or_else(|reason| {
        let cost = "write factor".to_owned();
        absent.push(Absent { cost, reason });
        Vec::new()
    });
    let mut remarks = Vec::new();
    match parts.reads.iter().find(|read| read.what == ReadFrom::Start) {
        None => absent.push(Absent {
            cost: "c_cold".to_owned(),
            reason: "could not read the log from its start".to_owned(),
        }),
        Some(read) if read.from_disk < COLD_FROM => remarks.push(format!(
            "c_cold may be too low: only {:.0} % of the bytes fetched from the log start came from disk. The rest came from a \
             cache, or the broker's disk reads are not visible. Increase --fill-duration to exceed the cache.",
            read.from_disk * 100.0
        )),
        Some(_) => {}
    }
    let others = parts
        .measurements
        .iter()
        .map(|measurement| measurement.others)
        .fold(0.0, f64::max);
    if others > OTHERS_NOTED && !last.provenance.broker.is_remote {
        remarks.push(format!(
            "Other processes used up to {:.0} % of this machine's CPU, which may have raised the costs.",
            others * 100.0
        ));
    }
    if !last.provenance.tool.is_optimised() {
        remarks.push(
            "This is a debug build of corelog-perf, so its pacing may be inaccurate.".to_owned(),
        );
    }
    let check = &parts.check;
    let reason = (!check.holds).then(|| {
        format!(
            "the CPU cost of the mixed load differs from the prediction by {:+.0} %; the limit is {:.0} %",
            check.difference * 100.0,
            check.difference_allowed * 100.0
        )
    });
    let missed = parts.replication.as_ref().filter(|it| !it.holds());
    let reason = reason.or(missed.map(|_| {
        "the cost of the replicated mixed load differs too much from the prediction".to_owned()
    }));
    let mut provenance = last.provenance;
    provenance.argv = without_secrets(&flags.argv);
    UnitCostsReport {
        schema: Schema::UnitCosts.name().to_owned(),
        schema_version: SCHEMA_VERSION,
        complete: true,
        valid: reason.is_none(),
        reason,
        provenance,
        workload: last.workload,
        costs: parts.costs,
        at_large_batches: parts.at_large_batches,
        reads: parts.reads,
        partitions: parts.partitions,
        replication: parts.replication,
        tls: parts.tls,
        write_factors,
        absent,
        fits: parts.fits,
        check: parts.check,
        measurements: parts.measurements,
        remarks,
    }
}

#[cfg(test)]
mod tests {

    use corelog_report::model::unit_costs::IdleWindow;

    use super::*;

    fn known() -> Costs {
        let segments = |of: [(u64, f64, f64); 2]| {
            of.map(|(request_bytes_min, cpu_s_per_gb, request_cpu_s)| Segment {
                request_bytes_min,
                cpu_s_per_gb,
                request_cpu_s,
            })
            .into()
        };
        Costs {
            idle_cores: 0.02,
            partition_cores: 1e-5,
            // Both segments give the same cost at their boundary, 128 KiB.
            produce: segments([
                (131_072, 1.0, 4e-4),
                (32_768, 1.0 + 2e-4 * 1e9 / 131_072.0, 2e-4),
            ]),
            fetch: segments([
                (131_072, 0.5, 1e-4),
                (32_768, 0.5 + 5e-5 * 1e9 / 131_072.0, 5e-5),
            ]),
        }
    }

    /// A run on a broker that costs exactly what `known` says.
    fn measurement(batch_bytes: u64, has_consumer: bool) -> Measurement {
        let mb_per_s = 50.0;
        let requests_per_s = mb_per_s * 1e6 / batch_bytes as f64;
        let mut measurement = Measurement {
            name: String::new(),
            argv: Vec::new(),
            seconds: 5.0,
            partitions: 16,
            produced_mb_per_s: mb_per_s,
            produce_requests_per_s: requests_per_s,
            consumed_mb_per_s: if has_consumer { mb_per_s } else { 0.0 },
            fetches_per_s: if has_consumer {
                requests_per_s * 0.8
            } else {
                0.0
            },
            broker_cpu_s: 0.0,
            broker_cores: 0.0,
            broker_rss_bytes: 0,
            others: 0.0,
        };
        measurement.broker_cores = known().cores(&measurement.load());
        measurement
    }

    fn partitions() -> PartitionCosts {
        let window = |broker_cores| IdleWindow {
            seconds: 5.0,
            broker_cpu_s: broker_cores * 5.0,
            broker_cores,
            broker_rss_bytes: 0,
        };
        PartitionCosts {
            count: 1_000,
            before: window(0.02),
            idle: window(0.03),
            written_rss_bytes: 0,
            idle_memory_bytes: 0,
            written_memory_bytes: 0,
        }
    }

    #[test]
    fn runs_on_a_broker_of_known_costs_give_them_back() {
        let produced = BATCH_BYTES.map(|bytes| measurement(bytes, false));
        let consumed = BATCH_BYTES.map(|bytes| measurement(bytes, true));
        let (costs, fits) = fitted(&partitions(), &produced, &consumed).unwrap();
        let close = |found: f64, known: f64| (found / known - 1.0).abs() < 1e-6;
        assert!(close(costs.idle_cores, 0.02) && close(costs.partition_cores, 1e-5));
        let pairs = costs.produce.iter().zip(known().produce);
        for (found, known) in pairs.chain(costs.fetch.iter().zip(known().fetch)) {
            assert_eq!(found.request_bytes_min, known.request_bytes_min);
            assert!(
                close(found.cpu_s_per_gb, known.cpu_s_per_gb),
                "{found:?} {known:?}"
            );
            assert!(
                close(found.request_cpu_s, known.request_cpu_s),
                "{found:?} {known:?}"
            );
        }
        assert!(fits.produce.residual_max > 0.05, "one line holds for all");
        let mixed = measurement(CHECK_BATCH_BYTES, true);
        assert!(Check::of(&costs, &mixed.load(), mixed.broker_cores).holds);
    }

    #[test]
    fn a_rate_that_leaves_the_broker_no_room_is_refused_and_the_default_is_a_lower_one() {
        assert_eq!(rate_of(None, RATE_DEFAULT, 1_000.0).unwrap(), 50_000_000);
        assert_eq!(rate_of(None, RATE_DEFAULT, 22.0).unwrap(), 11_000_000);
        assert_eq!(
            rate_of(Some(15_000_000), RATE_DEFAULT, 22.0).unwrap(),
            15_000_000
        );
        let refused = rate_of(Some(50_000_000), RATE_DEFAULT, 22.0).unwrap_err();
        assert!(refused.is_usage());
        assert!(!rate_of(None, RATE_DEFAULT, 0.5).unwrap_err().is_usage());
        let text = refused.to_string();
        assert!(
            text.contains("maximum is 22.0 MB/s") && text.contains("--rate 19MB/s"),
            "{text}"
        );
    }

    #[test]
    fn at_large_batches_the_requests_are_in_the_cost_of_a_gb() {
        let large = at_large_batches(
            &known(),
            &measurement(1_000_000, false),
            &measurement(1_000_000, true),
        );
        // Produce costs 1.0 and fetch 0.5 CPU-s/GB, plus 0.4 and 0.1 for 1,000 requests per GB. The produce cost also includes the 16 partitions.
        assert!(
            (large.lead_cpu_s_per_gb - 1.4 - 16e-5 / 0.05).abs() < 1e-9,
            "{large:?}"
        );
        assert!((large.fetch_cpu_s_per_gb - 0.6).abs() < 1e-9, "{large:?}");
    }

    #[test]
    fn a_negative_partition_cost_is_clamped_to_zero() {
        let mut saving = partitions();
        saving.idle.broker_cores = 0.01;
        assert_eq!(saving.cores_each(), 0.0);
    }
}
