//! Reconciliation: moves one member towards its target assignment. A member gets a partition only when no other member holds it.

use std::sync::Arc;

use super::ConsumerGroup;
use super::entry::{Current, Entry, Holding, Progress};
use super::roster::Roster;
use crate::group::call_context::CallContext;
use crate::group::consumer_messages::Partitions;
use crate::group::id::{MemberEpoch, MemberId};
use corelog_base::model::TopicPartition;
use corelog_io::planted::Planted;

/// The state that a member reports in a request.
pub struct Report<'a> {
    /// The member epoch that the client currently has.
    pub epoch: MemberEpoch,
    /// The partitions that the client owns, sorted. `None` if the request omits them, in which case it acknowledges no revocation.
    pub owned: Option<&'a [TopicPartition]>,
    pub has_resubscribed: bool,
}

impl Report<'_> {
    fn may_own_any(&self, holding: &Holding) -> bool {
        let mut partitions = holding.partitions().iter();
        partitions.any(|partition| {
            self.owned
                .is_none_or(|owned| owned.binary_search(partition).is_ok())
        })
    }
}

impl<T> ConsumerGroup<T> {
    /// Moves the member as far towards its target assignment as is possible now. Returns the member's resulting state.
    pub(super) fn reconcile(
        &mut self,
        context: &CallContext<'_, T>,
        id: &MemberId,
        report: &Report<'_>,
    ) -> Current {
        let current = self.roster.current(id);
        let can_advance = match current.progress {
            Progress::Stable => current.epoch != self.roster.assignment_epoch(),
            Progress::Unrevoked => !report.may_own_any(&current.revoking),
            Progress::Unreleased => true,
        };
        if !can_advance && !report.has_resubscribed {
            return current;
        }
        let next = advance(
            &self.roster,
            &current,
            &self.wanted_target(context, id),
            report,
        );
        if next != current {
            self.set(Entry::Current(id.clone(), Some(next.clone())));
            self.sessions.end_wait(id);
        }
        next
    }

    /// The member's target assignment, without the topics that it has unsubscribed from since that assignment was computed.
    pub(super) fn wanted_target(&self, context: &CallContext<'_, T>, id: &MemberId) -> Partitions {
        let (Some(target), Some(profile)) = (self.roster.target(id), self.roster.profile(id))
        else {
            return Arc::default();
        };
        if !self.roster.is_target_behind() {
            return target.clone();
        }
        let topics = context.cluster().topics();
        let by_topic = target.chunk_by(|left, right| left.topic == right.topic);
        let wanted = by_topic.filter(|partitions| {
            let name = topics.name_of(partitions[0].topic);
            name.is_some_and(|name| self.roster.may_subscribe(profile, &name))
        });
        wanted.flatten().copied().collect()
    }
}

fn advance(
    roster: &Roster,
    current: &Current,
    target: &[TopicPartition],
    report: &Report<'_>,
) -> Current {
    let (kept, mut revoking): (Vec<_>, Vec<_>) = current
        .assigned
        .iter()
        .partition(|(partition, _)| target.binary_search(partition).is_ok());
    if report.may_own_any(&current.revoking) {
        revoking.extend(current.revoking.iter());
    }
    let revoking = Holding::from_iter(revoking);
    if report.may_own_any(&revoking) {
        return Current {
            epoch: current.epoch,
            previous_epoch: current.previous_epoch,
            progress: Progress::Unrevoked,
            assigned: Holding::from_iter(kept),
            revoking,
        };
    }
    let epoch = roster.assignment_epoch();
    let obtainable = target.iter().filter_map(|partition| {
        let since = current.assigned.since(partition);
        let since = since.or_else(|| {
            let is_free = !roster.is_held_by_other(partition, current)
                || Planted::AssignedBeforeRevoked.is_here();
            let is_withheld = Planted::RevokedPartitionNotAssigned.is_here()
                && current.progress == Progress::Unreleased;
            (is_free && !is_withheld).then_some(epoch)
        });
        Some((*partition, since?))
    });
    let assigned: Holding = obtainable.collect();
    Current {
        epoch,
        previous_epoch: if epoch == current.epoch {
            current.previous_epoch
        } else {
            report.epoch
        },
        progress: if assigned.partitions().len() == target.len() {
            Progress::Stable
        } else {
            Progress::Unreleased
        },
        assigned,
        revoking: Holding::default(),
    }
}
