//! One side of a comparison: one run, or the medians of several runs of the same load.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use serde::Deserialize;
use serde_json::{Map, Value};

use super::checks::{self, Check, StepChecks, Tally};
use super::metric::Metric;
use super::sample::{Caveats, Sample};
use super::shortfall::Shortfall;
use crate::input::quantity::Bytes;
use crate::results::collection::{COMMITS, UNIT_COSTS};
use crate::results::report::{Limit, LimitKind, StoredError, StoredReport};

/// The phase in which a metric was measured: a load step, by index, or a read benchmark, by kind.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    Step(usize),
    Read(String),
    /// A section of a `unit-costs` or `commits` report, by name.
    Named(String),
    Baseline,
}

/// Whether a comparison uses the latencies of a step whose load generator sent late. They include that delay, so they are only upper bounds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LaggedLatencies {
    Exclude,
    Keep,
}

/// The JSON pointers at which a report may have the disk's sustained write rate.
const DISK_WRITE_RATES: [&str; 3] = [
    "/baseline_write/mb_per_s",
    "/baseline_before/disk/measured/sustained_write/mb_per_s",
    "/baseline_after/disk/measured/sustained_write/mb_per_s",
];

pub type Key = (Phase, Metric);

pub struct Side {
    pub name: String,
    pub run_count: usize,
    /// The I/O backends that the runs name.
    pub io_backends: BTreeSet<String>,
    pub samples: BTreeMap<Key, Sample>,
    /// The offered rate of each step, as written in the report.
    pub rates: Vec<String>,
    /// Runs and steps that are not in the samples, and why.
    pub left_out: Vec<String>,
    /// Latencies that are in the samples although the load generator lagged.
    pub lagged: Vec<String>,
    lagged_latencies: LaggedLatencies,
    /// The results of the steady-state checks, by load step index.
    tallies: BTreeMap<usize, BTreeMap<Check, Tally>>,
    /// By load step index: how many runs were limited by each kind of bottleneck. Runs that simply reached the offered rate are not counted.
    limits: BTreeMap<usize, BTreeMap<LimitKind, usize>>,
    /// By load step index.
    shortfalls: BTreeMap<usize, Vec<Shortfall>>,
    /// The pair number of the run that is being added, if the sides ran alternately. Pair N is the Nth run of each side.
    pair: Option<u32>,
    /// The test conditions (hardware, workload, configs) in which this side's runs differ from each other.
    pub unlike: Vec<Unlike>,
    /// The first run's conditions, which must match for results to be comparable.
    conditions: BTreeMap<&'static str, Value>,
    /// The path of the first run's report.
    first: PathBuf,
}

/// A test condition that differs between two runs of one side, or between two sides. `first` and `other` name those runs or sides.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unlike {
    pub first: String,
    pub other: String,
    pub disparity: Disparity,
}

/// The conditions that must match between runs. Each has a display name and a JSON pointer into the report.
const CONDITIONS: [(&str, &str); 26] = [
    ("CPU model", "/provenance/machine/cpu_model"),
    ("cores", "/provenance/machine/cores"),
    ("memory", "/provenance/machine/memory_bytes"),
    ("disk", "/provenance/storage/device"),
    ("file system", "/provenance/storage/file_system"),
    ("durability", "/workload/durability"),
    ("rates", "/workload/producerRates"),
    ("record size", "/workload/messageSize"),
    ("record sizes", "/workload/messageSizeDistribution"),
    ("payload", "/workload/payload"),
    ("keys", "/workload/keyDistributor"),
    ("number of keys", "/workload/keyCount"),
    ("zipf exponent", "/workload/zipfExponent"),
    ("classes", "/workload/classes"),
    ("topics", "/workload/topics"),
    ("partitions", "/workload/partitionsPerTopic"),
    ("producers", "/workload/producersPerTopic"),
    ("subscriptions", "/workload/subscriptionsPerTopic"),
    ("consumers", "/workload/consumerPerSubscription"),
    ("producer config", "/workload/producerConfig"),
    ("consumer config", "/workload/consumerConfig"),
    ("backlog", "/workload/consumerBacklogSizeGB"),
    ("drain ratio", "/workload/backlogDrainRatio"),
    ("replay consumers", "/workload/replayConsumers"),
    ("replay from", "/workload/replayFrom"),
    ("replay once", "/workload/replayOnce"),
];

impl Side {
    /// Builds a side from the runs of a series, each with its pair number. A failed run is skipped and listed in `left_out`.
    pub fn of_runs(
        name: &str,
        reports: impl IntoIterator<Item = (u32, impl AsRef<Path>)>,
        lagged_latencies: LaggedLatencies,
    ) -> Self {
        let mut side = Self {
            lagged_latencies,
            ..Self::empty(name)
        };
        for (pair, path) in reports {
            side.pair = Some(pair);
            let path = path.as_ref();
            let pushed = StoredReport::read_whole(path).and_then(|report| side.push(path, &report));
            if let Err(error) = pushed {
                side.left_out.push(error.to_string());
            }
        }
        side
    }

