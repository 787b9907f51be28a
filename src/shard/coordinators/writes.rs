//! Appends a coordinator's batches to its partition, and reports the outcome of each write.
//!
//! An appended batch takes effect when the high watermark passes it, even if its clients got an error. The next coordinator loads the same
//! batches, so a failover changes nothing that clients have read.

use std::rc::Rc;

use crate::command::{AppendReply, MarkerItem};
use crate::coordinators::batches::StateBatch;
use crate::coordinators::hosted_coordinator::HostedCoordinator;
use crate::coordinators::late_appends::LateAppend;
use crate::coordinators::state_writer::OwnAppend;
use crate::hosted::token::AppendReceipt;
use crate::partition_error::PartitionError;
use crate::reply_group::ReplySlot;
use corelog_base::record::InvalidBatch;
use corelog_base::record::marker::MARKER_BYTES_MAX;
use corelog_coordinator::{WriteOutcome, WriteRefused};
use corelog_io::executor;
use corelog_io::planted::Planted;

/// Completes when everything that the coordinator had to write is acknowledged or has failed.
pub(super) async fn settle(hosted: &impl HostedCoordinator) {
    let writer = hosted.writer();
    while hosted.has_unwritten() || writer.is_awaiting_acks.get() {
        writer.settled.wait().await;
    }
}

pub(super) async fn append_writes<H: HostedCoordinator>(hosted: Rc<H>) {
    let (tenure, writer) = (hosted.tenure(), hosted.writer());
    while !tenure.has_resigned() {
        writer.has_writes.wait().await;
        for StateBatch {
            records,
            writes,
            guard,
        } in hosted.take_batches()
        {
            if writer.late.borrow().is_full() {
                let outcome = WriteOutcome::Refused(WriteRefused::Unavailable);
                report(&*hosted, &writes, outcome);
                continue;
            }
            let (size_bytes, receipt) = (records.len(), AppendReceipt::default());
            let (intake, partition) = (&writer.intake, tenure.partition());
            let done = match guard {
                None => intake.append_own(partition, records, receipt.clone()),
                Some(guard) => {
                    intake.append_own_transactional(partition, records, receipt.clone(), guard)
                }
            };
            writer.appends.borrow_mut().push_back(OwnAppend {
                writes,
                size_bytes,
                receipt,
                done,
                forward_to: None,
            });
        }
        begin_awaiting_acks(&hosted);
    }
}

/// Appends a transaction marker now. The coordinator receives the outcome under the id `write`, in log order with its own writes.
pub fn append_marker<H: HostedCoordinator>(
    hosted: &Rc<H>,
    item: MarkerItem,
    write: H::WriteId,
    slot: ReplySlot<AppendReply>,
) {
    let (tenure, writer) = (hosted.tenure(), hosted.writer());
    if writer.late.borrow().is_full() {
        return tenure
            .context()
            .router()
            .fill(slot, Err(PartitionError::TimedOut));
    }
    let receipt = AppendReceipt::default();
    let done = writer
        .intake
        .append_own_marker(tenure.partition(), item, receipt.clone());
    writer.appends.borrow_mut().push_back(OwnAppend {
        writes: vec![write],
        size_bytes: MARKER_BYTES_MAX,
        receipt,
        done,
        forward_to: Some(slot),
    });
    begin_awaiting_acks(hosted);
}

fn begin_awaiting_acks<H: HostedCoordinator>(hosted: &Rc<H>) {
    if !hosted.writer().is_awaiting_acks.replace(true) {
        executor::spawn_local(report_write_outcomes(hosted.clone())).detach();
    }
}

