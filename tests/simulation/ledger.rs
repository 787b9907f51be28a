//! The ledger records everything that the broker has reported to clients. Every response is checked against it.
//!
//! Each value has a unique id and is sent once, apart from the retries of an idempotent producer. So a value can be identified wherever it appears.
//! `known` maps each offset of a partition to the value that was acknowledged or read there.

use std::collections::BTreeMap;
use std::time::Duration;

use corelog_base::model::{ProducerId, Sequence};
use uuid::Uuid;

use crate::committed::{Commits, SentCommit};

mod after_start;

pub type ValueId = u64;

/// A partition, identified by topic id, so that a recreated topic has different partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    pub topic: Uuid,
    pub partition: i32,
}

/// The configs of a topic that matter to the checks.
#[derive(Clone, Debug)]
pub struct TopicRules {
    pub is_compacted: bool,
    /// The topic's `retention.ms`, if records expire.
    pub retention: Option<Duration>,
    /// `flush.messages=1`.
    pub is_durable: bool,
    /// `flush.only.replica`
    pub syncs_acks_all: bool,
    pub delete_retention: Duration,
    pub caching: Caching,
}

impl TopicRules {
    /// Whether a value that was sent at `sent` may have been acknowledged from memory.
    pub fn may_cache(&self, sent: Duration) -> bool {
        !self.is_durable
            && match self.caching {
                Caching::OffSince(since) => sent < since,
                Caching::On | Caching::Unknown => true,
            }
    }
}

/// What clients know of a topic's `write.caching`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Caching {
    OffSince(Duration),
    On,
    /// A request to enable it had no clear answer, and may be executed after any later request.
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// The value is in flight, or its request had no clear outcome.
    Unknown,
    /// The broker acknowledged the value.
    Confirmed,
    /// The broker refused the value, so it must not be in the log.
    Refused,
    /// The value was acknowledged or read, and then dropped by a power loss.
    Lost,
}

#[derive(Clone, Debug)]
pub struct Value {
    pub place: Place,
    pub producer: u64,
    pub is_idempotent: bool,
    pub key: Option<Vec<u8>>,
    /// `None` is a tombstone.
    pub len: Option<usize>,
    pub fate: Fate,
    pub offset: Option<i64>,
    pub sent: Duration,
    /// When the value was first acknowledged or read.
    pub known_since: Duration,
    pub is_acked_by_all: bool,
}

/// The highest offsets that any client has seen. Responses may arrive out of order, so each is checked against the marks at the time of its request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Marks {
    pub high_watermark: i64,
    pub log_start: i64,
}

#[derive(Clone, Debug, Default)]
pub struct Partition {
    known: BTreeMap<i64, ValueId>,
    marks: Marks,
    /// The highest offset that DeleteRecords has requested, and the highest that the broker has acknowledged.
    delete_requested: i64,
    delete_acked: i64,
}

#[derive(Clone, Debug)]
pub struct Topic {
    pub name: String,
    pub rules: TopicRules,
    pub partitions: BTreeMap<i32, Partition>,
    /// A client has requested the topic's deletion.
    pub is_being_deleted: bool,
}

/// What clients know of a topic's name.
#[derive(Clone, Debug)]
pub enum Name {
    Absent,
    /// The topic exists. The lists hold several possible values if the outcome of a change is unknown.
    Present {
        id: Uuid,
        partition_counts: Vec<i32>,
        markers: Vec<i64>,
    },
    /// The outcome of a creation or a deletion is unknown.
    Unclear {
        before: Option<Uuid>,
        rules: Box<Option<(TopicRules, i32)>>,
    },
}

/// How the process ended before the start that is being checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    Stopped,
    /// `at`: from then on, the broker may have written and synced nothing more.
    Killed {
        at: Duration,
    },
    PowerLost {
        at: Duration,
    },
}

/// The most by which a record's timestamp may precede its send time.
pub const LATE_MAX: Duration = Duration::from_secs(3);

/// How far the broker's clock may drift from its clients' in a seed.
const DRIFT_MAX: Duration = Duration::from_millis(500);

