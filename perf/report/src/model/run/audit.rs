//! The outcome of the audit, which checks that no acknowledged record is lost.

use corelog_perf_engine::load::audit::{AuditFindings, Retention};
use corelog_perf_engine::load::consumer::group::Consumption;
use corelog_perf_engine::plural::counted;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AuditOutcome {
    Passed,
    Failed,
    #[default]
    NotRun,
    /// The audit began but did not finish, so it proves nothing.
    Incomplete,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct AuditReport {
    /// `full`, `watermark` or `off`.
    pub mode: String,
    pub outcome: AuditOutcome,
    pub records_acked: u64,
    /// How far the log end offsets advanced during the run, in total.
    pub offsets_advanced: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub findings: Option<AuditFindings>,
    /// Whether each group received every record, over all steps. Absent without groups, or if it is unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub consumption: Option<Consumption>,
    /// The lowest retention limits among the run's topics. Present only if `mode` is `full`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retention: Option<Retention>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub verified_during_load_by: Option<Verifier>,
}

/// Which readers verified the records during the load, before retention could delete them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Verifier {
    /// The workload's own consumers: those of its first subscription (set of consumers that reads the whole topic).
    Consumers,
    /// A reader that was added for the audit, because the workload has no consumers.
    ExtraReader,
}

impl AuditReport {
    /// The acknowledged records that were deleted before any reader verified them.
    pub fn unverified_count(&self) -> u64 {
        let findings = self.findings.as_ref();
        findings.map_or(0, |findings| findings.records_deleted_unverified)
    }

    /// Sentences about deleted records, to show after the audit's outcome. Empty if the audit simply read a complete log back.
    pub fn deletion_remarks(&self) -> Vec<String> {
        let mut remarks = Vec::new();
        let is_compacted = self.retention.is_some_and(|rules| rules.is_compacted);
        if self.unverified_count() > 0 {
            let advice = match self.verified_during_load_by {
                Some(_) => " The readers fell behind: keep the records longer, or lower the rate.",
                None => "",
            };
            remarks.push(format!(
                "NOT VERIFIED: the broker deleted {} before the audit reached them. They count neither as verified nor as lost.{advice}",
                counted(self.unverified_count(), "acknowledged record")
            ));
        }
        let findings = self.findings.as_ref();
        let deleted = findings.map_or(0, |findings| findings.records_verified_before_deletion);
        if deleted > 0 {
            let records = counted(deleted, "record");
            remarks.push(format!(
                "The broker deleted {records} after they were verified."
            ));
        }
        remarks.extend(self.verified_during_load_by.map(|verifier| {
            match verifier {
                Verifier::Consumers => "The consumers verified records during the load; the generator's CPU includes that.",
                Verifier::ExtraReader => {
                    "The audit needed an EXTRA READER during the load, which fetched every record once. The results include its cost; \
                     --audit watermark avoids it."
                }
            }
            .to_owned()
        }));
        if is_compacted {
            remarks.push(
                "The topic is compacted: a gap in the offsets counts as deleted, and the audit does not check that the last record of \
                 each key remains."
                    .to_owned(),
            );
        }
        remarks
    }
}
