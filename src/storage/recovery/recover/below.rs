//! Checks the segments below the recovery point, whose batches recovery does not have to scan.

use tracing::{debug, error};

use super::{CheckedSegments, DamagedSegment, Recovery, SealedSegmentInfo};
use crate::directory::partition_files::{remove_indexes, written_at};
use crate::index::index_files;
use crate::index::offset_index::{IndexDamage, SegmentEnd};
use corelog_base::model::{FilePosition, Offset};
use corelog_io::file_error::FileError;

impl Recovery<'_> {
    /// Checks the segments before `first_read`, the first scanned segment. Reads only the ends of their files, and
    /// nothing of a segment in the segment table.
    pub(super) fn check_below(&self, first_read: Offset) -> Result<CheckedSegments, FileError> {
        let mut below = CheckedSegments::default();
        let segments = self.files.segments.range(..first_read);
        let unindexed = segments.filter(|(base_offset, _)| !self.files.has_indexes(**base_offset));
        self.scans
            .begin(self.dir, unindexed.map(|(_, size_bytes)| size_bytes))?;
        let ends = self
            .files
            .segments
            .keys()
            .copied()
            .skip(1)
            .filter(|&base_offset| base_offset < first_read);
        for ((&base_offset, &size_bytes), end_offset) in self
            .files
            .segments
            .range(..first_read)
            .zip(ends.chain([first_read]))
        {
            if let Some(listed) = self.listed_segment(base_offset, end_offset) {
                below.sealed.push(listed);
                continue;
            }
            let end = SegmentEnd {
                position: FilePosition(size_bytes),
                offset: end_offset,
            };
            let mut unstored_indexes = None;
            self.scans.advance(self.dir, 0)?;
            // An empty file stands for a missing segment, and counts as damaged at every start.
            let checked = match size_bytes {
                0 => Err(IndexDamage::EndLost),
                _ => index_files::check_ends(self.dir, base_offset, end)?,
            };
            let checked = match checked {
                Ok(latest) if index_files::ends_early(self.dir, base_offset, end, latest)? => {
                    Err(IndexDamage::EndLost)
                }
                checked => checked,
            };
            let mut before = None;
            let latest = match checked {
                Ok(latest) => latest,
                Err(damage) => {
                    let path = self.path_of(base_offset);
                    debug!(path = %path.display(), %damage, "rebuilding the indexes of a sealed segment");
                    self.indexes_rebuilt.update(|count| count + 1);
                    let index_files::Rebuilt {
                        indexes,
                        scanned,
                        is_stored,
                    } = index_files::rebuild_sealed_with(
                        self.dir,
                        base_offset,
                        end,
                        self.rules.index_interval_bytes,
                        false,
                    )?;
                    below.bytes_read += scanned.bytes_read;
                    self.scans.advance(self.dir, scanned.bytes_read)?;
                    let is_damaged = scanned.next_offset < end_offset;
                    if is_damaged {
                        // No start trusts the table's row of a segment without indexes, so each
                        // start finds the damage again.
                        remove_indexes(self.dir, base_offset)?;
                        let (position, offset) = (scanned.position, scanned.next_offset);
                        error!(path = %path.display(), %position, %offset, %end_offset, stop = ?scanned.stop, "a sealed segment is damaged, or the next one is missing");
                        before = self
                            .table
                            .as_ref()
                            .and_then(|table| table.segment(base_offset));
                        below.damaged.push(DamagedSegment {
                            path,
                            position,
                            offset,
                            stop: scanned.stop,
                        });
                    }
                    let latest = indexes.latest();
                    unstored_indexes = (!is_stored && !is_damaged).then_some(indexes);
                    latest
                }
            };
            // Retention and lookups by time must still know the timestamps of the records that await their repair.
            let (latest, written_at) = match before {
                Some(before) => (before.latest, before.written_at),
                None => (latest, written_at(self.dir, base_offset, None)?),
            };
            below.sealed.push(SealedSegmentInfo {
                base_offset,
                size_bytes,
                end_offset,
                latest,
                written_at,
                unstored_indexes,
            });
        }
        Ok(below)
    }
}
