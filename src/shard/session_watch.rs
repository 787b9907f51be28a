//! Tells a consumer's connection which of its partitions have changed, and delivers their new
//! records. So the fetches of a consumer that keeps up send no message to any shard.
//!
//! ```text
//! connection's core                             owner's core
//! SessionChanges::watch(key)  --WatchChanges->  opens the watch at the log's visible end
//! SessionChanges::take        <---(shared)---   reports the key at the first change
//! take_news                   <---(shared)---   stores the records that follow that position
//! ```
//!
//! A watch stays open while the owner can deliver all new records (`read::deliveries`). Any other
//! change closes it, and the next fetch reads the partition from its owner, with a new watch. These
//! events cover every change to the result of a fetch at the visible end:
//!
//! | Event | Reported by |
//! |---|---|
//! | The high watermark advances | `FetchWaiters::on_grown` |
//! | The role ends (new leader epoch, deletion, truncation), the shard stops or the log directory fails | `Replies::dismiss` |
//! | The log start offset advances | `Retention` |
//! | The leader has neither a lease nor contact with its ISR | `Polls::report_lost_contact` |
//! | A follower's replication subscription ends | `Replica::on_unsubscribed` |
//! | A follower's metadata changes, for example when it leaves the ISR | `ReplicaFetchers::run` |
//!
//! New bytes count towards the `min_bytes` of the consumer's waiting fetch, exactly as they do
//! without a watch.

use std::sync::{Arc, Mutex, MutexGuard, Weak};

use bytes::Bytes;
use smallvec::SmallVec;

use crate::long_poll::LongPoll;
use crate::read_item::{ReadDone, ReadItem};
use crate::topic_traffic::SentBytes;
use corelog_base::model::{LogMark, Offset};
use corelog_storage::transactions::aborted_transaction::AbortedTransaction;

/// How often the owner reads a partition for one fetch. After that the watch closes, because one
/// read for a slow consumer is cheaper than one for each append.
const READS_PER_DELIVERY_MAX: u8 = 4;

/// The changes that the partitions' shards have reported to one consumer. Clones share the state.
#[derive(Clone, Debug, Default)]
pub struct SessionChanges(Arc<Mutex<Changes>>);

#[derive(Debug, Default)]
struct Changes {
    /// The keys of the changed partitions. Each watch adds at most one between two fetches.
    keys: Vec<usize>,
    poll: Weak<LongPoll>,
}

/// A watch on one partition. The consumer's connection owns it and cancels it by dropping it. The
/// partition's owner holds it weakly. Its lock is taken before that of `changes`.
#[derive(Debug)]
pub struct Watch {
    changes: SessionChanges,
    key: usize,
    state: Mutex<State>,
}

#[derive(Debug)]
#[expect(
    clippy::large_enum_variant,
    reason = "a watch is open for most of its life"
)]
enum State {
    /// The owner has not received the watch yet.
    Sent,
    Open(Tail),
    Closed,
}

/// What a read of `item` returns now.
#[derive(Debug)]
struct Tail {
    item: ReadItem,
    /// Where `item.offset` is in the log, so that no delivery searches for it.
    start: LogMark,
    offsets: Offsets,
    delivery: Option<Delivery>,
    /// The bytes that became visible after `item.offset`.
    grown_bytes: u64,
    /// The part of `grown_bytes` that has counted towards a long poll.
    counted_bytes: u64,
    /// Whether the owner will call `expire`.
    is_expiring: bool,
    sent_bytes: SentBytes,
}

#[derive(Clone, Copy, Debug)]
struct Offsets {
    high_watermark: Offset,
    last_stable_offset: Offset,
    log_start: Offset,
}

#[derive(Debug)]
struct Delivery {
    records: SmallVec<Bytes, 1>,
    records_bytes: usize,
    aborted: Vec<AbortedTransaction>,
    end: LogMark,
    read_count: u8,
    has_outlasted_a_tick: bool,
}

