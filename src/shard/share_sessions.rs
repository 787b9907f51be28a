//! The share sessions of a broker: one for each member of a share group that reads from it. A session ends with the connection that has
//! opened it, but any connection may use it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::share_command::{FetchItem, Holder, HolderId};
use corelog_base::model::TopicPartition;
use corelog_coordinator::group::{GroupId, MemberId};

/// The limit on the partitions of all sessions together, at about 32 bytes each. A session that would exceed it is closed.
const PARTITIONS_MAX: usize = 250_000;

pub type SessionKey = (GroupId, MemberId);

/// A shared handle to the broker's share sessions. Clones refer to the same table.
#[derive(Clone, Default)]
pub struct ShareSessions(Arc<Mutex<Table>>);

#[derive(Default)]
struct Table {
    sessions: BTreeMap<SessionKey, Session>,
    partition_count: usize,
    /// The source of holder ids, addition numbers and connection numbers.
    last_number: u64,
}

struct Session {
    holder: Arc<Holder>,
    connection: u64,
    next_epoch: i32,
    /// Sorted by partition.
    items: Arc<[FetchItem]>,
    /// The first partition of the last fetch that got records.
    served: Option<TopicPartition>,
}

impl Session {
    /// A fetch starts after the partition that was last served first. So each partition with
    /// records gets its turn, whatever other requests and idle partitions the session has.
    fn first_index(&self) -> usize {
        let count = self.items.len();
        match self.served {
            Some(served) => self.items.partition_point(|item| item.partition <= served),
            // Spread new sessions by a Fibonacci hash, because some end after their first fetch.
            None => {
                let fraction = self.holder.id.0.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
                ((fraction * count as u64) >> 32) as usize
            }
        }
    }

    fn view(&self) -> SessionView {
        SessionView {
            holder: self.holder.clone(),
            items: self.items.clone(),
            first_index: self.first_index(),
        }
    }
}

/// The parts of a share session that a request needs: its lock holder and its partitions.
pub struct SessionView {
    pub holder: Arc<Holder>,
    pub items: Arc<[FetchItem]>,
    first_index: usize,
}

impl SessionView {
    /// The partitions in the order in which a fetch takes their records.
    pub fn items_in_turn(&self) -> Vec<FetchItem> {
        let (later, first) = self.items.split_at(self.first_index.min(self.items.len()));
        [first, later].concat()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SessionError {
    #[error("the member has no share session on this broker")]
    NotFound,
    #[error("the share session expects epoch {0}")]
    WrongEpoch(i32),
    #[error(
        "the broker has reached group.share.max.share.sessions, or its sessions have too many partitions"
    )]
    LimitReached,
}

/// Belongs to one client connection. Dropping it closes the sessions that the connection has opened.
pub struct SessionOwner {
    sessions: ShareSessions,
    connection: u64,
}

impl ShareSessions {
    pub fn count(&self) -> usize {
        self.lock().sessions.len()
    }

    pub fn new_owner(&self) -> SessionOwner {
        SessionOwner {
            sessions: self.clone(),
            connection: self.lock().next_number(),
        }
    }

    /// Continues a session with its next request: checks and advances the session epoch, adds `added`, and then removes `forgotten`.
    pub fn resume(
        &self,
        key: &SessionKey,
        epoch: i32,
        added: &[TopicPartition],
        forgotten: &[TopicPartition],
    ) -> Result<SessionView, SessionError> {
        let mut table = self.lock();
        let session = table.sessions.get_mut(key).ok_or(SessionError::NotFound)?;
        if epoch != session.next_epoch {
            return Err(SessionError::WrongEpoch(session.next_epoch));
        }
        session.next_epoch = epoch.checked_add(1).unwrap_or(1);
        table.update(key, added, forgotten)
    }

    pub fn close(&self, key: &SessionKey) -> Result<SessionView, SessionError> {
        let session = self.lock().remove(key).ok_or(SessionError::NotFound)?;
        Ok(session.view())
    }

    /// Ends the turn of `partition`, which was the first to deliver records in a fetch.
    pub fn on_served(&self, key: &SessionKey, partition: TopicPartition) {
        if let Some(session) = self.lock().sessions.get_mut(key) {
            session.served = Some(partition);
        }
    }

    fn lock(&self) -> MutexGuard<'_, Table> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl SessionOwner {
    /// Opens a session. It replaces any earlier session of the member, and takes over that session's record locks.
    pub fn open(
        &self,
        key: &SessionKey,
        partitions: &[TopicPartition],
        count_max: usize,
    ) -> Result<SessionView, SessionError> {
        let mut table = self.sessions.lock();
        let (holder, served) = match table.remove(key) {
            Some(earlier) => (earlier.holder, earlier.served),
            None if table.sessions.len() >= count_max => return Err(SessionError::LimitReached),
            None => {
                let (group, id) = (key.0.clone(), HolderId(table.next_number()));
                (Arc::new(Holder { group, id }), None)
            }
        };
        let session = Session {
            holder,
            connection: self.connection,
            next_epoch: 1,
            items: Arc::default(),
            served,
        };
        table.sessions.insert(key.clone(), session);
        table.update(key, partitions, &[])
    }
}

