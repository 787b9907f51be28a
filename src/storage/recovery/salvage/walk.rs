//! Reads a log batch by batch for salvage. It skips damaged ranges (holes), and stops at the log end or at a torn write.
//!
//! A bad batch is damage, and not an interrupted write, if one of these holds:
//!
//! - It was synced: it lies below the recovery point or the synced end or, without a checkpoint, in a segment that was sealed.
//! - The journal has lost acknowledged entries.
//! - One flipped bit explains its CRC.
//! - All its sectors were written. An interrupted write leaves zeros, because segments are only ever written into new space.
//!
//! After a power loss, journal replay may have filled a part of an unwritten sector, so the last two rules need every sector to end in data.
//!
//! No CRC covers a batch's base offset, length, leader epoch and magic. If the rest of the batch is intact, they are restored from its neighbours.

use std::collections::BTreeSet;

use super::damaged_log::DamagedLog;
use super::piece::{Hole, LostMarkers, Piece};
use super::segment_bytes::{HeaderBytes, SegmentBytes, WINDOW_BYTES};
use super::splice::Splice;
use crate::flipped_bit::{Crc, FlippedBit};
use crate::recovery::crash::{Crash, lacks_first_sector, sector_ends};
use crate::recovery::scan::ScanStart;
use crate::segment::segment_name::{SegmentFileKind, log_path};
use corelog_base::model::limits::{RECORD_BATCH_HEADER_BYTES, SECTOR_BYTES};
use corelog_base::model::{LeaderEpoch, Offset};
use corelog_base::record::RecordBatchHeader;
use corelog_base::record::crc;
use corelog_base::record::header::{CRC_COVERS_FROM, MAGIC};
use corelog_base::record::marker::{self, MARKER_BYTES_MAX};
use corelog_io::file_error::FileError;

const HEADER_BYTES: u64 = RECORD_BATCH_HEADER_BYTES as u64;
const LENGTH_AT: usize = 8;
const MAGIC_AT: usize = 16;

/// The largest batch in which a CRC mismatch is attributed to one flipped bit. In larger batches, other damage would too often look like one.
const FLIPPED_BIT_BATCH_BYTES_MAX: u64 = 2 * 1024 * 1024;

/// How many bytes `is_misplaced` searches for batches with lower offsets, after the first intact batch that follows a damaged range.
const LOOK_AHEAD_BYTES: u64 = 2 * 1024 * 1024;

/// The start of what follows a batch: the next batch according to its unverified header, or the next segment.
#[derive(Clone, Copy)]
struct Following {
    base_offset: Offset,
    leader_epoch: Option<LeaderEpoch>,
}

pub struct Walk<'a> {
    log: DamagedLog<'a>,
    /// The base offsets of all segments, including the segment of the recovery point even if its file is missing.
    segments: BTreeSet<Offset>,
    place: ScanStart,
    bytes: SegmentBytes,
    /// The next segment's base offset.
    segment_end: Option<Offset>,
    is_at_end: bool,
}

impl<'a> Walk<'a> {
    pub fn new(log: DamagedLog<'a>, from: ScanStart) -> Result<Self, FileError> {
        let point = log.checkpoint.map(|stored| stored.recovery_point.segment);
        let segments: BTreeSet<_> = log.files.segments.keys().copied().chain(point).collect();
        Ok(Self {
            log,
            segment_end: segments.range(from.segment.plus(1)..).next().copied(),
            segments,
            place: from,
            is_at_end: false,
            bytes: SegmentBytes::open(log_path(log.dir, from.segment))?,
        })
    }

    /// The walk's current position: the end of the last batch or damaged range that it has returned.
    pub fn place(&self) -> ScanStart {
        self.place
    }

