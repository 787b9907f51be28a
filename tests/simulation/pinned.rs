//! Seeds that are run each time. A change to the broker or the scenario changes what every seed does. If a pinned seed no longer finds its
//! planted fault, the test searches from seed 0, which is slower; `scripts/simulate --all-planted` prints new seeds for this file.

use corelog_io::planted::Planted;

use crate::options::Kind;

/// Seeds that once failed, each with the bug that it found. A seed's events change with the code, so the real guard against each broker bug is a
/// planted fault or a dedicated test.
pub const ONCE_FAILED: &[(u64, &str)] = &[
    (112_050_002, "the checker overlooked a delayed tombstone"),
    (108_050_326, "a short read counted as a bad sector"),
    (
        2,
        "a replayed segment with write caching was taken for sealed",
    ),
    (17, "the next start trusted its sync after a failed one"),
    (46, "directory-name-unsynced"),
    (48, "recovery-without-sync"),
    (298, "recovery-without-sync, of a topic made later"),
    (
        271,
        "the checker held a record that compaction had removed to retention",
    ),
    (348, "metadata-behind-hole"),
    (422, "the checker took two clients' commits for ordered"),
    (
        982,
        "a new producer's second batch overtook its refused first",
    ),
    (903, "the checker held a stalling disk to a time"),
    (1224, "the working directory was synced for the root's name"),
    (1688, "the same as 1224"),
    (1296, "a roll by age took 64 MiB for a few commits"),
    (1503, "the same as 1296"),
    (2571, "the same as 1296"),
    (2339, "the same as 1224"),
    (2752, "a deleted directory lost its id before its name"),
    (3012, "the same as 1224"),
    (1_009_812_499, "a roll by age named a segment too early"),
    (1_403_247_863, "a read outlasted its leader"),
    (751_499_149, "a half emptied metadata log passed for damage"),
    (3_394_829_167, "a failing disk took the metadata's reserve"),
    (
        271_853_219,
        "a directory that did not answer passed for missing",
    ),
    (
        2_268_807_518,
        "replay filled part of a sector, so recovery reported a torn write as damage",
    ),
    (
        671_231_169,
        "an incomplete time index stayed after its write and its removal had failed",
    ),
    (
        71_000_329,
        "the scenario expected a clean stop after a fault of the last start had taken the directory offline",
    ),
];

/// Like `ONCE_FAILED`, for `--cluster`.
pub const ONCE_FAILED_IN_CLUSTER: &[(u64, &str)] = &[
    (167, "the scenario asked a stalled shard for a new topic"),
    (109_150_002, "the check of a quota ignored the clock drift"),
    (109_150_033, "a replica opened during the inspection"),
    (2, "a disk that was swapped registered as merely killed"),
    (5, "the same as 2"),
    (
        120,
        "a failover step began while the slow creation of the previous one still blocked a shard",
    ),
    (222, "the checker let no node end for a failed snapshot"),
    (
        576_881_089,
        "the checker waited for a copy whose disk is gone",
    ),
];

/// The same of `--tiered`.
pub const ONCE_FAILED_WITH_TIERING: &[(u64, &str)] = &[
    (
        10,
        "the check took a damaged remote object for damage on a disk",
    ),
    (
        107_050_649,
        "a clock that was set back delayed the roll of an idle segment",
    ),
    (
        1_614_497_376,
        "the checker's consumer started over at each slow download",
    ),
    (
        1_614_497_504,
        "a reassignment removed the longest log after all replicas had lost power",
    ),
    (
        2_649_075_398,
        "a scan waited for the download budget once for each small segment",
    ),
    (2_649_075_452, "the same as 2649075398"),
    (
        3_360_951_883,
        "retention deleted segments above the checkpointed log start offset",
    ),
    (
        418_220_034,
        "the checker took the log start offset of a consumer's first broker for the leader's",
    ),
];

/// The same of `--disks`.
pub const ONCE_FAILED_WITH_DISKS: &[(u64, &str)] = &[
    (
        44,
        "the scenario swapped the mount of a disk that replace-dir had just marked",
    ),
    (1023, "a refused start named no offline directory"),
    (1032, "a new replica was renamed as a surplus copy"),
    (9020, "a leader waited for a replica that had lost its log"),
    (
        1_384_477_579,
        "swapped mounts hid the home that had left the config",
    ),
    (
        107_050_630,
        "a shard started a task for each other shard without yielding",
    ),
    (
        108_050_273,
        "the checker blamed a disk for a replica that a reassignment had removed",
    ),
    (
        108_050_145,
        "the checker expected service of a replica that left the disturbed disk as the probe ended",
    ),
    (
        113_060_005,
        "the checker allowed too little time for three replicas that shared their leader's throttle",
    ),
];

