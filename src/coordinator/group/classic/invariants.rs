//! Checks the invariants that [`Membership`] lists.

use super::{GroupState, Membership};

impl<T> Membership<T> {
    pub fn assert_invariants(&self, is_suspended: bool) {
        let (group, state, members) = (&self.group, self.state, &self.members);
        members.assert_invariants();
        let fits_members = match state {
            GroupState::Empty => members.is_empty(),
            GroupState::PreparingRebalance => true,
            GroupState::CompletingRebalance | GroupState::Stable => !members.is_empty(),
            GroupState::Dead | GroupState::Assigning | GroupState::Reconciling => false,
        };
        assert!(
            fits_members,
            "the state fits the members: {group:?} is {state:?}"
        );
        if state == GroupState::PreparingRebalance {
            assert!(
                self.alarm.is_set() || is_suspended,
                "a rebalance has a deadline: {group:?}"
            );
        } else {
            assert!(
                self.initial.is_none(),
                "the initial delay ends with the join phase: {group:?}"
            );
        }
        if state == GroupState::CompletingRebalance {
            assert!(
                members.joining_count() == 0,
                "a new generation answers every JoinGroup: {group:?}"
            );
        } else {
            assert!(
                !self.is_storing && members.iter().all(|member| member.syncing.is_none()),
                "only the sync phase waits for an assignment: {group:?} is {state:?}"
            );
        }
        assert!(
            self.unsynced.iter().all(|id| members.contains(id)),
            "only members are expected to sync: {group:?}"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group::{GroupId, MemberId};

    #[test]
    #[should_panic(expected = "fits the members")]
    fn a_stable_group_has_members() {
        let mut group = Membership::<()>::new(GroupId::new("g"));
        group.state = GroupState::Stable;
        group.assert_invariants(false);
    }

    #[test]
    #[should_panic(expected = "has a deadline")]
    fn a_rebalance_does_not_wait_forever() {
        let mut group = Membership::<()>::new(GroupId::new("g"));
        group.state = GroupState::PreparingRebalance;
        group.assert_invariants(false);
    }

    #[test]
    #[should_panic(expected = "the sync phase")]
    fn an_empty_group_stores_no_assignment() {
        let mut group = Membership::<()>::new(GroupId::new("g"));
        group.is_storing = true;
        group.assert_invariants(false);
    }

    #[test]
    #[should_panic(expected = "expected to sync")]
    fn a_removed_member_is_not_awaited() {
        let mut group = Membership::<()>::new(GroupId::new("g"));
        group.unsynced.insert(MemberId::new("gone"));
        group.assert_invariants(false);
    }
}