    pub fn next_piece(&mut self) -> Result<Option<Piece>, FileError> {
        if self.is_at_end {
            return Ok(None);
        }
        if self.segment_end == Some(self.place.next_offset) {
            self.place = ScanStart::of_segment(self.place.next_offset, self.place.leader_epoch);
            let mut later = self.segments.range(self.place.segment.plus(1)..);
            self.segment_end = later.next().copied();
            self.bytes = SegmentBytes::open(log_path(self.log.dir, self.place.segment))?;
        }
        let stored = self.bytes.header_at(self.place.position.0)?;
        let piece = match self.restored_header(&stored)? {
            Some(header) if header.to_array() != stored && self.has_torn_header(&stored) => None,
            Some(header) => Some(self.batch(header, &stored)?),
            None => self.pass_damage(&stored)?.or_else(|| self.lost_end()),
        };
        let (end, next_offset, leader_epoch) = match &piece {
            Some(Piece::Batch {
                header, position, ..
            }) => (
                position + header.size_bytes() as u64,
                header.next_offset(),
                header.leader_epoch,
            ),
            Some(Piece::Hole(hole)) => (hole.bytes.end, hole.offsets.end, hole.leader_epoch),
            None => return Ok(None),
        };
        assert!(next_offset > self.place.next_offset, "a walk advances");
        self.place.position.0 = end;
        (self.place.next_offset, self.place.leader_epoch) = (next_offset, leader_epoch);
        Ok(piece)
    }

    /// Whether the next batch starts in an unsynced sector that a power loss may have dropped.
    fn has_torn_header(&self, stored: &HeaderBytes) -> bool {
        self.log.crash != Crash::Kill
            && self.log.lost_entries.is_none()
            && !self.is_synced()
            && lacks_first_sector(self.place.position.0, stored)
    }

    /// Ends the walk. If lost journal entries may have used offsets after the log's last batch, returns those offsets as a final `Hole`.
    fn lost_end(&mut self) -> Option<Piece> {
        self.is_at_end = true;
        let (lost, place) = (self.log.lost_entries?, self.place);
        let known_end = lost.log_end.max(place.next_offset);
        let end = Offset(known_end.0.saturating_add_unsigned(lost.unknown_count));
        let end = end.min(place.segment.plus(i32::MAX.into()));
        self.fits_segment(end).then_some(Piece::Hole(Hole {
            segment: place.segment,
            bytes: place.position.0..self.bytes.size_bytes().max(place.position.0),
            offsets: place.next_offset..end,
            leader_epoch: place.leader_epoch.max(LeaderEpoch::FIRST),
            markers: if lost.spares_transactions {
                LostMarkers::None
            } else {
                LostMarkers::Any
            },
        }))
    }

    fn batch(
        &mut self,
        header: RecordBatchHeader,
        stored: &HeaderBytes,
    ) -> Result<Piece, FileError> {
        let (position, restored) = (self.place.position.0, header.to_array());
        let mut marker = None;
        if marker::may_be_marker(&header) {
            let batch = self.bytes.at(position, header.size_bytes())?;
            marker = marker::decode(&[&restored[..], &batch[restored.len()..]].concat());
        }
        let repair = (restored != *stored).then(|| Splice {
            bytes: position..position + HEADER_BYTES,
            with: restored.to_vec(),
        });
        Ok(Piece::Batch {
            header,
            position,
            marker,
            repair,
        })
    }