/// Like `ONCE_FAILED`, for `--copies`.
pub const ONCE_FAILED_WITH_REPLICATION: &[(u64, &str)] = &[
    (56, "the checker judged by an old image"),
    (65, "an unverified leader's earliest offset was too high"),
    (
        79,
        "the checker held a copy that had just rejoined to acks=1",
    ),
    (209, "the scenario harmed the only copy in sync"),
    (525, "the same as 209"),
    (1135, "a coordinator that had withdrawn told old offsets"),
    (
        1300,
        "a stalling follower had a deadline; a new replica took the synced end of a removed one",
    ),
    (1394, "the same as 1135"),
    (1504, "the same as 1135"),
    (3992, "the same as 1300"),
    (
        7033,
        "a late acknowledgement of an old connection set a follower back",
    ),
    (16552, "a broker was fenced for the end of its life before"),
    (17043, "a copy that was opened late was never scrubbed"),
    (
        17591,
        "the world left a write waiting for a process that had ended",
    ),
    (
        18024,
        "a follower that had registered twice subscribed in its first life",
    ),
    (
        2_842_220_688,
        "the last of all disks to recover from a hang had its broker fenced",
    ),
    (
        3_360_951_889,
        "an extra copy stayed because its replica opened after the startup",
    ),
    (
        771_200_416,
        "an interrupted creation left an empty directory on another disk",
    ),
    (
        5,
        "a fenced coordinator returned a deleted topic's offset for its successor",
    ),
    (
        119_090_009,
        "no operator accepted the loss that the last in-sync replica had noticed",
    ),
    (
        127_000_026,
        "the scenario expected a topic to grow onto brokers in a crash loop",
    ),
];

/// Like `ONCE_FAILED`, for `--transactions`.
pub const ONCE_FAILED_WITH_TRANSACTIONS: &[(u64, &str)] = &[
    (
        265_256_536,
        "the scenario did not wait until scrubbing found a damaged marker",
    ),
    (
        265_256_199,
        "a replica that joined the ISR and led in one image kept its loss mark",
    ),
    (
        8_701_024,
        "a new replica was compared with the synced end of the one that it replaced",
    ),
    (
        41_227_002,
        "a replaced coordinator returned a fatal error without a leader check",
    ),
    (
        83_001_582,
        "a damaged batch in the log's last page was served from memory",
    ),
    (
        83_002_654,
        "the disk check used the positions of a removed replica",
    ),
    (
        83_007_752,
        "the disk check missed a segment that was only in the journal",
    ),
    (83_006_571, "scrubbing missed damage in the log's last page"),
    (
        83_013_581,
        "a segment was synced again after the sealer's sync had failed",
    ),
    (
        83_026_956,
        "a full scan moved an epoch's start to the end of a compaction gap",
    ),
    (
        83_021_039,
        "the disk check waited neither for cached catch-up nor for a repair",
    ),
    (
        241_413_191,
        "a clock that was set back rewound a later commit",
    ),
    (
        83_016_139,
        "the health check did not wait for a target whose disk had been full",
    ),
];

/// Like `ONCE_FAILED`, for `--transactions --single-broker`.
pub const ONCE_FAILED_WITH_SINGLE_BROKER_TRANSACTIONS: &[(u64, &str)] = &[
    (
        84_000_541,
        "recovery truncated a compacted log whose active segment had no file",
    ),
    (
        122_910_147,
        "the checker expected a lone broker to lose its lease when its links are cut",
    ),
];

/// Like `ONCE_FAILED`, for `--defaults`.
pub const ONCE_FAILED_WITH_DEFAULTS: &[(u64, &str)] = &[(
    106_270_303,
    "share locks did not outlast two moves in quick succession",
)];

