//! Decides for each acknowledged record of a partition whether it is verified, lost, or deleted unverified.
//!
//! A record is lost if a reader should have found it and did not: between two other records of its producer, at the offset in its ack,
//! or before the log end. A record that no reader found counts as deleted only if it can have been at an offset that no reader read.

use std::ops::Range;

use super::atomicity::{Part, TransactionsInDoubt};
use super::findings::{Anomalies, Anomaly, AuditFindings};
use super::scan::Scan;
use super::stream::StreamScan;
use crate::load::producer::ledger::StreamLedger;
use crate::load::range_set::RangeSet;
use crate::load::record::ProducerNumber;

/// Compares what all readers found in a partition with the producers' ledgers of sent and acked records, one producer at a time.
pub(super) struct Verdict<'a> {
    during_load: &'a [&'a Scan],
    read_back: &'a Scan,
    /// The offsets that each scan read, in the order of `during_load` and then `read_back`. A record acked there but not found is lost.
    covered: Vec<RangeSet<i64>>,
    /// The number of offsets in this run's part of the log that no consumer read, neither during the load nor after it.
    unread_count: u64,
    anomalies: Anomalies,
    findings: AuditFindings,
}

impl<'a> Verdict<'a> {
    pub fn new(during_load: &'a [&'a Scan], read_back: &'a Scan) -> Self {
        let mut covered = Vec::new();
        let mut anomalies = Anomalies::default();
        for scan in during_load {
            covered.push(scan.covered());
            anomalies.merge(&scan.anomalies);
        }
        anomalies.merge_overlapping(&read_back.anomalies);
        // Treat all offsets after the log end as read by `read_back` (the final read of the log), so that a record acked there counts as lost.
        covered.push(RangeSet::from(read_back.offsets.start..i64::MAX).without(&read_back.unread));
        let unread = covered
            .iter()
            .fold(read_back.unread.clone(), |unread, read| {
                unread.without(read)
            });
        let foreign_during_load = during_load.iter().map(|scan| scan.records_foreign);
        Self {
            during_load,
            read_back,
            covered,
            unread_count: unread.count(),
            anomalies,
            findings: AuditFindings {
                records_read: read_back.records_read,
                records_foreign: read_back.records_foreign.max(foreign_during_load.sum()),
                ..AuditFindings::default()
            },
        }
    }

    /// Counts one producer's records as verified, lost or deleted, and adds them to the findings. `ledger`, the producer's account of its
    /// sent and acked records, is None if its worker (remote load generator) failed.
    pub fn judge(&mut self, producer: ProducerNumber, ledger: Option<&StreamLedger>) {
        let read_back = self.read_back;
        let scans = self.during_load.iter().copied().chain([read_back]);
        let unseen = StreamScan::default();
        let streams: Vec<_> = scans
            .map(|scan| scan.streams.get(&producer).unwrap_or(&unseen))
            .collect();
        let retained = streams.last().expect("the last scan is the read-back");
        let read: RangeSet<u64> = streams.iter().flat_map(|scan| scan.read.ranges()).collect();
        self.findings.records_read += read.without(&retained.read).count();
        let Some(ledger) = ledger else {
            self.findings.records_of_lost_producers += read.count();
            return;
        };
        let sent = RangeSet::from(0..ledger.sent_count);
        let acked: RangeSet<u64> = ledger.acked().iter().map(|ack| ack.sequences()).collect();
        let refused: RangeSet<u64> = ledger.refused().iter().cloned().collect();

        let mut absent = retained.absent_at_end(read_back.unread.end());
        for (stream, covered) in streams.iter().zip(&self.covered) {
            let not_at_ack = acked_within(ledger, covered).without(&stream.read);
            absent = absent.union(&stream.absent()).union(&not_at_ack);
        }
        if self.unread_count == 0 {
            absent = absent.union(&sent.without(&read));
        }
        // Do not count a record as missing if the final read of the log found it. Before a log truncation, a consumer may have seen a different
        // record at the same offset.
        let absent = absent.without(&retained.read);
        let lost = acked.intersection(&absent);
        let verified = acked.intersection(&read).without(&lost);
        let unacked = read.intersection(&sent).without(&acked);

        let findings = &mut self.findings;
        findings.records_sent += ledger.sent_count;
        findings.records_acked += acked.count();
        findings.records_verified += verified.count();
        findings.records_verified_before_deletion += verified.without(&retained.read).count();
        findings.records_deleted_unverified += acked.count() - verified.count() - lost.count();
        findings.records_unacked_but_present += unacked.without(&refused).count();

        if self.anomalies.is_empty() {
            self.compare_offsets(producer, ledger, &acked, &streams);
        }
        let rejected = "were rejected by the broker, or their transaction was aborted";
        for (anomaly, sequences, what) in [
            (
                Anomaly::Corrupted,
                read.without(&sent),
                "were never sent to this partition",
            ),
            (
                Anomaly::RefusedButPresent,
                unacked.intersection(&refused),
                rejected,
            ),
            (Anomaly::Lost, lost, "were acked but are missing"),
        ] {
            for range in sequences.ranges() {
                let detail = format!("{} {what}", name(producer, &range));
                self.anomaly(anomaly, range.end - range.start, detail);
            }
        }
        for part in ledger.in_doubt() {
            self.findings.add_in_doubt(TransactionsInDoubt::of(Part {
                topic: read_back.topic.clone(),
                partition: read_back.partition,
                producer,
                transaction: part.transaction,
                visible_count: read.count_within(part.sequences.clone()),
                missing_count: absent.count_within(part.sequences.clone()),
            }));
        }
    }

    /// Checks that records are at their acked offsets, by comparing the sums of the acked offsets with the sums of the offsets that consumers
    /// saw. Unlike the check of each record, this also works for old acks whose offsets the producer has dropped to save memory, and for
    /// records that were deleted before the final read of the log.
    fn compare_offsets(
        &mut self,
        producer: ProducerNumber,
        ledger: &StreamLedger,
        acked: &RangeSet<u64>,
        streams: &[&StreamScan],
    ) {
        let differing = streams.iter().find_map(|stream| {
            let differences = ledger.offset_sums().differences(&stream.offset_sums);
            differences.into_iter().find(|(block, count)| {
                acked.count_within(block.clone()) == *count
                    && acked
                        .within(block.clone())
                        .eq(stream.read.within(block.clone()))
            })
        });
        if let Some((block, _)) = differing {
            let records = name(producer, &(block.start..block.end.min(ledger.sent_count)));
            let detail = format!("at least one of {records} was acked at another offset");
            self.anomaly(Anomaly::AckOffsetDiffers, 1, detail);
        }
    }

    fn anomaly(&mut self, anomaly: Anomaly, record_count: u64, detail: String) {
        let finding = self.read_back.finding(anomaly, None, detail);
        self.anomalies.add(record_count, finding);
    }

    pub fn into_findings(mut self) -> AuditFindings {
        // A missing record can count as deleted by the broker only if it was at an offset that no consumer read. So if more records are
        // missing than offsets went unread, count the excess as lost.
        let missing_count = self.findings.records_deleted_unverified;
        if missing_count > self.unread_count {
            let detail = format!(
                "{missing_count} acked records are missing, but only {} offsets were deleted unread",
                self.unread_count
            );
            self.anomaly(Anomaly::Lost, missing_count - self.unread_count, detail);
            self.findings.records_deleted_unverified = self.unread_count;
        }
        self.findings.add_all(self.anomalies);
        self.findings
    }
}

/// Returns the sequence numbers of the records whose ack gave an offset within `offsets`.
fn acked_within(ledger: &StreamLedger, offsets: &RangeSet<i64>) -> RangeSet<u64> {
    let with_offset = ledger
        .acked()
        .iter()
        .filter_map(|ack| Some((ack, ack.base_offset?)));
    with_offset
        .flat_map(|(ack, base)| {
            let sequence = move |offset: i64| ack.first_sequence + offset.abs_diff(base);
            offsets
                .within(base..base + ack.record_count as i64)
                .map(move |range| sequence(range.start)..sequence(range.end))
        })
        .collect()
}

fn name(producer: ProducerNumber, sequences: &Range<u64>) -> String {
    let (first, last) = (sequences.start, sequences.end - 1);
    format!("records {first} to {last} of producer {}", producer.0)
}
