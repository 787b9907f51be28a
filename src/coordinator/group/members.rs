//! The members of one classic group: the leader, static members and common protocols.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::answer::GroupError;
use super::id::{InstanceId, MemberId};
use super::member::{Member, Protocols};

/// The members of one classic group. Also tracks the leader, the static members, the pending joins and the supported protocols.
///
/// The invariants: one of the members is the leader, each instance id belongs to one member, and the cached counts match the members.
#[derive(Debug)]
pub struct Members<T> {
    by_id: BTreeMap<MemberId, Member<T>>,
    statics: BTreeMap<InstanceId, MemberId>,
    leader: Option<MemberId>,
    joining_count: usize,
    /// The number of members that support each protocol.
    protocol_counts: BTreeMap<Arc<str>, usize>,
    bytes: usize,
}

impl<T> Default for Members<T> {
    fn default() -> Self {
        Self {
            by_id: BTreeMap::new(),
            statics: BTreeMap::new(),
            leader: None,
            joining_count: 0,
            protocol_counts: BTreeMap::new(),
            bytes: 0,
        }
    }
}

impl<T> Members<T> {
    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn contains(&self, id: &MemberId) -> bool {
        self.by_id.contains_key(id)
    }

    pub fn get(&self, id: &MemberId) -> Option<&Member<T>> {
        self.by_id.get(id)
    }

    pub fn iter(&self) -> impl Iterator<Item = &Member<T>> {
        self.by_id.values()
    }

    pub fn ids(&self) -> Vec<MemberId> {
        self.by_id.keys().cloned().collect()
    }

    pub fn leader(&self) -> Option<&MemberId> {
        self.leader.as_ref()
    }

    pub fn is_leader(&self, id: &MemberId) -> bool {
        self.leader.as_ref() == Some(id)
    }

    /// The member that currently holds the instance id.
    pub fn with_instance(&self, instance: &InstanceId) -> Option<&MemberId> {
        self.statics.get(instance)
    }

    pub fn joining_count(&self) -> usize {
        self.joining_count
    }

    pub fn all_are_joining(&self) -> bool {
        self.joining_count == self.by_id.len()
    }

    /// Checks that `id` is a current member, and that no other member has taken over `instance`.
    pub fn check(&self, id: &MemberId, instance: Option<&InstanceId>) -> Result<(), GroupError> {
        if let Some(instance) = instance {
            match self.statics.get(instance) {
                None => return Err(GroupError::UnknownMember),
                Some(current) if current != id => return Err(GroupError::FencedInstance),
                Some(_) => {}
            }
        }
        match self.contains(id) {
            true => Ok(()),
            false => Err(GroupError::UnknownMember),
        }
    }

    /// Adds a member. The first member becomes the group leader.
    pub fn insert(&mut self, member: Member<T>) {
        debug_assert!(!self.contains(&member.id));
        if self.leader.is_none() {
            self.leader = Some(member.id.clone());
        }
        if let Some(instance) = &member.instance {
            self.statics.insert(instance.clone(), member.id.clone());
        }
        self.count_in(&member);
        self.by_id.insert(member.id.clone(), member);
    }

    /// Removes a member. If it was the group leader, another member becomes leader until the next rebalance elects one of the members that rejoin.
    pub fn remove(&mut self, id: &MemberId) -> Option<Member<T>> {
        let member = self.by_id.remove(id)?;
        self.count_out(&member);
        if let Some(instance) = &member.instance {
            self.statics.remove(instance);
        }
        if self.is_leader(id) {
            self.leader = self.by_id.keys().next().cloned();
        }
        Some(member)
    }

    /// Applies `change` to a member, and updates the cached counts of pending joins, protocols and bytes.
    pub fn update<R>(
        &mut self,
        id: &MemberId,
        change: impl FnOnce(&mut Member<T>) -> R,
    ) -> Option<R> {
        let mut member = self.by_id.remove(id)?;
        self.count_out(&member);
        let result = change(&mut member);
        debug_assert_eq!(member.id, *id);
        self.count_in(&member);
        self.by_id.insert(member.id.clone(), member);
        Some(result)
    }

    /// Returns a member for changing only its `session` timer. This is cheaper than `update`, because it does not update the cached counts.
    pub fn session_mut(&mut self, id: &MemberId) -> Option<&mut Member<T>> {
        self.by_id.get_mut(id)
    }

