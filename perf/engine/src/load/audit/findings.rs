//! The results of an audit.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::atomicity::TransactionsInDoubt;

/// How many anomalies are shown in full; all are counted.
pub(super) const FINDINGS_SHOWN_MAX: usize = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Anomaly {
    Lost,
    Duplicated,
    Reordered,
    Corrupted,
    AckOffsetDiffers,
    RefusedButPresent,
    OffsetHole,
    TornTransaction,
    /// The log start offset has advanced further than the topic's retention configs allow.
    DeletedEarly,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    pub anomaly: Anomaly,
    pub topic: String,
    pub partition: usize,
    /// None if the record is missing from the log.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub offset: Option<i64>,
    pub detail: String,
}

/// The anomalies of one partition.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Anomalies {
    record_counts: BTreeMap<Anomaly, u64>,
    first: Vec<Finding>,
}

impl Anomalies {
    pub fn is_empty(&self) -> bool {
        self.record_counts.is_empty()
    }

    pub fn add(&mut self, record_count: u64, finding: Finding) {
        *self.record_counts.entry(finding.anomaly).or_default() += record_count;
        self.show(&finding);
    }

    /// Adds the anomalies that another consumer found at different offsets. No record can be counted twice, so the counts are summed.
    pub fn merge(&mut self, other: &Self) {
        self.combine(other, |ours, theirs| ours + theirs);
    }

    /// Adds the anomalies from a reader that may have read the same records. Keeps the larger count of each kind, to avoid counting twice.
    pub fn merge_overlapping(&mut self, other: &Self) {
        self.combine(other, u64::max);
    }

    fn combine(&mut self, other: &Self, total: fn(u64, u64) -> u64) {
        for (anomaly, count) in &other.record_counts {
            let ours = self.record_counts.entry(*anomaly).or_default();
            *ours = total(*ours, *count);
        }
        other.first.iter().for_each(|finding| self.show(finding));
    }

    fn show(&mut self, finding: &Finding) {
        if self.first.len() < FINDINGS_SHOWN_MAX && !self.first.contains(finding) {
            self.first.push(finding.clone());
        }
    }
}

/// The audit's results for one partition or for all.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AuditFindings {
    pub records_sent: u64,
    pub records_acked: u64,
    pub records_read: u64,
    /// Records that were acknowledged and read back intact. Every other acknowledged record is lost or in `records_deleted_unverified`.
    pub records_verified: u64,
    /// The subset of `records_verified` that a consumer checked during the load, and that the broker deleted before the final read of the log.
    pub records_verified_before_deletion: u64,
    /// Records that were acknowledged, but deleted before any reader reached them.
    pub records_deleted_unverified: u64,
    /// The number of affected records for each kind of anomaly. Empty if the audit found none.
    pub anomalies: BTreeMap<Anomaly, u64>,
    /// Records that are in the log although no ack arrived. This is allowed.
    pub records_unacked_but_present: u64,
    /// Records in the same topic that this benchmark run did not write.
    pub records_foreign: u64,
    /// Records that cannot be verified, because the worker (remote load generator) that produced them failed before it reported its acks.
    #[serde(skip_serializing_if = "is_zero")]
    pub records_of_lost_producers: u64,
    #[serde(
        skip_deserializing,
        skip_serializing_if = "TransactionsInDoubt::is_empty"
    )]
    pub(super) transactions_in_doubt: TransactionsInDoubt,
    /// Details of the first anomalies.
    pub first_findings: Vec<Finding>,
}

impl AuditFindings {
    pub fn merge(&mut self, other: Self) {
        self.records_sent += other.records_sent;
        self.records_acked += other.records_acked;
        self.records_read += other.records_read;
        self.records_verified += other.records_verified;
        self.records_verified_before_deletion += other.records_verified_before_deletion;
        self.records_deleted_unverified += other.records_deleted_unverified;
        self.records_unacked_but_present += other.records_unacked_but_present;
        self.records_foreign += other.records_foreign;
        self.records_of_lost_producers += other.records_of_lost_producers;
        self.add_all(Anomalies {
            record_counts: other.anomalies,
            first: other.first_findings,
        });
        self.add_in_doubt(other.transactions_in_doubt);
    }

    pub(super) fn add_all(&mut self, anomalies: Anomalies) {
        for (anomaly, count) in anomalies.record_counts {
            *self.anomalies.entry(anomaly).or_default() += count;
        }
        let room = FINDINGS_SHOWN_MAX - self.first_findings.len();
        self.first_findings
            .extend(anomalies.first.into_iter().take(room));
    }

    pub(super) fn add_in_doubt(&mut self, transactions: TransactionsInDoubt) {
        for part in self.transactions_in_doubt.merge(transactions) {
            let detail = format!(
                "a transaction of producer {} is visible in part after its commit failed: this partition lacks {} of its records",
                part.producer.0, part.missing_count
            );
            let finding = Finding {
                anomaly: Anomaly::TornTransaction,
                topic: part.topic,
                partition: part.partition,
                offset: None,
                detail,
            };
            self.add(part.missing_count, finding);
        }
    }

    fn add(&mut self, record_count: u64, finding: Finding) {
        *self.anomalies.entry(finding.anomaly).or_default() += record_count;
        if self.first_findings.len() < FINDINGS_SHOWN_MAX {
            self.first_findings.push(finding);
        }
    }
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}
