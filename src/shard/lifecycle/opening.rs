//! Opens a partition: creates or verifies (*claims*) its directory, replays its entries in the journal (the shard's write-ahead log) and
//! recovers its log. This does blocking I/O, so it runs outside the shard's thread.
//!
//! A replica that has lost its directory, its first segments or synced records at its end is not opened while the controller could still
//! elect it. So the evidence of the loss is still there at the next startup, no matter when this process exits.
//!
//! A replica that a reassignment has added starts empty. Its assignment epoch is stored in its directory, so the files of an earlier replica
//! of the same partition are recognized and deleted, however many metadata changes this broker has missed.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::context::ShardContext;
use crate::hosted::partition::{HostedPartition, HostedReplica};
use crate::hosted::remote_log::remote_log;
use crate::hosted::table::OpenReason;
use crate::lifecycle::created_replicas::CreatedReplicas;
use crate::lifecycle::losses::{self, Findings};
use crate::lifecycle::replica_config::{is_copying_mirror, log_settings, new_replica};
use crate::lifecycle::unbounded_losses;
use crate::log_dirs::Placing;
use corelog_base::config::{BrokerConfig, TopicConfig};

use corelog_base::model::{AssignmentEpoch, LogMark, NodeId, Offset, TopicName, TopicPartition};
use corelog_io::event::Event;
use corelog_io::file_error::FileError;
use corelog_io::planted::Planted;
use corelog_io::reached::Reached;
use corelog_io::{bad_sectors, dir, fs};
use corelog_metadata::{MetadataImage, Partition, Topic};
use corelog_partition::recovery::{bounds, standing};
use corelog_storage::caching_mark;
use corelog_storage::cleaner;
use corelog_storage::directory::partition_directory::{Expected, PartitionDirectory};
use corelog_storage::recovery::long_scans::{self, LongScans};
use corelog_storage::recovery::reopen::ClosedLog;
use corelog_storage::scrub_files;

use corelog_storage::journal::stored::{ReplayTarget, StoredJournal};
use corelog_storage::local_start::cover_lost_prefix;
use corelog_storage::log::Log;
use corelog_storage::loss_marks::LossMark;
use corelog_storage::recovery::recover::{
    Crash, FoundLog, LostEntries, Recovered, Repair, recover_with,
};
use corelog_storage::recovery::rules::RecoveryRules;
use corelog_storage::segment::active_segment::read_tail_page;
use corelog_storage::segment::segment_key::LogId;
use corelog_storage::segment::segment_name::{SegmentFileKind, SegmentFileName};
use corelog_storage::segment::segment_times::SegmentTimes;
use corelog_writer::PartitionSetup;
use corelog_writer::log_dir::LogDir;

mod error;
mod together;

pub use error::OpenError;
pub use together::{log_lost_replicas, replay_journal, sync_opened};

/// A partition in the metadata image that this broker does not host yet.
#[derive(Clone, Debug)]
pub struct PartitionToOpen {
    pub topic: Arc<Topic>,
    pub partition: TopicPartition,
    /// The broker that hosts the replica.
    pub node: NodeId,
    pub(super) open_reason: OpenReason,
    /// The offsets that the remote store has.
    pub(super) remote: Option<Range<Offset>>,
    versions: Option<losses::Versions>,
    syncs_transactions: bool,
    pub(super) long_scans: LongScans,
    /// Set if the log may be reopened without a recovery.
    pub(super) closed: Option<Arc<(ClosedLog, Vec<LossMark>)>>,
}

/// Makes the opening fail instead of reading a long log in full. The partition's shard then recovers it in the background.
pub fn without_long_scan(to_open: PartitionToOpen) -> PartitionToOpen {
    PartitionToOpen {
        long_scans: LongScans::Postpone,
        ..to_open
    }
}

/// Without `transaction.flush.enable`, each loss counts against the open transactions.
pub fn under_config(to_open: PartitionToOpen, config: &BrokerConfig) -> PartitionToOpen {
    PartitionToOpen {
        syncs_transactions: config.syncs_transactions(),
        ..to_open
    }
}

