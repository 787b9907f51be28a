//! Runs the full load once for each batch size, each on a topic of its own.

use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use corelog_report::analysis::reproduce::units::{percent, rate};
use corelog_report::model::reproduce::{
    Batches, FullLoad, FullLoadRun, REPLICATION_FACTOR, ReproduceReport, full_bytes_per_s,
};
use corelog_report::model::run::Report;
use corelog_report::write::write_json;

use super::super::error::StepError;
use super::super::flags::ReproduceArgs;
use super::super::sizings;
use super::super::survey::Survey;
use super::plan::{DELETE_DELAY, FullLoadPlan};
use crate::commands::run::run_unwritten;
use crate::input::interrupt::Interrupt;
use crate::kafka::client::connection::security;

/// A deleted topic's space counts as freed once the available disk space has grown by less than `FREED_BYTES_MIN` within `FREEING_PAUSE`.
const FREED_BYTES_MIN: u64 = 50_000_000;
const FREEING_PAUSE: Duration = Duration::from_secs(2);
const FREEING_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

pub struct Runs<'a> {
    pub flags: &'a ReproduceArgs,
    pub survey: &'a Survey,
    pub plan: &'a FullLoadPlan,
    pub directory: &'a Path,
    pub interrupt: &'a Interrupt,
}

impl Runs<'_> {
    /// Runs the full load once per batch size. Each result is added to `report` at once, so that it is kept if a later run stops early.
    pub fn run(&self, report: &mut ReproduceReport) -> Result<(), StepError> {
        let (brokers, shares_disk) = (self.plan.brokers, self.survey.shares_disk);
        let bytes_per_s = full_bytes_per_s(brokers);
        for batches in Batches::ALL {
            eprintln!(
                "full load: {} on {brokers} brokers with {}, for {:.0} s",
                rate(bytes_per_s),
                batches.name(),
                self.plan.seconds
            );
            let run = self.run_on_new_topic(batches, &mut report.failures)?;
            let label = batches.label();
            write_json(&run, &self.directory.join(format!("{label}.json")))?;
            if self.interrupt.is_asked() {
                return Err(StepError::Interrupted);
            }
            if let Some(mut result) = FullLoadRun::of(batches, &run) {
                eprintln!("full load: reached {}", percent(result.share));
                match result.write_factor(brokers).map(sizings::broker_counts) {
                    Some(Ok(counts)) => result.sized = Some(counts),
                    Some(Err(reason)) => eprintln!("warning: no broker count: {reason}"),
                    None => {}
                }
                let is_local = !run.provenance.broker.is_remote && self.flags.workers.is_empty();
                let full_load = report.full_load.get_or_insert_with(|| FullLoad {
                    brokers,
                    bytes_per_s,
                    shares_disk,
                    shared_cores: (shares_disk && is_local).then_some(run.provenance.machine.cores),
                    runs: Vec::new(),
                });
                full_load.runs.push(result);
            }
            if let Some(reason) = run.failure {
                let topic = label.to_owned();
                return Err(StepError::Load { topic, reason });
            }
        }
        Ok(())
    }

    fn run_on_new_topic(
        &self,
        batches: Batches,
        failures: &mut Vec<String>,
    ) -> Result<Report, StepError> {
        let failed = |reason| StepError::Load {
            topic: batches.label().to_owned(),
            reason,
        };
        let (cluster, topic) = (&self.survey.cluster, self.plan.topic(batches));
        let arguments = self
            .plan
            .arguments(self.flags, batches, self.survey.shares_disk);
        let mut arguments = arguments.map_err(failed)?;
        arguments.embedding.is_quiet = true;
        let (partitions, settings) = (self.plan.partitions(), FullLoadPlan::topic_settings());
        if !cluster.create_topic(&topic, partitions, REPLICATION_FACTOR, &settings)? {
            return Err(StepError::TopicExists(topic));
        }
        let finished = run_unwritten(&arguments, self.interrupt);
        match cluster.delete_topic(&topic) {
            Ok(()) => self.await_free_space(),
            Err(error) => failures.push(format!("Topic {topic} could not be deleted: {error}.")),
        }
        Ok(finished.map_err(|error| failed(error.to_string()))?.report)
    }

    /// Waits until the brokers have freed the deleted topic's space. They do that in the background, which would slow the next run.
    fn await_free_space(&self) {
        let delay = DELETE_DELAY
            .longest(&self.survey.cluster)
            .min(FREEING_TIMEOUT);
        let began = Instant::now();
        let (mut available_bytes, mut ends_at) = (0, began + delay + FREEING_PAUSE);
        while Instant::now() < ends_at
            && began.elapsed() < FREEING_TIMEOUT
            && !self.interrupt.is_asked()
        {
            let pages = self.survey.brokers.values().map(|broker| &broker.page);
            let machines = pages.filter_map(|page| page.machine(&security()).ok()?);
            let now_bytes: u64 = machines.map(|machine| machine.disk_available_bytes).sum();
            if now_bytes >= available_bytes + FREED_BYTES_MIN {
                available_bytes = now_bytes;
                ends_at = ends_at.max(Instant::now() + FREEING_PAUSE);
            }
            sleep(POLL_INTERVAL);
        }
    }
}