    pub(super) fn empty(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            run_count: 0,
            io_backends: BTreeSet::new(),
            samples: BTreeMap::new(),
            rates: Vec::new(),
            left_out: Vec::new(),
            lagged: Vec::new(),
            lagged_latencies: LaggedLatencies::Exclude,
            tallies: BTreeMap::new(),
            limits: BTreeMap::new(),
            shortfalls: BTreeMap::new(),
            pair: None,
            unlike: Vec::new(),
            conditions: BTreeMap::new(),
            first: PathBuf::new(),
        }
    }

    pub(super) fn push(&mut self, path: &Path, report: &StoredReport) -> Result<(), StoredError> {
        self.run_count += 1;
        for pointer in ["/provenance/broker/io_backend", "/broker/io_backend"] {
            self.io_backends
                .extend(report.at(pointer).as_str().map(str::to_owned));
        }
        let conditions = conditions_of(report);
        if self.run_count == 1 {
            self.conditions = conditions;
            self.first = path.to_owned();
        } else {
            let found = all_disparities(&self.conditions, &conditions);
            self.unlike.extend(found.map(|disparity| Unlike {
                first: self.first.display().to_string(),
                other: path.display().to_string(),
                disparity,
            }));
        }
        match report.schema() {
            UNIT_COSTS => self.add_unit_costs(report),
            COMMITS => self.add_commits(report),
            _ => return self.add_run(report),
        }
        Ok(())
    }

    fn add_unit_costs(&mut self, report: &StoredReport) {
        let list = |pointer| report.at(pointer).as_array().into_iter().flatten();
        for run in list("/stretches") {
            let phase = Phase::Named(run["name"].as_str().unwrap_or_default().to_owned());
            let (rate, cores) = (
                run["produced_mb_per_s"].as_f64(),
                run["broker_cores"].as_f64(),
            );
            let cost = rate
                .filter(|rate| *rate > 0.0)
                .zip(cores)
                .map(|(rate, cores)| cores / rate * 1e3);
            self.add(&phase, Metric::Throughput, rate);
            self.add(&phase, Metric::BrokerCpu, cost);
        }
        for row in list("/write_factors") {
            let size = Bytes(row["batch_bytes"].as_u64().unwrap_or(0));
            let phase = Phase::Named(format!("write factor: batches of {size}"));
            self.add(
                &phase,
                Metric::WriteFactor,
                row["written_per_byte"].as_f64(),
            );
        }
    }

    fn add_commits(&mut self, report: &StoredReport) {
        let phase = Phase::Named("offset commits".to_owned());
        self.add(
            &phase,
            Metric::Commits,
            report.at("/commits_per_s").as_f64(),
        );
        self.add(
            &phase,
            Metric::CommitP99,
            report.at("/latency/p99_ms").as_f64(),
        );
    }

    fn add_run(&mut self, report: &StoredReport) -> Result<(), StoredError> {
        let stored: StoredResults = report.fields()?;
        if self.rates.len() < stored.steps.len() {
            // Name each step after its requested rate. The steps of a rate search do not match those rates, so use the rates that they offered.
            let asked = stored.workload.producer_rates;
            self.rates = match asked.len() == stored.steps.len() {
                true => asked,
                false => stored.steps.iter().map(|step| step.rate.clone()).collect(),
            };
        }
        let subscriptions = checks::subscriptions(report.at(""));
        for (number, step) in stored.steps.iter().enumerate() {
            let shortfall = Shortfall::of(&report.at("/steps")[number]);
            self.add_step(number, step, shortfall.as_ref());
            self.shortfalls.entry(number).or_default().extend(shortfall);
            let consumed = subscriptions.map(|count| step.consumed_mb_per_s / count);
            self.add(&Phase::Step(number), Metric::Consumed, consumed);
        }
        self.add_checks(report);
        self.add(
            &Phase::Baseline,
            Metric::DiskWrite,
            disk_write_mb_per_s(report),
        );
        for read in &stored.reads {
            let phase = Phase::Read(read.kind.clone());
            self.add(&phase, Metric::Fetch, Some(read.mb_per_s));
            self.add(&phase, Metric::BrokerCpu, read.cpu.broker_cpu_s_per_gb);
        }
        Ok(())
    }

    fn add_checks(&mut self, report: &StoredReport) {
        for (step, limit) in Limit::of_steps(report.at("")).into_iter().enumerate() {
            if limit.kind != LimitKind::Offer {
                self.tallies.entry(step).or_default();
                let limits = self.limits.entry(step).or_default();
                *limits.entry(limit.kind).or_default() += 1;
            }
        }
        for (step, results) in checks::of_steps(report.at("")).into_iter().enumerate() {
            for (check, passed) in results {
                let tally = self
                    .tallies
                    .entry(step)
                    .or_default()
                    .entry(check)
                    .or_default();
                tally.runs += 1;
                tally.passed += usize::from(passed);
            }
        }
    }

    /// Whether the first run's acks waited for a sync.
    pub fn is_synced_before_ack(&self) -> Option<bool> {
        let durability = self.conditions.get("durability")?;
        let fields = ["synced_before_ack", "synced_before_answer"];
        fields.iter().find_map(|field| durability[field].as_bool())
    }

    pub fn checks(&self) -> Vec<StepChecks> {
        let steps = self.tallies.iter().map(|(step, tallies)| StepChecks {
            phase: self.name_of(&Phase::Step(*step)),
            tallies: tallies.clone(),
            limits: self.limits.get(step).cloned().unwrap_or_default(),
            shortfalls: self.shortfalls.get(step).cloned().unwrap_or_default(),
        });
        steps.collect()
    }

    fn add_step(&mut self, number: usize, step: &StoredStep, shortfall: Option<&Shortfall>) {
        let phase = Phase::Step(number);
        let lasting = shortfall.and_then(Shortfall::lasting_mb_per_s);
        let caveats = Caveats {
            is_optimistic: shortfall.is_some() && lasting.is_none(),
            is_lagged: false,
        };
        let rate = lasting.unwrap_or(step.acked_mb_per_s);
        self.add_with(caveats, &phase, Metric::Throughput, Some(rate));
        let caveats = Caveats {
            is_optimistic: shortfall.is_some_and(Shortfall::understates_costs),
            is_lagged: false,
        };
        self.add_with(
            caveats,
            &phase,
            Metric::BrokerCpu,
            step.cpu.broker_cpu_s_per_gb,
        );
        self.add(&phase, Metric::ClientCpu, step.cpu.client_cpu_s_per_gb);
        self.add(&phase, Metric::WriteFactor, step.write_factor);
        if let Some(transactions) = &step.transactions {
            self.add(&phase, Metric::Commits, Some(transactions.commits_per_s));
            let latency = transactions.commit_latency.as_ref();
            self.add(
                &phase,
                Metric::CommitP99,
                latency.map(|latency| latency.p99_ms),
            );
        }
        // Skip the latency of a closed-loop step (one without an offered rate), because it hides queueing delay.
        let (Some(latency), Some(_open)) = (&step.publish_latency, step.offered_mb_per_s) else {
            return;
        };
        if !step.generator.valid {
            let reason = step
                .generator
                .reason
                .as_deref()
                .unwrap_or("the load generator lagged");
            let note = format!(
                "{}: latencies of run {} at {}: {reason}",
                self.name,
                self.pair.map_or(self.run_count, |pair| pair as usize),
                self.rates[number]
            );
            if self.lagged_latencies == LaggedLatencies::Exclude {
                self.left_out.push(note);
                return;
            }
            self.lagged.push(note);
        }
        let caveats = Caveats {
            is_optimistic: shortfall.is_some(),
            is_lagged: !step.generator.valid,
        };
        let end_to_end = step.end_to_end_latency.as_ref();
        for (metric, value) in [
            (Metric::P50, Some(latency.p50_ms)),
            (Metric::P90, Some(latency.p90_ms)),
            (Metric::P99, Some(latency.p99_ms)),
            (Metric::P999, Some(latency.p999_ms)),
            (Metric::Max, Some(latency.max_ms)),
            (Metric::EndToEndP50, end_to_end.map(|all| all.p50_ms)),
            (Metric::EndToEndP99, end_to_end.map(|all| all.p99_ms)),
        ] {
            self.add_with(caveats, &phase, metric, value);
        }
    }

    fn add(&mut self, phase: &Phase, metric: Metric, value: Option<f64>) {
        self.add_with(Caveats::default(), phase, metric, value);
    }

    fn add_with(&mut self, caveats: Caveats, phase: &Phase, metric: Metric, value: Option<f64>) {
        // Zero means not measured, and cannot be the base of a ratio.
        if let Some(value) = value.filter(|value| *value > 0.0) {
            let sample = self.samples.entry((phase.clone(), metric)).or_default();
            sample.push(value, self.pair);
            sample.add_caveats(caveats);
        }
    }

    /// The name of a step or read in this side's reports.
    pub fn name_of(&self, phase: &Phase) -> String {
        match phase {
            Phase::Step(number) => match self.rates.get(*number) {
                Some(rate) => format!("produce, {rate}"),
                None => format!("produce {}", number + 1),
            },
            Phase::Read(kind) => format!("fetch, {kind}"),
            Phase::Named(name) => name.clone(),
            Phase::Baseline => "without a broker".to_owned(),
        }
    }

    /// The conditions that differ, with both values.
    pub fn differs(&self, other: &Self) -> Vec<Disparity> {
        all_disparities(&self.conditions, &other.conditions).collect()
    }
}