/// Whether the partition only awaits a long recovery. Its journal entries are then synced in its segments.
pub fn is_postponed(error: &OpenError) -> bool {
    error.file_error().is_some_and(long_scans::is_postponed)
}

/// A partition whose log has been recovered, and that its shard does not host yet.
pub struct RecoveredPartition {
    partition: TopicPartition,
    topic: TopicName,
    damaged_from: Option<Offset>,
    /// The damage that awaited its repair in place when the log was last open.
    pub(super) known_damage: Vec<Offset>,
    /// Whether `recovered` lacks the sealed segments, which the closed log has.
    is_reopened: bool,
    had_cached_writes: bool,
    loss_marks: Vec<LossMark>,
    pub(super) config: TopicConfig,
    directory: PathBuf,
    recovered: Recovered,
    /// The high watermark to start with: the one from the partition's checkpoint (in `recovered`), unless `restore_high_watermark` has raised it.
    high_watermark: LogMark,
    active_times: SegmentTimes,
    tail_page: Box<[u8]>,
    /// Whether the directory may be unsynced: this process has just created it, or an earlier process was killed after creating it.
    may_be_new: bool,
}

impl PartitionToOpen {
    pub fn at_start(
        topic: &Arc<Topic>,
        partition: TopicPartition,
        node: NodeId,
        created: &CreatedReplicas,
    ) -> Self {
        let open_reason =
            if created.may_include(partition) || Planted::UncreatedReplicaCountsAsLost.is_here() {
                OpenReason::Start
            } else {
                OpenReason::UnfinishedCreation
            };
        Self {
            long_scans: LongScans::Run,
            ..Self::new(topic, partition, node, open_reason)
        }
    }

    pub(super) fn new(
        topic: &Arc<Topic>,
        partition: TopicPartition,
        node: NodeId,
        open_reason: OpenReason,
    ) -> Self {
        Self {
            topic: topic.clone(),
            partition,
            node,
            open_reason,
            remote: None,
            versions: None,
            syncs_transactions: true,
            long_scans: LongScans::Postpone,
            closed: None,
        }
    }

    /// Adds what recovery needs from `image` to handle missing records: the offsets that the remote store has, and the broker's registration.
    #[must_use]
    pub fn with_remote_log(self, image: &MetadataImage) -> Self {
        let remote = remote_log(image, self.partition).map(|pointer| pointer.start..pointer.end);
        Self {
            remote,
            versions: losses::Versions::of(image, self.node),
            ..self
        }
    }

    /// Whether the cluster relies on this replica's records, so that the replica could be elected leader.
    pub fn is_counted_on(&self) -> bool {
        let state = self.state();
        state.is_replicated() && standing::is_counted_on(state, self.node)
    }

    pub(super) fn state(&self) -> &Partition {
        &self.topic.partitions[self.partition.partition.0 as usize]
    }

