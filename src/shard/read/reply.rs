//! Builds the result of a read of one partition.

use crate::hosted::partition::HostedPartition;
use crate::read::empty_batches;
use crate::read::position::Detour;
use crate::read_item::{ReadClient, ReadDone, ReadItem, Unread};
use corelog_base::model::limits::RECORD_BATCH_HEADER_BYTES;
use corelog_base::model::mirror::is_mirror_epoch;
use corelog_base::model::{FilePosition, IsolationLevel, Offset};
use corelog_base::record::RecordBatchHeader;
use corelog_io::planted::Planted;
use corelog_io::reached::Reached;
use corelog_storage::reading::byte_run::ByteRun;

pub fn nothing() -> ByteRun {
    ByteRun::starting_at(FilePosition::ZERO)
}

pub fn done(partition: &HostedPartition, run: ByteRun) -> ReadDone {
    let replica = partition.replica();
    Reached::ReadFromFollower.count_if(!run.is_empty() && replica.follower().is_some());
    ReadDone {
        high_watermark: replica.high_watermark(),
        last_stable_offset: replica.last_stable_offset(),
        aborted: Vec::new(),
        log_start: replica.log().start(),
        records_bytes: run.len(),
        records: run.into_pieces().collect(),
        unread: Unread::default(),
        diverging_epoch: None,
        preferred_replica: None,
    }
}

/// Like `done`, with the aborted transactions that a `read_committed` consumer must filter out of `run`.
pub fn with_records(partition: &HostedPartition, item: &ReadItem, run: ByteRun) -> ReadDone {
    let done = uncounted_with_records(partition, item, run);
    if item.client == ReadClient::Debugging {
        // Such a tool, or the measurement of a lag, is no consumer.
        return done;
    }
    counted(partition, done)
}

/// Adds the records to the topic's traffic.
pub fn counted(partition: &HostedPartition, done: ReadDone) -> ReadDone {
    partition.traffic().sent_bytes().add(done.records_bytes);
    done
}

/// `with_records` for records that the consumer may never fetch.
pub fn uncounted_with_records(
    partition: &HostedPartition,
    item: &ReadItem,
    run: ByteRun,
) -> ReadDone {
    let replica = partition.replica();
    let is_copied = replica
        .log()
        .epochs()
        .epoch_of(item.offset)
        .is_some_and(is_mirror_epoch);
    let run = if is_copied || partition.config().cleanup_policy.compact {
        empty_batches::hide(run)
    } else {
        run
    };
    let index = replica.producers().transactions().aborted();
    let may_have_aborted = item.isolation == IsolationLevel::ReadCommitted
        && index.reaches(item.offset)
        && !Planted::AbortedRecordRead.is_here();
    let end = may_have_aborted.then(|| end_offset(&run)).flatten();
    ReadDone {
        aborted: end.map_or_else(Vec::new, |end| index.overlapping(item.offset..end)),
        ..done(partition, run)
    }
}

/// The offset after the last batch of `run`.
pub fn end_offset(run: &ByteRun) -> Option<Offset> {
    let (mut cursor, mut position, mut end) = (run.cursor(), run.start(), None);
    let mut bytes = [0; RECORD_BATCH_HEADER_BYTES];
    while cursor.copy_at(position, &mut bytes) {
        let header = RecordBatchHeader::from_array(&bytes).expect("a read returns whole batches");
        position = position.plus(header.size_bytes() as u64);
        end = end.max(Some(header.next_offset()));
    }
    end
}

pub fn aborted_removal_count(partition: &HostedPartition) -> u64 {
    let replica = partition.replica();
    replica.producers().transactions().aborted().removal_count()
}

pub fn detoured(partition: &HostedPartition, detour: Detour) -> ReadDone {
    let mut done = done(partition, nothing());
    match detour {
        Detour::Diverged(end) => done.diverging_epoch = Some(end),
        Detour::Redirected(node) => {
            Reached::ConsumerRedirected.count();
            done.preferred_replica = Some(node);
        }
    }
    done
}
