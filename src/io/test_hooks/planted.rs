//! Deliberate bugs that a test can enable to show that the simulation detects them. In release builds all of them are disabled at compile
//! time.

/// A deliberate bug. Each variant describes the wrong behaviour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Planted {
    /// A batch is acknowledged as soon as its write starts.
    AckBeforeWrite,
    /// A failed write is acknowledged as if it had succeeded.
    FailedWriteAcknowledged,
    /// A recovery checkpoint is written before the log is synced up to the checkpoint's offset.
    CheckpointAhead,
    /// Recovery trusts the bytes that it read, without syncing them.
    RecoveryWithoutSync,
    /// A file is replaced by a rename, and its directory is not synced.
    RenameWithoutSync,
    /// Recovery accepts a batch whose checksum is wrong.
    TornTailTaken,
    /// A producer snapshot includes batches after the snapshot's offset.
    ProducerSnapshotAhead,
    /// A shard applies a newer metadata change before an older one.
    MetadataOutOfOrder,
    /// A long poll is not woken when the data that it waits for arrives.
    LongPollSleepsOn,
    /// A new topic reuses the directory of a deleted topic with the same name.
    DirectoryTakenOver,
    /// A failed segment roll leaves its empty file on disk.
    FailedRollStays,
    /// A full disk is treated as a failed disk.
    FullDiskIsBroken,
    /// Compaction removes a tombstone without waiting for `delete.retention.ms`.
    TombstoneTooEarly,
    /// A replica removes tombstones although another replica has not compacted its log that far.
    LaggingCleanerIgnored,
    /// After a failed attempt to empty the metadata log file, appends continue at its old end. If the file was emptied anyway, that leaves a gap.
    MetadataBehindHole,
    /// If a data directory already exists, its parent directory is not synced, so a power loss can remove the data directory.
    DirectoryNameUnsynced,
    /// An offset commit is acknowledged before it is written.
    CommitBeforeWrite,
    /// After a truncation, the producer state still includes the truncated batches.
    TruncationKeepsProducers,
    /// One shard creates a topic while another shard still has the deleted topic of that name.
    NameReusedEarly,
    /// The controller creates a topic while a broker still has the deleted topic of that name.
    CreatedBeforeDeletionIsKnown,
    /// A replica directory that was never created is treated as lost.
    UncreatedReplicaCountsAsLost,
    /// Clients learn of a new partition leader only after the broker has created the directories for earlier metadata changes.
    MetadataAfterDirectories,
    /// A Metadata response names a leader whose connections have just closed, instead of waiting for the election.
    MetadataBeforeElection,
    /// A restarted voter forgets its vote.
    VoteForgotten,
    /// The controller commits an entry that no other voter has.
    CommitWithoutMajority,
    /// A metadata snapshot claims to cover one more Raft log entry than it does.
    SnapshotSkipsEntry,
    /// A node that is not the active controller applies a metadata change twice.
    DeltaAppliedTwice,
    /// An empty node forms a cluster although the other voters have one.
    TwoClustersFormed,
    /// A restarted broker registers with its previous broker epoch.
    BrokerEpochReused,
    /// A starting broker accepts clients before its shards have the ACLs.
    ServedBeforeAcls,
    /// A metadata snapshot lacks the ACLs, SCRAM credentials and quotas.
    SnapshotWithoutSecurity,
    /// A metadata record or config is written before the cluster level (metadata version) allows it.
    RecordBeforeLevel,
    /// The cluster level (metadata version) is raised although a node is down.
    LevelRisesWithoutMember,
    /// Nodes start on metadata below the oldest supported cluster level without migrating it.
    ServedBeforeMigration,
    /// A follower truncates its log to its own high watermark before it subscribes.
    TruncateToHighWatermark,
    /// A follower skips truncation, and so keeps records that its leader does not have.
    TruncationSkipped,
    /// A follower acknowledges records that it has received but not written.
    AckBeforeFollowerWrite,
    /// A fenced broker stays in the ISR.
    FencedReplicaCounted,
    /// If no replica is eligible, the controller elects any replica.
    ElectedOutsideIsr,
    /// The high watermark advances while the ISR is smaller than `min.insync.replicas`.
    HighWatermarkUnderMinIsr,
    /// A batch whose ack was pending in one leader epoch is acknowledged when that epoch ends.
    AckKeptOverEpoch,
    /// A broker's lease (the time in which it cannot be fenced) starts when the heartbeat response arrives, not when the heartbeat was sent.
    LeaseFromAnswer,
    /// A leader whose lease has expired, so that it may be fenced, acknowledges acks=1 requests without waiting for its followers.
    LoneAckWithoutLease,
    /// A leader whose lease has expired reports the latest offsets without checking with its followers that it is still the leader.
    LeaderCheckSkipped,
    /// A follower treats its whole log as committed, and exposes those records once it becomes the leader.
    FollowerBeyondHighWatermark,
    /// A follower serves consumers up to the end of its log.
    FollowerServesUncommitted,
    /// A follower reports an offset above its high watermark as out of range.
    FollowerRejectsLaterOffset,
    /// A broker that lost power stays eligible to lead, as if only its process had been killed.
    PowerLostStaysElectable,
    /// An eligible replica (ELR) whose broker crashed can become the leader without its log being compared with another replica's.
    RestartedReplicaTrusted,
    /// Under default configs, a read-only leader is elected uncleanly instead of waiting for a second replica.
    UncleanElectionByDefault,
    /// A broker whose disk hangs continues to offer itself as a leader.
    HungDiskKeepsLeading,
    /// A coordinator treats a write that timed out as if it were not in the log.
    TimedOutGroupWriteDropped,
    /// A new transaction coordinator does not write the markers of prepared transactions again.
    MarkersNotResent,
    /// EndTxn is acknowledged before its outcome is replicated.
    EndTxnBeforePrepare,
    /// A transaction that exceeds its timeout is never aborted.
    TransactionTimeoutIgnored,
    /// The offsets of an aborted transaction are applied.
    AbortedOffsetsApplied,
    /// Blocks of the journal (the shard's write-ahead log) are freed before the segment files with the same data are synced.
    JournalFreedEarly,
    /// A journal entry counts as durable although earlier bytes of its partition's log are not written yet.
    DurableAcrossHole,
    /// Journal replay accepts stale blocks, left in the circular journal file from before it wrapped around or by an earlier process.
    StaleLapReplayed,
    /// A partition's log is truncated without invalidating its journal entries first.
    RevokeSkipped,
    /// Readers look in the segment file for bytes that so far are only in the journal (the write-ahead log).
    EvictedBeforeSegment,
    /// A log's recovery point advances after only the journal was synced, and not the segment files.
    RecoveryPointByJournalSync,
    /// A missing file of the journal (the write-ahead log) is treated as an empty file.
    MissingRingIgnored,
    /// Startup ignores the on-disk mark that a replica used write caching, and so may have acknowledged records that were only in memory.
    CachingMarkIgnored,
    /// A reassignment completes before its target replicas are in sync.
    OldReplicaDroppedEarly,
    /// Cancelling a reassignment drops the added replicas at once, even if the ISR needs them.
    CancellationLosesIsr,
    /// A replica that is reassigned back to a broker reuses the stale files of the earlier replica that was removed from that broker.
    StaleReplicaReused,
    /// A removed replica's entries in the journal (the write-ahead log) are not invalidated.
    RemovedReplicaNotRevoked,
    /// The response to a `read_committed` fetch omits the aborted transactions in its records.
    AbortedRecordRead,
    /// A `read_committed` fetch reads up to the high watermark.
    ReadBeyondLastStableOffset,
    /// A coordinator completes a transaction although some of its markers failed.
    MarkerNotRetried,
    /// A leader appends a transactional batch although the coordinator's verification (KIP-890) did not find the partition in the transaction.
    VerificationIgnored,
    /// A transaction marker from a classic EndTxn does not invalidate a pending partition verification under `transaction.version` 2.
    ClassicMarkerIgnored,
    /// Transactional batches and markers are acknowledged before they are synced.
    TransactionUnsynced,
    /// A leader that is alone in the ISR acknowledges `acks=all` without a sync.
    OnlyReplicaUnsynced,
    /// With tiered storage, a replica deletes local segments whose upload to the remote store is not committed yet.
    EvictedBeforeCommit,
    /// The garbage collection of the remote store (tiered storage) deletes nothing.
    SweepKeepsGarbage,
    /// A group member gets a partition that its previous owner has not revoked.
    AssignedBeforeRevoked,
    /// A group member that waits for partitions does not get them after their revocation.
    RevokedPartitionNotAssigned,
    /// Startup does not replay the ack buffers (the memory-mapped files from which small batches are acknowledged).
    AckBufferIgnored,
    /// An entry of the ack buffer (a memory-mapped file of acknowledged batches) is freed before its batch is written to disk.
    AckBufferFreedEarly,
    /// A log truncation does not invalidate the partition's entries in the ack buffer, so a restart can replay the truncated batches.
    AckBufferNotVoided,
    /// A follower of a compacted topic keeps its old log from a restored disk, although compaction has since removed tombstones that it missed.
    RestoredReplicaContinues,
    /// Moving a replica between log directories leaves its entries valid in the journal of the source directory.
    MovedReplicaNotRevoked,
    /// A move between log directories commits its new copy before that copy's segments are synced.
    MovedCopyUnsynced,
    /// The replicas in a log directory that was restored from an older disk snapshot stay eligible to lead.
    StaleDiskTrusted,
    /// The empty mount point of a missing disk is formatted as a new log directory.
    MissingDiskFormatted,
    /// A share group responds to an acknowledgement before its coordinator has stored it.
    AcceptanceNotStored,
    /// A share group's state snapshot counts a record that a consumer has only acquired as finished.
    LockedRecordFinished,
    /// A share group releases every acquisition lock at its next tick, before the lock's timeout.
    LockExpiresEarly,
    /// A replica whose log is missing is created again, although no other broker has that log.
    MissingLogRecreated,
    /// A `directory.replaced` from before the last start replaces a disk that is not mounted.
    OutdatedMarkerTrusted,
    /// A coordinator records a commit without having the transaction's batches synced.
    CommitWithoutSync,
    /// A transaction commits although a power loss may have taken some of its batches.
    LostBatchesCommitted,
    /// A mirror topic is promoted although its copied batches are not synced.
    PromotionWithoutSync,
    /// A replica tracks the sequences of copied batches, and so drops a batch with the same producer id.
    CopiedProducersKept,
    /// A share group finishes a record although the write of its dead letter has failed.
    UnwrittenDeadLetterFinished,
}

