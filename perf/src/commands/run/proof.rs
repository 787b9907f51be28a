//! The audit at the end of a run, which verifies that all acknowledged records are in the log.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use corelog_report::model::run::{AuditOutcome, AuditReport};

use super::Run;
use super::topics::ProducedTopic;
use crate::commands::worker::WorkerError;
use crate::kafka::client::error::ClientError;
use crate::load::audit::{AuditFindings, History, PartitionAudit, Retention};
use crate::load::consumer::{plans, verify};
use crate::load::live::Live;
use crate::load::record::ProducerNumber;
use crate::output::plural::counted;
use crate::output::progress::Extent;
use crate::setup::run_flags::AuditArg;

const TICK: Duration = Duration::from_millis(50);

/// How long after its timeout a coordinator may take to abort a transaction. Kafka checks every 10 s.
const ABORT_DELAY_MAX: Duration = Duration::from_secs(30);

#[derive(Debug, thiserror::Error)]
enum ReadBackError {
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error("no record could be read for {} s; a hanging transaction may block the last stable offset", .0.as_secs())]
    Stalled(Duration),
}

fn name(mode: AuditArg) -> &'static str {
    match mode {
        AuditArg::Full => "full",
        AuditArg::Watermark => "watermark",
        AuditArg::Off => "off",
    }
}

/// The audit report of a run that ended before its audit.
pub fn not_run(mode: AuditArg) -> AuditReport {
    AuditReport {
        mode: name(mode).to_owned(),
        outcome: AuditOutcome::NotRun,
        records_acked: 0,
        offsets_advanced: None,
        failure: None,
        findings: None,
        consumption: None,
        retention: None,
        verified_during_load_by: None,
    }
}

/// The report of an audit that could not start, for example because the log end offsets could not be fetched.
pub fn unprovable(mode: AuditArg, reason: String) -> AuditReport {
    match mode {
        AuditArg::Off => not_run(mode),
        AuditArg::Full | AuditArg::Watermark => AuditReport {
            outcome: AuditOutcome::Incomplete,
            failure: Some(reason),
            ..not_run(mode)
        },
    }
}

/// A remote load-generating worker that failed or disconnected during the load.
pub struct Loss {
    pub worker: WorkerError,
    /// The worker's producers. Their ledgers (lists of sent and acknowledged records) were lost with it.
    producers: BTreeSet<ProducerNumber>,
}

impl Loss {
    pub fn of(worker: WorkerError, producers: Vec<ProducerNumber>) -> Self {
        Self {
            worker,
            producers: producers.into_iter().collect(),
        }
    }
}

