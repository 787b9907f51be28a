//! Rare code paths that the simulation counts, to show that its runs reach them. Release builds count nothing.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reached {
    /// The journal (the shard's write-ahead log) wrapped around: a block was placed at the start of its circular file.
    RingWrapped,
    /// An ack buffer returned to the start of its file before it reached the end.
    AckBufferWrappedEarly,
    /// A checkpoint of few bytes had to wait for its turn.
    CheckpointPostponed,
    /// The journal's circular file had no space for another block.
    RingFull,
    JournalBypassed,
    /// Acks had to wait until write-back (the deferred writes to segment files) had freed memory.
    WriteBackMemoryFull,
    /// Write-back to segment files was postponed because the disk was at its I/O limit.
    WriteBackDelayed,
    JournalRevoked,
    /// One syncfs replaced the per-file fdatasyncs that are needed before journal space can be freed.
    FileSystemSynced,
    /// Journal replay wrote entries of the journal into a partition's segment files.
    JournalReplayed,
    /// Startup found journal entries that were written with a different number of shards.
    ReplayedWithOtherShardCount,
    /// Startup kept the journal entries of partitions that it could not open.
    EntriesHeld,
    /// Write caching counted bytes as durable while they were only in memory.
    WriteCached,
    /// Background work was throttled to its configured rate.
    BackgroundWorkWaited,
    /// Batches were served from the read cache without a CRC check, because an earlier read had verified them.
    CachedBlockReused,
    /// A shard was woken to evict data from its cache, by memory pressure or by another shard.
    CacheShrunkOnDemand,
    /// A running broker deleted a replica that a reassignment had removed.
    ReplicaRemoved,
    /// Startup deleted a replica that a reassignment had removed.
    ReplicaRemovedAtStart,
    /// A new replica found the leftover directory of a removed replica.
    StaleDirectoryReplaced,
    /// A new replica found leftover journal entries of a removed replica.
    StaleEntriesVoided,
    /// A leader pointed a consumer to a follower.
    ConsumerRedirected,
    /// A follower served records to a consumer.
    ReadFromFollower,
    /// An append had to wait for memory, which is freed when earlier batches are written.
    AppendAwaitedMemory,
    /// Records to be sent were copied out of their larger buffers, because records that wait for slow peers already pinned too much memory.
    PinnedRecordsCopied,
    /// A replica moved to another log directory.
    ReplicaMoved,
    /// A replica's move between log directories restarted, because its log was truncated or a resource ran out.
    MoveRestarted,
    /// A disk error cancelled a replica's move between log directories.
    MoveFailed,
    /// Startup finished a replica's move between log directories by renaming the new copy, because the move was already recorded as committed.
    MoveCompletedAtStart,
    /// Startup found a second directory for the same replica.
    SurplusCopyFound,
    /// Startup found a log directory in an older state than the broker had left it in, as after a restore from a disk snapshot.
    StaleDiskFound,
    /// A broker started without one of its log directories.
    StartedWithOfflineDisk,
    /// A flush of the ack buffer left a partition's partial last page to the next flush.
    LastPageDeferred,
}

impl Reached {
    pub const ALL: [Self; 32] = [
        Self::RingWrapped,
        Self::AckBufferWrappedEarly,
        Self::CheckpointPostponed,
        Self::RingFull,
        Self::JournalBypassed,
        Self::WriteBackMemoryFull,
        Self::WriteBackDelayed,
        Self::JournalRevoked,
        Self::FileSystemSynced,
        Self::JournalReplayed,
        Self::ReplayedWithOtherShardCount,
        Self::EntriesHeld,
        Self::WriteCached,
        Self::BackgroundWorkWaited,
        Self::CachedBlockReused,
        Self::CacheShrunkOnDemand,
        Self::ReplicaRemoved,
        Self::ReplicaRemovedAtStart,
        Self::StaleDirectoryReplaced,
        Self::StaleEntriesVoided,
        Self::ConsumerRedirected,
        Self::ReadFromFollower,
        Self::AppendAwaitedMemory,
        Self::PinnedRecordsCopied,
        Self::ReplicaMoved,
        Self::MoveRestarted,
        Self::MoveFailed,
        Self::MoveCompletedAtStart,
        Self::SurplusCopyFound,
        Self::StaleDiskFound,
        Self::StartedWithOfflineDisk,
        Self::LastPageDeferred,
    ];

    #[inline(always)]
    pub fn count(self) {
        #[cfg(feature = "simulation")]
        crate::simulation::count_reached(self);
    }

    #[inline(always)]
    pub fn count_if(self, is_reached: bool) {
        if is_reached {
            self.count();
        }
    }
}
