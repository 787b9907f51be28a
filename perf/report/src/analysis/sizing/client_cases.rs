//! Reads `clients.json`, the runs of stock clients that `scripts/versus-kafka` measures, as reports
//! of runs. The file has no disk baseline, and does not show what limited a run.

use std::collections::BTreeMap;

use corelog_sizing::defaults::BATCH_BYTES;

use super::error::MeasuredError;
use super::reported::{Input, Reported};
use super::run::MeasuredRun;
use crate::model::run::{CpuReport, Report, StepReport, WorkloadReport};
use crate::model::scripts::{ClientCase, ClientCases, ClientMetrics};
use crate::store::collection::CollectionError;

/// As in `scripts/bench/client_cases.py`.
const RECORD_BYTES: usize = 1_024;
const BROKERS_NOTE: &str = "Brokers and replication factor: ";

impl ClientCases {
    pub fn names(&self) -> Vec<String> {
        let mut names: Vec<_> = self
            .cases
            .iter()
            .map(|entry| entry.case.name.clone())
            .collect();
        names.dedup();
        names
    }

    /// The reports of each side. The n-th runs at all rates make one report.
    pub fn sides(&self, case: &str) -> Result<Vec<(String, Reported)>, MeasuredError> {
        let entries: Vec<_> = self
            .cases
            .iter()
            .filter(|entry| entry.case.name == case)
            .collect();
        let first = entries.first().ok_or_else(|| CollectionError::NoSuch {
            path: self.path.clone(),
            what: "case",
            wanted: case.to_owned(),
            known: self.names().join(", "),
        })?;
        let mut sides = Vec::new();
        for (side, runs) in &first.runs {
            if runs.is_empty() {
                return Err(MeasuredError::Nothing {
                    path: self.path.clone(),
                    missing: format!("{side} completed no run of the case"),
                });
            }
            let reports = (0..runs.len()).map(|index| {
                let steps = entries
                    .iter()
                    .filter_map(|entry| entry.runs.get(side)?.get(index));
                let run = MeasuredRun {
                    is_other_product: side == "kafka",
                    ..MeasuredRun::of(self.report(&first.case, steps.collect()))
                };
                Input::Run(self.path.clone(), Box::new(run))
            });
            sides.push((side.clone(), Reported::of(reports.collect())?));
        }
        sides.sort_by_key(|(side, _)| side == "corelog");
        Ok(sides)
    }

    fn report(&self, case: &ClientCase, steps: Vec<&ClientMetrics>) -> Report {
        let noted = self.notes.iter().find_map(|note| {
            note.strip_prefix(BROKERS_NOTE)?
                .trim_end_matches('.')
                .parse()
                .ok()
        });
        let brokers: u16 = noted.unwrap_or(1);
        let step = |run: &ClientMetrics| {
            // With compression, the bytes on disk are an upper bound for those on the wire.
            let compressed = run.write_factor.filter(|_| case.compression != "none");
            StepReport {
                acked_mb_per_s: run.throughput,
                sent_mb_per_s: run.throughput,
                wire_mb_per_s: compressed.map_or(0.0, |share| share.min(1.0) * run.throughput),
                consumed_mb_per_s: run.consumed.unwrap_or(run.throughput),
                write_amplification: run
                    .write_factor
                    .filter(|_| compressed.is_none())
                    .map(|factor| factor * f64::from(brokers)),
                cpu: CpuReport {
                    broker_cpu_s_per_gb: Some(run.broker_cpu),
                    ..CpuReport::default()
                },
                ..StepReport::default()
            }
        };
        let mut config =
            BTreeMap::from([("compression.type".to_owned(), case.compression.clone())]);
        if case.client != "rdkafka" {
            config.insert("batch.size".to_owned(), BATCH_BYTES.to_string());
        }
        Report {
            provenance: self.provenance.as_that_of_a_run(),
            workload: WorkloadReport {
                replication_factor: brokers,
                message_size: RECORD_BYTES,
                topics: 1,
                partitions_per_topic: case.partitions,
                producer_config: config,
                ..WorkloadReport::default()
            },
            steps: steps.into_iter().map(step).collect(),
            ..Report::default()
        }
    }
}