    /// The header of the log's next batch, with the fields outside its CRC restored. `None` if the batch fails its CRC, or its offsets do not fit.
    fn restored_header(
        &mut self,
        stored: &HeaderBytes,
    ) -> Result<Option<RecordBatchHeader>, FileError> {
        let Some(mut header) = self.verified_header(stored)? else {
            return Ok(None);
        };
        let ScanStart {
            position,
            next_offset: expected,
            leader_epoch: last_epoch,
            ..
        } = self.place;
        let following = self.following(position.0 + header.size_bytes() as u64)?;
        if header.base_offset != expected {
            let restored = RecordBatchHeader {
                base_offset: expected,
                ..header
            };
            // Tell a compaction gap from a corrupted base offset. A gap occurs only in a sealed segment. A base offset that damage has raised
            // makes this batch's offsets overlap those of the next batch.
            let is_gap = self.segment_end.is_some()
                && header.base_offset > expected
                && following.is_none_or(|next| {
                    !(expected..header.next_offset()).contains(&next.base_offset)
                });
            let is_corroborated = match following {
                Some(next) => next.base_offset == restored.next_offset(),
                None if is_gap && self.fits_segment(header.next_offset()) => false,
                None => ((header.base_offset.0 ^ expected.0) as u64).is_power_of_two(),
            };
            if is_corroborated {
                header = restored;
            } else if !is_gap {
                return Ok(None);
            }
        }
        let next_epoch = following.and_then(|next| next.leader_epoch);
        if let Some(next_epoch) = next_epoch.filter(|epoch| *epoch >= last_epoch) {
            header.leader_epoch = header.leader_epoch.min(next_epoch);
        }
        header.leader_epoch = header.leader_epoch.max(last_epoch);
        Ok(self.fits_segment(header.next_offset()).then_some(header))
    }

    /// The header of the next batch if that batch passes its CRC, either with the stored length or with a length that differs in one bit.
    fn verified_header(
        &mut self,
        stored: &HeaderBytes,
    ) -> Result<Option<RecordBatchHeader>, FileError> {
        let position = self.place.position.0;
        let length = u32::from_be_bytes(*stored[LENGTH_AT..].first_chunk().expect("in the header"));
        let flips = (0..u32::BITS).map(|bit| length ^ (1 << bit));
        for candidate in [length].into_iter().chain(flips) {
            let mut bytes = *stored;
            bytes[LENGTH_AT..][..4].copy_from_slice(&candidate.to_be_bytes());
            bytes[MAGIC_AT] = MAGIC as u8;
            let Ok(header) = RecordBatchHeader::from_array(&bytes) else {
                continue;
            };
            let end = position + header.size_bytes() as u64;
            // Check a longer length only if the next batch starts there, so that preallocated space is not read again for each candidate.
            let is_worth_checking = end <= self.bytes.size_bytes()
                && (candidate <= length
                    || self
                        .following(end)?
                        .is_some_and(|next| next.base_offset == header.next_offset()));
            if is_worth_checking && self.verifies(&header, position)? {
                return Ok(Some(header));
            }
        }
        Ok(None)
    }

    fn verifies(&mut self, header: &RecordBatchHeader, position: u64) -> Result<bool, FileError> {
        let end = position + header.size_bytes() as u64;
        Ok(header.counts_fit()
            && end <= self.bytes.size_bytes()
            && self.bytes.crc_of(position + CRC_COVERS_FROM as u64..end)? == header.crc)
    }

    fn following(&mut self, position: u64) -> Result<Option<Following>, FileError> {
        let bytes = self.bytes.header_at(position)?;
        if let Ok(header) = RecordBatchHeader::from_array(&bytes) {
            return Ok(Some(Following {
                base_offset: header.base_offset,
                leader_epoch: Some(header.leader_epoch),
            }));
        }
        let Some(base_offset) = self
            .segment_end
            .filter(|_| position == self.bytes.size_bytes())
        else {
            return Ok(None);
        };
        let first = SegmentBytes::open(log_path(self.log.dir, base_offset))?.header_at(0)?;
        let first = RecordBatchHeader::from_array(&first).ok();
        Ok(Some(Following {
            base_offset,
            leader_epoch: first.map(|header| header.leader_epoch),
        }))
    }

    /// Whether the next batch or damaged range may end at `next_offset`: it must take at least one offset, and stay within the current segment.
    fn fits_segment(&self, next_offset: Offset) -> bool {
        next_offset > self.place.next_offset
            && next_offset.since(self.place.segment) <= i64::from(i32::MAX)
            && self.segment_end.is_none_or(|end| next_offset <= end)
    }

