//! Rewrites lost transaction markers of a tiered partition: those that were in the local log after the end of the remote log.
//!
//! Only records below the last stable offset are uploaded, so every transaction that begins in the remote log was decided, and the index of
//! the last remote segment has its outcome. The coordinator has finished with such a transaction, and sends no marker again. If it stayed
//! open, `read_committed` consumers and further uploads would wait for ever.

use std::rc::Rc;

use crate::command::{MarkerItem, MarkerSender};
use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use crate::reply_group::ReplySlot;
use crate::write::intake::Intake;
use corelog_base::model::{
    CoordinatorEpoch, Marker, Offset, ProducerEpoch, ProducerId, TransactionFlow,
    TransactionOutcome,
};
use corelog_storage::transactions::aborted_transaction::AbortedTransaction;

/// The producers whose open transactions on this leader lie wholly below `remote_end`. A producer with a later batch is left out: that
/// batch may belong to its next transaction, whose marker then ends both.
pub fn of(partition: &HostedPartition, remote_end: Offset) -> Vec<(ProducerId, ProducerEpoch)> {
    let replica = partition.replica();
    let transactions = replica.producers().transactions();
    let open = transactions.open_transactions();
    let mut old = open.take_while(|(_, first)| *first < remote_end).peekable();
    if old.peek().is_none() || replica.leader().is_err() || partition.is_unverified_leader() {
        return Vec::new();
    }
    // A mirror copies the lost markers again, at their own offsets.
    if replica.leads_mirror() {
        return Vec::new();
    }
    let last_offsets = replica.producers().last_offsets();
    old.filter(|(id, _)| last_offsets.get(id).is_none_or(|last| *last < remote_end))
        .filter_map(|(id, _)| Some((id, transactions.producer(id)?.epoch)))
        .collect()
}

/// Appends a marker for each transaction that `of` returns. `aborted` has the aborted transactions that span the last offset of the remote log.
pub async fn end(
    partition: &HostedPartition,
    remote_end: Offset,
    aborted: &[AbortedTransaction],
    context: &ShardContext,
    intake: &Rc<Intake>,
) {
    let mut calls = Vec::new();
    for (producer_id, producer_epoch) in of(partition, remote_end) {
        let is_aborted = aborted
            .iter()
            .any(|entry| entry.producer_id == producer_id && entry.marker_offset >= remote_end);
        let outcome = if is_aborted {
            TransactionOutcome::Abort
        } else {
            TransactionOutcome::Commit
        };
        tracing::warn!(topic = %partition.topic(), partition = %partition.id().partition, ?producer_id, ?outcome, "ending a transaction whose marker is lost, with the outcome in the remote store");
        let item = MarkerItem {
            partition: partition.id(),
            marker: Marker {
                producer_id,
                producer_epoch,
                // The highest epoch is never fenced. For `MarkerSender::Operator`, the partition lowers it to the coordinator epoch it knows.
                coordinator_epoch: CoordinatorEpoch(i32::MAX),
                outcome,
            },
            flow: TransactionFlow::Classic,
            sender: MarkerSender::Operator,
        };
        let (reply, call) = context.router().open_call();
        intake.write_marker(item, ReplySlot::of_one(reply));
        calls.push(call);
    }
    for call in calls {
        let _repeated_if_still_open = call.await;
    }
}
