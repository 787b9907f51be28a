//! Keeps released names working. New code calls the functions that these forward to.

use crate::cleaner::cleaned_file::CleanedSegment;
use crate::cleaner::cleaning::{Cleaning, CleaningError, Work};
use crate::cleaner::offset_map::OffsetMap;
use crate::cleaner::pass::Pass;
use crate::cleaner::segment_group::SegmentGroup;
use crate::journal::manifest::{HELD_PARTITIONS_MAX, Manifest};
use crate::journal::rings::{PreparedRing, prepare_with_ack_buffers};
use crate::journal::stored::{ReplayTarget, StoredJournal};
use crate::leader_epochs::LeaderEpochs;
use crate::log::Log;
use crate::producers::producer_state::ProducerState;
use crate::reading::byte_run::ByteRun;
use crate::reading::open_files::OpenFiles;
use crate::reading::open_files::SegmentFile;
use crate::reading::read_steps::ReadSteps;
use crate::recovery::recover::{
    Crash, LostEntries, Recovered, RecoveryError, RecoveryRules, Repair, recover_after,
};
use crate::recovery::truncation::{Removed, TruncationError, TruncationRules, truncate};
use crate::replicated_run::ReplicatedRun;
use crate::retention::{AgeBasis, Due, RetentionRules};
use crate::segment::sealed_segments::SealedSegments;
use corelog_base::model::FilePosition;
use corelog_base::model::LogMark;
use corelog_base::model::TimestampMs;
use corelog_base::model::{Offset, ProducerId, TopicPartition};
use corelog_base::record::header::RecordBatchHeader;
use corelog_io::disk::DiskError;
use corelog_io::disk::OpenMode;
use corelog_io::file_error::FileError;
use rustc_hash::FxHashMap;
use std::collections::BTreeSet;
use std::path::Path;

impl Log {
    #[doc(hidden)]
    pub fn append_copied(
        &mut self,
        run: ReplicatedRun,
        now: TimestampMs,
        on_batch: impl FnMut(&RecordBatchHeader, LogMark),
    ) {
        self.append_replicated(run, now, on_batch)
    }
}

impl ByteRun {
    #[doc(hidden)]
    pub fn cut(self, start: FilePosition, end: FilePosition) -> Self {
        self.into_range(start, end)
    }
}

impl OpenFiles {
    #[doc(hidden)]
    pub async fn open_apart(&self, path: &Path, mode: OpenMode) -> Result<SegmentFile, DiskError> {
        self.open_uncached(path, mode).await
    }

    #[doc(hidden)]
    pub fn take_given_up(&self) -> u64 {
        self.take_timeout_count()
    }
}

impl ReadSteps {
    #[doc(hidden)]
    pub fn refill(&mut self) {
        self.next_slice()
    }
}

impl StoredJournal {
    /// Writes the partition's journal entries into the segments in `dir`, without a sync. Returns the bytes written. Does blocking I/O.
    pub fn replay(&self, partition: TopicPartition, dir: &Path) -> Result<u64, FileError> {
        self.replay_into(ReplayTarget {
            partition,
            dir: dir.to_owned(),
            is_only_replica: false,
        })
    }
}

impl Cleaning<'_> {
    /// Like [`Self::clean_in`], but keeps nothing for the sake of replication: for a log without leader epochs and without other replicas.
    pub async fn clean(
        &self,
        group: &SegmentGroup,
        map: &OffsetMap,
        last_of_producers: &FxHashMap<ProducerId, Offset>,
        supervisor: &mut impl AsyncFnMut(Work) -> Result<(), CleaningError>,
    ) -> Result<Option<CleanedSegment>, CleaningError> {
        let pass = Pass::new(&LeaderEpochs::default(), map.end());
        self.clean_in(&pass, group, map, last_of_producers, supervisor)
            .await
    }
}

/// Gives each shard an empty journal ring file of `size_bytes` with a new identity, and removes all other ring files. The journal must be
/// empty. Does blocking I/O.
pub fn prepare(
    data: &Path,
    shard_count: u16,
    size_bytes: u64,
) -> Result<Vec<PreparedRing>, FileError> {
    Ok(prepare_with_ack_buffers(data, shard_count, size_bytes, 0)?.rings)
}

/// Like [`recover`], for a partition without other replicas: the log continues after damage, with every batch that verifies.
/// Set `may_have_lost_entries` if the journal (the shard's write-ahead log) that held this log's newest bytes is damaged.
pub fn recover_only_replica(
    dir: &Path,
    partition: TopicPartition,
    rules: &RecoveryRules,
    may_have_lost_entries: bool,
) -> Result<Recovered, RecoveryError> {
    recover_only_tiered_replica(dir, partition, rules, may_have_lost_entries, None)
}

/// Like [`recover_only_replica`], with tiered storage. The remote store has the records below `remote_end`, so the local segments below that
/// offset are removed (evicted) from a damaged log, and not rewritten.
#[doc(hidden)]
pub fn recover_only_tiered_replica(
    dir: &Path,
    partition: TopicPartition,
    rules: &RecoveryRules,
    may_have_lost_entries: bool,
    remote_end: Option<Offset>,
) -> Result<Recovered, RecoveryError> {
    let repair = Repair::Salvage {
        lost_entries: may_have_lost_entries.then(LostEntries::default),
        remote_end,
    };
    recover_after(Crash::Kill, dir, partition, rules, repair)
}

/// Like [`truncate`], and discards the removed records.
pub fn truncate_to(
    dir: &Path,
    to: Offset,
    producers: ProducerState,
    rules: TruncationRules,
) -> Result<Offset, TruncationError> {
    truncate(dir, to, producers, rules, Removed::Discard)
}

/// Like [`recover_after`], after a kill and for a partition with other replicas.
pub fn recover(
    dir: &Path,
    partition: TopicPartition,
    rules: &RecoveryRules,
) -> Result<Recovered, RecoveryError> {
    recover_after(Crash::Kill, dir, partition, rules, Repair::FromLeader)
}

impl SealedSegments {
    /// Why retention deletes each of the oldest segments, with ages from the records' timestamps.
    pub fn due(
        &self,
        rules: RetentionRules,
        log_bytes: u64,
        start: Offset,
        below: Offset,
        now: TimestampMs,
    ) -> Vec<Due> {
        self.due_by(AgeBasis::Records, rules, log_bytes, start..below, now)
    }
}

impl Manifest {
    /// Invalidates the journal entries of all partitions except `held`, which may have up to `HELD_PARTITIONS_MAX` members. Needs no disk space.
    pub fn hold(&mut self, data: &Path, held: BTreeSet<TopicPartition>) -> Result<(), FileError> {
        assert!(held.len() <= HELD_PARTITIONS_MAX, "the list fits its slot");
        self.hold_among(data, held, &BTreeSet::new())
    }
}