/// Reports the outcomes of the appends in log order, until none is left.
async fn report_write_outcomes<H: HostedCoordinator>(hosted: Rc<H>) {
    let (tenure, writer) = (hosted.tenure(), hosted.writer());
    let next = || writer.appends.borrow_mut().pop_front();
    while let Some(append) = next() {
        let failure = if Planted::CommitBeforeWrite.is_here() && append.forward_to.is_none() {
            None
        } else {
            let reply = append.done.await.remove(0);
            if let Some(slot) = append.forward_to {
                tenure.context().router().fill(slot, reply.clone());
            }
            reply.err()
        };
        if tenure.has_resigned() {
            continue;
        }
        let Some(error) = failure else {
            apply_late_appends(&*hosted);
            report(&*hosted, &append.writes, WriteOutcome::Committed);
            continue;
        };
        let partition = tenure.partition();
        let (topic, index) = (partition.topic(), partition.id().partition);
        let why = refusal(&error);
        match append.receipt.get() {
            Some(base_offset) if !Planted::TimedOutGroupWriteDropped.is_here() => {
                tracing::warn!(%topic, partition = %index, %error, "coordinator records were not committed in time; they take effect if the high watermark passes them");
                report(&*hosted, &append.writes, WriteOutcome::TimedOut(why));
                writer.late.borrow_mut().push(LateAppend {
                    base_offset,
                    size_bytes: append.size_bytes,
                    writes: append.writes,
                });
                if !writer.is_awaiting_late.replace(true) {
                    executor::spawn_local(await_late_appends(hosted.clone())).detach();
                }
            }
            _ => {
                tracing::warn!(%topic, partition = %index, %error, "cannot write coordinator records");
                report(&*hosted, &append.writes, WriteOutcome::Refused(why));
            }
        }
    }
    writer.is_awaiting_acks.set(false);
    writer.settled.notify();
}

fn report<H: HostedCoordinator>(hosted: &H, writes: &[H::WriteId], outcome: WriteOutcome) {
    for &write in writes {
        hosted.on_write(write, outcome);
    }
}

async fn await_late_appends<H: HostedCoordinator>(hosted: Rc<H>) {
    let (tenure, writer) = (hosted.tenure(), hosted.writer());
    let first_offset = || writer.late.borrow().first_offset();
    while let Some(offset) = first_offset() {
        let waited = tenure
            .partition()
            .until(|partition| {
                partition.replica().high_watermark() > offset || tenure.has_resigned()
            })
            .await;
        if waited.is_err() || tenure.has_resigned() {
            break;
        }
        apply_late_appends(&*hosted);
    }
    writer.is_awaiting_late.set(false);
}

/// Reports to the coordinator, as committed, the batches that had timed out but that the high watermark has now passed.
pub fn apply_late_appends(hosted: &impl HostedCoordinator) {
    let partition = hosted.tenure().partition();
    let high_watermark = partition.replica().high_watermark();
    let next = || hosted.writer().late.borrow_mut().pop_below(high_watermark);
    while let Some(append) = next() {
        report(hosted, &append.writes, WriteOutcome::Committed);
    }
}

fn refusal(error: &PartitionError) -> WriteRefused {
    match error {
        PartitionError::InvalidBatch(InvalidBatch::TooLarge { .. }) => WriteRefused::TooLarge,
        PartitionError::NotOpened(_)
        | PartitionError::NoRoom(_)
        | PartitionError::DiskFull(_)
        | PartitionError::Shortage(_)
        | PartitionError::InvalidBatch(_)
        | PartitionError::InvalidTimestamps { .. }
        | PartitionError::Producer(_)
        | PartitionError::Unverified(_)
        | PartitionError::NotEnoughReplicas { .. }
        | PartitionError::NotEnoughReplicasAfterAppend
        | PartitionError::TimedOut
        | PartitionError::OffsetNotAvailable
        | PartitionError::Read(_)
        | PartitionError::Remote(_)
        | PartitionError::Checkpoint(_) => WriteRefused::Unavailable,
        PartitionError::Unknown(_)
        | PartitionError::NotLeader
        | PartitionError::FencedLeaderEpoch { .. }
        | PartitionError::UnknownLeaderEpoch { .. }
        | PartitionError::OffsetOutOfRange { .. }
        | PartitionError::OnlyCompacted
        | PartitionError::MirrorReadOnly
        | PartitionError::MirrorMismatch
        | PartitionError::LogDirOffline(_)
        | PartitionError::Stopping => WriteRefused::NotCoordinator,
    }
}