/// The violations which mean that acknowledged records are lost or unreadable.
const LOSS: &[&str] = &["lost: value", "answers nothing but 56", "content changed"];
/// Recovery has kept the records after the lost ones.
const GAP: &[&str] = &["lost: value", " is due", " records from "];
const WRONG_PRODUCER: &[&str] = &["is remembered up to", "content changed", "sequence"];
const LACK: &[&str] = &[
    "an electable copy lacks a record",
    "a confirmed record is lost or changed",
];
const STALE_LEADER: &[&str] = &[
    "an electable copy lacks a record",
    "a confirmed record is lost or changed",
    "the latest offset is stale",
    "the committed offset goes back",
];
const ELIGIBLE_AFTER_LOSS: &[&str] = &[
    "may have lost records is eligible",
    "a confirmed record is lost or changed",
];
const ABORTED_READ: &[&str] = &["an aborted record is read"];
const HANG: &[&str] = &["a transaction hangs", "every producer commits again"];
const SPLIT: &[&str] = &[
    "a transaction is visible in part",
    "an acknowledged commit is lost",
    "input offsets and output disagree",
    "a transaction hangs",
];
const EARLY_EVICTION: &[&str] = &[
    "evicted before their upload is committed",
    "lacks records that nobody has deleted",
    "of Kept is out of range",
];
const REFUSED_START: &[&str] = &["a start is refused"];

const DISAGREEMENT: &[&str] = &["images differ", "a confirmed change is lost"];

/// Returns the scenario in which the planted fault is detected.
pub fn kind_of(planted: Planted) -> Kind {
    match planted {
        Planted::VoteForgotten
        | Planted::UncreatedReplicaCountsAsLost
        | Planted::MetadataAfterDirectories
        | Planted::MetadataBeforeElection
        | Planted::CommitWithoutMajority
        | Planted::SnapshotSkipsEntry
        | Planted::DeltaAppliedTwice
        | Planted::TwoClustersFormed
        | Planted::ServedBeforeAcls
        | Planted::SnapshotWithoutSecurity
        | Planted::RecordBeforeLevel
        | Planted::LevelRisesWithoutMember
        | Planted::ServedBeforeMigration
        | Planted::BrokerEpochReused => Kind::Cluster,
        Planted::TruncateToHighWatermark
        | Planted::TruncationSkipped
        | Planted::AckBeforeFollowerWrite
        | Planted::FencedReplicaCounted
        | Planted::ElectedOutsideIsr
        | Planted::HighWatermarkUnderMinIsr
        | Planted::AckKeptOverEpoch
        | Planted::LeaseFromAnswer
        | Planted::LoneAckWithoutLease
        | Planted::LeaderCheckSkipped
        | Planted::FollowerBeyondHighWatermark
        | Planted::FollowerServesUncommitted
        | Planted::FollowerRejectsLaterOffset
        | Planted::HungDiskKeepsLeading
        | Planted::TimedOutGroupWriteDropped
        | Planted::DurableAcrossHole
        | Planted::RevokeSkipped
        | Planted::AckBufferNotVoided
        | Planted::MissingRingIgnored
        | Planted::CachingMarkIgnored
        | Planted::LaggingCleanerIgnored
        | Planted::OldReplicaDroppedEarly
        | Planted::CancellationLosesIsr
        | Planted::StaleReplicaReused
        | Planted::RemovedReplicaNotRevoked
        | Planted::RestartedReplicaTrusted
        | Planted::UncleanElectionByDefault
        | Planted::RestoredReplicaContinues
        | Planted::CreatedBeforeDeletionIsKnown
        | Planted::PowerLostStaysElectable => Kind::Copies,
        Planted::AbortedRecordRead
        | Planted::ReadBeyondLastStableOffset
        | Planted::MarkerNotRetried
        | Planted::EndTxnBeforePrepare
        | Planted::AbortedOffsetsApplied
        | Planted::VerificationIgnored
        | Planted::ClassicMarkerIgnored
        | Planted::MarkersNotResent
        | Planted::TransactionTimeoutIgnored => Kind::Transactions,
        Planted::TransactionUnsynced
        | Planted::CommitWithoutSync
        | Planted::LostBatchesCommitted => Kind::SingleBrokerTransactions,
        Planted::EvictedBeforeCommit | Planted::SweepKeepsGarbage => Kind::Tiered,
        Planted::AssignedBeforeRevoked | Planted::RevokedPartitionNotAssigned => Kind::Groups,
        Planted::PromotionWithoutSync | Planted::CopiedProducersKept => Kind::Mirror,
        Planted::MovedReplicaNotRevoked
        | Planted::MovedCopyUnsynced
        | Planted::StaleDiskTrusted
        | Planted::MissingDiskFormatted
        | Planted::MissingLogRecreated
        | Planted::OutdatedMarkerTrusted => Kind::Disks,
        Planted::AcceptanceNotStored
        | Planted::LockedRecordFinished
        | Planted::UnwrittenDeadLetterFinished
        | Planted::LockExpiresEarly => Kind::Shares,
        _ => Kind::Single,
    }
}

