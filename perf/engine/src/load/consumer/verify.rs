//! Reads partitions back and audits every record.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::ResponseError;

use super::reader::{ReadPlan, Reader};
use crate::kafka::client::batches::whole_batches;
use crate::kafka::client::error::ClientError;
use crate::load::audit::{AuditFindings, History, PartitionAudit};
use crate::load::live::Live;
use crate::load::producer::ledger::Ledger;
use crate::load::record::{ProducerNumber, RunId};
use crate::probe::clock::Clock;

/// Reads each partition of `plan` from its start position to its end offset, and compares the records with the producers' acks in `ledgers`.
/// `lost` names the producers whose acks are unknown, because their worker (remote load generator) failed. Returns None if the run was
/// stopped before the audit finished.
pub fn verify(
    plan: ReadPlan,
    run: RunId,
    history: History,
    ledgers: &[Ledger],
    lost: &BTreeSet<ProducerNumber>,
    clock: Clock,
    live: &Live,
) -> Result<Option<AuditFindings>, ClientError> {
    let topic = plan.topic.clone();
    let mut audits: BTreeMap<usize, PartitionAudit> = plan
        .positions
        .iter()
        .map(|position| {
            (
                position.partition,
                PartitionAudit::new(
                    run,
                    &topic,
                    position.partition,
                    ledgers,
                    position.next_offset,
                )
                .without(lost)
                .with_history(history),
            )
        })
        .collect();
    let mut reader = Reader::open(plan)?;
    loop {
        if live.is_stopped() {
            return Ok(None);
        }
        let step = reader.step(|fetched| {
            let Some(audit) = audits.get_mut(&fetched.partition) else {
                return;
            };
            audit.add_stored_bytes(fetched.stored_bytes as u64);
            if fetched.records.is_empty() {
                if fetched.is_deleted {
                    audit.deleted_before(fetched.offsets.end);
                } else {
                    audit.skip_to(fetched.offsets.end);
                }
                // Count markers, aborted records and deleted records as consumed too, so that the audit's progress includes them.
                let hidden_count = fetched.offsets.end.abs_diff(fetched.offsets.start);
                Live::add(&live.consumed_records, hidden_count);
            }
            for batch in whole_batches(fetched.records) {
                audit.batch(&batch);
                Live::add(&live.consumed_records, batch.record_count.max(0) as u64);
                Live::add(
                    &live.consumed_bytes,
                    batch.record_count.max(0) as u64 * history.message_bytes,
                );
            }
        });
        match step {
            Ok(true) => {}
            Ok(false) => {
                let now_unix_ms = clock.unix_ns(clock.now_ns()) / 1_000_000;
                for audit in audits.values_mut() {
                    audit.check_log_start(now_unix_ms);
                }
                break;
            }
            // Return NOT_LEADER_OR_FOLLOWER to the caller instead of reporting an anomaly: a leader change does not mean that the log is damaged.
            Err(error @ ClientError::Refused { code, .. })
                if code.0 == ResponseError::NotLeaderOrFollower.code() =>
            {
                return Err(error);
            }
            // Any other error code or unparsable response counts as a damaged log, not as a connection failure.
            Err(error @ (ClientError::Protocol { .. } | ClientError::Refused { .. })) => {
                audits
                    .values_mut()
                    .for_each(|audit| audit.unreadable(error.to_string()));
                break;
            }
            Err(error) => return Err(error),
        }
    }
    let mut findings = AuditFindings::default();
    audits
        .into_values()
        .for_each(|audit| findings.merge(audit.finish()));
    Ok(Some(findings))
}