    /// The facts about this replica that are needed to choose its log directory.
    pub fn placing(&self) -> Placing<'_> {
        let is_new = matches!(
            self.open_reason,
            OpenReason::Creation | OpenReason::UnfinishedCreation | OpenReason::GivenUp
        );
        Placing::of(&self.topic.name, self.partition, self.state(), self.node).never_served(is_new)
    }

    fn directory(&self, log_dir: &LogDir) -> PartitionDirectory {
        let assignment = self.state().assignment_epoch(self.node);
        PartitionDirectory::new(log_dir.path(), &self.topic.name, self.partition)
            .of_assignment(assignment.unwrap_or(AssignmentEpoch::INITIAL))
    }

    /// Whether a leader or a mirror's source can replace a damaged end of the log. A salvage would
    /// fill those offsets with empty batches.
    fn can_fetch_again(&self) -> bool {
        self.state().is_replicated() || is_copying_mirror(&self.topic)
    }

    fn replay_target(&self, directory: &Path) -> ReplayTarget {
        ReplayTarget {
            partition: self.partition,
            dir: directory.to_owned(),
            is_only_replica: !self.can_fetch_again(),
        }
    }

    /// What the partition may have lost through damage to the journal (write-ahead log). `None` unless a file that may have held its entries is damaged.
    fn lost_entries(&self, journal: &StoredJournal) -> Option<LostEntries> {
        let lost = journal.worst_loss(self.partition)?;
        Some(match self.open_reason {
            OpenReason::Creation | OpenReason::Truncation { .. } => LostEntries::default(),
            _ => lost,
        })
    }

    /// How the log's last writer ended. A log that this process has written was closed in order.
    fn crash(&self, journal: &StoredJournal) -> Crash {
        match self.open_reason {
            OpenReason::Start | OpenReason::UnfinishedCreation | OpenReason::GivenUp => {
                journal.crash_of(self.partition)
            }
            OpenReason::Creation | OpenReason::Truncation { .. } => Crash::Kill,
        }
    }

    /// Returns the expected log start offset if a replicated log starts above it, and so has lost its first segments. Without this comparison,
    /// only the first recovery after the loss could detect it.
    fn missing_from(&self, recovered: &Recovered) -> Option<Offset> {
        let raised_to = match self.open_reason {
            OpenReason::Truncation { start, .. } => start,
            OpenReason::Creation
            | OpenReason::Start
            | OpenReason::UnfinishedCreation
            | OpenReason::GivenUp => Offset::ZERO,
        };
        let start = recovered.log_start_offset;
        let epoch = recovered.leader_epochs.epoch_of(start);
        bounds::missing_from(self.state(), start, epoch, raised_to)
    }

    /// If a reassignment has just added this replica, removes what an earlier replica of the partition has left on this broker.
    /// Does blocking I/O.
    fn clear_earlier_replica(
        &self,
        directory: &PartitionDirectory,
        log_dir: &LogDir,
        displaced: &mut Vec<PathBuf>,
    ) -> Result<(), OpenError> {
        // Only a new replica may lack its directory. If a replica that has been in sync has none, it has lost its log.
        let may_be_new = matches!(self.open_reason, OpenReason::Creation)
            || !standing::is_counted_on(self.state(), self.node);
        if !may_be_new || !directory.awaits_creation()? {
            return Ok(());
        }
        let journal = log_dir.stored_journal();
        if journal.outlives_restart(self.partition) || log_dir.failure().is_some() {
            Reached::StaleEntriesVoided.count();
            return Err(OpenError::StaleJournal);
        }
        let stale = directory.set_aside_reassigned()?;
        Reached::StaleDirectoryReplaced.count_if(stale.is_some());
        displaced.extend(stale);
        log_dir.high_watermarks().forget(self.partition);
        journal.forget_synced_end(self.partition);
        Ok(())
    }

    /// Creates or verifies the partition's directory, and recovers its log. Directories that were renamed to free the name are added to
    /// `displaced`. Does blocking I/O, and may read a lot after a crash. The caller must sync the log directory before it hosts the partition.
    pub fn open(
        &self,
        log_dir: &LogDir,
        config: TopicConfig,
        now_ns: u64,
        displaced: &mut Vec<PathBuf>,
    ) -> Result<RecoveredPartition, OpenError> {
        self.recover(log_dir, config, now_ns, displaced)
            .map_err(|error| error.confined_to(self.directory(log_dir).path()))
    }

    fn recover(
        &self,
        log_dir: &LogDir,
        config: TopicConfig,
        now_ns: u64,
        displaced: &mut Vec<PathBuf>,
    ) -> Result<RecoveredPartition, OpenError> {
        let Self {
            topic, partition, ..
        } = self;

        let directory = self.directory(log_dir);
        self.clear_earlier_replica(&directory, log_dir, displaced)?;
        let expected = match self.open_reason {
            OpenReason::Creation => Expected::Nothing,
            OpenReason::UnfinishedCreation | OpenReason::GivenUp => Expected::Anything,
            _ if self.is_counted_on() => Expected::Directory,
            _ => Expected::Anything,
        };
        let lacks_records = match self.open_reason {
            OpenReason::Start => !fs::is_dir(directory.path()),
            OpenReason::GivenUp => true,
            _ => false,
        };
        directory.claim(expected, displaced)?;
        let directory = directory.path().to_owned();
        let rules = RecoveryRules {
            index_interval_bytes: config.index_interval_bytes,
            now_ns,
            may_lack_synced: expected != Expected::Directory,
        };
        let journal = log_dir.stored_journal();
        let replayed_bytes = journal.replay_into(self.replay_target(&directory))?;
        Reached::JournalReplayed.count_if(replayed_bytes > 0);
        let closed = self.closed.as_deref().filter(|_| replayed_bytes == 0);
        let reopened = closed.map_or(Ok(None), |(log, _)| log.reopen(&directory, &rules))?;
        let known_marks = closed
            .filter(|_| reopened.is_some())
            .map(|(_, marks)| marks);
        if let Some(remote) = self.remote.clone().filter(|_| reopened.is_none()) {
            cover_lost_prefix(
                &directory,
                *partition,
                remote,
                !self.state().is_replicated(),
            )?;
        }
        let crash = self.crash(journal);
        let lost_entries = self.lost_entries(journal);
        let repair = if self.can_fetch_again() {
            Repair::FromLeader
        } else {
            Repair::Salvage {
                lost_entries,
                remote_end: self.remote.as_ref().map(|remote| remote.end),
            }
        };
        // What the journal shows of a loss is only in memory once the start has ended, so such a recovery cannot wait.
        let may_have_lost = lost_entries.is_some() || journal.may_lack_unsynced(*partition);
        let scans = match self.open_reason {
            OpenReason::Start if may_have_lost => &LongScans::Run,
            _ => &self.long_scans,
        };
        let recovered = reopened.map_or_else(
            || recover_with(scans, crash, &directory, *partition, &rules, repair),
            Ok,
        );
        let recovered = recovered.map_err(OpenError::from);
        if replayed_bytes > 0 && recovered.as_ref().is_err_and(is_postponed) {
            dir::sync_file_system(&directory)?;
        }
        let mut recovered = recovered?;
        if !self.state().is_replicated() {
            let transactions = recovered.producers.transactions_mut();
            transactions.on_recovered(recovered.log_end_offset);
        }
        recovered.is_unsynced |= replayed_bytes > 0;
        if !matches!(self.open_reason, OpenReason::Creation) {
            cleaner::checkpoint::limit_to_log_end(&directory, recovered.log_end_offset)?;
        }
        let missing_from = self.missing_from(&recovered);
        if let Some(from) = missing_from.filter(|_| self.is_counted_on()) {
            return Err(OpenError::LacksStart {
                path: directory,
                from,
            });
        }
        let tail_page = read_tail_page(
            &active_path(&directory, &recovered),
            recovered.active.size_bytes,
        )?;
        let active = &recovered.active;
        let active_times =
            SegmentTimes::read(&active_path(&directory, &recovered), active.size_bytes)?;
        if recovered.bytes_scanned > 0
            && let Ok(file) = fs::File::open(active_path(&directory, &recovered))
        {
            // Drop the scanned file from the page cache, which the shards never read. The next partition's scan reuses those pages, which is
            // cheaper than touching new memory.
            file.drop_cached_pages();
        }
        let had_cached_writes =
            caching_mark::take(&directory)? && !Planted::CachingMarkIgnored.is_here();
        let findings = Findings {
            may_lack_unsynced: journal.may_lack_unsynced(*partition),
            lost_entries,
            lacks_records,
            is_cut_short: recovered.is_cut_short || recovered.log_end_offset < crash.synced_end(),
            had_cached_writes,
            syncs_records: config.flush_message_count == 1,
            syncs_transactions: self.syncs_transactions,
        };
        let is_start = matches!(self.open_reason, OpenReason::Start | OpenReason::GivenUp);
        let loss_marks = match (self.open_reason, known_marks) {
            (OpenReason::Creation, _) => Vec::new(),
            (_, Some(marks)) => marks.clone(),
            _ => {
                let epoch = losses::newest_epoch(self.state(), self.node);
                let start = is_start.then_some(&findings);
                let marks = losses::add_marks(&directory, start, epoch, self.versions)?;
                recovered.is_unsynced |= marks.has_new;
                marks.all
            }
        };
        if matches!(
            self.open_reason,
            OpenReason::GivenUp | OpenReason::UnfinishedCreation
        ) {
            unbounded_losses::accept(&directory)?;
        }
        // An only replica still has this file if its salvage was not possible.
        let known_damage = if expected != Expected::Nothing {
            scrub_files::read_damage(&directory)
        } else {
            Vec::new()
        };
        Ok(RecoveredPartition {
            known_damage,
            is_reopened: known_marks.is_some(),
            partition: *partition,
            topic: topic.name.clone(),
            had_cached_writes,
            loss_marks,
            damaged_from: missing_from.or(recovered.damaged_from()),
            may_be_new: expected != Expected::Directory && recovered.log_end_offset == Offset::ZERO,
            config,
            directory,
            high_watermark: recovered.high_watermark,
            recovered,
            active_times,
            tail_page,
        })
    }
}

