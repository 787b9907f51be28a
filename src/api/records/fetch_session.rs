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
use corelog_base::metrics::Counter;
use corelog_base::model::{Offset, PartitionIndex, TopicId};
use corelog_base::protocol::fetch_response::{FetchedPartition, FetchedTopic};
use corelog_io::clock::Monotonic;
use corelog_metadata::Acls;
use corelog_shard::long_poll::LongPoll;
use corelog_shard::session_watch::{SessionChanges, Watch, is_quiet_at};

/// The memory charged for each partition of a session, in addition to the length of its topic's name. It covers the `Entry`, its places in
/// the session's B-tree and lists, its `Watch` and the waiter on the owning shard, with the spare capacity of each.
pub(super) const SESSION_PARTITION_BYTES: usize = 640;

/// A session reads all its partitions this often. This is only a safety net, which bounds the delay if a shard fails to report a change.
pub(super) const FULL_CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// A topic as the client identifies it: by name or by id, depending on the Fetch version. The other field is empty.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct SessionTopic {
    id: TopicId,
    /// Not an empty string: with AVX-512, glibc takes hundreds of cycles to compare two of those,
    /// because their pointers are not mapped.
    name: Option<StrBytes>,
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
    /// Whether the next fetch reads the partition.
    is_active: bool,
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
    /// The index comes first, because it is the cheaper one to compare.
    keys: BTreeMap<(PartitionIndex, Rc<SessionTopic>), usize>,
    /// Has the key of every active entry. `select` removes duplicates, and keys that are no longer active.
    activated: Vec<usize>,
    /// The keys in `entries` of the partitions that `select` last returned, in the same order.
    selected: Vec<usize>,
    /// Those of `selected` that are not rejected: the keys of `Selection::asked`.
    asked: Vec<usize>,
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
        let name = (!name.is_empty()).then(|| StrBytes::from_string(name.to_owned()));
        Rc::new(Self { id, name })
    }

    fn is(&self, name: &str, id: TopicId) -> bool {
        self.id == id && self.name.as_deref() == Some(name).filter(|name| !name.is_empty())
    }

    fn name(&self) -> &str {
        self.name.as_deref().unwrap_or_default()
    }
}

impl SessionPartitions {
    pub fn new(now: Monotonic) -> Self {
        Self {
            entries: Slab::new(),
            keys: BTreeMap::new(),
            activated: Vec::new(),
            selected: Vec::new(),
            asked: Vec::new(),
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
            let last = self.last_topic.take().filter(|last| last.is(name, id));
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
            if self.entries.contains(key) {
                self.activate(key);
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
        let entries = &self.entries;
        (self.activated).retain(|key| entries.get(*key).is_some_and(|entry| entry.is_active));
        self.activated
            .sort_unstable_by_key(|key| entries[*key].rank);
        self.activated.dedup();
        // A request that names one partition many times may have added as many duplicates.
        self.activated.shrink_to(2 * entries.len());
        self.selected.clone_from(&self.activated);
        let is_same_topic =
            |one: &usize, other: &usize| entries[*one].topic == entries[*other].topic;
        let mut selection = Selection::new(consumer);
        for keys in self.selected.chunk_by(is_same_topic) {
            let topic = &entries[keys[0]].topic;
            let positions = keys.iter().map(|key| entries[*key].position);
            let name = topic.name.clone().unwrap_or_default();
            selection.add_topic(context, version, name, topic.id, positions);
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
        let metrics = context.shard.metrics();
        metrics.count(
            Counter::FetchSessionPartitionChecks,
            self.selected.len() as u64,
        );
        let mut keys = self.selected.drain(..);
        for topic in topics.iter_mut() {
            topic.partitions.retain(|fetched| {
                let key = keys.next().expect("each result has a slot");
                let entry = &mut self.entries[key];
                let offsets = offsets_of(fetched);
                let previous_offsets = std::mem::replace(&mut entry.last_sent, offsets);
                let has_records = fetched.records.iter().any(|piece| !piece.is_empty());
                if has_records {
                    // It moves to the end of the read order, so that `max_bytes` starves no other partition.
                    self.next_rank += 1;
                    entry.rank = self.next_rank;
                } else if entry.is_idle() {
                    entry.is_active = false;
                }
                has_records || offsets.is_none() || offsets != previous_offsets
            });
        }
        topics.retain(|topic| !topic.partitions.is_empty());
    }

    fn activate(&mut self, key: usize) {
        if !std::mem::replace(&mut self.entries[key].is_active, true) {
            self.activated.push(key);
        }
    }

    fn activate_all(&mut self) {
        self.activated.clear();
        for (key, entry) in &mut self.entries {
            (entry.watch, entry.is_active) = (None, true);
            self.activated.push(key);
        }
    }

    fn set(&mut self, topic: &Rc<SessionTopic>, position: Position) {
        let slot = self.keys.entry((position.index, topic.clone()));
        let key = *slot.or_insert_with(|| {
            self.next_rank += 1;
            self.memory_bytes += entry_bytes(topic.name());
            self.entries.insert(Entry {
                topic: topic.clone(),
                position,
                last_sent: None,
                rank: self.next_rank,
                is_active: false,
                watch: None,
            })
        });
        let entry = &mut self.entries[key];
        let before = std::mem::replace(&mut entry.position, position);
        if !position.differs_only_in_offset(before) {
            entry.watch = None;
        }
        if entry.is_idle() {
            entry.is_active = false;
        } else {
            self.activate(key);
        }
    }

    fn forget(&mut self, topic: &Rc<SessionTopic>, index: PartitionIndex) {
        if let Some(key) = self.keys.remove(&(index, topic.clone())) {
            self.entries.remove(key);
            self.memory_bytes -= entry_bytes(topic.name());
        }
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