fn disk_write_mb_per_s(report: &StoredReport) -> Option<f64> {
    let rates: Vec<f64> = DISK_WRITE_RATES
        .iter()
        .filter_map(|pointer| report.at(pointer).as_f64())
        .collect();
    (!rates.is_empty()).then(|| rates.iter().sum::<f64>() / rates.len() as f64)
}

fn conditions_of(report: &StoredReport) -> BTreeMap<&'static str, Value> {
    let of_commits = [
        ("machine", "/machine"),
        ("load", "/load"),
        ("durability", "/durability"),
    ];
    let conditions = if report.schema() == COMMITS {
        &of_commits[..]
    } else {
        &CONDITIONS
    };
    [("kind of report", "/schema")]
        .iter()
        .chain(conditions)
        .copied()
        .map(|(name, pointer)| (name, report.at(pointer).clone()))
        .collect()
}

fn all_disparities(
    one: &BTreeMap<&'static str, Value>,
    other: &BTreeMap<&'static str, Value>,
) -> impl Iterator<Item = Disparity> {
    one.iter()
        .filter_map(|(name, value)| Some((*name, value, other.get(name)?)))
        .flat_map(|(name, one, other)| disparities(name, one, other))
}

/// A condition in which two sides differ.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Disparity {
    pub what: String,
    pub values: [String; 2],
}

