//! The stored progress of a share group in one partition, and the requests with which the partition's leader loads that state from the group's
//! coordinator and stores it there. The rkyv layout of these types is part of the peer protocol.

use super::{LeaderEpoch, Offset, TopicPartition};

/// The most offsets that a share partition tracks from its start offset on. A `ShareSnapshot` of that many offsets fits into one peer message.
pub const SHARE_WINDOW_OFFSETS_MAX: usize = 12_000;

/// The stored state of a share partition. Acquisition locks are not stored: a locked record appears as available, and its delivery count leaves
/// out the delivery in progress.
#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct ShareSnapshot {
    /// The share-partition start offset. Every record below it is finished, and is never delivered again.
    pub start: Offset,
    /// The states of the offsets from `start` on. Later offsets were never delivered.
    pub runs: Vec<StateRun>,
    /// The leader epoch of the log that the offsets refer to, with which a new leader detects that the log was truncated since. `UNKNOWN` after
    /// an operator has reset the group's offsets.
    pub log_epoch: LeaderEpoch,
    pub totals: ShareTotals,
}

/// A run of consecutive offsets that have the same delivery state and delivery count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct StateRun {
    pub offset_count: u16,
    /// The two highest bits mark an archiving record. See `Self::archiving`.
    pub delivery_count: u8,
    /// Whether the group is done with the offsets: their records were accepted or given up, or do not exist. An archiving record is not finished.
    pub is_finished: bool,
}

/// Why a share group delivers a record no more, although no member has accepted it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GiveUpCause {
    Rejected,
    DeliveryLimit,
}

impl GiveUpCause {
    const ALL: [Self; 2] = [Self::Rejected, Self::DeliveryLimit];

    /// The bit in `StateRun::delivery_count`. A delivery count is far below both.
    pub const fn flag(self) -> u8 {
        match self {
            Self::Rejected => 0x80,
            Self::DeliveryLimit => 0x40,
        }
    }
}

impl StateRun {
    /// The cause and the delivery count, if the records were given up and wait for their dead letters.
    pub fn archiving(self) -> Option<(GiveUpCause, u8)> {
        let mut causes = GiveUpCause::ALL.into_iter();
        let cause = causes.find(|cause| self.delivery_count & cause.flag() != 0)?;
        Some((cause, self.delivery_count & !cause.flag()))
    }
}

/// A share partition's counters, since the group first read the partition or since the last reset of its offsets.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize,
)]
pub struct ShareTotals {
    pub redelivery_count: u64,
    /// Records that were rejected or have reached the delivery limit.
    pub given_up_count: u64,
}

impl ShareSnapshot {
    pub fn starting_at(start: Offset) -> Self {
        Self {
            start,
            runs: Vec::new(),
            log_epoch: LeaderEpoch::UNKNOWN,
            totals: ShareTotals::default(),
        }
    }

    pub fn is_valid(&self) -> bool {
        let offset_count: usize = self
            .runs
            .iter()
            .map(|run| usize::from(run.offset_count))
            .sum();
        (0..=i64::MAX / 2).contains(&self.start.0)
            && offset_count <= SHARE_WINDOW_OFFSETS_MAX
            && self.runs.iter().all(|run| run.offset_count > 0)
    }

    /// The start offset plus the finished offsets above it. The group's lag is the distance from here to the end of the log.
    pub fn progress(&self) -> Offset {
        let finished = self.runs.iter().filter(|run| run.is_finished);
        self.start
            .plus(finished.map(|run| i64::from(run.offset_count)).sum())
    }
}

/// A random number that identifies one load of a share partition's state by a leader, and acts as a fencing token. The coordinator accepts a
/// `Store` only with the id of the latest load. Resetting or deleting the group's offsets invalidates that id too.
#[derive(Clone, Copy, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct LoadId(pub u64);

#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct StateRequest {
    pub partition: TopicPartition,
    pub load: LoadId,
    pub action: StateAction,
}

#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub enum StateAction {
    /// Loads the state for the partition's leader in this leader epoch. The coordinator answers once it has replicated the new `LoadId`.
    Load(LeaderEpoch),
    /// Stores `snapshot`. `sequence` increases with each attempt, so that a delayed request cannot overwrite newer state. The coordinator answers
    /// once the snapshot is replicated.
    Store {
        sequence: u64,
        snapshot: ShareSnapshot,
    },
    /// Checks that the request's `LoadId` is still the latest, without storing anything.
    Verify,
}

#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub enum StateResponse {
    /// The answer to `Load`: the stored state, or `None` if the group has none for the partition.
    Loaded(Option<Box<ShareSnapshot>>),
    Done,
    /// The request is stale: a later leader epoch, load or store has superseded it, or the group's offsets were reset or deleted.
    Fenced,
    UnknownGroup,
    /// The request may or may not take effect, and can be repeated.
    Unavailable,
}
