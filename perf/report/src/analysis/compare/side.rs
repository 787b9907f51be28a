//! One side of a comparison: one run, or the medians of several runs of the same load.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use corelog_perf_engine::input::quantity::Bytes;

use super::conditions::{Conditions, Disparity};
use super::sample::Sample;
use crate::analysis::statistics::mean;
use crate::model::AnyReport;
use crate::model::commits::CommitsReport;
use crate::model::comparison::{Caveats, Check, Shortfall, StepChecks, Tally};
use crate::model::metric::Metric;
use crate::model::run::{Limit, LimitKind, Report, StepReport};
use crate::model::schema::Schema;
use crate::model::unit_costs::UnitCostsReport;
use crate::store::stored::{StoredError, StoredReport};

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
    conditions: Conditions,
    /// Whether the first run's acks waited for a sync.
    pub synced_before_ack: Option<bool>,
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
            let pushed = StoredReport::read(path).and_then(|report| side.push(path, report));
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
            conditions: Conditions::default(),
            synced_before_ack: None,
            first: PathBuf::new(),
        }
    }

    /// Fails unless the results of `stored` can be used.
    pub(super) fn push(&mut self, path: &Path, stored: StoredReport) -> Result<(), StoredError> {
        let stored = stored.whole()?;
        let (broker, is_synced) = match &stored.report {
            AnyReport::Run(run) => (
                &run.provenance.broker,
                run.workload.durability.synced_before_ack,
            ),
            AnyReport::UnitCosts(costs) => (
                &costs.provenance.broker,
                costs.workload.durability.synced_before_ack,
            ),
            AnyReport::Commits(commits) => {
                (&commits.broker, commits.durability.synced_before_answer)
            }
            AnyReport::Series(_) | AnyReport::Reproduce(_) => {
                return Err(stored.is_not(Schema::Run));
            }
        };
        self.run_count += 1;
        self.io_backends.extend(broker.io_backend.clone());
        let conditions = Conditions::of(&stored.report);
        if self.run_count == 1 {
            (self.conditions, self.synced_before_ack) = (conditions, is_synced);
            self.first = path.to_owned();
        } else {
            let found = self.conditions.disparities(&conditions).into_iter();
            self.unlike.extend(found.map(|disparity| Unlike {
                first: self.first.display().to_string(),
                other: path.display().to_string(),
                disparity,
            }));
        }
        match &stored.report {
            AnyReport::Run(run) => self.add_run(run),
            AnyReport::UnitCosts(costs) => self.add_unit_costs(costs),
            AnyReport::Commits(commits) => self.add_commits(commits),
            AnyReport::Series(_) | AnyReport::Reproduce(_) => {}
        }
        Ok(())
    }

    fn add_unit_costs(&mut self, report: &UnitCostsReport) {
        for run in &report.measurements {
            let (phase, rate) = (Phase::Named(run.name.clone()), run.produced_mb_per_s);
            self.add(&phase, Metric::Throughput, Some(rate));
            self.add(
                &phase,
                Metric::BrokerCpu,
                (rate > 0.0).then(|| run.broker_cores / rate * 1e3),
            );
        }
        for row in &report.write_factors {
            let phase = Phase::Named(format!(
                "write factor: batches of {}",
                Bytes(row.batch_bytes)
            ));
            self.add(&phase, Metric::WriteFactor, Some(row.written_per_byte));
        }
    }

    fn add_commits(&mut self, report: &CommitsReport) {
        let phase = Phase::Named("offset commits".to_owned());
        self.add(&phase, Metric::Commits, Some(report.commits_per_s));
        self.add(
            &phase,
            Metric::CommitP99,
            report.latency.map(|latency| latency.p99_ms),
        );
    }

    fn add_run(&mut self, report: &Report) {
        if self.rates.len() < report.steps.len() {
            // Name each step after its requested rate. The steps of a rate search do not match those rates, so use the rates that they offered.
            let asked = report.workload.producer_rates.clone();
            self.rates = match asked.len() == report.steps.len() {
                true => asked,
                false => report.steps.iter().map(|step| step.rate.clone()).collect(),
            };
        }
        let subscriptions = report.workload.subscriptions();
        for (number, step) in report.steps.iter().enumerate() {
            let shortfall = Shortfall::of(step);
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
        for read in &report.reads {
            let phase = Phase::Read(read.kind.name().to_owned());
            self.add(&phase, Metric::Fetch, Some(read.mb_per_s));
            self.add(&phase, Metric::BrokerCpu, read.cpu.broker_cpu_s_per_gb);
        }
    }

    fn add_checks(&mut self, report: &Report) {
        for (step, limit) in Limit::of_steps(report).into_iter().enumerate() {
            if limit.kind != LimitKind::Offer {
                self.tallies.entry(step).or_default();
                let limits = self.limits.entry(step).or_default();
                *limits.entry(limit.kind).or_default() += 1;
            }
        }
        for (step, results) in super::checks::of_steps(report).into_iter().enumerate() {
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

    pub fn checks(&self) -> Vec<StepChecks> {
        let steps = self.tallies.iter().map(|(step, tallies)| StepChecks {
            phase: self.name_of(&Phase::Step(*step)),
            tallies: tallies.clone(),
            limits: self.limits.get(step).cloned().unwrap_or_default(),
            shortfalls: self.shortfalls.get(step).cloned().unwrap_or_default(),
        });
        steps.collect()
    }

    fn add_step(&mut self, number: usize, step: &StepReport, shortfall: Option<&Shortfall>) {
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
        for (metric, value) in [
            (Metric::P50, latency.p50_ms),
            (Metric::P90, latency.p90_ms),
            (Metric::P99, latency.p99_ms),
            (Metric::P999, latency.p999_ms),
            (Metric::Max, latency.max_ms),
        ] {
            self.add_with(caveats, &phase, metric, Some(value));
        }
        let caveats = Caveats {
            is_optimistic: caveats.is_optimistic || step.lacks_received_records(),
            ..caveats
        };
        if let Some(latency) = &step.end_to_end_latency {
            self.add_with(caveats, &phase, Metric::EndToEndP50, Some(latency.p50_ms));
            self.add_with(caveats, &phase, Metric::EndToEndP99, Some(latency.p99_ms));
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
        self.conditions.disparities(&other.conditions)
    }
}

fn disk_write_mb_per_s(report: &Report) -> Option<f64> {
    let disks = report
        .baselines()
        .filter_map(|baseline| baseline.disk.measured());
    let writes = report
        .baseline_write
        .iter()
        .chain(disks.flat_map(|disk| &disk.sustained_write));
    mean(writes.map(|write| write.mb_per_s))
}