/// Lists how two values of the test condition `name` differ. If they are JSON objects, it lists only the fields that differ.
fn disparities(name: &str, one: &Value, other: &Value) -> Vec<Disparity> {
    if one == other {
        return Vec::new();
    }
    if let (Value::Object(parts), Value::Object(others)) = (one, other) {
        let names: BTreeSet<&String> = parts.keys().chain(others.keys()).collect();
        let part = |part: &String| {
            let of = |parts: &Map<String, Value>| parts.get(part).cloned().unwrap_or_default();
            disparities(&format!("{name}: {part}"), &of(parts), &of(others))
        };
        return names.into_iter().flat_map(part).collect();
    }
    let shown = |value: &Value| match value {
        Value::String(text) => text.clone(),
        value => value.to_string(),
    };
    vec![Disparity {
        what: name.to_owned(),
        values: [shown(one), shown(other)],
    }]
}

#[derive(Deserialize)]
struct StoredResults {
    workload: StoredWorkload,
    steps: Vec<StoredStep>,
    reads: Vec<StoredRead>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct StoredWorkload {
    producer_rates: Vec<String>,
}

#[derive(Deserialize)]
struct StoredStep {
    write_factor: Option<f64>,
    rate: String,
    acked_mb_per_s: f64,
    #[serde(default)]
    consumed_mb_per_s: f64,
    offered_mb_per_s: Option<f64>,
    publish_latency: Option<StoredLatency>,
    end_to_end_latency: Option<StoredLatency>,
    transactions: Option<StoredTransactions>,
    generator: StoredGenerator,
    cpu: StoredCpu,
}

#[derive(Deserialize)]
struct StoredTransactions {
    commits_per_s: f64,
    commit_latency: Option<StoredLatency>,
}

#[derive(Deserialize)]
struct StoredGenerator {
    valid: bool,
    reason: Option<String>,
}

#[derive(Deserialize)]
struct StoredLatency {
    p50_ms: f64,
    p90_ms: f64,
    p99_ms: f64,
    p999_ms: f64,
    max_ms: f64,
}

#[derive(Deserialize)]
struct StoredCpu {
    broker_cpu_s_per_gb: Option<f64>,
    client_cpu_s_per_gb: Option<f64>,
}

#[derive(Deserialize)]
struct StoredRead {
    kind: String,
    mb_per_s: f64,
    cpu: StoredCpu,
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_the_differing_parts_of_a_condition_are_reported() {
        let (one, other) = (json!({"a": 1, "b": "x"}), json!({"a": 1, "b": "y"}));
        let differences = disparities("durability", &one, &other);
        let expected = Disparity {
            what: "durability: b".to_owned(),
            values: ["x".to_owned(), "y".to_owned()],
        };
        assert_eq!(differences, [expected]);
        let more = json!({"a": 1, "b": "x", "c": 2});
        let differences = disparities("durability", &one, &more);
        assert_eq!(differences[0].what, "durability: c");
        assert!(disparities("cores", &json!(2), &json!(2)).is_empty());
    }
}
