//! Finds the largest record timestamp in the part of a log that is visible to the reader.

use crate::log::{Floor, NewestOf, SegmentRead, SegmentView};
use crate::reading::batch_selection::Wanted;
use crate::reading::read_ahead::ReadAhead;
use crate::reading::reader::{ReadError, read_batches};
use crate::reading::record_steps::decompress_next;
use corelog_base::model::limits::READ_BLOCK_BYTES;
use corelog_base::model::{Offset, TimestampMs};
use corelog_base::record::DecompressionLimits;
use corelog_base::record::header::RecordBatchHeader;
use corelog_base::record::records::RecordReader;
use corelog_io::executor;

/// The largest timestamp of the records in `start..below`, or `NONE` if no record has one. Relies on the batch headers, except for the
/// batches whose base offsets are in `misleading`: their headers claim too late a timestamp, so their records are read.
pub async fn newest_timestamp(
    segments: Vec<NewestOf>,
    start: Offset,
    below: Offset,
    misleading: &[Offset],
    bounds: DecompressionLimits,
    ahead: &ReadAhead,
) -> Result<TimestampMs, ReadError> {
    let mut newest = TimestampMs::NONE;
    for segment in segments {
        let of_segment = match segment {
            NewestOf::Whole(timestamp) => timestamp,
            NewestOf::Part {
                view,
                from,
                newest: known,
            } => {
                let visible = VisibleRange {
                    start,
                    below,
                    misleading,
                    bounds,
                };
                known.max(visible.newest_from(*view, from, ahead).await?)
            }
        };
        newest = newest.max(of_segment);
    }
    Ok(newest)
}

/// The range of offsets that the reader may see.
#[derive(Clone, Copy)]
struct VisibleRange<'a> {
    start: Offset,
    below: Offset,
    misleading: &'a [Offset],
    bounds: DecompressionLimits,
}

impl VisibleRange<'_> {
    async fn newest_from(
        self,
        view: SegmentView,
        from: Offset,
        ahead: &ReadAhead,
    ) -> Result<TimestampMs, ReadError> {
        let SegmentView {
            key,
            path,
            mut floor,
            readable,
        } = view;
        let mut newest = TimestampMs::NONE;
        let mut next = from;
        loop {
            let read = SegmentRead {
                key,
                path: path.clone(),
                floor,
                fitting_end: None,
                shortcut: None,
                readable: readable.clone(),
                wanted: Wanted {
                    offset: next,
                    max_bytes: READ_BLOCK_BYTES,
                    first_whole: true,
                    below: self.below,
                },
            };
            let run = read_batches(read, ahead).await?;
            if run.is_empty() {
                return Ok(newest);
            }
            let bytes = run.to_contiguous();
            let mut rest = &bytes[..];
            while let Ok(header) = RecordBatchHeader::parse(rest) {
                let (batch, after) = rest.split_at(header.size_bytes());
                newest = newest.max(self.newest_of(&header, batch).await);
                next = header.next_offset();
                rest = after;
                executor::yield_if_needed().await;
            }
            floor = Floor::AfterBatch {
                end: run.end(),
                next,
            };
        }
    }

    /// The header's max timestamp. Reads the records instead if the log starts inside the batch, or if the header's value is known to be too high.
    async fn newest_of(self, header: &RecordBatchHeader, batch: &[u8]) -> TimestampMs {
        if header.base_offset >= self.start && !self.misleading.contains(&header.base_offset) {
            return header.newest_record();
        }
        let mut newest = TimestampMs::NONE;
        let Ok(mut records) = RecordReader::new(batch, self.bounds) else {
            return newest;
        };
        while decompress_next(&mut records).await.is_ok()
            && let Ok(Some(record)) = records.next_record()
        {
            if record.offset >= self.start {
                newest = newest.max(record.timestamp);
            }
        }
        newest
    }
}