impl Run<'_> {
    /// Runs the audit. If a worker was lost, the other workers' producers are still audited, but the audit cannot pass.
    pub(super) fn prove(
        &mut self,
        produced_topics: &[ProducedTopic],
        loss: Option<&Loss>,
    ) -> AuditReport {
        let records_acked: u64 = produced_topics.iter().map(ProducedTopic::acked_count).sum();
        let advanced: i64 = produced_topics
            .iter()
            .map(ProducedTopic::offsets_advanced)
            .sum();
        if self.arguments.audit == AuditArg::Full {
            self.scanning.describe_again(&self.cluster, &self.topics);
        }
        let retention = self.scanning.retention.iter().flatten().copied();
        let mut report = AuditReport {
            retention: retention.reduce(Retention::or),
            verified_during_load_by: self.scanning.verifier,
            records_acked,
            offsets_advanced: Some(advanced),
            ..not_run(self.arguments.audit)
        };
        match self.arguments.audit {
            AuditArg::Off => {}
            AuditArg::Watermark if advanced < records_acked as i64 => {
                report.outcome = AuditOutcome::Failed
            }
            // The offsets advanced far enough, but transaction markers and aborted records use offsets too and can hide a loss. So also
            // check that no acked offset is beyond the log end.
            AuditArg::Watermark => {
                match produced_topics
                    .iter()
                    .map(ProducedTopic::truncated_count)
                    .sum::<u64>()
                {
                    0 => report.outcome = AuditOutcome::Passed,
                    count => {
                        report.outcome = AuditOutcome::Failed;
                        let records = counted(count, "acknowledged record");
                        report.failure = Some(format!("the logs end before {records}"));
                    }
                }
            }
            AuditArg::Full => match self.read_back(produced_topics, advanced, loss) {
                Ok(Some(findings)) => {
                    report.outcome = if findings.anomalies.is_empty() {
                        AuditOutcome::Passed
                    } else {
                        AuditOutcome::Failed
                    };
                    report.findings = Some(findings);
                }
                Ok(None) => report.outcome = AuditOutcome::Incomplete,
                Err(error) => {
                    report.outcome = AuditOutcome::Incomplete;
                    report.failure = Some(error.to_string());
                }
            },
        }
        let is_all_deleted = records_acked > 0 && report.unverified_count() == records_acked;
        if is_all_deleted && report.outcome == AuditOutcome::Passed {
            report.outcome = AuditOutcome::Incomplete;
            report.failure = Some("the broker deleted every record before it was verified".into());
        }
        if let (Some(loss), AuditOutcome::Passed) = (loss, report.outcome) {
            report.outcome = AuditOutcome::Incomplete;
            let producers = loss.producers.len();
            report.failure = Some(format!(
                "{}; the acks of its {} are unknown, and the records of all other producers passed the audit",
                loss.worker,
                counted(producers, "producer")
            ));
        }
        if self.arguments.audit != AuditArg::Off && loss.is_none() {
            report.consumption = self.consumption.take();
        }
        // Even with a complete log, the audit fails if a group skipped records.
        let skipped = report.consumption.as_ref().is_some_and(|it| it.skipped > 0);
        if skipped && report.outcome == AuditOutcome::Passed {
            report.outcome = AuditOutcome::Failed;
        }
        report
    }

    /// Reads all partitions back. Returns None if it was interrupted.
    fn read_back(
        &mut self,
        produced_topics: &[ProducedTopic],
        records: i64,
        loss: Option<&Loss>,
    ) -> Result<Option<AuditFindings>, ReadBackError> {
        // In this phase, the progress bar counts records instead of time.
        self.progress
            .phase("audit", Some(Extent::Count(records.max(1) as u64)));
        let none_lost = BTreeSet::new();
        let lost = loss.map_or(&none_lost, |loss| &loss.producers);
        let live = Arc::new(Live::default());
        let (id, clock, scanning) = (self.id, self.clock, &self.scanning);
        let parts: Vec<_> = self.plan.of_topics().collect();
        let history = |topic: usize| History {
            retention: scanning.retention[topic],
            scans: &scanning.scans[topic],
            started_unix_ms: clock.origin_unix_ns() / 1_000_000,
            message_bytes: parts[topic].message_bytes as u64,
        };
        let stall_max = self
            .plan
            .transactions
            .map(|plan| plan.timeout + ABORT_DELAY_MAX);
        let mut stalled_for = None;
        let (reader_count, fetch) = (self.readers(), self.plan.fetch.of_audit());
        let results: Vec<_> = thread::scope(|scope| {
            let mut readers = Vec::new();
            let plans = produced_topics
                .iter()
                .enumerate()
                .flat_map(|(topic, produced)| {
                    let ranges = produced.ranges();
                    plans(&produced.topic, reader_count, &ranges, fetch)
                        .into_iter()
                        .map(move |plan| (&produced.ledgers[..], history(topic), plan))
                });
            for (number, (ledgers, history, plan)) in plans.enumerate() {
                let live = Arc::clone(&live);
                let body = move || verify(plan, id, history, ledgers, lost, clock, &live);
                let thread = thread::Builder::new()
                    .name(format!("audit-{number}"))
                    .spawn_scoped(scope, body);
                readers.push(thread.expect("the system has room for a thread"));
            }
            let (mut read_before, mut advanced_at) = (0, Instant::now());
            while !readers.iter().all(|reader| reader.is_finished()) {
                thread::sleep(TICK);
                if self.interrupt.is_asked() {
                    live.stop();
                }
                let read = live.totals().consumed_records;
                if read > read_before {
                    (read_before, advanced_at) = (read, Instant::now());
                } else if stall_max.is_some_and(|max| advanced_at.elapsed() > max) {
                    stalled_for = stall_max;
                    live.stop();
                }
                self.progress.at(
                    Extent::Count(read),
                    &format!("{read} of {records} records read back"),
                );
            }
            readers
                .into_iter()
                .map(|reader| reader.join().expect("an auditor does not panic"))
                .collect()
        });
        let Some(mut findings) = merge(results, stalled_for)? else {
            return Ok(None);
        };
        // An empty partition has no reader, but its acknowledged records must still be reported as lost.
        for produced in produced_topics {
            for (partition, (start, end)) in produced.ranges().into_iter().enumerate() {
                if start >= end {
                    let (name, ledgers) = (&produced.topic.name, &produced.ledgers);
                    let unread = PartitionAudit::new(id, name, partition, ledgers, start);
                    findings.merge(unread.finish());
                }
            }
        }
        Ok(Some(findings))
    }
}

/// Combines the results of the readers. An anomaly fails the audit even if another reader did not finish. Returns None if it was interrupted.
fn merge(
    results: Vec<Result<Option<AuditFindings>, ClientError>>,
    stalled_for: Option<Duration>,
) -> Result<Option<AuditFindings>, ReadBackError> {
    let (mut findings, mut unfinished) = (AuditFindings::default(), None);
    for result in results {
        match result {
            Ok(Some(part)) => findings.merge(part),
            other => unfinished = unfinished.or(Some(other)),
        }
    }
    match (
        unfinished.filter(|_| findings.anomalies.is_empty()),
        stalled_for,
    ) {
        (None, _) => Ok(Some(findings)),
        (Some(_), Some(time)) => Err(ReadBackError::Stalled(time)),
        (Some(result), None) => Ok(result?),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::load::audit::Anomaly;

    #[test]
    fn a_stalled_reader_neither_hides_an_anomaly_nor_lets_the_audit_pass() {
        let beside_stall = |findings| merge(vec![Ok(None), Ok(Some(findings))], Some(TICK));
        let clean = beside_stall(AuditFindings::default());
        assert!(matches!(clean, Err(ReadBackError::Stalled(_))));

        let mut loss = AuditFindings::default();
        loss.anomalies.insert(Anomaly::Lost, 3);
        assert_eq!(
            beside_stall(loss).unwrap().unwrap().anomalies[&Anomaly::Lost],
            3
        );
    }
}
