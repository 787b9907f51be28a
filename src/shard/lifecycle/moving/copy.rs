//! Copies a replica's segments into its future directory, with O_DIRECT, and checks the CRC of each batch on the way.

use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;

use super::error::MoveError;
use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use crate::log_dirs::{LogDirIndex, MoveProgress};
use corelog_base::model::limits::{CHUNK_BYTES_MAX, PAGE_BYTES};
use corelog_base::model::{FilePosition, Offset};
use corelog_io::disk::{DiskError, LogFile, OpenMode};
use corelog_io::file_error::FileError;
use corelog_io::os_error::OsErrorKind;
use corelog_io::planted::Planted;
use corelog_io::{blocking, executor};
use corelog_storage::directory::batch_check::BatchCheck;
use corelog_storage::directory::future_directory::FutureDirectory;
use corelog_storage::log::Log;
use corelog_storage::segment::segment_key::SegmentKey;
use corelog_writer::ThrottleClaim;
use corelog_writer::disk_guard::Room;
use corelog_writer::log_dir::LogDir;

/// The destination file is synced after this many bytes, because a larger flush of its disk's cache would stall the clients' writes.
const SYNC_INTERVAL_BYTES: u64 = 8 << 20;

/// How often reading a segment may fail before the move is cancelled. Retention or compaction can cause one failure by removing the file.
const READ_FAILURES_MAX: u32 = 3;

/// The most segments that one pass looks at, so that planning it does not hold the shard.
const SEGMENTS_PER_PASS_MAX: usize = 256;

/// The state of copying one open log to another log directory. A truncation creates a new `HostedPartition`, so copying then starts over.
pub(super) struct ReplicaCopy {
    context: Rc<ShardContext>,
    pub partition: Rc<HostedPartition>,
    pub target: LogDirIndex,
    pub future: FutureDirectory,
    segments: BTreeMap<Offset, SegmentCopy>,
    /// The segments below this offset are copied with their indexes, as of the log's `replaced_count`.
    finished_end: Offset,
    replaced_count: u64,
    copied_bytes: u64,
    /// The offset after the last copied batch.
    end: Offset,
}

struct SegmentCopy {
    key: SegmentKey,
    /// The bytes copied so far: a multiple of the page size, unless the segment is complete.
    copied_bytes: u64,
    is_complete: bool,
    has_indexes: bool,
    /// Checks the CRCs of the copied batches. `None` once two reads have found the same damage: the segment is then copied unchecked.
    check: Option<BatchCheck>,
    damaged_at: Option<FilePosition>,
    failure_count: u32,
}

/// How many bytes of a segment are in its file, and so can be copied.
#[derive(Clone, Copy)]
struct Extent {
    key: SegmentKey,
    size_bytes: u64,
    is_final: bool,
    /// `None` for the active segment.
    sealed_end: Option<Offset>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Pass {
    /// A copy pass while the replica is still served: throttled, and only as far as the segment files are written.
    Ahead,
    /// The copy pass after the replica is closed: copies everything that is left, without waiting for the throttle.
    Last,
}

enum Outcome {
    Copied,
    /// The segment is gone, or has to be read again.
    Repeat,
}

impl ReplicaCopy {
    /// `future`, the `-future` directory that receives the copy, must exist and be empty.
    pub fn new(
        context: &Rc<ShardContext>,
        partition: Rc<HostedPartition>,
        target: LogDirIndex,
        future: FutureDirectory,
    ) -> Self {
        Self {
            context: context.clone(),
            partition,
            target,
            future,
            segments: BTreeMap::new(),
            finished_end: Offset::ZERO,
            replaced_count: 0,
            copied_bytes: 0,
            end: Offset::ZERO,
        }
    }

    pub fn target_dir(&self) -> &LogDir {
        self.context.log_dirs().get(self.target)
    }

    pub fn remaining_bytes(&self) -> u64 {
        let size_bytes = self.partition.replica().log().size_bytes();
        size_bytes.saturating_sub(self.copied_bytes)
    }

