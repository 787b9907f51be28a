//! The timers of a consumer group's members. They are not replicated, so a new coordinator restarts them.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::group::id::{GroupId, MemberId};
use crate::group::timers::{Alarm, TimerKey, Timers};
use corelog_io::clock::Monotonic;

/// A member is removed when either of its timers expires.
#[derive(Clone, Copy, Debug)]
pub enum Timeout {
    /// The session timeout, which restarts at each heartbeat.
    Session,
    /// The rebalance timeout. It runs while the member must revoke partitions, or while a classic member must send JoinGroup or SyncGroup.
    Rebalance,
}

#[derive(Debug)]
pub struct Sessions {
    group: GroupId,
    members: BTreeMap<MemberId, Session>,
}

#[derive(Debug, Default)]
struct Session {
    /// Indexed by `Timeout`.
    alarms: [Alarm; 2],
    waiting_since: Option<Monotonic>,
}

impl Timeout {
    fn key(self, group: &GroupId, member: &MemberId) -> TimerKey {
        match self {
            Self::Session => TimerKey::ConsumerSession(group.clone(), member.clone()),
            Self::Rebalance => TimerKey::ConsumerRebalance(group.clone(), member.clone()),
        }
    }
}

impl Sessions {
    pub fn new(group: GroupId) -> Self {
        Self {
            group,
            members: BTreeMap::new(),
        }
    }

    pub fn members(&self) -> impl Iterator<Item = &MemberId> {
        self.members.keys()
    }

    pub fn set(&mut self, timers: &mut Timers, id: &MemberId, timeout: Timeout, due: Monotonic) {
        let session = self.members.entry(id.clone()).or_default();
        let alarm = &mut session.alarms[timeout as usize];
        timers.set(alarm, due, || timeout.key(&self.group, id));
    }

    pub fn is_running(&self, id: &MemberId, timeout: Timeout) -> bool {
        let session = self.members.get(id);
        session.is_some_and(|session| session.alarms[timeout as usize].is_set())
    }

    pub fn cancel(&mut self, timers: &mut Timers, id: &MemberId, timeout: Timeout) {
        if let Some(session) = self.members.get_mut(id) {
            let alarm = &mut session.alarms[timeout as usize];
            timers.cancel(alarm, || timeout.key(&self.group, id));
        }
    }

    /// Whether the member's timer has really expired, and was not postponed. Must be called for each key that `Timers::pop` returns.
    pub fn has_expired(
        &mut self,
        timers: &mut Timers,
        id: &MemberId,
        timeout: Timeout,
        now: Monotonic,
    ) -> bool {
        self.members.get_mut(id).is_some_and(|session| {
            let alarm = &mut session.alarms[timeout as usize];
            timers.take_if_due(alarm, now, timeout.key(&self.group, id))
        })
    }

    /// How long the member has been waiting to finish reconciling. The first call starts the clock, and `end_wait` resets it.
    pub fn waited(&mut self, id: &MemberId, now: Monotonic) -> Duration {
        self.members.get_mut(id).map_or(Duration::ZERO, |session| {
            now.since(*session.waiting_since.get_or_insert(now))
        })
    }

    pub fn end_wait(&mut self, id: &MemberId) {
        if let Some(session) = self.members.get_mut(id) {
            session.waiting_since = None;
        }
    }

    pub fn end(&mut self, timers: &mut Timers, id: &MemberId) {
        self.cancel(timers, id, Timeout::Session);
        self.cancel(timers, id, Timeout::Rebalance);
        self.members.remove(id);
    }

    pub fn end_all(&mut self, timers: &mut Timers) {
        while let Some(id) = self.members.keys().next().cloned() {
            self.end(timers, &id);
        }
    }
}