/// A record as it was read.
#[derive(Clone, Debug)]
pub struct ReadRecord {
    pub offset: i64,
    pub timestamp: i64,
    /// Set only for the records of an idempotent producer.
    pub sequence: Option<(ProducerId, Sequence)>,
    pub id: Option<ValueId>,
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
}

#[derive(Default)]
pub struct Ledger {
    pub topics: BTreeMap<Uuid, Topic>,
    pub names: BTreeMap<String, Name>,
    pub values: BTreeMap<ValueId, Value>,
    pub commits: BTreeMap<(String, String, i32), Commits>,
    /// The commits that were sent before or during an attempt to delete a topic of that name.
    pub earlier_commits: BTreeMap<(String, String, i32), Vec<SentCommit>>,
    /// The id of `__consumer_offsets`, from the first start that finds it.
    pub offsets_topic: Option<Uuid>,
    next_value: ValueId,
    violations: Vec<String>,
    /// The last time at which the broker's wall clock jumped or differed from the clients' clock.
    clock_jumped: Option<Duration>,
    pub acked_count: u64,
    pub idempotent_count: u64,
    pub read_count: u64,
    pub commit_count: u64,
    pub admin_count: u64,
    pub assignment_count: u64,
}

/// The bytes of a value.
pub fn content_of(id: ValueId, len: usize) -> Vec<u8> {
    let mut bytes = id.to_be_bytes().to_vec();
    let mut state = id.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    while bytes.len() < len {
        // Some of it compresses well and some does not.
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        let word = if state & 3 == 0 { state } else { id };
        bytes.extend_from_slice(&word.to_be_bytes());
    }
    bytes.truncate(len.max(8));
    bytes
}

impl Ledger {
    pub fn violation(&mut self, what: String) {
        if self.violations.len() < 20 {
            self.violations.push(what);
        }
    }

    pub fn violations(&self) -> &[String] {
        &self.violations
    }

    /// Registers a new value that is about to be sent to `place`.
    pub fn new_value(
        &mut self,
        place: Place,
        producer: u64,
        is_idempotent: bool,
        key: Option<Vec<u8>>,
        len: Option<usize>,
        sent: Duration,
    ) -> ValueId {
        self.next_value += 1;
        let value = Value {
            place,
            producer,
            is_idempotent,
            key,
            len,
            fate: Fate::Unknown,
            offset: None,
            sent,
            known_since: Duration::ZERO,
            is_acked_by_all: false,
        };
        self.values.insert(self.next_value, value);
        self.next_value
    }

    /// Whether any topic may acknowledge from memory.
    pub fn is_caching(&self) -> bool {
        let mut topics = self.topics.values();
        topics.any(|topic| topic.rules.may_cache(Duration::MAX))
    }

    /// Disables the age checks for values sent before `until`, because the wall clock has jumped.
    pub fn note_clock_jump(&mut self, until: Duration) {
        self.clock_jumped = Some(until);
    }

    pub fn partition(&mut self, place: Place) -> Option<&mut Partition> {
        let topic = self.topics.get_mut(&place.topic)?;
        topic.partitions.get_mut(&place.partition)
    }

    fn where_is(&self, place: Place) -> String {
        let name = self.topics.get(&place.topic).map_or("?", |it| &it.name);
        format!("{name}-{} ({})", place.partition, place.topic)
    }

    /// Records that the broker has acknowledged the values at consecutive offsets from `base`.
    pub fn acked(&mut self, now: Duration, ids: &[ValueId], base: i64, acks: i16) {
        // An acknowledged record is below the high watermark. With `acks=1`, it is not while the
        // high watermark waits for the sync of an earlier batch.
        let is_acked_by_all = acks == -1;
        if let Some(place) = ids.first().map(|id| self.values[id].place)
            && (is_acked_by_all
                || (self.topics.get(&place.topic)).is_some_and(|topic| !topic.rules.syncs_acks_all))
            && let Some(partition) = self.partition(place)
        {
            let end = base + ids.len() as i64;
            partition.marks.high_watermark = partition.marks.high_watermark.max(end);
        }
        for (&id, offset) in ids.iter().zip(base..) {
            self.acked_count += 1;
            let place = self.values[&id].place;
            let was = self.values[&id].fate;
            if was == Fate::Refused {
                let at = self.where_is(place);
                self.violation(format!(
                    "value {id} was refused and then confirmed at {offset} of {at}"
                ));
            }
            self.learn(now, place, offset, id, "confirmed");
            if let Some(value) = self.values.get_mut(&id) {
                value.fate = Fate::Confirmed;
                value.is_acked_by_all |= is_acked_by_all;
            }
        }
    }

