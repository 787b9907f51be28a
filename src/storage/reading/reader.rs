//! Reads batches from disk. The reader looks up a position in the sparse index, then skips from batch header to batch header.

use crate::log::{Floor, SegmentRead, SegmentView, Shortcut};
use crate::reading::batch_selection::{Selection, Wanted, select_in_order};
use crate::reading::byte_run::ByteRun;
use crate::reading::offset_order::OffsetOrder;
use crate::reading::read_ahead::{ReadAhead, SourceBlocks};
use crate::reading::read_steps::ReadSteps;
use crate::reading::record_steps::decompress_next;
use corelog_base::model::limits::{READ_BLOCK_BYTES, RECORD_BATCH_HEADER_BYTES};
use corelog_base::model::{FilePosition, Offset, TimestampMs};
use corelog_base::record::DecompressionLimits;
use corelog_base::record::header::{CrcCheck, RecordBatchHeader};
use corelog_base::record::records::{RecordReader, RecordsError};
use corelog_io::disk::DiskError;
use corelog_io::executor;
use corelog_io::file_error::FileError;
use corelog_io::os_error::Shortage;

/// How many bytes from disk a read checksums before it yields to other tasks.
const READ_CHECKED_BYTES_PER_SLICE: usize = 256 * 1024;

#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(transparent)]
    Index(#[from] FileError),
    #[error("{path}: the batch at position {position} is damaged", path = path.display())]
    Corrupt {
        path: std::path::PathBuf,
        position: FilePosition,
    },
}

impl ReadError {
    /// The resource that was exhausted, if that caused the error. The same read may then succeed later.
    pub fn shortage(&self) -> Option<Shortage> {
        match self {
            Self::Disk(error) => error.shortage(),
            Self::Index(error) => error.shortage(),
            Self::Corrupt { .. } => None,
        }
    }
}

/// A record found by its timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimestampedOffset {
    pub timestamp: TimestampMs,
    pub offset: Offset,
}

/// Reads the batches that `read` asks for, and verifies their checksums. Returns no bytes if no batch is visible to the reader.
pub async fn read_batches(read: SegmentRead, ahead: &ReadAhead) -> Result<ByteRun, ReadError> {
    let SegmentRead {
        key,
        path,
        floor,
        readable,
        wanted,
        fitting_end,
        ..
    } = take_shortcut(read, ahead).await?;
    let (file_end, readable_end) = (readable.unwritten.start(), readable.end());
    let (mut start, base_min, first) = match floor {
        Floor::At(position) => (position, key.segment, key.segment),
        Floor::AfterBatch { end, next } => (end, next, next),
        Floor::Indexed(entry) => (entry.position, key.segment, entry.offset),
        Floor::InIndexOf(segment) => {
            let entry = ahead.indexes(&segment).await?.floor_entry(wanted.offset);
            (entry.position, key.segment, entry.offset)
        }
    };
    let mut order = OffsetOrder::new(first, base_min..readable.segment_next);
    let mut end = start.plus(
        wanted
            .max_bytes
            .clamp(READ_BLOCK_BYTES / 16, READ_BLOCK_BYTES) as u64,
    );
    // The start of a batch that does not fit would be evicted before the next fetch. So stop after
    // its header, unless it is the first batch and is returned anyway.
    if let Some(boundary) = fitting_end.filter(|boundary| *boundary > start || !wanted.first_whole)
        && ahead.is_short_of_room(key)
    {
        end = boundary.max(start).plus(RECORD_BATCH_HEADER_BYTES as u64);
    }
    while start < readable_end {
        end = end.min(readable_end);
        let (mut run, blocks) = if start < file_end {
            let in_file = ahead.read(key, &path, start..end.min(file_end), file_end);
            in_file.await?
        } else {
            (ByteRun::starting_at(start), SourceBlocks::default())
        };
        if end > file_end {
            run.append(readable.unwritten.clone().into_range(run.end(), end));
        }
        let steps = &mut ReadSteps::unbounded();
        match select_in_order(&run, wanted, readable_end, steps, Some(&mut order)) {
            Selection::Batches { start, end, .. } => {
                let end = intact_end(&run, &blocks, start, end).await;
                if end == start {
                    ahead.on_damaged(&blocks);
                    return Err(ReadError::Corrupt {
                        path,
                        position: start,
                    });
                }
                ahead.on_intact(&blocks, &(start..end), file_end);
                return Ok(run.into_range(start, end));
            }
            Selection::Nothing => break,
            Selection::Corrupt { position } => {
                ahead.on_damaged(&blocks);
                return Err(ReadError::Corrupt { path, position });
            }
            Selection::Needs {
                start: from,
                end: to,
            } => {
                start = from;
                end = to.max(from.plus(wanted.max_bytes.min(READ_BLOCK_BYTES) as u64));
            }
            Selection::Paused { position } => start = position,
        }
    }
    Ok(ByteRun::starting_at(start))
}