impl RecoveredPartition {
    pub fn partition(&self) -> TopicPartition {
        self.partition
    }

    /// The first missing or damaged offset below the log end offset.
    pub fn damaged_from(&self) -> Option<Offset> {
        self.damaged_from
    }

    /// Whether this recovery or an earlier one has found damage. A salvage leaves only its mark,
    /// which other replicas inherit. So an intact replica can count too.
    pub(super) fn has_had_damage(&self) -> bool {
        let mut marks = self.loss_marks.iter();
        self.recovered.may_have_lost()
            || self.damaged_from.is_some()
            || !self.known_damage.is_empty()
            || marks.any(|mark| matches!(mark, LossMark::Damage(_)))
    }

    /// Whether the previous process exited while it was acknowledging this partition's records from memory (`write.caching`).
    pub fn had_cached_writes(&self) -> bool {
        self.had_cached_writes
    }

    pub(super) fn recovered_mut(&mut self) -> &mut Recovered {
        &mut self.recovered
    }

    /// The result of the recovery, for logging.
    pub fn recovered(&self) -> &Recovered {
        &self.recovered
    }

    /// Raises the high watermark to the value in `high-watermarks.checkpoint`, as far as the recovered log matches that entry. Does blocking I/O.
    pub fn restore_high_watermark(&mut self, log_dir: &LogDir) -> Result<(), FileError> {
        if let Some(stored) = log_dir.high_watermarks().get(self.partition)
            && let Some(mark) = (stored.locate(&self.directory, &self.recovered))
                .map_err(|error| bad_sectors::confine(error, &self.directory))?
        {
            self.high_watermark = mark;
        }
        let transactions = self.recovered.producers.transactions_mut();
        transactions.on_recovered(self.high_watermark.offset);
        Ok(())
    }

