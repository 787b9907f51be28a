//! Group writes that are in flight, and what happens when each completes.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::answer::{GroupAnswer, GroupError};
use super::group_offsets::StoredOffset;
use super::id::{Generation, GroupId, MemberId};
use super::member::Protocols;
use super::share::ShareChange;
use super::write::GroupWriteId;
use corelog_base::model::{PartitionIndex, ProducerId, TopicName};

/// The change to apply when a write is committed, and the request that waits for the write.
#[derive(Debug)]
pub enum Awaited<T> {
    Commit {
        offsets: Vec<CommittingOffset>,
        /// The producer whose transaction the offsets belong to.
        producer: Option<ProducerId>,
        /// The waiting request and its per-partition results, which assume that this write succeeds. `None` once the write has timed out.
        answer: Option<(T, Vec<Result<(), GroupError>>)>,
    },
    /// The leader's assignment for a generation. Once it is committed, each member gets its SyncGroup response.
    Assignment {
        generation: Generation,
        assignments: BTreeMap<MemberId, Bytes>,
    },
    Takeover(Takeover),
    /// Group metadata that is already in memory, such as that of a group that became empty. No client waits.
    Metadata,
    OffsetDeletion {
        offsets: Vec<(TopicName, PartitionIndex)>,
        /// `None` if no client waits, for example because the offsets have expired.
        answer: Option<(T, Vec<Result<(), GroupError>>)>,
    },
    GroupDeletion {
        token: Option<T>,
    },
    /// The oldest changes in a consumer group's `ChangeQueue`. That queue also holds the waiting responses.
    ConsumerChanges,
    /// The group is converted to another protocol. The waiting requests are parked in the group's `Conversion`.
    Conversion,
    Share {
        change: Box<ShareChange>,
        token: Option<T>,
    },
}

impl<T> Awaited<T> {
    /// Whether the write has a classic group record.
    pub fn has_group_record(&self) -> bool {
        match self {
            Self::Assignment { .. } | Self::Takeover(_) | Self::Metadata => true,
            Self::Commit { .. }
            | Self::OffsetDeletion { .. }
            | Self::GroupDeletion { .. }
            | Self::ConsumerChanges
            | Self::Share { .. }
            | Self::Conversion => false,
        }
    }

    /// Returns the NOT_COORDINATOR response for the request that waits for this write, if any.
    pub fn stopped(self) -> Option<(T, GroupAnswer)> {
        let error = GroupError::NotCoordinator;
        match self {
            Self::Commit { answer, .. } => answer.map(|(token, results)| {
                (token, GroupAnswer::Commit(vec![Err(error); results.len()]))
            }),
            Self::OffsetDeletion { answer, .. } => {
                answer.map(|(token, _)| (token, GroupAnswer::DeleteOffsets(Err(error))))
            }
            Self::GroupDeletion { token } => {
                token.map(|token| (token, GroupAnswer::DeleteGroup(Err(error))))
            }
            Self::Share { token, .. } => token.map(|token| (token, GroupAnswer::Share(Err(error)))),
            Self::Assignment { .. }
            | Self::Takeover(_)
            | Self::Metadata
            | Self::ConsumerChanges
            | Self::Conversion => None,
        }
    }
}

/// One offset of a commit. `index` is its position in the request.
#[derive(Debug)]
pub struct CommittingOffset {
    pub index: usize,
    pub topic: TopicName,
    pub partition: PartitionIndex,
    pub stored: StoredOffset,
}

/// A static member that has rejoined under a new member id, without a rebalance. The `old_` fields allow a rollback if the write is
/// refused. The pending JoinGroup stays with the member, because a rebalance may start and answer it first.
#[derive(Debug)]
pub struct Takeover {
    pub generation: Generation,
    pub member: MemberId,
    pub can_skip_assignment: bool,
    pub old_leader: Option<MemberId>,
    pub old_member: MemberId,
    pub old_protocols: Protocols,
    pub old_session_timeout_ms: i32,
    pub old_rebalance_timeout_ms: i32,
}

/// The writes in flight, each for one group. Their number is bounded by the requests in flight (at most one write each), by the number
/// of groups, and by the shard's limit on timed-out writes.
#[derive(Debug)]
pub struct PendingWrites<T> {
    next: u64,
    waiting: BTreeMap<GroupWriteId, (GroupId, Awaited<T>)>,
}

impl<T> Default for PendingWrites<T> {
    fn default() -> Self {
        Self {
            next: 0,
            waiting: BTreeMap::new(),
        }
    }
}

impl<T> PendingWrites<T> {
    pub fn begin(&mut self, group: GroupId, awaited: Awaited<T>) -> GroupWriteId {
        let id = GroupWriteId(self.next);
        self.next += 1;
        self.waiting.insert(id, (group, awaited));
        id
    }

    pub fn end(&mut self, id: GroupWriteId) -> Option<(GroupId, Awaited<T>)> {
        self.waiting.remove(&id)
    }

    pub fn count(&self) -> usize {
        self.waiting.len()
    }

    /// Puts back a write that has timed out and may still be committed.
    pub fn resume(&mut self, id: GroupWriteId, group: GroupId, awaited: Awaited<T>) {
        let before = self.waiting.insert(id, (group, awaited));
        assert!(before.is_none(), "write {id:?} is pending twice");
    }

    pub fn drain(&mut self) -> impl Iterator<Item = Awaited<T>> {
        std::mem::take(&mut self.waiting)
            .into_values()
            .map(|(_, awaited)| awaited)
    }
}
