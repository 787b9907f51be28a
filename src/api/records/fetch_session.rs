//! The partitions of one incremental fetch session (KIP-227), each with the client's fetch position and the offsets last sent to the client.
//!
//! A partition is either *active* (the next fetch reads it) or *watched* (the shard that owns it will report its next change). A fetch
//! reads only the active partitions, so its cost depends on how many have changed.
//!
//! ```text
//!            the client's offset is the end of the last read
//!   active  ----------------------------------------------------------->  watched
//!           <-----------------------------------------------------------
//!            the owner reported a change, or the client moved elsewhere
//! ```
//!
//! Before each read, the session asks the owning shard to watch the partition, in the same batch of
//! messages. The watch then delivers the partition's new records (`fetch_watches`). A partition stays
//! active while it has an error or records that the client has not moved past, and each response
//! repeats that error or those records.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::fetch_request::FetchRequest;
use kafka_protocol::protocol::StrBytes;
use slab::Slab;

use super::fetch_selection::{Consumer, Position, Selection};
use super::fetch_watches::Watches;
use crate::context::ApiContext;
use crate::owners::Few;
use corelog_base::metrics::Counter;
use corelog_base::model::{Offset, PartitionIndex, TopicId};
use corelog_base::protocol::fetch_response::{FetchedPartition, FetchedTopic};
use corelog_io::clock::Monotonic;
use corelog_metadata::Acls;
use corelog_shard::long_poll::LongPoll;
use corelog_shard::session_watch::{SessionChanges, Watch, is_quiet_at};

/// The memory charged for each partition of a session, in addition to the length of its topic's name. It covers the `Entry`, its nodes in
/// the session's two B-trees, its `Watch` and the waiter on the owning shard, with the spare capacity of each.
pub(super) const SESSION_PARTITION_BYTES: usize = 512;

/// A session reads all its partitions this often. This is only a safety net, which bounds the delay if a shard fails to report a change.
pub(super) const FULL_CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// A topic as the client identifies it: by name or by id, depending on the Fetch version. The other field is empty.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct SessionTopic {
    name: StrBytes,
    id: TopicId,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct PartitionOffsets {
    high_watermark: Offset,
    last_stable_offset: Offset,
    log_start: Offset,
}

struct Entry {
    topic: Rc<SessionTopic>,
    position: Position,
    /// The offsets last sent to the client. `None` before the first response and after an error.
    last_sent: Option<PartitionOffsets>,
    /// The partition's place in the session's read order. A fetch reads the partitions with lower ranks first.
    rank: u64,
    /// The request to the owning shard to report this partition's next change. Set just before a read.
    watch: Option<Arc<Watch>>,
}

impl Entry {
    /// Whether a read at the client's position would find nothing new.
    fn is_idle(&self) -> bool {
        let watch = self.watch.as_ref().filter(|_| self.last_sent.is_some());
        watch.is_some_and(|watch| is_quiet_at(watch, self.position.offset))
    }
}

pub struct SessionPartitions {
    entries: Slab<Entry>,
    keys: BTreeMap<(Rc<SessionTopic>, PartitionIndex), usize>,
    /// The active partitions (those that the next fetch reads): maps each one's `rank` to its key in `entries`.
    active: BTreeMap<u64, usize>,
    /// The keys in `entries` of the partitions that `select` last returned, in the same order.
    selected: Few<usize>,
    /// Those of `selected` that are not rejected: the keys of `Selection::asked`.
    asked: Few<usize>,
    consumer: Consumer,
    /// The topic that the last request named last, which the next one probably names again.
    last_topic: Option<Rc<SessionTopic>>,
    next_rank: u64,
    changes: SessionChanges,
    fully_checked_at: Monotonic,
    /// The ACL table under which the partitions were last authorized. If it changes, the next fetch reads and authorizes all partitions again.
    acls: Weak<Acls>,
    memory_bytes: usize,
}

