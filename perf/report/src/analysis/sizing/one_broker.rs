//! Reads the report of `scripts/reproduce --one-broker` as the report of one run.
//!
//! The measured broker leads a third of its load and follows the rest. So does each of three equal
//! brokers with replication factor 3, and the run describes that cluster.

use std::collections::BTreeMap;

use corelog_perf_engine::baseline::sustained::SustainedWrite;
use corelog_perf_engine::probe::cpu::CpuUse;

use super::error::MeasuredError;
use super::reported::Input;
use super::run::MeasuredRun;
use crate::model::run::{
    BrokerUse, CpuReport, Limit, LimitKind, Report, StepReport, WorkloadReport,
};
use crate::model::scripts::OneBroker;
use crate::store::stored::StoredError;

/// As in `scripts/bench/broker_share.py`.
const BROKERS: u16 = 3;
const PARTITIONS_PER_TOPIC: u32 = 4;
const MESSAGE_BYTES: usize = 1024;
const BATCH_BYTES: &str = "1000000";

const RUNS_MISSING: &str = "The one-broker report lacks its runs, and so the broker's memory and \
    write factor. Keep report.json in the directory that it was written to.";

pub fn read(stored: &OneBroker, warnings: &mut Vec<String>) -> Result<Input, MeasuredError> {
    let path = stored.path.clone();
    if !stored.failures.is_empty() {
        let reason = stored.failures.join("; ");
        return Err(StoredError::NotValid { path, reason }.into());
    }
    let total_mb_per_s = stored.runs.steady.total_mb_per_s();
    if stored.share_mb_per_s <= 0.0 || total_mb_per_s <= 0.0 {
        let missing = "the broker carried no load".to_owned();
        return Err(MeasuredError::Nothing { path, missing });
    }
    let run = |phase, topic| {
        stored
            .run(phase, topic)?
            .map(|run| run.whole()?.into_run())
            .transpose()
    };
    let (led, unreplicated) = (run("steady", "led")?, run("unreplicated", "unreplicated")?);
    let write_factor = unreplicated.and_then(|run| run.steps.first()?.write_amplification);
    let disk_mb_per_s = stored.runs.unreplicated.total_mb_per_s() * write_factor.unwrap_or(1.0);
    let mut report = Report {
        provenance: stored.provenance.as_that_of_a_run(),
        workload: WorkloadReport {
            replication_factor: BROKERS,
            topics: BROKERS.into(),
            partitions_per_topic: PARTITIONS_PER_TOPIC,
            message_size: MESSAGE_BYTES,
            producer_config: BTreeMap::from([("batch.size".to_owned(), BATCH_BYTES.to_owned())]),
            ..WorkloadReport::default()
        },
        baseline_write: Some(SustainedWrite {
            mb_per_s: disk_mb_per_s,
            ..SustainedWrite::default()
        }),
        steps: vec![step(stored, led.as_ref().and_then(|led| led.steps.first()))],
        ..Report::default()
    };
    if let Some(led) = led {
        report.provenance = led.provenance;
        report.workload.producer_config = led.workload.producer_config;
        report.workload.durability = led.workload.durability;
        report.workload.consumer_per_subscription = led.workload.consumer_per_subscription;
    } else {
        warnings.push(RUNS_MISSING.to_owned());
    }
    let run = MeasuredRun {
        report,
        limit: Some(limit(stored)),
        is_other_product: false,
    };
    Ok(Input::Run(path, Box::new(run)))
}

/// The steady phase, for three brokers like broker 1.
fn step(stored: &OneBroker, led: Option<&StepReport>) -> StepReport {
    let (steady, mb_per_s) = (&stored.runs.steady, stored.share_mb_per_s);
    // The run lists the brokers by process. Broker 1 writes three topics, and its peers two.
    let brokers = led
        .iter()
        .flat_map(|led| &led.cpu.brokers)
        .flat_map(|broker| &broker.used);
    let broker = brokers.max_by_key(|used| used.disk_written_bytes);
    let per_s = |amount: fn(&CpuUse) -> Option<f64>| Some(amount(broker?)? / led?.seconds);
    let per_byte = |per_s: f64| f64::from(BROKERS) * per_s / (1e6 * steady.total_mb_per_s());
    let scaled = |rate: fn(&StepReport) -> f64| {
        led.map_or(0.0, |led| rate(led) / led.acked_mb_per_s * mb_per_s)
    };
    let cores = per_s(|used| Some(used.cpu_s)).or(steady.cores());
    StepReport {
        seconds: steady.seconds,
        acked_mb_per_s: mb_per_s,
        consumed_mb_per_s: mb_per_s,
        sent_mb_per_s: scaled(|led| led.sent_mb_per_s),
        wire_mb_per_s: scaled(|led| led.wire_mb_per_s),
        produce_requests_per_s: scaled(|led| led.produce_requests_per_s),
        write_amplification: per_s(|used| Some(used.disk_written_bytes? as f64)).map(per_byte),
        cpu: CpuReport {
            broker_cpu_s_per_gb: cores.map(|cores| 1e9 * per_byte(cores)),
            brokers: vec![BrokerUse {
                used: broker.cloned(),
                ..BrokerUse::default()
            }],
            ..CpuReport::default()
        },
        ..StepReport::default()
    }
}

/// The script finds the limit by comparing its phases, so no single run shows it.
/// A broker that fell short of its share was saturated, so no plan gives it more than it carried.
fn limit(stored: &OneBroker) -> Limit {
    let (kind, evidence) = if !stored.has_carried_all() {
        (LimitKind::BrokerQueue, "the broker fell short of its share")
    } else {
        (LimitKind::Offer, "the broker carried its whole share")
    };
    Limit::new(kind, evidence.to_owned(), Vec::new())
}