/// Returns a seed that detects the fault, and the expected messages. The violation must contain one of them.
pub fn find_of(planted: Planted) -> (u64, &'static [&'static str]) {
    match planted {
        Planted::AckBeforeWrite => (0, LOSS),
        Planted::OnlyReplicaUnsynced => (0, &["lost: value", "the committed offset"]),
        Planted::FailedWriteAcknowledged => (17, LOSS),
        Planted::CheckpointAhead => (1, LOSS),
        Planted::RecoveryWithoutSync => (24, LOSS),
        Planted::RenameWithoutSync => (1, REFUSED_START),
        Planted::TornTailTaken => (12, LOSS),
        Planted::ProducerSnapshotAhead => (4, WRONG_PRODUCER),
        Planted::MetadataOutOfOrder => (26, &["are applied in order"]),
        Planted::LongPollSleepsOn => (1, &["slept over a record"]),
        Planted::DirectoryTakenOver => (1, &["belongs to partition"]),
        Planted::FailedRollStays => (89, GAP),
        Planted::FullDiskIsBroken => (56, &["the disk had been full"]),
        Planted::TombstoneTooEarly => (1, &["the tombstone"]),
        Planted::LaggingCleanerIgnored => (0, &["a deleted key returns"]),
        Planted::MetadataBehindHole => (19, REFUSED_START),
        Planted::DirectoryNameUnsynced => (63, &[") is gone"]),
        Planted::CommitBeforeWrite => (3, &["the committed offset"]),
        Planted::TruncationKeepsProducers => (3, WRONG_PRODUCER),
        Planted::NameReusedEarly => (51, &["lost: value", "stop was not clean", "takes no value"]),
        Planted::UncreatedReplicaCountsAsLost => (1, &["an interrupted creation gets leaders"]),
        Planted::MetadataAfterDirectories => (6, &["names a replaced leader"]),
        Planted::MetadataBeforeElection => (12, &["without awaiting the election"]),
        Planted::VoteForgotten => (0, &["a vote is taken back"]),
        Planted::CommitWithoutMajority => (63, DISAGREEMENT),
        Planted::SnapshotSkipsEntry => (1, DISAGREEMENT),
        Planted::DeltaAppliedTwice => (0, DISAGREEMENT),
        Planted::TwoClustersFormed => (15, &["a second cluster"]),
        Planted::BrokerEpochReused => (0, &["taken for the old broker"]),
        Planted::ServedBeforeAcls => (0, &["before it has loaded its ACLs"]),
        Planted::SnapshotWithoutSecurity => (0, DISAGREEMENT),
        Planted::RecordBeforeLevel => (6, &["written before its level: a record"]),
        Planted::LevelRisesWithoutMember => (1, &["the level rose too early"]),
        Planted::ServedBeforeMigration => {
            (9, &["before the migration", "beside the early release"])
        }
        Planted::TruncateToHighWatermark => (2, LACK),
        Planted::TruncationSkipped => (0, LACK),
        Planted::AckBeforeFollowerWrite => (0, LACK),
        Planted::FencedReplicaCounted => (0, &["a fenced broker is in sync"]),
        Planted::ElectedOutsideIsr => (7, &["from outside ISR and ELR"]),
        Planted::HighWatermarkUnderMinIsr => (0, LACK),
        Planted::AckKeptOverEpoch => (24, LACK),
        Planted::LeaseFromAnswer => (1, &["although it is fenced"]),
        Planted::LoneAckWithoutLease => (71, LACK),
        Planted::LeaderCheckSkipped => (39, STALE_LEADER),
        Planted::FollowerBeyondHighWatermark => (0, LACK),
        Planted::FollowerServesUncommitted => (0, &["shown above the high watermark"]),
        Planted::FollowerRejectsLaterOffset => (0, &["is out of range"]),
        Planted::HungDiskKeepsLeading => (3, &["a broker whose disk hangs leaves"]),
        Planted::TimedOutGroupWriteDropped => (18, &["a settled offset has changed"]),
        Planted::CreatedBeforeDeletionIsKnown => {
            (0, &["of a recreated topic has become", "of a deleted one"])
        }
        Planted::AckBufferIgnored => (2, LOSS),
        Planted::AckBufferFreedEarly => (14, LOSS),
        Planted::AckBufferNotVoided => (0, &["valid journal entries overlap"]),
        Planted::JournalFreedEarly => (8, LOSS),
        Planted::DurableAcrossHole => (2, LACK),
        Planted::StaleLapReplayed => (40, LOSS),
        Planted::RevokeSkipped => (6, &["valid journal entries overlap"]),
        Planted::EvictedBeforeSegment => (1, &["a read finds damage"]),
        Planted::RecoveryPointByJournalSync => (0, LOSS),
        Planted::MissingRingIgnored => (41, ELIGIBLE_AFTER_LOSS),
        Planted::CachingMarkIgnored => (20, ELIGIBLE_AFTER_LOSS),
        Planted::OldReplicaDroppedEarly => (2, &["a reassignment removes"]),
        Planted::CancellationLosesIsr => (4, &["a reassignment removes"]),
        Planted::StaleReplicaReused => (1, &["files of a removed replica"]),
        Planted::RemovedReplicaNotRevoked => (11, &["valid journal entries overlap"]),
        Planted::PowerLostStaysElectable => (0, &["may have lost records is eligible"]),
        Planted::RestartedReplicaTrusted => (1, STALE_LEADER),
        Planted::UncleanElectionByDefault => (1, &["an unclean election that no config allows"]),
        Planted::AbortedRecordRead => (0, ABORTED_READ),
        Planted::ReadBeyondLastStableOffset => (1, ABORTED_READ),
        Planted::MarkerNotRetried => (0, &["a transaction is visible in part"]),
        Planted::EndTxnBeforePrepare => (96, &["an acknowledged commit is lost"]),
        Planted::AbortedOffsetsApplied => (0, &["input offsets and output disagree"]),
        Planted::VerificationIgnored => (7, HANG),
        Planted::ClassicMarkerIgnored => (1, HANG),
        Planted::TransactionUnsynced => (32, SPLIT),
        Planted::CommitWithoutSync => (26, SPLIT),
        Planted::LostBatchesCommitted => (430, SPLIT),
        Planted::PromotionWithoutSync => (49, &[crate::mirror::COPY_LOST]),
        Planted::CopiedProducersKept => (0, &[crate::mirror::RECORD_DROPPED]),
        Planted::MarkersNotResent => (0, HANG),
        Planted::TransactionTimeoutIgnored => (3, HANG),
        Planted::EvictedBeforeCommit => (0, EARLY_EVICTION),
        Planted::SweepKeepsGarbage => (0, &["an unreferenced object stays"]),
        Planted::AssignedBeforeRevoked => (0, &["a partition has two owners"]),
        Planted::RevokedPartitionNotAssigned => (0, &["every group converges"]),
        Planted::RestoredReplicaContinues => (0, &["a deleted key returns"]),
        Planted::MovedReplicaNotRevoked => (0, &["a moved replica has journal entries"]),
        Planted::MovedCopyUnsynced => (0, LOSS),
        Planted::StaleDiskTrusted => (4, ELIGIBLE_AFTER_LOSS),
        Planted::MissingDiskFormatted => (3, &["a missing disk"]),
        Planted::MissingLogRecreated => (
            2,
            &["an empty replica replaces a missing log", "a missing disk"],
        ),
        // The replicas on the formatted mount points report that they have lost everything.
        Planted::OutdatedMarkerTrusted => (
            0,
            &[
                "a missing disk",
                "fewer copies than min.insync.replicas are waited for",
            ],
        ),
        Planted::AcceptanceNotStored => (8, &["an accepted record is delivered again"]),
        Planted::LockedRecordFinished => (
            0,
            &[
                "a record is never delivered",
                "an acknowledged commit is lost",
                "visible in part",
            ],
        ),
        Planted::UnwrittenDeadLetterFinished => (0, &["a dead letter is lost"]),
        Planted::LockExpiresEarly => (0, &["two members hold one lock"]),
    }
}
