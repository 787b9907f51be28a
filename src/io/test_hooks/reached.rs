//! Rare code paths that the simulation counts, to show that its runs reach them. Release builds count nothing.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reached {
    /// A journal block was placed at the start of a ring that had been used up to its end.
    RingWrapped,
    /// A ring had no room for another block.
    RingFull,
    JournalBypassed,
    /// Acks had to wait for write-back to free memory.
    WriteBackMemoryFull,
    /// Write-back waited because the disk was at its limit.
    WriteBackDelayed,
    JournalRevoked,
    /// One syncfs replaced the fdatasyncs that freeing the journal needs.
    FileSystemSynced,
    /// Journal entries were written into a partition's segments.
    JournalReplayed,
    /// Startup found journal entries that were written with a different number of shards.
    ReplayedWithOtherShardCount,
    /// Startup kept the journal entries of partitions that it could not open.
    EntriesHeld,
    /// Write caching counted bytes as durable while they were only in memory.
    WriteCached,
    /// Background work waited for its configured rate.
    BackgroundWorkWaited,
    /// Batches were served from a cached block without another CRC check.
    CachedBlockReused,
    /// A shard was woken to evict, by memory pressure or by another shard.
    CacheShrunkOnDemand,
    /// A running broker deleted a replica that a reassignment had removed.
    ReplicaRemoved,
    /// Startup deleted a replica that a reassignment had removed.
    ReplicaRemovedAtStart,
    /// A new replica found the directory of a removed one.
    StaleDirectoryReplaced,
    /// A new replica found the journal entries of a removed one.
    StaleEntriesVoided,
    /// A leader pointed a consumer to a follower.
    ConsumerRedirected,
    /// A follower served records to a consumer.
    ReadFromFollower,
    /// A batch had to wait until earlier batches were written.
    AppendAwaitedMemory,
    /// A read copied its records, because unsent records pinned too much memory.
    PinnedRecordsCopied,
    /// A replica moved to another log directory.
    ReplicaMoved,
    /// A move began again, because its log was truncated or a resource was short.
    MoveRestarted,
    /// A disk error cancelled a move.
    MoveFailed,
    /// Startup finished a move between log directories that the directory table had committed, by renaming the new copy.
    MoveCompletedAtStart,
    /// Startup found a second directory for the same replica.
    SurplusCopyFound,
    /// A start found a log directory that was older than the broker had left it.
    StaleDiskFound,
    /// A broker started without one of its log directories.
    StartedWithOfflineDisk,
}

impl Reached {
    /// The paths that the released array `ALL` has no room for.
    #[doc(hidden)]
    pub const LATER: [Self; 7] = [
        Self::ReplicaMoved,
        Self::MoveRestarted,
        Self::MoveFailed,
        Self::MoveCompletedAtStart,
        Self::SurplusCopyFound,
        Self::StaleDiskFound,
        Self::StartedWithOfflineDisk,
    ];

    pub const ALL: [Self; 22] = [
        Self::RingWrapped,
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