impl Drop for SessionOwner {
    fn drop(&mut self) {
        let table = &mut *self.sessions.lock();
        table.sessions.retain(|_, session| {
            let is_closed = session.connection == self.connection;
            if is_closed {
                table.partition_count -= session.items.len();
            }
            !is_closed
        });
    }
}

impl Table {
    fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    fn remove(&mut self, key: &SessionKey) -> Option<Session> {
        let session = self.sessions.remove(key)?;
        self.partition_count -= session.items.len();
        Some(session)
    }

    fn update(
        &mut self,
        key: &SessionKey,
        added: &[TopicPartition],
        forgotten: &[TopicPartition],
    ) -> Result<SessionView, SessionError> {
        let addition = self.next_number();
        let session = self
            .sessions
            .get_mut(key)
            .expect("the caller has found the session");
        let is_new = |id: &TopicPartition| {
            session
                .items
                .binary_search_by_key(id, |item| item.partition)
                .is_err()
        };
        if !forgotten.is_empty() || added.iter().any(is_new) {
            let mut items: BTreeMap<_, _> = added.iter().map(|id| (*id, addition)).collect();
            items.extend(
                session
                    .items
                    .iter()
                    .map(|item| (item.partition, item.addition)),
            );
            for id in forgotten {
                items.remove(id);
            }
            self.partition_count = self.partition_count + items.len() - session.items.len();
            session.items = items
                .into_iter()
                .map(|(partition, addition)| FetchItem {
                    partition,
                    addition,
                })
                .collect();
        }
        let view = session.view();
        if self.partition_count > PARTITIONS_MAX {
            self.remove(key);
            return Err(SessionError::LimitReached);
        }
        Ok(view)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::model::{PartitionIndex, TopicId};

    fn key(member: &str) -> SessionKey {
        (GroupId::new("g"), MemberId::new(member))
    }

    fn partitions(indexes: std::ops::Range<usize>) -> Vec<TopicPartition> {
        let id = |index| TopicPartition {
            topic: TopicId::ZERO,
            partition: PartitionIndex(index as i32),
        };
        indexes.map(id).collect()
    }

    #[test]
    fn a_session_takes_each_epoch_once_and_ends_with_the_connection_that_opened_it() {
        let sessions = ShareSessions::default();
        let (first, second) = (sessions.new_owner(), sessions.new_owner());
        let holder = Arc::downgrade(&first.open(&key("a"), &partitions(0..2), 1).unwrap().holder);
        assert_eq!(
            second.open(&key("b"), &[], 1).err(),
            Some(SessionError::LimitReached)
        );
        let items = sessions
            .resume(&key("a"), 1, &partitions(1..3), &partitions(0..1))
            .unwrap()
            .items;
        assert!(items.iter().map(|item| item.partition).eq(partitions(1..3)));
        assert!(items[0].addition < items[1].addition);
        assert_eq!(
            sessions.resume(&key("a"), 1, &[], &[]).err(),
            Some(SessionError::WrongEpoch(2))
        );
        second.open(&key("a"), &[], 1).unwrap();
        drop(first);
        assert_eq!(holder.strong_count(), 1);
        drop(second);
        assert_eq!(
            (holder.strong_count(), sessions.close(&key("a")).err()),
            (0, Some(SessionError::NotFound))
        );
    }

    #[test]
    fn neither_short_nor_reopened_sessions_always_start_at_the_same_partition() {
        let (sessions, all) = (ShareSessions::default(), partitions(0..4));
        let owner = sessions.new_owner();
        let open = || owner.open(&key("a"), &all, 1).unwrap().items_in_turn()[0].partition;
        let firsts = (0..12).map(|_| (open(), sessions.close(&key("a"))).0);
        assert_eq!(std::collections::BTreeSet::from_iter(firsts).len(), 4);
        open();
        for (served, next) in [(1, 2), (3, 0)] {
            sessions.on_served(&key("a"), all[served]);
            assert_eq!(open(), all[next]);
        }
    }

    #[test]
    fn a_session_with_too_many_partitions_is_closed_and_leaves_their_room() {
        let sessions = ShareSessions::default();
        let owner = sessions.new_owner();
        owner.open(&key("a"), &partitions(0..1), 2).unwrap();
        let refused = owner.open(&key("b"), &partitions(0..PARTITIONS_MAX), 2);
        assert_eq!(
            (refused.err(), sessions.count()),
            (Some(SessionError::LimitReached), 1)
        );
        assert!(owner.open(&key("b"), &partitions(0..1), 2).is_ok());
    }
}