    pub fn refused(&mut self, ids: &[ValueId]) {
        for id in ids {
            let value = self.values.get_mut(id).expect("it was sent");
            if value.offset.is_some() {
                let place = value.place;
                let at = self.where_is(place);
                self.violation(format!("value {id} was read and then refused at {at}"));
            } else {
                value.fate = Fate::Refused;
            }
        }
    }

    /// Records that an ack or a fetch has placed value `id` at `offset`.
    fn learn(&mut self, now: Duration, place: Place, offset: i64, id: ValueId, how: &str) {
        let at = self.where_is(place);
        let Some(value) = self.values.get_mut(&id) else {
            return self.violation(format!(
                "value {id}, which nobody sent, at {offset} of {at} ({how})"
            ));
        };
        if value.place != place {
            let other = value.place;
            let other = self.where_is(other);
            return self.violation(format!("value {id} of {other} at {offset} of {at} ({how})"));
        }
        match value.offset {
            Some(before) if before != offset => {
                return self.violation(format!(
                    "duplicate: value {id} stands at {before} and at {offset} of {at} ({how})"
                ));
            }
            Some(_) => {}
            None => {
                value.offset = Some(offset);
                value.known_since = now;
            }
        }
        let Some(partition) = self.partition(place) else {
            return;
        };
        match partition.known.insert(offset, id) {
            Some(other) if other != id => {
                self.violation(format!(
                    "content changed: at {offset} of {at} stood value {other}, and now {id} ({how})"
                ));
            }
            _ => {}
        }
    }

    /// Checks and records the response to a fetch from offset `from`. `before` holds the marks known at the request, and `marks` those in the
    /// response.
    pub fn read(
        &mut self,
        now: Duration,
        place: Place,
        from: i64,
        records: &[ReadRecord],
        before: Marks,
        marks: Marks,
    ) {
        let at = self.where_is(place);
        let Some(topic) = self.topics.get(&place.topic) else {
            return;
        };
        let is_compacted = topic.rules.is_compacted;
        if let Some(why) = self.early_start(now, topic, place, marks.log_start) {
            self.violation(format!(
                "the log of {at} starts at {}: {why}",
                marks.log_start
            ));
        }
        let mut next = from;
        let mut sequences: BTreeMap<ProducerId, Sequence> = BTreeMap::new();
        for record in records.iter().filter(|it| it.offset >= from) {
            self.read_count += 1;
            if let Some((producer, sequence)) = record.sequence
                && let Some(before) = sequences.insert(producer, sequence)
                && before.plus(1) != sequence
                && !is_compacted
            {
                self.violation(format!(
                    "sequence {sequence} of producer {producer} follows {before} at {} of {at}",
                    record.offset
                ));
            }
            if record.offset < next || (record.offset > next && !is_compacted) {
                self.violation(format!(
                    "a read from {from} of {at} gives {} where {next} is due",
                    record.offset
                ));
            }
            next = record.offset + 1;
            if record.offset >= marks.high_watermark {
                self.violation(format!(
                    "{} of {at} is shown above the high watermark {}",
                    record.offset, marks.high_watermark
                ));
            }
            self.check_content(place, record);
        }
        for record in records.iter().filter(|it| it.offset >= from) {
            if let Some(id) = record.id {
                self.learn(now, place, record.offset, id, "read");
            }
        }
        let Some(partition) = self.partition(place) else {
            return;
        };
        let known = &mut partition.marks;
        known.high_watermark = known.high_watermark.max(marks.high_watermark);
        known.log_start = known.log_start.max(marks.log_start);
        if marks.high_watermark < before.high_watermark || marks.log_start < before.log_start {
            self.violation(format!(
                "the marks of {at} went back from {before:?} to {marks:?}"
            ));
        }
    }

