//! What a partition's log has lost, as its leader reports it to the coordinators. They store offsets and transactions that may refer to the
//! lost records. The rkyv layout of these types is part of the peer protocol.

use super::{ImageVersion, LeaderEpoch, Offset, ProducerId, TimestampMs};

/// The most lost tails that a replica remembers. Older ones are forgotten.
pub const LOST_TAILS_MAX: usize = 16;

/// The most `LostBatches` that a replica remembers. The oldest then become `unsynced_before`.
pub const LOST_BATCHES_MAX: usize = 512;

#[derive(
    Clone, Debug, Default, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize,
)]
pub struct Losses {
    /// When recovery last found damage.
    pub damaged_at: Option<TimestampMs>,
    pub tails: Vec<LostTail>,
    /// Transactions that began before this version of the metadata may have lost batches.
    pub unsynced_before: Option<ImageVersion>,
}

/// At the time `found_at`, recovery found that the log may have lost its newest records. Their offsets were then assigned again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct LostTail {
    pub found_at: TimestampMs,
    /// The newest leader epoch that the lost records may have had.
    pub epoch: LeaderEpoch,
    /// The offset of the first record of a later epoch.
    pub end: Offset,
}

/// A crash may have taken the newest batches of one producer, because their syncs were deferred.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    rkyv::Archive,
    rkyv::Serialize,
    rkyv::Deserialize,
)]
pub struct LostBatches {
    pub producer: ProducerId,
    /// The batches' transaction began before this version of the metadata.
    pub before: ImageVersion,
    /// The newest leader epoch that the batches can have.
    pub epoch: LeaderEpoch,
}

/// Everything that a follower must report if it becomes leader.
#[derive(
    Clone, Debug, Default, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize,
)]
pub struct ReplicaLosses {
    pub of_log: Losses,
    pub of_producers: Vec<LostBatches>,
}

impl From<Losses> for ReplicaLosses {
    fn from(of_log: Losses) -> Self {
        Self {
            of_log,
            of_producers: Vec::new(),
        }
    }
}

impl Losses {
    /// The offset at which a group must continue, if `offset` lies beyond the records that survived a loss after its commit.
    pub fn surviving_end(
        &self,
        offset: Offset,
        follows_commit: impl Fn(&LostTail) -> bool,
    ) -> Option<Offset> {
        let later = self.tails.iter().filter(|tail| follows_commit(tail));
        later.map(|tail| tail.end).min().filter(|end| *end < offset)
    }

    /// The newest leader epoch that has lost records, if a commit of `offset` with the leader epoch `claimed` can refer to them.
    pub fn lost_epoch(&self, offset: Offset, claimed: LeaderEpoch) -> Option<LeaderEpoch> {
        let newest = self.tails.iter().max_by_key(|tail| tail.epoch)?;
        (newest.end < offset && claimed <= newest.epoch).then_some(newest.epoch)
    }
}