    /// Handles a batch that fails verification. Returns the damaged range to skip or a corrected transaction marker, or `None` if the log ends here.
    fn pass_damage(&mut self, stored: &HeaderBytes) -> Result<Option<Piece>, FileError> {
        let ScanStart {
            segment,
            next_offset: expected,
            ..
        } = self.place;
        let position = self.place.position.0;
        let flipped = self.flipped_bit(stored)?;
        let mut corrected = *stored;
        if let Some(bit) = flipped {
            bit.correct(&mut corrected[CRC_COVERS_FROM..]);
        }
        // In a compacted segment, a gap may lie before the damaged batch.
        let declared = RecordBatchHeader::from_array(&corrected)
            .ok()
            .filter(|header| {
                let may_follow = self.segment_end.is_some() && header.base_offset > expected;
                (header.base_offset == expected || may_follow)
                    && header.counts_fit()
                    && self.fits_segment(header.next_offset())
            });
        if !(self.log.lost_entries.is_some()
            || self.is_synced()
            || self.was_written(declared, flipped)?)
        {
            return Ok(None);
        }
        if let Some(marker) = declared
            .zip(flipped)
            .map(|(header, bit)| self.corrected_marker(header, bit))
            && let Some(marker) = marker?
        {
            return Ok(Some(marker));
        }
        let Some((end, next_offset)) = self.end_of_hole(declared, flipped.is_some())? else {
            return Ok(None);
        };
        let only_batch = declared.filter(|header| {
            position + header.size_bytes() as u64 == end
                && (header.next_offset() == next_offset || flipped.is_some())
        });
        // Decide whether the lost batch was a transaction marker. Damage may change its size, control flag or sequence, but hardly all of them.
        let markers = match only_batch {
            Some(header) if header.size_bytes() > MARKER_BYTES_MAX => LostMarkers::None,
            Some(header) if header.attributes.is_control() => LostMarkers::Of(header.producer_id),
            Some(header) if header.base_sequence.0 >= 0 || !header.producer_id.is_some() => {
                LostMarkers::None
            }
            _ => LostMarkers::Any,
        };
        let mut leader_epoch = self.place.leader_epoch;
        if !leader_epoch.is_known() {
            // Lost offsets at the start of the log have no previous leader epoch, so they get the epoch of the batch that follows them.
            let next_epoch = self.following(end)?.and_then(|next| next.leader_epoch);
            leader_epoch = next_epoch.unwrap_or(leader_epoch).max(LeaderEpoch::FIRST);
        }
        Ok(self.fits_segment(next_offset).then_some(Piece::Hole(Hole {
            segment,
            bytes: position..end,
            offsets: expected..next_offset,
            leader_epoch,
            markers,
        })))
    }

    fn flipped_bit(&mut self, stored: &HeaderBytes) -> Result<Option<FlippedBit>, FileError> {
        let Ok(header) = RecordBatchHeader::from_array(stored) else {
            return Ok(None);
        };
        let (position, size_bytes) = (self.place.position.0, header.size_bytes() as u64);
        if size_bytes > FLIPPED_BIT_BATCH_BYTES_MAX
            || position + size_bytes > self.bytes.size_bytes()
        {
            return Ok(None);
        }
        let computed = self
            .bytes
            .crc_of(position + CRC_COVERS_FROM as u64..position + size_bytes)?;
        let covered_bytes = header.size_bytes() - CRC_COVERS_FROM;
        Ok(FlippedBit::locate(
            Crc::Crc32c,
            header.crc ^ computed,
            covered_bytes,
        ))
    }

    /// Corrects a flipped bit if the batch is a transaction marker. A marker is so short that a wrong correction is practically impossible, and
    /// its loss would cost a whole transaction.
    fn corrected_marker(
        &mut self,
        header: RecordBatchHeader,
        bit: FlippedBit,
    ) -> Result<Option<Piece>, FileError> {
        if !marker::may_be_marker(&header) {
            return Ok(None);
        }
        let position = self.place.position.0;
        let mut batch = self.bytes.at(position, header.size_bytes())?.to_vec();
        bit.correct(&mut batch[CRC_COVERS_FROM..]);
        let header = RecordBatchHeader {
            crc: crc::crc32c(&batch[CRC_COVERS_FROM..]),
            leader_epoch: header.leader_epoch.max(self.place.leader_epoch),
            ..header
        };
        batch[..RECORD_BATCH_HEADER_BYTES].copy_from_slice(&header.to_array());
        Ok(marker::decode(&batch).map(|marker| Piece::Batch {
            header,
            position,
            marker: Some(marker),
            repair: Some(Splice {
                bytes: position..position + batch.len() as u64,
                with: batch,
            }),
        }))
    }