    /// Returns why the log start offset must not have advanced to `start` yet, or `None` if it may have.
    fn early_start(
        &self,
        now: Duration,
        topic: &Topic,
        place: Place,
        start: i64,
    ) -> Option<String> {
        let partition = topic.partitions.get(&place.partition)?;
        let deleted_to = partition.delete_requested.max(partition.marks.log_start);
        let Some(retention) = topic.rules.retention else {
            return (start > deleted_to).then(|| format!("nobody deleted beyond {deleted_to}"));
        };
        let mut gone = partition.known.range(deleted_to..start.max(deleted_to));
        let (offset, _) = gone.find(|(offset, id)| {
            let value = &self.values[id];
            // A segment expires by the records that compaction has left in it.
            let is_replaced = || {
                let mut later = partition.known.range(**offset + 1..);
                later.any(|(_, other)| self.values[other].key == value.key)
            };
            let is_old_tombstone =
                value.len.is_none() && value.sent + topic.rules.delete_retention <= now;
            if topic.rules.is_compacted && (is_old_tombstone || is_replaced()) {
                return false;
            }
            let sent = value.sent;
            let is_judged = self.clock_jumped.is_none_or(|at| at < sent);
            is_judged && now + LATE_MAX + DRIFT_MAX < sent + retention
        })?;
        Some(format!(
            "{offset} is gone before its {retention:?} are over"
        ))
    }

    fn check_content(&mut self, place: Place, record: &ReadRecord) {
        let at = self.where_is(place);
        let Some(value) = record.id.and_then(|id| self.values.get(&id)) else {
            return self.violation(format!(
                "a record that nobody sent at {} of {at}: {:?}",
                record.offset, record.id
            ));
        };
        let id = record.id.expect("it was looked up");
        let expected = value.len.map(|len| content_of(id, len));
        let is_refused = value.fate == Fate::Refused;
        let is_same = expected == record.value && value.key == record.key;
        if !is_same {
            self.violation(format!(
                "value {id} at {} of {at} has other bytes",
                record.offset
            ));
        }
        if is_refused {
            self.violation(format!(
                "value {id}, which was refused, at {} of {at}",
                record.offset
            ));
        }
    }

    pub fn delete_requested(&mut self, place: Place, to: i64) {
        if let Some(partition) = self.partition(place) {
            partition.delete_requested = partition.delete_requested.max(to);
        }
    }

    pub fn delete_acked(&mut self, place: Place, low_watermark: i64) {
        if let Some(partition) = self.partition(place) {
            partition.delete_acked = partition.delete_acked.max(low_watermark);
            partition.marks.log_start = partition.marks.log_start.max(low_watermark);
        }
    }

    pub fn marks(&mut self, place: Place) -> Marks {
        self.partition(place)
            .map_or(Marks::default(), |it| it.marks)
    }

    /// Whether a value at or after `offset` was acknowledged before the time `before`.
    pub fn has_acked_since(&self, place: Place, offset: i64, before: Duration) -> bool {
        let Some(partition) = self
            .topics
            .get(&place.topic)
            .and_then(|it| it.partitions.get(&place.partition))
        else {
            return false;
        };
        partition.known.range(offset..).any(|(_, id)| {
            let value = &self.values[id];
            value.fate == Fate::Confirmed && value.known_since < before
        })
    }

    /// Checks that each idempotent producer's values are in the log in the order in which it sent them.
    pub fn check_order(&mut self) {
        let mut last: BTreeMap<(u64, Place), (ValueId, i64)> = BTreeMap::new();
        let mut wrong = Vec::new();
        for (&id, value) in &self.values {
            let (true, Some(offset)) = (value.is_idempotent, value.offset) else {
                continue;
            };
            let before = last.insert((value.producer, value.place), (id, offset));
            if let Some((earlier, at)) = before
                && at >= offset
            {
                wrong.push((earlier, at, id, offset, value.place));
            }
        }
        for (earlier, at, id, offset, place) in wrong {
            let where_ = self.where_is(place);
            self.violation(format!(
                "order: value {earlier} stands at {at} and {id}, which was sent later, at {offset} of {where_}"
            ));
        }
    }
}
