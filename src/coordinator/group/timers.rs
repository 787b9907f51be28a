//! The deadlines of a coordinator's groups and members.

use std::collections::BTreeSet;

use super::id::{GroupId, MemberId};
use corelog_io::clock::Monotonic;

/// Identifies a timer.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TimerKey {
    /// The session timeout of a classic member, or of a client that was assigned a member id and has not joined with it yet.
    Session(GroupId, MemberId),
    /// The deadline by which a classic group's members must send JoinGroup or SyncGroup, depending on the group's state.
    Rebalance(GroupId),
    /// The time to retry a group metadata write that the log refused.
    Rewrite(GroupId),
    /// The session timeout of a consumer group member (KIP-848).
    ConsumerSession(GroupId, MemberId),
    /// The rebalance timeout of a consumer group member: the deadline to revoke partitions, or for a classic member to send JoinGroup or SyncGroup.
    ConsumerRebalance(GroupId, MemberId),
    /// The session timeout of a share group member.
    ShareSession(GroupId, MemberId),
}

/// One deadline of a group or member. It has at most one entry in `Timers`.
#[derive(Clone, Copy, Debug, Default)]
pub struct Alarm {
    due: Option<Monotonic>,
    /// The time under which this deadline is queued in `Timers`. It is earlier than `due` if the deadline was postponed, and never later.
    placed: Option<Monotonic>,
}

impl Alarm {
    pub fn is_set(&self) -> bool {
        self.due.is_some()
    }
}

/// The deadlines of all groups. Postponing a deadline, as every heartbeat does, is cheap: the entry stays at its old time, and is moved
/// only when that time arrives.
#[derive(Debug, Default)]
pub struct Timers {
    places: BTreeSet<(Monotonic, TimerKey)>,
}

impl Timers {
    pub fn set(&mut self, alarm: &mut Alarm, due: Monotonic, key: impl FnOnce() -> TimerKey) {
        alarm.due = Some(due);
        match alarm.placed {
            Some(placed) if placed <= due => {}
            placed => {
                let key = key();
                if let Some(placed) = placed {
                    self.places.remove(&(placed, key.clone()));
                }
                self.places.insert((due, key));
                alarm.placed = Some(due);
            }
        }
    }

    pub fn cancel(&mut self, alarm: &mut Alarm, key: impl FnOnce() -> TimerKey) {
        if let Some(placed) = alarm.placed {
            self.places.remove(&(placed, key()));
        }
        *alarm = Alarm::default();
    }

    /// Removes the earliest entry if its time has arrived. The caller must then pass the entry's alarm to `take_if_due`.
    pub fn pop(&mut self, now: Monotonic) -> Option<TimerKey> {
        let (placed, _) = self.places.first()?;
        if *placed > now {
            return None;
        }
        self.places.pop_first().map(|(_, key)| key)
    }

    /// Returns whether the alarm of a popped entry is really due. If the alarm was postponed, reinserts it at its new time.
    pub fn take_if_due(&mut self, alarm: &mut Alarm, now: Monotonic, key: TimerKey) -> bool {
        alarm.placed = None;
        match alarm.due {
            Some(due) if due > now => {
                self.set(alarm, due, || key);
                false
            }
            Some(_) => {
                alarm.due = None;
                true
            }
            None => false,
        }
    }

    pub fn next(&self) -> Option<Monotonic> {
        self.places.first().map(|(placed, _)| *placed)
    }

    #[cfg(test)]
    pub fn len(&self) -> usize {
        self.places.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    fn at(seconds: u64) -> Monotonic {
        Monotonic::ZERO + Duration::from_secs(seconds)
    }

    fn key() -> TimerKey {
        TimerKey::Rebalance(GroupId::new("g"))
    }

    #[test]
    fn a_postponed_deadline_fires_only_at_its_new_time() {
        let (mut timers, mut alarm) = (Timers::default(), Alarm::default());
        timers.set(&mut alarm, at(10), key);
        timers.set(&mut alarm, at(30), key);
        assert_eq!((timers.len(), timers.next()), (1, Some(at(10))));
        assert_eq!(timers.pop(at(9)), None);
        assert_eq!(timers.pop(at(10)), Some(key()));
        assert!(!timers.take_if_due(&mut alarm, at(10), key()));
        assert_eq!(timers.next(), Some(at(30)));
        assert_eq!(timers.pop(at(31)), Some(key()));
        assert!(timers.take_if_due(&mut alarm, at(31), key()));
        assert_eq!(timers.next(), None);
    }

    #[test]
    fn a_deadline_that_is_brought_forward_has_one_entry() {
        let (mut timers, mut alarm) = (Timers::default(), Alarm::default());
        timers.set(&mut alarm, at(30), key);
        timers.set(&mut alarm, at(10), key);
        assert_eq!((timers.len(), timers.next()), (1, Some(at(10))));
        timers.cancel(&mut alarm, key);
        assert_eq!((timers.len(), timers.pop(at(99))), (0, None));
    }
}
