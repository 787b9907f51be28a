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
    let (offset, segment) = (read.wanted.offset, read.key.segment);
    let order = |first, base_min| OffsetOrder::new(first, base_min..read.readable.segment_next);
    if let Some(Shortcut { entry, fitting_end }) = read.shortcut {
        let loaded = load_first(&read, entry.position, fitting_end, ahead).await?;
        // No checksum covers a base offset, so the index must agree with it.
        if (loaded.0.first_header()).is_some_and(|header| {
            (header.base_offset, header.last_offset()) == (offset, entry.offset)
        }) {
            return select_from(&read, loaded, order(offset, offset), ahead).await;
        }
    }
    let (start, base_min, entry) = match &read.floor {
        Floor::At(position) => (*position, segment, None),
        Floor::AfterBatch { end, next } => (*end, *next, None),
        Floor::Indexed(entry) => (entry.position, segment, Some(entry.offset)),
        Floor::InIndexOf(sealed) => {
            let entry = ahead.indexes(sealed).await?.floor_entry(offset);
            (entry.position, segment, Some(entry.offset))
        }
    };
    let loaded = load_first(&read, start, read.fitting_end, ahead).await?;
    let run = select_from(
        &read,
        loaded,
        order(entry.unwrap_or(base_min), base_min),
        ahead,
    )
    .await?;
    // An entry whose offset lies before its own batch is damaged, and may have hidden the wanted batch.
    if let Some(entry) = entry
        && start > FilePosition::ZERO
        && run.start() == start
        && (run.first_header()).is_some_and(|header| header.base_offset > entry.max(offset))
    {
        let loaded = load_first(&read, FilePosition::ZERO, None, ahead).await?;
        return select_from(&read, loaded, order(segment, segment), ahead).await;
    }
    Ok(run)
}

/// Bytes of a segment, and the cache blocks that hold those from its file.
type Loaded = (ByteRun, SourceBlocks);

/// Loads what `read` will probably return if its first batch is at `start`.
async fn load_first(
    read: &SegmentRead,
    start: FilePosition,
    fitting_end: Option<FilePosition>,
    ahead: &ReadAhead,
) -> Result<Loaded, DiskError> {
    let wanted = read.wanted;
    // The start of a batch that does not fit would be evicted before the next fetch. So stop after
    // its header, unless it is the first batch and is returned anyway.
    let end = if let Some(boundary) = fitting_end.filter(|end| *end > start || !wanted.first_whole)
        && ahead.is_short_of_room(read.key)
    {
        boundary.max(start).plus(RECORD_BATCH_HEADER_BYTES as u64)
    } else {
        start.plus(
            wanted
                .max_bytes
                .clamp(READ_BLOCK_BYTES / 16, READ_BLOCK_BYTES) as u64,
        )
    };
    load(read, start, end, ahead).await
}

/// Loads the readable bytes from `start` to `end`.
async fn load(
    read: &SegmentRead,
    start: FilePosition,
    end: FilePosition,
    ahead: &ReadAhead,
) -> Result<Loaded, DiskError> {
    let unwritten = &read.readable.unwritten;
    let (file_end, end) = (unwritten.start(), end.min(unwritten.end()));
    let (mut run, blocks) = if start < file_end {
        let in_file = ahead.read(read.key, &read.path, start..end.min(file_end), file_end);
        in_file.await?
    } else {
        (ByteRun::starting_at(start), SourceBlocks::default())
    };
    if end > run.end() {
        run.append(unwritten.clone().into_range(run.end(), end));
    }
    Ok((run, blocks))
}

/// Selects and verifies the wanted batches, and loads later bytes until it has found them.
async fn select_from(
    read: &SegmentRead,
    (mut run, mut blocks): Loaded,
    mut order: OffsetOrder,
    ahead: &ReadAhead,
) -> Result<ByteRun, ReadError> {
    let (wanted, readable) = (read.wanted, &read.readable);
    let position = loop {
        let steps = &mut ReadSteps::unbounded();
        match select_in_order(&run, wanted, readable.end(), steps, Some(&mut order)) {
            Selection::Batches { start, end, .. } => {
                let end = intact_end(&run, &blocks, start, end).await;
                if end == start {
                    break start;
                }
                ahead.on_intact(&blocks, &(start..end), readable.unwritten.start());
                return Ok(run.into_range(start, end));
            }
            Selection::Nothing => return Ok(ByteRun::starting_at(run.start())),
            Selection::Corrupt { position } => break position,
            Selection::Needs { start, end } => {
                let end = end.max(start.plus(wanted.max_bytes.min(READ_BLOCK_BYTES) as u64));
                drop((run, blocks));
                (run, blocks) = load(read, start, end, ahead).await?;
            }
            Selection::Paused { .. } => unreachable!("the steps are unbounded"),
        }
    };
    ahead.on_damaged(&blocks);
    let path = read.path.clone();
    Err(ReadError::Corrupt { path, position })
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