/// What the owner does after `Watch::deliver`.
pub(crate) struct Delivered {
    pub item: ReadItem,
    /// How many more bytes fit into the item's `max_bytes`.
    pub room_bytes: u64,
    /// The consumer's waiting fetch, and the bytes that count towards it.
    pub poll: Weak<LongPoll>,
    pub new_bytes: u64,
    pub is_open: bool,
    /// Whether the owner must begin to call `Watch::expire`.
    pub begins_to_expire: bool,
}

/// The size of the records in a watch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NewsSize {
    pub bytes: usize,
    pub piece_count: usize,
}

/// The size of what `take_news` would return. `None` if only the owner can answer `item`.
pub fn news_size(watch: &Watch, item: &ReadItem) -> Option<NewsSize> {
    watch.lock().tail_for(item).map(|tail| tail.size())
}

/// Whether a read at `offset` would find no records and unchanged offsets.
pub fn is_quiet_at(watch: &Watch, offset: Offset) -> bool {
    matches!(&*watch.lock(), State::Open(tail) if tail.is_quiet() && tail.item.offset == offset)
}

/// Returns the result of a read of `item`, if the watch has it and it is no larger than `room`. The
/// watch then continues after those records.
pub fn take_news(watch: &Watch, item: &ReadItem, room: NewsSize) -> Option<ReadDone> {
    let mut state = watch.lock();
    let tail = state.tail_for(item)?;
    let size = tail.size();
    if size.bytes > room.bytes || size.piece_count > room.piece_count {
        return None;
    }
    let Some(delivery) = tail.delivery.take() else {
        return Some(tail.offsets.without_records());
    };
    (tail.item.offset, tail.start) = (delivery.end.offset, delivery.end);
    tail.grown_bytes -= std::mem::take(&mut tail.counted_bytes);
    tail.sent_bytes.add(size.bytes);
    Some(ReadDone {
        records: delivery.records,
        records_bytes: delivery.records_bytes,
        aborted: delivery.aborted,
        ..tail.offsets.without_records()
    })
}

impl SessionChanges {
    /// Creates a watch for the partition that `key` identifies among the consumer's partitions.
    pub fn watch(&self, key: usize) -> Arc<Watch> {
        Arc::new(Watch {
            changes: self.clone(),
            key,
            state: Mutex::new(State::Sent),
        })
    }

    /// Takes the keys of the partitions that have changed so far. Later changes count towards the long poll `poll`. Both happen under one
    /// lock, so each change is either returned or counted.
    pub fn take(&self, poll: Weak<LongPoll>) -> Vec<usize> {
        let mut changes = self.lock();
        changes.poll = poll;
        // The list keeps its memory, so that the owners do not grow it again for each fetch.
        let keys = changes.keys.clone();
        changes.keys.clear();
        keys
    }

    /// Adds `key`. Returns the long poll of the waiting fetch, which is dangling if no fetch waits.
    fn report(&self, key: Option<usize>) -> Weak<LongPoll> {
        let mut changes = self.lock();
        changes.keys.extend(key);
        changes.poll.clone()
    }

    fn lock(&self) -> MutexGuard<'_, Changes> {
        self.0
            .lock()
            .expect("no thread panics while holding the lock")
    }
}

impl Watch {
    /// Opens the watch at `start`, the item's offset, where a read returns `empty`.
    pub(crate) fn open(
        &self,
        item: ReadItem,
        start: LogMark,
        empty: &ReadDone,
        sent_bytes: SentBytes,
    ) {
        *self.lock() = State::Open(Tail {
            item,
            start,
            offsets: Offsets::of(empty),
            delivery: None,
            grown_bytes: 0,
            counted_bytes: 0,
            is_expiring: false,
            sent_bytes,
        });
    }

    /// Reports the partition as changed, and returns the long poll of the consumer's waiting fetch.
    pub(crate) fn close(&self) -> Weak<LongPoll> {
        let mut state = self.lock();
        let key = state.is_unreported().then_some(self.key);
        *state = State::Closed;
        self.changes.report(key)
    }

    /// Notes newly visible bytes. Returns true if the owner must now call `deliver`, and false if it
    /// must call `close`.
    pub(crate) fn on_grown(&self, bytes: u64) -> bool {
        let State::Open(tail) = &mut *self.lock() else {
            return false;
        };
        tail.grown_bytes += bytes;
        true
    }

