//! What the audit says about records that the broker deleted during the run.

use serde::Serialize;

use super::AuditReport;
use crate::output::plural::counted;

/// Which readers verified the records during the load, before retention could delete them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::load::audit::AuditFindings;
    use crate::output::columns::Columns;
    use crate::results::report::{sample, text};

    #[test]
    fn the_summary_tells_verified_from_deleted_records_and_names_an_extra_reader() {
        let (mut report, _) = sample::report();
        assert_eq!(report.audit.deletion_remarks(), [""; 0]);
        let mut findings = AuditFindings::default();
        (findings.records_acked, findings.records_verified) = (100, 70);
        findings.records_deleted_unverified = 30;
        report.audit.findings = Some(findings);
        report.audit.verified_during_load_by = Some(Verifier::ExtraReader);
        let summary = text(&report, Columns::OF_A_FILE);
        let summary = summary.split_whitespace().collect::<Vec<_>>().join(" ");
        for part in ["70 read back", "deleted 30 acknowledged", "EXTRA READER"] {
            assert!(summary.contains(part), "{summary}");
        }
    }
}
