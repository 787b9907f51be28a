//! Runs the two phases of a compaction pass over a log's segments. The first phase builds the offset map from the keys. The second phase
//! rewrites each group of segments into a cleaned file.

use std::path::Path;
use std::rc::Rc;

use rustc_hash::FxHashMap;

use crate::cleaner::batch_filter::{BatchFilter, Kept};
use crate::cleaner::cleaned_file::{CleanedFile, CleanedSegment};
use crate::cleaner::error::CleaningError;
use crate::cleaner::offset_map::OffsetMap;
use crate::cleaner::pass::Pass;
use crate::cleaner::segment_group::SegmentGroup;
use crate::cleaner::segment_source::SegmentSource;
use crate::cleaner::transaction_filter::TransactionFilter;
use crate::reading::open_files::OpenFiles;
use crate::reading::record_steps::decompress_next;
use crate::segment::sealed_segment::SealedSegment;
use crate::segment::segment_key::LogId;
use corelog_base::model::{Offset, ProducerId, TimestampMs};
use corelog_base::record::records::{RecordReader, RecordsError};
use corelog_base::record::{DecompressionLimits, RecordBatchHeader};
use corelog_io::chunk::ChunkPool;

/// The work that compaction has done since it last called its supervisor callback, which throttles it.
#[derive(Clone, Copy, Debug, Default)]
pub struct Work {
    pub read_bytes: u64,
    pub written_bytes: u64,
    pub removed_records: u64,
}

/// The log to clean, and the settings for cleaning it. After each batch, both phases report their work to a `supervisor` callback. The
/// callback throttles compaction by making it wait, and ends it by returning an error.
pub struct Cleaning<'a> {
    pub log: LogId,
    pub dir: &'a Path,
    pub files: &'a OpenFiles,
    pub pool: &'a ChunkPool,
    pub index_interval_bytes: u64,
    pub judging: TimestampMs,
    pub stamping: TimestampMs,
    pub delete_retention_ms: u64,
    /// A batch that exceeds these limits when decompressed is kept unchanged.
    pub bounds: DecompressionLimits,
    pub transactions: TransactionFilter,
}