    /// Builds the replica, which is neither leader nor follower yet, and the setup for its writer.
    pub(super) fn into_replica(
        self,
        id: LogId,
        closed: Option<&HostedPartition>,
        context: &ShardContext,
    ) -> (PartitionSetup, HostedReplica) {
        let Self {
            recovered, config, ..
        } = self;
        let found = FoundLog {
            start: recovered.log_start_offset,
            end: recovered.log_end_offset,
            sealed: recovered.sealed,
            active: recovered.active,
            active_times: self.active_times,
            epochs: recovered.leader_epochs,
            tail_page: self.tail_page,
        };
        let mut log = Log::open(
            id,
            self.directory,
            log_settings(&config),
            context.pool().clone(),
            found,
        );
        if self.is_reopened {
            let closed = closed.expect("only a closed log is reopened");
            log.adopt_sealed(closed.replica().log());
        }
        let setup = PartitionSetup {
            id: self.partition,
            topic: self.topic,
            config,
            recovery_point: recovered.recovery_point.offset,
            stored_high_watermark: recovered.high_watermark.offset,
            changes: Event::new(),
        };
        let replica = new_replica(
            log,
            recovered.producers,
            self.high_watermark,
            self.loss_marks,
            &setup,
            context,
        );
        (setup, replica)
    }
}

fn active_path(directory: &Path, recovered: &Recovered) -> PathBuf {
    let name = SegmentFileName::new(recovered.active.base_offset, SegmentFileKind::Log);
    directory.join(name.to_string())
}
