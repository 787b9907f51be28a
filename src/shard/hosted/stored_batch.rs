//! Recognizes the retry of a batch that the log already has, without the checks that a new batch must pass.
//!
//! A refusal tells a producer that its batch is not stored. The producer then reports the records as failed, or sends them again under a new
//! epoch, which duplicates them. So a full disk, a small ISR or a changed topic config must not refuse a stored batch.

use crate::command::{AppendDone, AppendReply};
use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use crate::partition_error::PartitionError;
use corelog_base::config::TimestampType;
use corelog_base::model::Offset;
use corelog_base::record::RecordBatchHeader;
use corelog_partition::producer_refusal::ProducerRefusal;
use corelog_partition::transaction_guard;
use corelog_storage::producers::producer_state::Verdict;
use corelog_storage::producers::stored_batches::ProducerBatch;
use corelog_storage::transactions::transaction_state::TransactionState;

/// The original of a retried batch.
pub(super) struct StoredBatch {
    pub(super) answer: AppendReply,
    /// The answer may be sent once the high watermark has reached this offset.
    pub(super) ack_at: Offset,
}

impl StoredBatch {
    /// `records` need not be validated. Returns `None` if the batch is new or corrupt, or if this replica cannot tell.
    pub(super) fn find(
        partition: &HostedPartition,
        records: &[u8],
        context: &ShardContext,
    ) -> Option<Self> {
        let header = RecordBatchHeader::parse(records).ok()?;
        let batch = ProducerBatch::of(&header)?;
        partition.check_usable().ok()?;
        let mut replica = partition.replica_mut();
        if replica.leader().ok()?.is_unverified()
            || !may_acknowledge(replica.producers().transactions(), &header)
        {
            return None;
        }
        let producers = replica.producers_mut();
        producers.forget_if_expired(&header, || context.producer_expiry());
        let (answer, ack_at) = match replica.producers().check(&batch) {
            Verdict::Duplicate {
                base_offset,
                last_offset,
                timestamp,
            } => {
                let timestamp_type = partition.config().message_timestamp_type;
                let done = AppendDone {
                    base_offset,
                    log_append_time: (timestamp_type == TimestampType::LogAppendTime)
                        .then_some(timestamp),
                    log_start: replica.log().start(),
                };
                (Ok(done), last_offset.plus(1))
            }
            Verdict::DuplicateForgotten { before } => {
                let why = ProducerRefusal::DuplicateForgotten(batch.first_sequence);
                (Err(PartitionError::Producer(why)), before)
            }
            Verdict::Append | Verdict::OutOfOrder { .. } | Verdict::Fenced { .. } => return None,
        };
        let is_intact = header.size_bytes() == records.len() && header.crc_fits(records);
        is_intact.then_some(Self { answer, ack_at })
    }
}

/// A fenced producer gets no ack, and neither does a batch whose transaction has ended, because that transaction may have been aborted.
fn may_acknowledge(transactions: &TransactionState, header: &RecordBatchHeader) -> bool {
    let (id, epoch) = (header.producer_id, header.producer_epoch);
    if header.attributes.is_transactional() {
        transaction_guard::continues(transactions, id, epoch)
    } else {
        transaction_guard::check_epoch(transactions, id, epoch).is_ok() && !transactions.is_open(id)
    }
}