    /// Gives a static member a new member id. If the member is the leader, it stays the leader.
    pub fn rename(&mut self, old: &MemberId, new: MemberId) {
        let Some(mut member) = self.by_id.remove(old) else {
            return;
        };
        if let Some(instance) = &member.instance {
            self.statics.insert(instance.clone(), new.clone());
        }
        if self.is_leader(old) {
            self.leader = Some(new.clone());
        }
        self.bytes -= member.bytes();
        member.id = new.clone();
        self.bytes += member.bytes();
        self.by_id.insert(new, member);
    }

    pub fn set_leader(&mut self, id: &MemberId) {
        debug_assert!(self.contains(id));
        self.leader = Some(id.clone());
    }

    /// Keeps the leader if it has rejoined, and otherwise elects the first member that has. Returns false if no member has rejoined.
    pub fn elect_joined_leader(&mut self) -> bool {
        let leader = self.leader.as_ref().and_then(|leader| self.get(leader));
        if leader.is_some_and(|leader| leader.joining.is_some()) {
            return true;
        }
        let joined = self.iter().find(|member| member.joining.is_some());
        let joined = joined.map(|member| member.id.clone());
        let found = joined.is_some();
        self.leader = joined.or(self.leader.take());
        found
    }

    /// The largest rebalance timeout of any member.
    pub fn rebalance_timeout_ms(&self) -> i32 {
        let timeouts = self.iter().map(|member| member.rebalance_timeout_ms);
        timeouts.max().unwrap_or(0)
    }

    /// Whether at least one of the protocols in `names` is supported by all members.
    pub fn all_have_any<'a>(&self, mut names: impl Iterator<Item = &'a str>) -> bool {
        names.any(|name| self.protocol_counts.get(name) == Some(&self.by_id.len()))
    }

    /// Chooses the group's protocol (assignor). Each member votes for its most preferred protocol that all members support. The leader's order
    /// of preference breaks a tie.
    pub fn choose_protocol(&self) -> Option<Arc<str>> {
        let all = self.by_id.len();
        let by_all = |name: &&Arc<str>| self.protocol_counts.get(*name) == Some(&all);
        let mut votes: BTreeMap<&Arc<str>, usize> = BTreeMap::new();
        for member in self.iter() {
            if let Some(vote) = member.protocols.names().find(by_all) {
                *votes.entry(vote).or_default() += 1;
            }
        }
        let most = votes.values().max()?;
        let leader = self.get(self.leader()?)?;
        let mut preferences = leader.protocols.names();
        let chosen = preferences.find(|name| votes.get(*name) == Some(most));
        chosen.cloned()
    }

    pub fn assert_invariants(&self) {
        assert!(
            self.leader()
                .map_or(self.is_empty(), |leader| self.contains(leader)),
            "one of the members leads"
        );
        let (mut counted, mut static_count) = (Self::default(), 0);
        for member in self.iter() {
            counted.count_in(member);
            if let Some(instance) = &member.instance {
                static_count += 1;
                assert_eq!(
                    self.with_instance(instance),
                    Some(&member.id),
                    "an instance id belongs to one member"
                );
            }
        }
        assert!(
            self.statics.len() == static_count
                && self.joining_count == counted.joining_count
                && self.protocol_counts == counted.protocol_counts
                && self.bytes == counted.bytes,
            "the counts are those of the members"
        );
    }

    fn count_in(&mut self, member: &Member<T>) {
        self.bytes += member.bytes();
        self.joining_count += usize::from(member.joining.is_some());
        for name in distinct(&member.protocols) {
            *self.protocol_counts.entry(name).or_default() += 1;
        }
    }

    fn count_out(&mut self, member: &Member<T>) {
        self.bytes -= member.bytes();
        self.joining_count -= usize::from(member.joining.is_some());
        for name in distinct(&member.protocols) {
            let count = self
                .protocol_counts
                .get_mut(&name)
                .expect("the member was counted");
            *count -= 1;
            if *count == 0 {
                self.protocol_counts.remove(&name);
            }
        }
    }
}

/// Removes duplicate names, because a client may list a protocol twice.
fn distinct(protocols: &Protocols) -> std::collections::BTreeSet<Arc<str>> {
    protocols.names().cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "members leads")]
    fn the_leader_is_a_member() {
        let members = Members::<()> {
            leader: Some(MemberId::new("gone")),
            ..Members::default()
        };
        members.assert_invariants();
    }

    #[test]
    #[should_panic(expected = "the counts")]
    fn an_instance_id_leaves_with_its_member() {
        let mut members = Members::<()>::default();
        members
            .statics
            .insert(InstanceId::new("i"), MemberId::new("gone"));
        members.assert_invariants();
    }
}