    /// Whether the log is known to have been synced beyond the walk's current position.
    fn is_synced(&self) -> bool {
        let is_below_synced_end = self.place.next_offset < self.log.synced_end();
        if is_below_synced_end || self.log.checkpoint.is_some() {
            return is_below_synced_end;
        }
        // Without a checkpoint, look for signs that the segment was sealed, which happens only after a sync: it has indexes, or its length
        // ends inside a sector. O_DIRECT writes and journal replay always leave whole sectors.
        let has_index = self.log.files.others.iter().any(|name| {
            name.base_offset == self.place.segment
                && matches!(
                    name.kind,
                    SegmentFileKind::OffsetIndex | SegmentFileKind::TimeIndex
                )
        });
        let Some(next_segment) = self.segment_end else {
            return false;
        };
        // Exception at the end of the segment at offset 0: recovery also truncates that file to an exact length, but writes no checkpoint while it
        // is the only segment. A power loss can bring that length back, so only the length of the next segment proves a sync there.
        let own_bytes = self.bytes.size_bytes();
        let size_bytes = match self.log.files.segments.get(&next_segment) {
            Some(next_bytes)
                if self.place.segment == Offset::ZERO && self.place.position.0 >= own_bytes =>
            {
                *next_bytes
            }
            _ => own_bytes,
        };
        has_index || !size_bytes.is_multiple_of(SECTOR_BYTES)
    }

    /// Whether the bad batch was written in full, and so is damaged rather than torn. Without a `declared` header, only the header's own bytes
    /// are checked.
    fn was_written(
        &mut self,
        declared: Option<RecordBatchHeader>,
        flipped: Option<FlippedBit>,
    ) -> Result<bool, FileError> {
        let start = self.place.position.0;
        let end = start + declared.map_or(HEADER_BYTES, |header| header.size_bytes() as u64);
        if self.log.crash.is_power_loss() {
            for sector_end in sector_ends(start..end) {
                if self.bytes.is_zero(sector_end)? {
                    return Ok(false);
                }
            }
        }
        match flipped {
            Some(FlippedBit::InChecksum) => return Ok(true),
            // A flipped bit proves damage only if its byte is not zero: an unwritten byte is zero, which may be one bit off the intended value.
            Some(FlippedBit::InData { index, .. }) => {
                let at = start + (CRC_COVERS_FROM + index) as u64;
                if !self.bytes.is_zero(at..at + 1)? {
                    return Ok(true);
                }
            }
            None => {}
        }
        // A short write may end anywhere, so look for zeros at the batch's end. Check two bytes, because an intact batch usually ends with one zero.
        let is_end_unwritten = self
            .bytes
            .is_zero(end - 2..end.next_multiple_of(SECTOR_BYTES))?;
        if end > self.bytes.size_bytes() || is_end_unwritten {
            return Ok(false);
        }
        // Look for an all-zero sector. Skip a valid base offset, whose high bytes are zero even though they were written.
        let mut from = start
            + if declared.is_some() {
                LENGTH_AT as u64
            } else {
                0
            };
        while from < end {
            let sector_end = (from + 1).next_multiple_of(SECTOR_BYTES);
            if self.bytes.is_zero(from..sector_end)? {
                return Ok(false);
            }
            from = sector_end;
        }
        Ok(true)
    }