    /// Returns an error unless the move may continue. Call this while the replica is still served.
    pub fn check(&self) -> Result<(), MoveError> {
        let (partition, target) = (&self.partition, self.target_dir());
        let is_wanted = self.context.log_dirs().target_of(partition.id()) == Some(self.target);
        if !is_wanted || self.context.is_stopping() {
            return Err(MoveError::Ended);
        }
        if let Some(why) = target.failure().or(partition.writer().log_dir().failure()) {
            return Err(MoveError::Failed(format!(
                "a log directory is offline: {why}"
            )));
        }
        if partition.is_gone() {
            return Err(MoveError::Interrupted("the log was closed".into()));
        }
        if target.room() != Room::Free || self.remaining_bytes() > target.guard().headroom_bytes() {
            let why = "the replica does not fit below the target's log.dirs.high.watermark";
            return Err(MoveError::Failed(why.into()));
        }
        Ok(())
    }

    /// Copies and syncs the bytes that the segment files have now. Returns false if another pass is needed for that.
    pub async fn pass(&mut self, pass: Pass) -> Result<bool, MoveError> {
        let replaced_count = self.partition.sealed_files().replaced_count();
        if std::mem::replace(&mut self.replaced_count, replaced_count) != replaced_count {
            self.finished_end = Offset::ZERO;
        }
        let recovery_point = self.partition.writer().status().recovery_point;
        let (extents, outdated) = {
            let replica = self.partition.replica();
            let log = replica.log();
            let from = self.finished_end.max(log.base());
            let extents = extents(log, from, pass);
            let end = extents
                .last()
                .and_then(|last| last.sealed_end)
                .unwrap_or(Offset(i64::MAX));
            let copies = self
                .segments
                .range(..log.base())
                .chain(self.segments.range(from..end));
            let keys = copies.map(|(_, segment)| segment.key);
            (
                extents,
                Vec::from_iter(keys.filter(|key| !log.has_segment(*key))),
            )
        };
        for key in outdated {
            self.remove_file(key).await?;
            self.segments.remove(&key.segment);
        }
        let reaches_end = extents.last().is_some_and(|last| last.sealed_end.is_none());
        let mut is_whole = true;
        for extent in extents {
            let base = extent.key.segment;
            let mut segment = self
                .segments
                .remove(&base)
                .unwrap_or(SegmentCopy::new(extent.key));
            let outcome = self.copy(&mut segment, extent, pass).await;
            // A checkpoint above the segment's end shows that its indexes are final.
            let is_settled =
                pass == Pass::Last || extent.sealed_end.is_some_and(|end| end < recovery_point);
            let needs_indexes = is_settled && !std::mem::replace(&mut segment.has_indexes, true);
            self.segments.insert(base, segment);
            if let Outcome::Repeat = outcome? {
                self.remove_file(extent.key).await?;
                is_whole = false;
                continue;
            }
            if needs_indexes {
                self.with_future(move |future, source| future.copy_indexes(source, base))
                    .await?;
            }
            if is_whole
                && is_settled
                && let Some(end) = extent.sealed_end
            {
                self.finished_end = end;
            }
        }
        Ok(is_whole && reaches_end)
    }

    /// Runs `work` on a blocking thread, with the future directory and the source path. A disk failure takes the affected log directory offline.
    pub async fn with_future<T: Send + 'static>(
        &mut self,
        work: impl FnOnce(&mut FutureDirectory, &Path) -> Result<T, FileError> + Send + 'static,
    ) -> Result<T, MoveError> {
        let mut future = self.future.clone();
        let source = self.partition.directory().path().to_owned();
        let result;
        (result, self.future) = blocking::run(move || (work(&mut future, &source), future)).await;
        result.map_err(|error| {
            if error.is_disk_failure() {
                self.context.log_dirs().containing(&error.path).fail(&error);
            }
            MoveError::of_file(&error)
        })
    }

    async fn remove_file(&mut self, key: SegmentKey) -> Result<(), MoveError> {
        let segment = (self.segments.get_mut(&key.segment)).expect("the segment is listed");
        self.copied_bytes -= std::mem::take(&mut segment.copied_bytes);
        (segment.is_complete, segment.check) = (false, Some(BatchCheck::default()));
        segment.has_indexes = false;
        self.with_future(move |future, _| future.remove_segment(key.segment))
            .await
    }