/// The most memory that `request` can add to a session.
pub fn memory_bytes_max(request: &FetchRequest) -> usize {
    let topics = request.topics.iter();
    let sizes = topics.map(|topic| topic.partitions.len() * entry_bytes(&topic.topic));
    sizes.sum()
}

fn entry_bytes(topic_name: &str) -> usize {
    SESSION_PARTITION_BYTES + topic_name.len()
}

impl SessionTopic {
    /// Copies the name, because a slice would keep the request's whole buffer in memory.
    fn new(name: &str, id: TopicId) -> Rc<Self> {
        let name = StrBytes::from_string(name.to_owned());
        Rc::new(Self { name, id })
    }
}

impl SessionPartitions {
    pub fn new(now: Monotonic) -> Self {
        Self {
            entries: Slab::new(),
            keys: BTreeMap::new(),
            active: BTreeMap::new(),
            selected: Few::new(),
            asked: Few::new(),
            consumer: Consumer::default(),
            last_topic: None,
            next_rank: 0,
            changes: SessionChanges::default(),
            fully_checked_at: now,
            acls: Weak::new(),
            memory_bytes: 0,
        }
    }

    pub fn count(&self) -> usize {
        self.entries.len()
    }

    /// The memory charged for this session. Includes the unused capacity that removed partitions have left in `entries`.
    pub fn memory_bytes(&self) -> usize {
        let vacant_count = self.entries.capacity().saturating_sub(2 * self.count() + 4);
        self.memory_bytes + vacant_count * size_of::<Entry>()
    }

    /// Starts a fetch: adds or updates the partitions that `request` names, and then removes those in its `forgotten_topics_data`.
    pub fn update(&mut self, request: &FetchRequest, now: Monotonic) {
        for asked in &request.topics {
            let (name, id) = (&asked.topic.0, TopicId(asked.topic_id));
            let last = self
                .last_topic
                .take()
                .filter(|last| last.id == id && last.name == *name);
            let topic = last.unwrap_or_else(|| SessionTopic::new(name, id));
            for partition in &asked.partitions {
                self.set(&topic, Position::of(partition));
            }
            // Only the names of topics with partitions are charged to the session.
            self.last_topic = (!asked.partitions.is_empty()).then_some(topic);
        }
        for forgotten in &request.forgotten_topics_data {
            self.last_topic = None;
            let topic = SessionTopic::new(&forgotten.topic, TopicId(forgotten.topic_id));
            for index in &forgotten.partitions {
                self.forget(&topic, PartitionIndex(*index));
            }
        }
        if now.since(self.fully_checked_at) >= FULL_CHECK_INTERVAL {
            self.fully_checked_at = now;
            self.activate_all();
        }
        self.take_changes(Weak::new());
    }

    /// Marks the partitions whose owning shards have reported a change as active, so that the fetch reads them. Returns whether there were any.
    /// If `poll` is a waiting long poll, later records in the watched partitions count towards its `min_bytes`.
    pub fn take_changes(&mut self, poll: Weak<LongPoll>) -> bool {
        let changed = self.changes.take(poll);
        for &key in &changed {
            // The partition may have left the session. If another partition has reused its key, that partition gets one harmless extra read.
            if let Some(entry) = self.entries.get(key) {
                self.active.insert(entry.rank, key);
            }
        }
        !changed.is_empty()
    }

    /// Returns the partitions that the fetch must read (the active ones), in read order.
    pub fn select(&mut self, context: &ApiContext, version: i16, consumer: Consumer) -> Selection {
        let is_other_consumer = std::mem::replace(&mut self.consumer, consumer) != consumer;
        if context.follow_acls(&mut self.acls) || is_other_consumer {
            self.activate_all();
        }
        self.selected = self.active.values().copied().collect();
        let entries = &self.entries;
        let is_same_topic =
            |one: &usize, other: &usize| entries[*one].topic == entries[*other].topic;
        let mut selection = Selection::new(consumer);
        for keys in self.selected.chunk_by(is_same_topic) {
            let topic = &entries[keys[0]].topic;
            let positions = keys.iter().map(|key| entries[*key].position);
            selection.add_topic(context, version, topic.name.clone(), topic.id, positions);
        }
        self.asked.clear();
        for (&key, item) in self.selected.iter().zip(selection.items_by_slot()) {
            match item {
                Some(_) => self.asked.push(key),
                None => self.entries[key].watch = None,
            }
        }
        selection
    }