impl Planted {
    pub const ALL: &[Self] = &[
        Self::AckBeforeWrite,
        Self::FailedWriteAcknowledged,
        Self::CheckpointAhead,
        Self::RecoveryWithoutSync,
        Self::RenameWithoutSync,
        Self::TornTailTaken,
        Self::ProducerSnapshotAhead,
        Self::MetadataOutOfOrder,
        Self::LongPollSleepsOn,
        Self::DirectoryTakenOver,
        Self::FailedRollStays,
        Self::FullDiskIsBroken,
        Self::TombstoneTooEarly,
        Self::LaggingCleanerIgnored,
        Self::MetadataBehindHole,
        Self::DirectoryNameUnsynced,
        Self::CommitBeforeWrite,
        Self::TruncationKeepsProducers,
        Self::NameReusedEarly,
        Self::CreatedBeforeDeletionIsKnown,
        Self::UncreatedReplicaCountsAsLost,
        Self::MetadataAfterDirectories,
        Self::MetadataBeforeElection,
        Self::VoteForgotten,
        Self::CommitWithoutMajority,
        Self::SnapshotSkipsEntry,
        Self::DeltaAppliedTwice,
        Self::TwoClustersFormed,
        Self::BrokerEpochReused,
        Self::ServedBeforeAcls,
        Self::SnapshotWithoutSecurity,
        Self::RecordBeforeLevel,
        Self::LevelRisesWithoutMember,
        Self::ServedBeforeMigration,
        Self::TruncateToHighWatermark,
        Self::TruncationSkipped,
        Self::AckBeforeFollowerWrite,
        Self::FencedReplicaCounted,
        Self::ElectedOutsideIsr,
        Self::HighWatermarkUnderMinIsr,
        Self::AckKeptOverEpoch,
        Self::LeaseFromAnswer,
        Self::LoneAckWithoutLease,
        Self::LeaderCheckSkipped,
        Self::FollowerBeyondHighWatermark,
        Self::FollowerServesUncommitted,
        Self::FollowerRejectsLaterOffset,
        Self::PowerLostStaysElectable,
        Self::RestartedReplicaTrusted,
        Self::UncleanElectionByDefault,
        Self::HungDiskKeepsLeading,
        Self::TimedOutGroupWriteDropped,
        Self::MarkersNotResent,
        Self::EndTxnBeforePrepare,
        Self::TransactionTimeoutIgnored,
        Self::AbortedOffsetsApplied,
        Self::JournalFreedEarly,
        Self::DurableAcrossHole,
        Self::StaleLapReplayed,
        Self::RevokeSkipped,
        Self::EvictedBeforeSegment,
        Self::RecoveryPointByJournalSync,
        Self::MissingRingIgnored,
        Self::CachingMarkIgnored,
        Self::OldReplicaDroppedEarly,
        Self::CancellationLosesIsr,
        Self::StaleReplicaReused,
        Self::RemovedReplicaNotRevoked,
        Self::AbortedRecordRead,
        Self::ReadBeyondLastStableOffset,
        Self::MarkerNotRetried,
        Self::VerificationIgnored,
        Self::ClassicMarkerIgnored,
        Self::TransactionUnsynced,
        Self::OnlyReplicaUnsynced,
        Self::EvictedBeforeCommit,
        Self::SweepKeepsGarbage,
        Self::AssignedBeforeRevoked,
        Self::RevokedPartitionNotAssigned,
        Self::AckBufferIgnored,
        Self::AckBufferFreedEarly,
        Self::AckBufferNotVoided,
        Self::RestoredReplicaContinues,
        Self::MovedReplicaNotRevoked,
        Self::MovedCopyUnsynced,
        Self::StaleDiskTrusted,
        Self::MissingDiskFormatted,
        Self::AcceptanceNotStored,
        Self::LockedRecordFinished,
        Self::LockExpiresEarly,
        Self::MissingLogRecreated,
        Self::OutdatedMarkerTrusted,
        Self::CommitWithoutSync,
        Self::LostBatchesCommitted,
        Self::PromotionWithoutSync,
        Self::CopiedProducersKept,
        Self::UnwrittenDeadLetterFinished,
    ];

    /// Whether this bug is enabled in the current simulation.
    #[inline(always)]
    pub fn is_here(self) -> bool {
        #[cfg(feature = "simulation")]
        return crate::simulation::planted_here() == Some(self);
        #[cfg(not(feature = "simulation"))]
        return false;
    }
}
