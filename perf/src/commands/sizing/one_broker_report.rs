//! Reads the report of `scripts/reproduce --one-broker` as the report of one run.
//!
//! The measured broker leads a third of its load and follows the rest. So does each of three equal
//! brokers with replication factor 3, and the run describes that cluster.

use std::path::PathBuf;

use serde::Deserialize;
use serde_json::{Value, json};

use super::error::MeasuredError;
use super::reported::Reported;
use crate::results::collection::one_broker::OneBroker;
use crate::results::report::{Limit, LimitKind, StoredError, StoredReport};

/// As in `scripts/bench/broker_share.py`.
const BROKERS: u32 = 3;
const PARTITIONS_PER_TOPIC: u32 = 4;
const MESSAGE_BYTES: u32 = 1024;
const BATCH_BYTES: &str = "1000000";

const RUNS_MISSING: &str = "The one-broker report lacks its runs, and so the broker's memory and \
    write factor. Keep report.json in the directory that it was written to.";

pub struct OneBrokerRun {
    pub report: StoredReport,
    pub warnings: Vec<String>,
    pub limit: KnownLimit,
}

/// The limit that the script found by comparing its phases. No single run shows it.
pub struct KnownLimit {
    path: PathBuf,
    limit: Option<Limit>,
}

impl KnownLimit {
    pub fn apply(self, reports: &mut Reported) {
        let runs = reports.runs.iter_mut();
        for (_, run) in runs.filter(|(path, _)| *path == self.path) {
            run.limit.clone_from(&self.limit);
        }
    }
}

pub fn read(stored: &OneBroker) -> Result<OneBrokerRun, MeasuredError> {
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
            .map(StoredReport::whole)
            .transpose()
    };
    let (led, unreplicated) = (run("steady", "led")?, run("unreplicated", "unreplicated")?);
    let write_factor = unreplicated.and_then(|run| run.at("/steps/0/write_amplification").as_f64());
    let disk_mb_per_s = stored.runs.unreplicated.total_mb_per_s() * write_factor.unwrap_or(1.0);
    let mut report = json!({
        "provenance": {
            "machine": {"cpu_model": stored.provenance["cpu"], "cores": stored.provenance["cores"].as_u64().unwrap_or(0)},
        },
        "workload": {
            "replicationFactor": BROKERS, "topics": BROKERS, "partitionsPerTopic": PARTITIONS_PER_TOPIC,
            "messageSize": MESSAGE_BYTES, "producerConfig": {"batch.size": BATCH_BYTES},
        },
        "baseline_write": {"mb_per_s": disk_mb_per_s},
        "steps": [step(stored, led.as_ref())],
        "reads": [],
    });
    let mut warnings = Vec::new();
    if let Some(led) = &led {
        report["provenance"] = led.at("/provenance").clone();
        for field in ["producerConfig", "durability", "consumerPerSubscription"] {
            report["workload"][field] = led.at("/workload")[field].clone();
        }
    } else {
        warnings.push(RUNS_MISSING.to_owned());
    }
    Ok(OneBrokerRun {
        report: StoredReport::of_run(path.clone(), report),
        warnings,
        limit: KnownLimit {
            path,
            limit: limit(stored),
        },
    })
}

/// The steady phase, for three brokers like broker 1.
fn step(stored: &OneBroker, led: Option<&StoredReport>) -> Value {
    let (steady, mb_per_s) = (&stored.runs.steady, stored.share_mb_per_s);
    let of_led = led.map_or(&Value::Null, |led| led.at("/steps/0"));
    // The run lists the brokers by process. Broker 1 writes three topics, and its peers two.
    let brokers = of_led["cpu"]["brokers"].as_array().into_iter().flatten();
    let broker = brokers.max_by_key(|broker| broker["disk_written_bytes"].as_u64());
    let per_s = |field: &str| Some(broker?[field].as_f64()? / of_led["seconds"].as_f64()?);
    let per_byte = |per_s: f64| f64::from(BROKERS) * per_s / (1e6 * steady.total_mb_per_s());
    let scaled =
        |field: &str| Some(of_led[field].as_f64()? / of_led["acked_mb_per_s"].as_f64()? * mb_per_s);
    json!({
        "seconds": steady.seconds,
        "acked_mb_per_s": mb_per_s,
        "consumed_mb_per_s": mb_per_s,
        "sent_mb_per_s": scaled("sent_mb_per_s"),
        "wire_mb_per_s": scaled("wire_mb_per_s"),
        "produce_requests_per_s": scaled("produce_requests_per_s"),
        "write_amplification": per_s("disk_written_bytes").map(per_byte),
        "cpu": {
            "broker_cpu_s_per_gb": per_s("cpu_s").or(steady.cores()).map(|cores| 1e9 * per_byte(cores)),
            "brokers": Vec::from_iter(broker),
        },
    })
}

/// A broker that fell short of its share was saturated, so no plan gives it more than it carried.
fn limit(stored: &OneBroker) -> Option<Limit> {
    let is_saturated = !stored.has_carried_all();
    let (kind, evidence) = if is_saturated {
        (LimitKind::BrokerQueue, "the broker fell short of its share")
    } else {
        (LimitKind::Offer, "the broker carried its whole share")
    };
    let limit =
        json!({"kind": kind, "saturates_broker": is_saturated, "evidence": evidence, "usage": []});
    Limit::deserialize(limit).ok()
}
