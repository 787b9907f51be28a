//! Reads the keys and values for `errors.deadletterqueue.copy.record.enable` from the log.

use std::rc::Rc;
use std::time::Duration;

use super::Obstacle;
use super::batch::{FULL_BATCH_BYTES, LetterBatch};
use crate::context::ShardContext;
use crate::partition_error::PartitionError;
use crate::read::lookups::Lookups;
use crate::read::reader::Reader;
use crate::shares::acquirer::{READ_BYTES_MIN, read_item};
use crate::shares::read_buffer::ReadBuffer;
use crate::shares::share_partition::SharePartition;
use corelog_base::config::share_settings::ShareRules;
use corelog_base::model::limits::CHECK_STEP_BYTES;
use corelog_base::model::{IsolationLevel, Offset};
use corelog_base::record::DecompressionLimits;
use corelog_base::record::decompressor::DecompressError;
use corelog_base::record::records::{RecordReader, RecordsError};
use corelog_io::executor;

/// A longer read is retried later, so that a hung disk does not hold up other partitions.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// The records were delivered, so the group's isolation level has admitted them.
const ISOLATION: IsolationLevel = IsolationLevel::ReadUncommitted;

pub(super) struct Copier<'a> {
    pub context: &'a ShardContext,
    pub reader: &'a Rc<Reader>,
    pub lookups: &'a Lookups,
    pub share: &'a SharePartition,
}

impl Copier<'_> {
    /// Adds the dead letters that one read of the log covers, at least one.
    pub async fn fill(&self, batch: &mut LetterBatch<'_>) -> Result<(), Obstacle> {
        let log_start = self.share.partition().replica().log().start();
        batch.add_missing(log_start);
        let Some(first) = batch.next_offset().filter(|_| batch.letter_count() == 0) else {
            return Ok(());
        };
        let mut buffer = self.read(first, batch.offset_count()).await?;
        while let Some(span) = (batch.next_offset()).and_then(|next| buffer.seek(next, ISOLATION)) {
            if let Some(source) = &span.batch {
                self.copy(&source.to_contiguous(), batch).await;
            }
            batch.add_missing(span.offsets.end);
        }
        if batch.letter_count() == 0 {
            return Err(Obstacle::NotReadYet);
        }
        Ok(())
    }

    async fn read(&self, offset: Offset, offset_count: usize) -> Result<ReadBuffer, Obstacle> {
        let estimate_bytes = self.share.buffer().borrow().bytes_for(offset_count);
        let max_bytes = (estimate_bytes + READ_BYTES_MIN).min(FULL_BATCH_BYTES);
        let rules = ShareRules {
            isolation: ISOLATION,
            ..self.share.rules()
        };
        let item_at = |offset| self.share.read_item(offset, &rules, max_bytes);
        let read = read_item(self.context, self.reader, item_at(offset));
        let done = (executor::timeout(READ_TIMEOUT, read).await)
            .unwrap_or(Err(PartitionError::TimedOut))
            .map_err(Obstacle::Unreadable)?;
        let mut buffer = ReadBuffer::default();
        buffer.fill(offset, ISOLATION, done);
        // Free what the read has prefetched from the remote store. The next one starts elsewhere.
        if let Some(end) = buffer.read_end().filter(|end| *end != offset) {
            self.reader.abandon(&self.share.partition(), &item_at(end));
        }
        Ok(buffer)
    }

    /// Offers the records of `source`, as far as they can be decoded. A record that cannot be
    /// decoded may be the very reason for its dead letter.
    async fn copy(&self, source: &[u8], batch: &mut LetterBatch<'_>) {
        let _slot = self.lookups.decompression_slot().await;
        let offered = offer_records(source, self.context.decompression_limits(), batch).await;
        if let Err(RecordsError::Decompress(DecompressError::WindowTooLarge { .. })) = offered
            && let Some((limits, _reservation)) =
                self.context.reserve_large_decompression_limits().await
        {
            let _not_copied = offer_records(source, limits, batch).await;
        }
    }
}

async fn offer_records(
    source: &[u8],
    limits: DecompressionLimits,
    batch: &mut LetterBatch<'_>,
) -> Result<(), RecordsError> {
    let mut records = RecordReader::new(source, limits)?;
    let end = records.header().next_offset();
    while batch.next_offset().is_some_and(|next| next < end) {
        if records.decompress_ahead(CHECK_STEP_BYTES)? {
            let Some(record) = records.next_record()? else {
                break;
            };
            batch.add_record(record.offset, [record.key, record.value]);
        }
        executor::yield_if_needed().await;
    }
    Ok(())
}
