//! Deliberate bugs that a test can enable to show that the simulation detects them. In release builds all of them are disabled at compile
//! time.

/// A deliberate bug. Each variant describes the wrong behaviour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Planted {
    /// A batch is acknowledged as soon as its write starts.
    AckBeforeWrite,
    /// A failed write is acknowledged as if it had succeeded.
    FailedWriteConfirmed,
    /// A checkpoint is written before the log is synced up to it.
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
    /// A metadata log that may have been emptied is appended to at its old end.
    MetadataBehindHole,
    /// The name of a data directory that already exists is not synced.
    DirectoryNameUnsynced,
    /// An offset commit is acknowledged before it is written.
    CommitBeforeWrite,
    /// After a truncation, the producer state still includes the truncated batches.
    TruncationKeepsProducers,
    /// One shard creates a topic while another shard still has the deleted topic of that name.
    NameReusedEarly,
    /// A replica directory that was never created is treated as lost.
    UncreatedReplicaCountsAsLost,
    /// Clients see a new leader only when the directories of earlier changes are created.
    MetadataAfterDirectories,
    /// Metadata names a leader whose connections have just closed.
    MetadataBeforeElection,
    /// A restarted voter forgets its vote.
    VoteForgotten,
    /// The controller commits an entry that no other voter has.
    CommitWithoutMajority,
    /// A snapshot claims one entry more than it holds.
    SnapshotSkipsEntry,
    /// A node that is not the active controller applies a metadata change twice.
    DeltaAppliedTwice,
    /// An empty node forms a cluster although the other voters have one.
    TwoClustersFormed,
    /// A restarted broker registers with its previous broker epoch.
    BrokerEpochReused,
    /// A starting broker accepts clients before its shards have the ACLs.
    ServedBeforeAcls,
    /// A snapshot lacks the ACLs, SCRAM credentials and quotas.
    SnapshotWithoutSecurity,
    /// A record or config is written before the cluster level allows it.
    RecordBeforeLevel,
    /// The cluster level rises although a member is down.
    LevelRisesWithoutMember,
    /// A follower truncates its log to its own high watermark before it subscribes.
    TruncateToHighWatermark,
    /// A follower keeps records that its leader does not have.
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
    /// A lease starts when the heartbeat's response arrives, instead of when the heartbeat was sent.
    LeaseFromAnswer,
    /// A leader without a lease acknowledges acks=1 requests without waiting for its followers.
    LoneAckWithoutLease,
    /// A leader without a lease reports the latest offsets without asking its followers.
    LeaderCheckSkipped,
    /// A follower treats its whole log as committed, and exposes those records once it becomes the leader.
    FollowerBeyondHighWatermark,
    /// A follower serves consumers up to the end of its log.
    FollowerServesUncommitted,
    /// A follower reports an offset above its high watermark as out of range.
    FollowerRejectsLaterOffset,
    /// A broker that lost power stays eligible to lead, as if only its process had been killed.
    PowerLostStaysElectable,
    /// A replica that restarted after a kill leads without a comparison with a second log.
    RestartedReplicaTrusted,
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
    /// Journal blocks are freed before their segments are synced.
    JournalFreedEarly,
    /// A journal entry counts as durable although earlier bytes of its log are not written yet.
    DurableAcrossHole,
    /// Replay accepts blocks that an earlier lap or an earlier process left in the ring.
    StaleLapReplayed,
    /// A log is truncated while its journal entries are still valid.
    RevokeSkipped,
    /// Readers look in the segment for bytes that are only in the journal.
    EvictedBeforeSegment,
    /// A journal sync is enough to move the recovery point.
    RecoveryPointByJournalSync,
    /// A missing journal ring counts as an empty one.
    MissingRingIgnored,
    /// Startup ignores the mark that shows that a replica acknowledged records from memory.
    CachingMarkIgnored,
    /// A reassignment completes before its target replicas are in sync.
    OldReplicaDroppedEarly,
    /// A cancellation drops the added replicas at once, even if the ISR needs them.
    CancellationLosesIsr,
    /// A replica that returns to a broker keeps the files of the replica that was removed there.
    StaleReplicaReused,
    /// A removed replica's journal entries stay valid.
    RemovedReplicaNotRevoked,
    /// The response to a `read_committed` fetch omits the aborted transactions in its records.
    AbortedRecordRead,
    /// A `read_committed` fetch reads up to the high watermark.
    ReadBeyondLastStableOffset,
    /// A coordinator completes a transaction although some of its markers failed.
    MarkerNotRetried,
    /// A leader appends a batch that the coordinator did not find in the transaction.
    VerificationIgnored,
    /// A classic marker does not void a verification of `transaction.version` 2.
    ClassicMarkerIgnored,
    /// Transactional batches and markers are acknowledged before they are synced.
    TransactionUnsynced,
    /// A replica evicts segments whose upload is not committed.
    EvictedBeforeCommit,
    /// A sweep of the remote store deletes nothing.
    SweepKeepsGarbage,
    /// A group member gets a partition that its previous owner has not revoked.
    AssignedBeforeRevoked,
    /// A group member that waits for partitions does not get them after their revocation.
    RevokedPartitionNotAssigned,
    /// A start does not replay the ack buffers.
    AckBufferIgnored,
    /// An entry of the ack buffer is freed without a write.
    AckBufferFreedEarly,
    /// A truncation leaves the partition's entries in the ack buffer.
    AckBufferNotVoided,
    /// A follower of a compacted topic continues from a restored disk, although the tombstones after its log end are gone.
    RestoredReplicaContinues,
    /// A move between log directories leaves the replica's entries in the source's journal.
    MovedReplicaNotRevoked,
    /// A move between log directories commits its new copy before that copy's segments are synced.
    MovedCopyUnsynced,
    /// The replicas of a log directory that returns from a snapshot stay eligible.
    StaleDiskTrusted,
    /// The empty mount point of a missing disk is formatted as a new log directory.
    MissingDiskFormatted,
    /// A share group responds to an acknowledgement before its coordinator has stored it.
    AcceptanceNotStored,
    /// A share group's snapshot counts a locked record as finished.
    LockedRecordFinished,
    /// A share group releases every lock at its next tick.
    LockExpiresEarly,
}

impl Planted {
    /// The faults that the released array `ALL` has no room for.
    #[doc(hidden)]
    pub const LATER: [Self; 11] = [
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
    ];

    pub const ALL: [Self; 75] = [
        Self::AckBeforeWrite,
        Self::FailedWriteConfirmed,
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
        Self::EvictedBeforeCommit,
        Self::SweepKeepsGarbage,
        Self::AssignedBeforeRevoked,
        Self::RevokedPartitionNotAssigned,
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