    /// Finds the file position and the offset at which the log continues after a bad batch. `None` if nothing shows that any offsets were lost here.
    fn end_of_hole(
        &mut self,
        declared: Option<RecordBatchHeader>,
        is_corrected: bool,
    ) -> Result<Option<(u64, Offset)>, FileError> {
        let position = self.place.position.0;
        let declared_end =
            declared.map(|header| (position + header.size_bytes() as u64, header.next_offset()));
        if let Some((end, next_offset)) = declared_end
            && (is_corrected
                || self
                    .following(end)?
                    .is_some_and(|next| next.base_offset == next_offset))
        {
            return Ok(declared_end);
        }
        // Try the bad batch's declared end first. A record's value may itself look like a batch, so searching inside the batch is the last resort.
        if let Some((end, _)) = declared_end
            && let Some(base_offset) = self.batch_at(end)?
        {
            return Ok(Some((end, base_offset)));
        }
        let mut start = position + 1;
        while start + HEADER_BYTES <= self.bytes.size_bytes() {
            let part = self.bytes.at(start + MAGIC_AT as u64, WINDOW_BYTES / 16)?;
            let Some(index) = part.iter().position(|byte| *byte == MAGIC as u8) else {
                start += part.len() as u64;
                continue;
            };
            start += index as u64;
            if let Some(base_offset) = self.batch_at(start)? {
                return Ok(Some((start, base_offset)));
            }
            start += 1;
        }
        let end = self.bytes.size_bytes().max(position);
        let synced_end =
            Some(self.log.synced_end()).filter(|offset| *offset > self.place.next_offset);
        // Trust the header's last offset only if the record count agrees with it, as it does in a batch that was not compacted.
        let declared = declared
            .filter(|header| header.record_count.checked_sub(1) == Some(header.last_offset_delta));
        Ok(
            match (
                self.segment_end,
                declared_end.filter(|_| declared.is_some()),
            ) {
                (Some(segment_end), _) => Some((end, segment_end)),
                (None, Some((batch_end, next_offset)))
                    if synced_end.is_none_or(|offset| offset <= next_offset) =>
                {
                    Some((batch_end, next_offset))
                }
                (None, _) => synced_end.map(|offset| (end, offset)),
            },
        )
    }

    /// The base offset of the intact batch at `position`, if the log can continue with that batch after a damaged range.
    fn batch_at(&mut self, position: u64) -> Result<Option<Offset>, FileError> {
        let Ok(header) = RecordBatchHeader::from_array(&self.bytes.header_at(position)?) else {
            return Ok(None);
        };
        let is_in_order = header.base_offset > self.place.next_offset
            && header.leader_epoch >= self.place.leader_epoch
            && self.fits_segment(header.next_offset());
        if !is_in_order || !self.verifies(&header, position)? {
            return Ok(None);
        }
        // Require a header or zeros after the batch. A batch that is only a record's value is followed by the rest of that record instead.
        let after = self
            .bytes
            .header_at(position + header.size_bytes() as u64)?;
        let is_delimited = after.iter().all(|byte| *byte == 0)
            || after.starts_with(&header.next_offset().0.to_be_bytes())
            || RecordBatchHeader::from_array(&after)
                .is_ok_and(|next| next.base_offset >= header.next_offset());
        Ok((is_delimited && !self.is_misplaced(&header, position)?).then_some(header.base_offset))
    }

    /// Whether the batch `found` is a stray one from a misdirected write. That is assumed if an intact batch with lower offsets follows it.
    fn is_misplaced(
        &mut self,
        found: &RecordBatchHeader,
        position: u64,
    ) -> Result<bool, FileError> {
        let skipped = self.place.next_offset.plus(1)..found.base_offset;
        if skipped.is_empty() {
            return Ok(false);
        }
        let from = position + found.size_bytes() as u64;
        for start in from..(from + LOOK_AHEAD_BYTES).min(self.bytes.size_bytes()) {
            if let Ok(header) = RecordBatchHeader::from_array(&self.bytes.header_at(start)?)
                && skipped.contains(&header.base_offset)
                && self.verifies(&header, start)?
            {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
