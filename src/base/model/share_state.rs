//! The stored progress of a share group in one partition, and the requests with which the partition's leader loads and stores it at the
//! group's coordinator. The rkyv layout of these types is part of the peer protocol.

use super::{LeaderEpoch, Offset, TopicPartition};

/// The most offsets that a share partition tracks above its start offset. Their snapshot fits into one peer message.
pub const SHARE_WINDOW_OFFSETS_MAX: usize = 12_000;

/// Locks are not stored: a locked record appears as available, without its current delivery.
#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct ShareSnapshot {
    /// Every record below it is finished.
    pub start: Offset,
    /// The states of the offsets from `start` on. Later offsets were never delivered.
    pub runs: Vec<StateRun>,
    /// The leader epoch of the log that the offsets refer to. Unknown after an operator's reset.
    pub log_epoch: LeaderEpoch,
    pub totals: ShareTotals,
}

/// Consecutive offsets in the same state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct StateRun {
    pub offset_count: u16,
    pub delivery_count: u8,
    /// Accepted, rejected, given up, or without a record to deliver.
    pub is_finished: bool,
}

/// Since the group first read the partition, or since its last reset.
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

/// A random number that names one load. Only the latest load of a share partition may store, and a reset or a deletion ends that right.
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
    /// From the leader in this epoch. Answered when the load's id is replicated.
    Load(LeaderEpoch),
    /// `sequence` increases with each attempt. Answered when the snapshot is replicated.
    Store {
        sequence: u64,
        snapshot: ShareSnapshot,
    },
    /// Asks whether the load is still the latest.
    Verify,
}

#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub enum StateResponse {
    /// `None` if the group has never read the partition.
    Loaded(Option<Box<ShareSnapshot>>),
    Done,
    /// A later leader epoch, load, reset or deletion has superseded the request.
    Fenced,
    UnknownGroup,
    /// The request may or may not take effect, and can be repeated.
    Unavailable,
}