    async fn copy(
        &mut self,
        segment: &mut SegmentCopy,
        extent: Extent,
        pass: Pass,
    ) -> Result<Outcome, MoveError> {
        if segment.is_complete || !extent.is_final && segment.copied_bytes >= extent.size_bytes {
            return Ok(Outcome::Copied);
        }
        let base = extent.key.segment;
        let opened = LogFile::open(&self.future.segment_path(base), OpenMode::Create).await;
        let target = opened.map_err(|error| self.on_target_error(&error))?;
        // An active segment without batches may have no file.
        if segment.copied_bytes < extent.size_bytes
            && let Outcome::Repeat = self.copy_bytes(segment, extent, pass, &target).await?
        {
            return Ok(Outcome::Repeat);
        }
        if extent.is_final {
            let checked = segment.check.as_ref().map_or(Ok(()), BatchCheck::check_end);
            if let Outcome::Repeat = self.on_checked(segment, checked) {
                return Ok(Outcome::Repeat);
            }
            let truncated = target.truncate(extent.size_bytes).await;
            truncated.map_err(|error| self.on_target_error(&error))?;
        }
        if !Planted::MovedCopyUnsynced.is_here() {
            (target.fdatasync().await).map_err(|error| self.on_target_error(&error))?;
        }
        segment.is_complete = extent.is_final;
        Ok(Outcome::Copied)
    }

    async fn copy_bytes(
        &mut self,
        segment: &mut SegmentCopy,
        extent: Extent,
        pass: Pass,
        target: &LogFile,
    ) -> Result<Outcome, MoveError> {
        let path = self
            .partition
            .replica()
            .log()
            .segment_path(extent.key.segment);
        let source = match LogFile::open(&path, OpenMode::ReadOnly).await {
            Ok(source) => source,
            Err(error) => return self.on_source_error(segment, &error),
        };
        let recovery_point = self.partition.writer().status().recovery_point;
        if extent.sealed_end.is_some_and(|end| end < recovery_point) {
            // The size may come from the segment table, and an operator may have replaced the file since.
            match source.read(FilePosition(extent.size_bytes), 1).await {
                Ok(excess) if excess.is_empty() => {}
                Ok(_) => {
                    return segment
                        .on_unreadable(format!("{} is longer than expected", path.display()));
                }
                Err(error) => return self.on_source_error(segment, &error),
            }
        }
        while segment.copied_bytes < extent.size_bytes {
            let position = FilePosition(segment.copied_bytes);
            let size_bytes = (extent.size_bytes - position.0).min(CHUNK_BYTES_MAX as u64) as usize;
            self.throttle(size_bytes, pass).await?;
            if pass == Pass::Ahead && !self.partition.replica().log().has_segment(extent.key) {
                return Ok(Outcome::Repeat);
            }
            let bytes = match source.read(position, size_bytes).await {
                Ok(bytes) if bytes.len() == size_bytes => bytes,
                Ok(_) => return segment.on_unreadable(format!("{} is too short", path.display())),
                Err(error) => return self.on_source_error(segment, &error),
            };
            let checked = segment
                .check
                .as_mut()
                .map_or(Ok(()), |check| check.add(&bytes));
            if let Outcome::Repeat = self.on_checked(segment, checked) {
                return Ok(Outcome::Repeat);
            }
            let mut chunk = self.context.pool().take(size_bytes);
            chunk.append(&bytes);
            self.target_dir().guard().charge(size_bytes as u64);
            let written = target.write(&chunk.freeze(), position).await;
            written.map_err(|error| self.on_target_error(&error))?;
            segment.copied_bytes += size_bytes as u64;
            if position.0 / SYNC_INTERVAL_BYTES < segment.copied_bytes / SYNC_INTERVAL_BYTES {
                (target.fdatasync().await).map_err(|error| self.on_target_error(&error))?;
            }
            self.on_copied(size_bytes, segment.check.as_ref().and_then(BatchCheck::end));
        }
        Ok(Outcome::Copied)
    }

    /// Charges `size_bytes` to the rate limit for moves between log directories, and waits until the limit allows them. `Pass::Last` does not
    /// wait: its bytes delay the next move instead.
    async fn throttle(&self, size_bytes: usize, pass: Pass) -> Result<(), MoveError> {
        // The move with the least to copy goes first. With even shares, each could stay below its partition's ingest, and none would end.
        let claim = || ThrottleClaim {
            partition: self.partition.id(),
            follower: self.context.me(),
            rank: self.remaining_bytes() as i64,
        };
        while pass == Pass::Ahead
            && let Some(wait) = self.context.disk().move_turn_wait(claim())
        {
            self.check()?;
            executor::sleep(wait).await;
        }
        let debt = self.context.disk().charge_move(size_bytes);
        if pass == Pass::Last {
            return Ok(());
        }
        loop {
            self.check()?;
            match self.context.disk().throttle_wait(debt) {
                Some(wait) => executor::sleep(wait).await,
                None => return Ok(()),
            }
        }
    }