    /// Ends a fetch by making its response incremental: removes the partitions with no records, no error and unchanged offsets from `topics`.
    /// `topics` must hold the results for the partitions that `select` last returned.
    pub fn retain_news(&mut self, context: &ApiContext, topics: &mut Vec<FetchedTopic<Bytes>>) {
        let selected = std::mem::take(&mut self.selected);
        let metrics = context.shard.metrics();
        metrics.count(Counter::FetchSessionPartitionChecks, selected.len() as u64);
        let mut keys = selected.into_iter();
        for topic in topics.iter_mut() {
            topic.partitions.retain(|fetched| {
                let key = keys.next().expect("each result has a slot");
                let entry = &mut self.entries[key];
                let offsets = offsets_of(fetched);
                let previous_offsets = std::mem::replace(&mut entry.last_sent, offsets);
                let has_records = fetched.records.iter().any(|piece| !piece.is_empty());
                if has_records {
                    self.move_to_end(key);
                } else if entry.is_idle() {
                    self.active.remove(&entry.rank);
                }
                has_records || offsets.is_none() || offsets != previous_offsets
            });
        }
        topics.retain(|topic| !topic.partitions.is_empty());
    }

    fn activate_all(&mut self) {
        for (key, entry) in &mut self.entries {
            entry.watch = None;
            self.active.insert(entry.rank, key);
        }
    }

    fn set(&mut self, topic: &Rc<SessionTopic>, position: Position) {
        let slot = self.keys.entry((topic.clone(), position.index));
        let key = *slot.or_insert_with(|| {
            self.next_rank += 1;
            self.memory_bytes += entry_bytes(&topic.name);
            self.entries.insert(Entry {
                topic: topic.clone(),
                position,
                last_sent: None,
                rank: self.next_rank,
                watch: None,
            })
        });
        let entry = &mut self.entries[key];
        let before = std::mem::replace(&mut entry.position, position);
        if !position.differs_only_in_offset(before) {
            entry.watch = None;
        }
        if entry.is_idle() {
            self.active.remove(&entry.rank);
        } else {
            self.active.insert(entry.rank, key);
        }
    }

    fn forget(&mut self, topic: &Rc<SessionTopic>, index: PartitionIndex) {
        if let Some(key) = self.keys.remove(&(topic.clone(), index)) {
            let entry = self.entries.remove(key);
            self.active.remove(&entry.rank);
            self.memory_bytes -= entry_bytes(&topic.name);
        }
    }

    /// Moves a partition that has returned records to the end of the read order, so that the fetch's `max_bytes` starves no other partition.
    fn move_to_end(&mut self, key: usize) {
        self.next_rank += 1;
        let rank = std::mem::replace(&mut self.entries[key].rank, self.next_rank);
        self.active.remove(&rank);
        self.active.insert(self.next_rank, key);
    }
}

impl Watches for SessionPartitions {
    fn watch_of(&mut self, index: usize) -> &mut Option<Arc<Watch>> {
        &mut self.entries[self.asked[index]].watch
    }

    fn new_watch(&self, index: usize) -> Arc<Watch> {
        self.changes.watch(self.asked[index])
    }
}

/// The offsets to remember as sent to the client. `None` for an error, a diverging epoch or a preferred read replica, because every
/// response must repeat those.
fn offsets_of(fetched: &FetchedPartition<Bytes>) -> Option<PartitionOffsets> {
    (fetched.error_code == 0
        && fetched.diverging_epoch.is_none()
        && fetched.preferred_read_replica.is_none())
    .then_some(PartitionOffsets {
        high_watermark: fetched.high_watermark,
        last_stable_offset: fetched.last_stable_offset,
        log_start: fetched.log_start_offset,
    })
}