    /// Stores the result of `read`: all records from the item's offset on, and their
    /// end. Closes the watch if there is no such result. Returns `None` if it was closed before.
    pub(crate) fn deliver(
        &self,
        read: impl FnOnce(&ReadItem, LogMark) -> Option<(ReadDone, LogMark)>,
    ) -> Option<Delivered> {
        let mut state = self.lock();
        let key = state.is_unreported().then_some(self.key);
        let State::Open(tail) = &mut *state else {
            return None;
        };
        let (item, read_count) = (tail.item, tail.read_count() + 1);
        let room_bytes = |used_bytes| item.max_bytes.max(1).saturating_sub(used_bytes as usize);
        let new_bytes = room_bytes(tail.counted_bytes) - room_bytes(tail.grown_bytes);
        let room_bytes = room_bytes(tail.grown_bytes) as u64;
        tail.counted_bytes = tail.grown_bytes;
        // Release the memory of the earlier read first.
        tail.delivery = None;
        let result = (read_count <= READS_PER_DELIVERY_MAX).then(|| read(&item, tail.start));
        let (is_open, begins_to_expire) = if let Some((done, end)) = result.flatten() {
            tail.offsets = Offsets::of(&done);
            tail.delivery = Some(Delivery {
                records: done.records,
                records_bytes: done.records_bytes,
                aborted: done.aborted,
                end,
                read_count,
                has_outlasted_a_tick: false,
            });
            (true, !std::mem::replace(&mut tail.is_expiring, true))
        } else {
            *state = State::Closed;
            (false, false)
        };
        Some(Delivered {
            item,
            room_bytes,
            poll: self.changes.report(key),
            new_bytes: new_bytes as u64,
            is_open,
            begins_to_expire,
        })
    }

    /// Closes the watch if its records were already there at the previous call. Returns whether it
    /// still has records.
    pub(crate) fn expire(&self) -> bool {
        let mut state = self.lock();
        let State::Open(tail) = &mut *state else {
            return false;
        };
        let Some(delivery) = &mut tail.delivery else {
            tail.is_expiring = false;
            return false;
        };
        if !std::mem::replace(&mut delivery.has_outlasted_a_tick, true) {
            return true;
        }
        *state = State::Closed;
        false
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state
            .lock()
            .expect("no thread panics while holding the lock")
    }
}

impl State {
    /// Whether the next change must add the watch's key to the changes.
    fn is_unreported(&self) -> bool {
        match self {
            Self::Sent => true,
            Self::Open(tail) => tail.delivery.is_none(),
            Self::Closed => false,
        }
    }

    /// The tail, if it answers exactly this read.
    fn tail_for(&mut self, item: &ReadItem) -> Option<&mut Tail> {
        match self {
            Self::Open(tail) if tail.item == *item => Some(tail),
            _ => None,
        }
    }
}

impl Tail {
    fn is_quiet(&self) -> bool {
        self.delivery.is_none()
    }

    fn read_count(&self) -> u8 {
        (self.delivery.as_ref()).map_or(0, |delivery| delivery.read_count)
    }

    fn size(&self) -> NewsSize {
        (self.delivery.as_ref()).map_or_else(NewsSize::default, |delivery| NewsSize {
            bytes: delivery.records_bytes,
            piece_count: delivery.records.len(),
        })
    }
}

impl Offsets {
    fn of(done: &ReadDone) -> Self {
        Self {
            high_watermark: done.high_watermark,
            last_stable_offset: done.last_stable_offset,
            log_start: done.log_start,
        }
    }

    fn without_records(self) -> ReadDone {
        ReadDone {
            high_watermark: self.high_watermark,
            last_stable_offset: self.last_stable_offset,
            log_start: self.log_start,
            aborted: Vec::new(),
            records: Default::default(),
            records_bytes: 0,
            unread: Default::default(),
            diverging_epoch: None,
            preferred_replica: None,
        }
    }
}