    fn on_copied(&mut self, size_bytes: usize, end: Option<Offset>) {
        self.copied_bytes += size_bytes as u64;
        self.end = end.unwrap_or(self.end);
        self.report_progress();
    }

    pub fn report_progress(&self) {
        let progress = progress(&self.partition, self.copied_bytes, self.end);
        (self.context.log_dirs()).set_progress(self.partition.id(), progress);
    }

    /// Handles the result of a batch check. After a first failure the segment is read again. A second failure at the same position means that
    /// the batch is damaged on disk. It is then copied as it is, because the damage must not keep the replica on a failing disk.
    fn on_checked(&self, segment: &mut SegmentCopy, checked: Result<(), FilePosition>) -> Outcome {
        let Err(position) = checked else {
            return Outcome::Copied;
        };
        if segment.damaged_at.replace(position) != Some(position) && segment.may_repeat() {
            return Outcome::Repeat;
        }
        let path = self
            .partition
            .replica()
            .log()
            .segment_path(segment.key.segment);
        tracing::warn!(path = %path.display(), %position, "moving a segment that has a damaged batch");
        segment.check = None;
        Outcome::Copied
    }

    fn on_source_error(
        &self,
        segment: &mut SegmentCopy,
        error: &DiskError,
    ) -> Result<Outcome, MoveError> {
        if error.shortage().is_some() {
            return Err(MoveError::of_disk(error));
        }
        // A copy without the unreadable bytes would lose them with the source, although the error
        // may pass. So the move fails, and an only replica asks for a salvage, which sets them aside.
        let outcome = segment.on_unreadable(error.to_string());
        if outcome.is_err()
            && error.kind() == OsErrorKind::Device
            && self.partition.is_only_replica(&self.context)
        {
            let start = self.partition.replica().log().local_start();
            (self.partition).report_unreadable(segment.key.segment.max(start), &self.context);
        }
        outcome
    }

    fn on_target_error(&self, error: &DiskError) -> MoveError {
        let is_sync = error.operation() == corelog_io::disk::DiskOperation::Sync;
        if is_sync || error.kind() == OsErrorKind::Device {
            self.target_dir().fail(error);
        }
        MoveError::of_disk(error)
    }
}

impl SegmentCopy {
    fn new(key: SegmentKey) -> Self {
        Self {
            key,
            copied_bytes: 0,
            is_complete: false,
            has_indexes: false,
            check: Some(BatchCheck::default()),
            damaged_at: None,
            failure_count: 0,
        }
    }

    fn may_repeat(&mut self) -> bool {
        self.failure_count += 1;
        self.failure_count < READ_FAILURES_MAX
    }

    fn on_unreadable(&mut self, why: String) -> Result<Outcome, MoveError> {
        let outcome = self.may_repeat().then_some(Outcome::Repeat);
        outcome.ok_or(MoveError::Failed(why))
    }
}

/// The progress of a move that has copied `copied_bytes`, and the batches below offset `end`.
pub(super) fn progress(
    partition: &HostedPartition,
    copied_bytes: u64,
    end: Offset,
) -> MoveProgress {
    let replica = partition.replica();
    let log = replica.log();
    MoveProgress {
        copied_bytes,
        offset_lag: (log.end().offset.0 - end.max(log.local_start()).0).max(0),
    }
}

/// How much of each segment can be copied now. A segment that is still being written is copied in whole pages only, because its last page
/// will be written again.
fn extents(log: &Log, from: Offset, pass: Pass) -> Vec<Extent> {
    let written = log.marks().in_segment();
    let sealed = log.sealed_from(from);
    let sealed = sealed.map(|segment| {
        (
            segment.key(log.id()),
            segment.size().0,
            Some(segment.next_offset()),
        )
    });
    let all = sealed.chain([(log.active_key(), log.active().size().0, None)]);
    let extent = |(key, size_bytes, sealed_end): (SegmentKey, u64, _)| {
        let is_final = pass == Pass::Last || key.segment < written.segment;
        let size_bytes = match key.segment {
            _ if is_final => size_bytes,
            base if base == written.segment => {
                let size_bytes = size_bytes.min(written.position.0);
                size_bytes - size_bytes % PAGE_BYTES as u64
            }
            _ => 0,
        };
        Extent {
            key,
            size_bytes,
            is_final,
            sealed_end,
        }
    };
    all.take(SEGMENTS_PER_PASS_MAX).map(extent).collect()
}
