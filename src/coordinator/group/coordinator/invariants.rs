//! Checks the invariants of a [`Coordinator`], and of the group that a call has changed.

use super::{Coordinator, Group, GroupId};

/// Debug builds check a coordinator's byte, member and write counts only while it has at most this many groups.
const CHECKED_GROUPS_MAX: usize = 32;

/// Debug builds check a group's invariants only up to this memory use, which is about 30 members or 300 offsets.
const CHECKED_GROUP_BYTES_MAX: usize = 48 * 1024;

impl<T> Coordinator<T> {
    pub(super) fn assert_invariants(&self, changed: &GroupId) {
        self.assert_group_invariants(changed);
        if !cfg!(debug_assertions) || self.groups.len() > CHECKED_GROUPS_MAX {
            return;
        }
        let sum = |count: fn(&Group<T>) -> usize| self.groups.values().map(count).sum::<usize>();
        assert_eq!(
            (self.bytes, self.member_count),
            (sum(Group::bytes), sum(Group::member_count)),
            "the totals are those of the groups"
        );
        assert!(
            self.writes.count() <= sum(Group::write_count),
            "a group counts its pending writes"
        );
    }

    /// Checks the invariants of one group, in debug builds. They also hold while the log is being replayed.
    pub(super) fn assert_group_invariants(&self, id: &GroupId) {
        if cfg!(debug_assertions)
            && let Some(group) = self.groups.get(id)
            && group.bytes() <= CHECKED_GROUP_BYTES_MAX
        {
            group.assert_invariants(&self.open_transactions);
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::group::coordinator::*;
    use corelog_base::model::{LeaderEpoch, Offset, PartitionIndex};

    fn empty() -> (Coordinator<()>, GroupId) {
        (Coordinator::new(GroupRules::default()), GroupId::new("g"))
    }

    #[test]
    #[should_panic(expected = "the totals")]
    fn only_existing_members_are_counted() {
        let (mut coordinator, id) = empty();
        coordinator.member_count = 1;
        coordinator.assert_invariants(&id);
    }

    #[test]
    #[should_panic(expected = "pending writes")]
    fn a_write_does_not_outlive_its_group() {
        let (mut coordinator, id) = empty();
        coordinator.writes.begin(id.clone(), Awaited::Metadata);
        coordinator.assert_invariants(&id);
    }

    #[test]
    #[should_panic(expected = "is removed")]
    fn a_group_without_state_does_not_stay() {
        let (mut coordinator, id) = empty();
        coordinator
            .groups
            .insert(id.clone(), Group::new(id.clone()));
        coordinator.assert_invariants(&id);
    }

    #[test]
    #[should_panic(expected = "a marker finds")]
    fn a_pending_offset_belongs_to_an_open_transaction() {
        let (mut coordinator, id) = empty();
        let stored = StoredOffset {
            offset: Offset(1),
            leader_epoch: LeaderEpoch::FIRST,
            metadata: "".into(),
            commit_time: TimestampMs(0),
            expire_time: TimestampMs::NONE,
            topic_id: TopicId::ZERO,
            accepted_in: None,
        };
        let topic = TopicName::new("t").unwrap();
        coordinator.apply_to(id.clone(), |group| {
            group.restore_offset(&topic, PartitionIndex(0), Some(stored), Some(ProducerId(1)));
        });
        coordinator.assert_invariants(&id);
    }
}
