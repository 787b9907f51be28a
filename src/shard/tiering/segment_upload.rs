//! Uploads one sealed segment, or the part of it that the remote log lacks, as a data object and an index object.

use std::cell::Cell;
use std::ops::Range;
use std::time::Duration;

use futures_lite::FutureExt;

use crate::replication::backlog::{self, Unreadable};
use crate::tiering::attempt::{Attempt, OUTAGE_MAX, UploadError, WATCH_INTERVAL};
use crate::upkeep::sealed_state::SealedState;
use corelog_base::model::limits::{READ_BLOCK_BYTES, RECORD_BATCH_HEADER_BYTES};
use corelog_base::model::{Offset, TimestampMs};
use corelog_base::record::RecordBatchHeader;
use corelog_io::executor;
use corelog_partition::replication::gapless::Gapless;
use corelog_storage::leader_epochs::LeaderEpochs;
use corelog_storage::reading::byte_run::ByteRun;
use corelog_tiering::{Object, SegmentEntry, SegmentIndexBuilder, Store};
use corelog_writer::Background;

/// The wait before retrying a local read that failed for lack of file descriptors or memory.
const READ_RETRY: Duration = Duration::from_millis(100);

/// A segment whose objects are in the store.
pub struct Uploaded {
    pub entry: SegmentEntry,
    /// The log's leader epochs up to the segment's end.
    pub epochs: LeaderEpochs,
}

/// Uploads `offsets`, which must begin at a batch and end where a sealed segment ends. `written_at` stands in for missing timestamps.
pub async fn upload(
    attempt: &Attempt,
    offsets: Range<Offset>,
    state: SealedState,
    written_at: TimestampMs,
) -> Result<Uploaded, UploadError> {
    attempt.check()?;
    let store = attempt.access.store.retrying_for(OUTAGE_MAX);
    let is_worth_keeping = Cell::new(false);
    let transfer = transfer(
        attempt,
        &store,
        &is_worth_keeping,
        offsets,
        state,
        written_at,
    );
    transfer
        .or(async { Err(watch(attempt, &store, &is_worth_keeping).await) })
        .await
}

/// Runs beside an upload, and reports the failures that the store's client retries. Returns when the upload must be cancelled: an upload
/// has no deadline, and must not complete long after its topic's deletion.
async fn watch(attempt: &Attempt, store: &Store, is_worth_keeping: &Cell<bool>) -> UploadError {
    loop {
        executor::sleep(WATCH_INTERVAL).await;
        if !is_wanted(attempt) {
            return UploadError::Stale;
        }
        match store.take_retried_error() {
            Some(error) if is_worth_keeping.get() => attempt.report(&error.into()),
            Some(error) => return error.into(),
            None => {}
        }
    }
}

fn is_wanted(attempt: &Attempt) -> bool {
    attempt.log.is_led()
        && attempt.is_allowed()
        && !attempt.log.partition.config().tiering.is_copy_disabled
}

/// Uploads the data and the index. Sets `is_worth_keeping` once starting over would cost more than retrying one request.
async fn transfer(
    attempt: &Attempt,
    store: &Store,
    is_worth_keeping: &Cell<bool>,
    offsets: Range<Offset>,
    state: SealedState,
    written_at: TimestampMs,
) -> Result<Uploaded, UploadError> {
    let access = &attempt.access;
    let (id, start) = (attempt.fresh_id(), offsets.start);
    let mut data = store.upload(attempt.begin_object(Object::Data { start, id }));
    let part_bytes = access.store.part_bytes() as u64;
    let mut index = SegmentIndexBuilder::new(id, start);
    let (mut next, mut unpaced_bytes) = (start, 0);
    while next < offsets.end {
        let read = read(attempt, next).await?;
        // Give up if the read passes the segment's end: a compaction from before the topic was tiered has merged it with the next segment.
        if read.next > offsets.end {
            return Err(UploadError::Stale);
        }
        next = read.next;
        add_headers(&read.run, &mut index);
        let size_bytes = read.run.len() as u64;
        unpaced_bytes += size_bytes;
        // Wait for the rate limit once for each whole upload part, so that the parts of concurrent uploads are not sent in a burst.
        if unpaced_bytes > part_bytes || next == offsets.end {
            let paced_bytes = if next == offsets.end {
                unpaced_bytes
            } else {
                part_bytes
            };
            is_worth_keeping.update(|is| is || unpaced_bytes > part_bytes);
            unpaced_bytes -= paced_bytes;
            access.admit_upload(paced_bytes).await;
        }
        for piece in read.run.into_pieces() {
            data.write(piece).await?;
        }
        access
            .context
            .disk()
            .pace(Background::Upload, size_bytes)
            .await;
    }
    attempt.await_right_to_write().await?;
    data.finish().await?;
    is_worth_keeping.set(true);
    let (entry, object) = index.finish(offsets.end, &state.aborted, &state.producers, written_at);
    access.count_upload(entry.span.size_bytes);
    let key = attempt.begin_object(entry.index());
    let index_bytes = object.len() as u64;
    store.put(&key, object).await?;
    access.count_upload(index_bytes);
    Ok(Uploaded {
        entry,
        epochs: state.epochs,
    })
}

/// Reads the next batches to upload, from the cache's recent writes if they are still there. Batches from disk have their CRCs verified.
async fn read(attempt: &Attempt, from: Offset) -> Result<Gapless, UploadError> {
    let (context, partition) = (&attempt.access.context, &attempt.log.partition);
    loop {
        attempt.await_right_to_write().await?;
        if partition.config().tiering.is_copy_disabled {
            return Err(UploadError::Stale);
        }
        match backlog::read(context, partition, from, READ_BLOCK_BYTES).await {
            Ok(read) => return Ok(read),
            Err(Unreadable::Retry) => executor::sleep(READ_RETRY).await,
            Err(Unreadable::Gone) => return Err(UploadError::Stale),
            Err(Unreadable::Damaged) => return Err(UploadError::Damaged(from)),
        }
    }
}

fn add_headers(run: &ByteRun, index: &mut SegmentIndexBuilder) {
    let (mut cursor, mut position) = (run.cursor(), run.start());
    let mut bytes = [0; RECORD_BATCH_HEADER_BYTES];
    while cursor.copy_at(position, &mut bytes) {
        let header = RecordBatchHeader::from_array(&bytes).expect("a read has checked its headers");
        index.add(&header);
        position = position.plus(header.size_bytes() as u64);
    }
    assert_eq!(position, run.end(), "a read has whole batches");
}