impl Cleaning<'_> {
    /// Builds an offset map of at most `bytes_max` from the keys in `segments`, starting at `from`. The map's end shows how far it got, which is
    /// at least one batch. If even the first batch does not fit, its records whose keys did not fit into the map are kept.
    pub async fn map_keys(
        &self,
        segments: &[Rc<SealedSegment>],
        from: Offset,
        bytes_max: usize,
        supervisor: &mut impl AsyncFnMut(Work) -> Result<(), CleaningError>,
    ) -> Result<OffsetMap, CleaningError> {
        let to = segments.last().map_or(from, |last| last.next_offset());
        let key_count = u64::try_from(to.since(from)).unwrap_or(0);
        let mut map = OffsetMap::new(key_count, bytes_max, from);
        let dirty = segments
            .iter()
            .filter(|segment| segment.next_offset() > from);
        for segment in dirty {
            let mut source = SegmentSource::open(segment, self.log, self.files).await?;
            while let Some((header, batch)) = source.next_batch().await? {
                if header.last_offset() >= from && !header.attributes.is_control() {
                    let is_first = map.end() == from;
                    let has_room = self.transactions.is_aborted(&header)
                        || self.put_keys(&mut map, from, &header, batch).await;
                    if !has_room && !is_first {
                        return Ok(map);
                    }
                    map.advance(header.next_offset());
                    if !has_room {
                        return Ok(map);
                    }
                }
                let read_bytes = source.take_read_bytes();
                let work = Work {
                    read_bytes,
                    ..Work::default()
                };
                supervisor(work).await?;
            }
            map.advance(segment.next_offset().max(from));
        }
        Ok(map)
    }

    /// Writes the records that compaction keeps of a group of segments into a cleaned segment. `None` if the group is a single segment that
    /// would not change, so there is nothing to replace. Also `None` if `pass` has stopped at an unreadable batch.
    pub async fn clean(
        &self,
        pass: &Pass,
        group: &SegmentGroup,
        map: &OffsetMap,
        last_of_producers: &FxHashMap<ProducerId, Offset>,
        supervisor: &mut impl AsyncFnMut(Work) -> Result<(), CleaningError>,
    ) -> Result<Option<CleanedSegment>, CleaningError> {
        let mut filter = BatchFilter {
            transactions: &self.transactions,
            map,
            last_of_producers,
            judging: self.judging,
            stamping: self.stamping,
            delete_retention_ms: self.delete_retention_ms,
            bounds: self.bounds,
        };
        let key = group.cleaned_key(self.log);
        let mut cleaned = CleanedFile::create(
            key,
            self.dir,
            self.index_interval_bytes,
            self.files,
            self.pool,
        )
        .await?;
        let mut is_changed = group.segments().len() > 1;
        for segment in group.segments() {
            let is_last_segment = segment.next_offset() == group.next_offset();
            let mut source = SegmentSource::open(segment, self.log, self.files).await?;
            loop {
                let Some((header, batch)) = source.next_batch().await? else {
                    break;
                };
                let is_last = is_last_segment && header.next_offset() == group.next_offset();
                filter.judging = pass.time_for(&header, self.judging);
                let mut filtered =
                    filter
                        .apply(&header, batch, is_last)
                        .await
                        .map_err(|source| CleaningError::Rewrite {
                            base_offset: header.base_offset,
                            source,
                        })?;
                if pass.ends_visible_log(&header)
                    && filtered.removed_count == u64::from(header.record_count.unsigned_abs())
                {
                    (filtered.kept, filtered.removed_count) = (Kept::AsItIs, 0);
                }
                if let Some(reason) = filtered.unreadable {
                    if pass.on_unreadable() {
                        return Ok(None);
                    }
                    let (path, offset) = (segment.path().display(), header.base_offset);
                    tracing::warn!(%path, %offset, %reason, "cannot decode the records of a batch; compaction keeps the batch \
                         unchanged");
                }
                match filtered.kept {
                    Kept::AsItIs => {
                        pass.on_kept(&header, &header, filter.judging);
                        cleaned.push(&header, batch).await?;
                    }
                    Kept::Nothing => match pass.epoch_header(&header) {
                        Some(empty) => {
                            let bytes = empty.to_array();
                            is_changed |= batch != bytes;
                            cleaned.push(&empty, &bytes).await?;
                        }
                        None => is_changed = true,
                    },
                    Kept::Rewritten(rewritten) => {
                        is_changed = true;
                        let kept = RecordBatchHeader::parse(&rewritten)
                            .expect("a batch that was just built has a header");
                        pass.on_kept(&header, &kept, filter.judging);
                        cleaned.push(&kept, &rewritten).await?;
                    }
                }
                let work = Work {
                    read_bytes: source.take_read_bytes(),
                    written_bytes: cleaned.take_written_bytes(),
                    removed_records: filtered.removed_count,
                };
                supervisor(work).await?;
            }
        }
        // The cleaned segment must end where the group ends, because recovery treats the end of its last batch as the end of the segment.
        if cleaned.end() != group.next_offset() {
            let last = &group.segments()[group.segments().len() - 1];
            return Err(CleaningError::Corrupt {
                path: last.path().to_owned(),
                position: last.size(),
            });
        }
        let segment = cleaned.finish().await?;
        Ok(is_changed.then_some(segment))
    }

    /// Puts the keys of a batch into the map. Returns false if the map has no room for one of the keys.
    async fn put_keys(
        &self,
        map: &mut OffsetMap,
        from: Offset,
        header: &RecordBatchHeader,
        batch: &[u8],
    ) -> bool {
        // If a record cannot be decoded, the keys before it still count. The batch itself is kept unchanged.
        let put = read_keys(batch, self.bounds, |offset, key| {
            offset < from || map.put(key, offset)
        })
        .await;
        put.unwrap_or_else(|reason| {
            tracing::debug!(offset = %header.base_offset, %reason, "cannot decode the keys of a batch");
            true
        })
    }
}

async fn read_keys(
    batch: &[u8],
    bounds: DecompressionLimits,
    mut on_key: impl FnMut(Offset, &[u8]) -> bool,
) -> Result<bool, RecordsError> {
    let mut records = RecordReader::new(batch, bounds)?;
    let base_offset = records.header().base_offset;
    loop {
        decompress_next(&mut records).await?;
        let Some(record) = records.next_body()? else {
            break;
        };
        let offset = base_offset.plus(i64::from(record.offset_delta));
        if let Some(key) = record.key
            && !on_key(offset, key)
        {
            return Ok(false);
        }
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_io::file_error::{FileError, SYNC_DIRECTORY};

    #[test]
    fn a_failed_directory_sync_is_a_device_failure_even_on_a_full_disk() {
        let is_failure = |operation| {
            let full = std::io::Error::from_raw_os_error(libc::ENOSPC);
            CleaningError::File(FileError::of(operation, Path::new("t-0"))(full))
                .is_device_failure()
        };
        assert!(is_failure(SYNC_DIRECTORY));
        assert!(!is_failure("write"));
    }
}