/// Moves the floor to the read's shortcut, if the header there confirms it. The previous read has usually loaded that header.
async fn take_shortcut(mut read: SegmentRead, ahead: &ReadAhead) -> Result<SegmentRead, DiskError> {
    let Some(Shortcut { entry, fitting_end }) = read.shortcut else {
        return Ok(read);
    };
    let place = entry.position..entry.position.plus(RECORD_BATCH_HEADER_BYTES as u64);
    let file_end = read.readable.unwritten.start();
    if place.end > file_end {
        return Ok(read);
    }
    let (run, _) = ahead.read(read.key, &read.path, place, file_end).await?;
    let (end, next) = (entry.position, read.wanted.offset);
    // No checksum covers a base offset, so the index must agree with it.
    if RecordBatchHeader::parse(&run.to_contiguous())
        .is_ok_and(|header| (header.base_offset, header.last_offset()) == (next, entry.offset))
    {
        (read.floor, read.fitting_end) = (Floor::AfterBatch { end, next }, fitting_end);
    }
    Ok(read)
}

/// Verifies the checksums of the batches from `start` to `end`, and returns the end of the valid batches before the first invalid one. Bytes
/// from disk are not trusted. A batch is checked only once while its blocks stay in the cache. Yields to other tasks as it works.
pub async fn intact_end(
    run: &ByteRun,
    blocks: &SourceBlocks,
    start: FilePosition,
    end: FilePosition,
) -> FilePosition {
    let mut cursor = run.cursor();
    let mut position = start;
    let mut checked_bytes = 0;
    while !blocks.is_verified(&(position..end)) {
        let mut header = [0; RECORD_BATCH_HEADER_BYTES];
        let is_there = cursor.copy_at(position, &mut header);
        assert!(is_there, "a selected batch lies in the run");
        let header = RecordBatchHeader::from_array(&header).expect("a selected batch has a header");
        let batch_end = position.plus(header.size_bytes() as u64);
        let mut check = CrcCheck::default();
        for piece in cursor.pieces(position, batch_end) {
            for part in piece.chunks(READ_CHECKED_BYTES_PER_SLICE) {
                check.add(part);
                checked_bytes += part.len();
                if checked_bytes >= READ_CHECKED_BYTES_PER_SLICE {
                    checked_bytes = 0;
                    executor::yield_if_needed().await;
                }
            }
        }
        if !check.fits(&header) {
            return position;
        }
        position = batch_end;
    }
    end
}

/// The result of a lookup by timestamp.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FoundByTime {
    pub record: Option<TimestampedOffset>,
    /// The base offsets of earlier batches whose headers claim a matching timestamp, but in which no matching record can be read.
    pub misleading: Vec<Offset>,
}

/// Finds the first record in `from..below` whose timestamp is `timestamp` or later. Skips a batch whose records exceed the decompression
/// limits in `bounds` or cannot be decoded. No consumer could decode such records either.
pub async fn find_by_time(
    views: Vec<SegmentView>,
    timestamp: TimestampMs,
    from: Offset,
    below: Offset,
    bounds: DecompressionLimits,
    ahead: &ReadAhead,
) -> Result<FoundByTime, ReadError> {
    let mut found = FoundByTime::default();
    for view in views {
        let mut next = match &view.floor {
            Floor::At(_) | Floor::AfterBatch { .. } | Floor::Indexed(_) => from,
            Floor::InIndexOf(segment) => ahead
                .indexes(segment)
                .await?
                .floor_by_time(timestamp)
                .max(from),
        };
        let mut floor = view.floor;
        loop {
            let wanted = Wanted {
                offset: next,
                max_bytes: READ_BLOCK_BYTES,
                first_whole: true,
                below,
            };
            let SegmentView {
                key,
                ref path,
                ref readable,
                ..
            } = view;
            let read = SegmentRead {
                key,
                path: path.clone(),
                floor,
                fitting_end: None,
                shortcut: None,
                readable: readable.clone(),
                wanted,
            };
            let run = read_batches(read, ahead).await?;
            if run.is_empty() {
                break;
            }
            let bytes = run.to_contiguous();
            let mut rest = &bytes[..];
            while let Ok(header) = RecordBatchHeader::parse(rest) {
                executor::yield_if_needed().await;
                let (batch, behind) = rest.split_at(header.size_bytes());
                if header.max_timestamp >= timestamp {
                    match first_record_at(batch, timestamp, from, bounds).await {
                        Ok(None) if header.base_offset < from => {}
                        Ok(None) => found.misleading.push(header.base_offset),
                        Ok(Some(record)) => {
                            found.record = (record.offset < below).then_some(record);
                            return Ok(found);
                        }
                        Err(reason) => {
                            let base_offset = header.base_offset;
                            tracing::debug!(path = %path.display(), %base_offset, %reason, "timestamp lookup skipped a batch that cannot be decoded");
                            found.misleading.push(base_offset);
                        }
                    }
                }
                next = header.next_offset();
                rest = behind;
            }
            floor = Floor::AfterBatch {
                end: run.end(),
                next,
            };
        }
    }
    Ok(found)
}

async fn first_record_at(
    batch: &[u8],
    timestamp: TimestampMs,
    from: Offset,
    bounds: DecompressionLimits,
) -> Result<Option<TimestampedOffset>, RecordsError> {
    let mut records = RecordReader::new(batch, bounds)?;
    loop {
        decompress_next(&mut records).await?;
        let Some(record) = records.next_record()? else {
            break;
        };
        if record.timestamp >= timestamp && record.offset >= from {
            return Ok(Some(TimestampedOffset {
                timestamp: record.timestamp,
                offset: record.offset,
            }));
        }
    }
    Ok(None)
}
