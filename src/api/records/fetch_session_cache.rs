//! Creates, finds, limits and evicts incremental fetch sessions (KIP-227).
//!
//! A session belongs to its connection and ends with it, and a connection has at most one session. A client that reconnects gets
//! FETCH_SESSION_ID_NOT_FOUND and starts over with a full fetch.
//!
//! | Request epoch | Effect |
//! |---|---|
//! | -1 | A full fetch without a session. It closes the session whose id it names. |
//! | 0 | A full fetch that replaces the connection's session. The response has session id 0 if a limit is reached. |
//! | other | An incremental fetch. The id and the epoch must be the session's. |
//!
//! Two limits apply: `max.incremental.fetch.session.cache.slots` sessions on the broker, and the memory that all shards have for
//! sessions. At either limit the shard evicts its stale sessions, least recently used first. If that is not enough, a new session is declined,
//! and a session that has grown is evicted.
//!
//! The watches of consumers without a session use the same memory, while at least half of it is free.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};
use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::FetchRequest;

use super::fetch_selection::TOPIC_IDS_FROM;
use super::fetch_session::{SESSION_PARTITION_BYTES, SessionPartitions, memory_bytes_max};
use super::fetch_watches::ConnectionWatches;
use corelog_base::metrics::{Counter, Gauge, ShardMetrics};
use corelog_io::clock::Monotonic;
use corelog_shard::read_item::ReadItem;
use corelog_shard::share_sessions::{SessionOwner, ShareSessions};

/// The session id of a fetch without a session.
pub const NO_SESSION_ID: i32 = 0;

const INITIAL_EPOCH: i32 = 0;
const FINAL_EPOCH: i32 = -1;

/// A session that has not been used for this long may be evicted. Kafka uses the same time.
const STALE_AFTER: Duration = Duration::from_secs(120);

/// Counts the broker's fetch sessions against `max.incremental.fetch.session.cache.slots`. Clones share the count.
#[derive(Clone)]
pub struct SessionSlots(Arc<Slots>);

struct Slots {
    count_max: usize,
    used_count: AtomicUsize,
    /// The memory used by the fetch sessions of all shards.
    used_bytes: AtomicUsize,
    created_count: AtomicU32,
}

/// The sessions of one shard's connections.
pub struct SessionCache {
    budget: Rc<Budget>,
    /// The sessions between their fetches, least recently used first. A running fetch owns its session, which therefore cannot be evicted.
    parked: RefCell<BTreeMap<ParkedKey, Box<Session>>>,
}

/// The time of a session's last use, and its id.
type ParkedKey = (Monotonic, i32);

struct Budget {
    slots: SessionSlots,
    /// The memory limit for the fetch sessions of all shards together.
    bytes_max: usize,
    used_bytes: Cell<usize>,
    metrics: ShardMetrics,
}

/// One connection's handle to its fetch session.
pub struct ConnectionSession {
    cache: Rc<SessionCache>,
    parked: Cell<Option<ParkedKey>>,
    /// The watches of a consumer without a session, between its fetches.
    sessionless: Cell<Option<Box<Sessionless>>>,
    /// Identifies this connection as the owner of share sessions (KIP-932). Set when the connection opens its first one.
    share_owner: std::cell::OnceCell<SessionOwner>,
    /// Whether the client has named itself as Kafka's Java client.
    pub(crate) is_java: Cell<bool>,
}

pub struct Session {
    pub partitions: SessionPartitions,
    id: i32,
    next_epoch: i32,
    uses_topic_ids: bool,
    reservation: Reservation,
}

/// The watches of a consumer without a session, and their memory, which is released on drop.
pub(super) struct Sessionless {
    pub watches: ConnectionWatches,
    slots: SessionSlots,
    bytes: usize,
}

impl Drop for Sessionless {
    fn drop(&mut self) {
        (self.slots.0.used_bytes).fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// One fetch session's slot (`max.incremental.fetch.session.cache.slots`) and memory. Both are released on drop.
struct Reservation {
    budget: Rc<Budget>,
    partition_count: usize,
    bytes: usize,
}

impl SessionSlots {
    pub fn new(count_max: usize) -> Self {
        Self(Arc::new(Slots {
            count_max,
            used_count: AtomicUsize::new(0),
            used_bytes: AtomicUsize::new(0),
            created_count: AtomicU32::new(0),
        }))
    }

    /// Returns the next session id. Ids are sequential: they need not be secret, because a session can only be used by its own connection.
    fn next_id(&self) -> i32 {
        let created_count = self.0.created_count.fetch_add(1, Ordering::Relaxed);
        (created_count % i32::MAX.unsigned_abs()).cast_signed() + 1
    }
}

impl Budget {
    /// The session memory that this shard may use: the broker-wide limit minus what the other shards use. Shards whose sessions grow
    /// concurrently may exceed the limit by one request each.
    fn shard_bytes_max(&self) -> usize {
        let others_bytes = self.slots.0.used_bytes.load(Ordering::Relaxed) - self.used_bytes.get();
        self.bytes_max.saturating_sub(others_bytes)
    }
}

impl Reservation {
    /// Takes a session slot. Returns `None` if no slot is free or less than `bytes` of session memory is free. `resize` takes the memory later.
    fn new(budget: &Rc<Budget>, bytes: usize) -> Option<Self> {
        if budget.used_bytes.get() + bytes > budget.shard_bytes_max() {
            return None;
        }
        let slots = &budget.slots.0;
        let take = |count| (count < slots.count_max).then_some(count + 1);
        let used_count = &slots.used_count;
        used_count
            .try_update(Ordering::Relaxed, Ordering::Relaxed, take)
            .ok()?;
        budget.metrics.raise_gauge(Gauge::FetchSessions, 1);
        Some(Self {
            budget: budget.clone(),
            partition_count: 0,
            bytes: 0,
        })
    }

    /// Sets the session's partition count and reserved memory. Returns false, and changes nothing, if the shard lacks the session memory.
    fn resize(&mut self, partition_count: usize, bytes: usize) -> bool {
        let budget = &self.budget;
        let used_bytes = budget.used_bytes.get() - self.bytes + bytes;
        if bytes > self.bytes && used_bytes > budget.shard_bytes_max() {
            return false;
        }
        if bytes != self.bytes {
            let change = bytes.wrapping_sub(self.bytes);
            budget
                .slots
                .0
                .used_bytes
                .fetch_add(change, Ordering::Relaxed);
        }
        budget.used_bytes.set(used_bytes);
        let metrics = &budget.metrics;
        metrics.set_gauge(Gauge::FetchSessionBytes, used_bytes as u64);
        metrics.lower_gauge(Gauge::FetchSessionPartitions, self.partition_count as u64);
        metrics.raise_gauge(Gauge::FetchSessionPartitions, partition_count as u64);
        (self.partition_count, self.bytes) = (partition_count, bytes);
        true
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.resize(0, 0);
        let Budget { slots, metrics, .. } = &*self.budget;
        slots.0.used_count.fetch_sub(1, Ordering::Relaxed);
        metrics.lower_gauge(Gauge::FetchSessions, 1);
    }
}

impl SessionCache {
    pub fn new(slots: SessionSlots, bytes_max: usize, metrics: ShardMetrics) -> Rc<Self> {
        Rc::new(Self {
            budget: Rc::new(Budget {
                slots,
                bytes_max,
                used_bytes: Cell::new(0),
                metrics,
            }),
            parked: RefCell::default(),
        })
    }

    pub fn connection(self: &Rc<Self>) -> Rc<ConnectionSession> {
        Rc::new(ConnectionSession {
            cache: self.clone(),
            parked: Cell::new(None),
            sessionless: Cell::new(None),
            share_owner: std::cell::OnceCell::new(),
            is_java: Cell::new(false),
        })
    }

    /// Calls `attempt` until it returns `Some`. After each failure, evicts a fetch session that has been unused for `STALE_AFTER`, if one is left.
    fn evict_until<T>(&self, now: Monotonic, mut attempt: impl FnMut() -> Option<T>) -> Option<T> {
        loop {
            if let Some(done) = attempt() {
                return Some(done);
            }
            let mut parked = self.parked.borrow_mut();
            let oldest = parked.first_entry()?;
            if now.since(oldest.key().0) < STALE_AFTER {
                return None;
            }
            oldest.remove();
            self.count(Counter::FetchSessionEvictions);
        }
    }

    fn count(&self, counter: Counter) {
        self.budget.metrics.count(counter, 1);
    }
}

impl ConnectionSession {
    /// Creates the session handle for another connection on the same shard.
    pub fn for_new_connection(&self) -> Rc<Self> {
        self.cache.connection()
    }

    pub(crate) fn share_owner(&self, sessions: &ShareSessions) -> &SessionOwner {
        self.share_owner.get_or_init(|| sessions.new_owner())
    }

    /// Whether `request` can neither create, continue nor close a session.
    pub fn is_bypassed_by(&self, request: &FetchRequest) -> bool {
        match request.session_epoch {
            FINAL_EPOCH => request.session_id == NO_SESSION_ID,
            INITIAL_EPOCH => self.cache.budget.slots.0.count_max == 0,
            _ => false,
        }
    }

    /// Applies `request` to its session. The caller owns the session until [`Self::park`]. Returns `None` for a fetch without a session.
    pub async fn begin(
        &self,
        request: &FetchRequest,
        version: i16,
        now: Monotonic,
    ) -> Result<Option<Box<Session>>, ResponseError> {
        let uses_topic_ids = version >= TOPIC_IDS_FROM;
        let session = match request.session_epoch {
            FINAL_EPOCH => {
                self.take_if(|id| id == request.session_id);
                None
            }
            INITIAL_EPOCH => self.create(request, uses_topic_ids, now),
            _ => Some(self.resume(request, uses_topic_ids)?),
        };
        let Some(mut session) = session else {
            return Ok(None);
        };
        session.next_epoch = epoch_after(request.session_epoch);
        // Check the request's size before applying it, so that a huge request cannot exceed the shard's memory for fetch sessions.
        if memory_bytes_max(request) > self.cache.budget.shard_bytes_max() {
            return Err(self.evict(session));
        }
        session.partitions.update(request, now);
        let (count, bytes) = (
            session.partitions.count(),
            session.partitions.memory_bytes(),
        );
        // As in Kafka, close the session when the client has removed its last partition.
        if count == 0 {
            return Ok(None);
        }
        let resize = || session.reservation.resize(count, bytes).then_some(());
        match self.cache.evict_until(now, resize) {
            Some(()) => Ok(Some(session)),
            None if request.session_epoch == INITIAL_EPOCH => Ok(None),
            None => Err(self.evict(session)),
        }
    }

    /// Returns the watches for a fetch of `items` without a session, if there is memory for them.
    /// The caller owns them until [`Self::park_sessionless`].
    pub(super) fn begin_sessionless(
        &self,
        items: &[ReadItem],
        now: Monotonic,
    ) -> Option<Box<Sessionless>> {
        let Budget {
            slots, bytes_max, ..
        } = &*self.cache.budget;
        let mut sessionless = self.sessionless.take().unwrap_or_else(|| {
            Box::new(Sessionless {
                watches: ConnectionWatches::default(),
                slots: slots.clone(),
                bytes: 0,
            })
        });
        let bytes = items.len() * SESSION_PARTITION_BYTES;
        if bytes != sessionless.bytes {
            let resize = |used_bytes: usize| {
                Some(used_bytes - sessionless.bytes + bytes).filter(|sum| *sum <= bytes_max / 2)
            };
            let used_bytes = &slots.0.used_bytes;
            (used_bytes.try_update(Ordering::Relaxed, Ordering::Relaxed, resize)).ok()?;
            sessionless.bytes = bytes;
        }
        sessionless.watches.select(items, now);
        Some(sessionless)
    }

    /// Keeps the watches for the connection's next fetch. `None` cancels those that it has.
    pub(super) fn park_sessionless(&self, sessionless: Option<Box<Sessionless>>) {
        self.sessionless.set(sessionless);
    }

    /// Keeps the session for the connection's next fetch.
    pub fn park(&self, session: Box<Session>, now: Monotonic) {
        let key = (now, session.id);
        let before = self.parked.replace(Some(key));
        assert!(before.is_none(), "a connection runs one fetch at a time");
        self.cache.parked.borrow_mut().insert(key, session);
    }

    fn create(
        &self,
        request: &FetchRequest,
        uses_topic_ids: bool,
        now: Monotonic,
    ) -> Option<Box<Session>> {
        self.take_if(|_| true);
        let (cache, bytes) = (&self.cache, memory_bytes_max(request));
        let reserve = || Reservation::new(&cache.budget, bytes);
        let can_fit = bytes <= cache.budget.bytes_max;
        let Some(reservation) = can_fit.then(|| cache.evict_until(now, reserve)).flatten() else {
            cache.count(Counter::FetchSessionsDeclined);
            return None;
        };
        Some(Box::new(Session {
            partitions: SessionPartitions::new(now),
            id: cache.budget.slots.next_id(),
            next_epoch: INITIAL_EPOCH,
            uses_topic_ids,
            reservation,
        }))
    }

    /// Takes the connection's session out of the cache for an incremental fetch. If the request's session id, epoch or use of topic ids does
    /// not match, this returns an error and leaves the session as it was.
    fn resume(
        &self,
        request: &FetchRequest,
        uses_topic_ids: bool,
    ) -> Result<Box<Session>, ResponseError> {
        let key = self.parked.get().filter(|key| key.1 == request.session_id);
        let parked = self.cache.parked.borrow();
        let session = key
            .and_then(|key| parked.get(&key))
            .ok_or(ResponseError::FetchSessionIdNotFound)?;
        if session.next_epoch != request.session_epoch {
            return Err(ResponseError::InvalidFetchSessionEpoch);
        }
        if session.uses_topic_ids != uses_topic_ids {
            return Err(ResponseError::FetchSessionTopicIdError);
        }
        drop(parked);
        Ok(self.take_if(|_| true).expect("the session is parked"))
    }

    fn take_if(&self, is_wanted: impl FnOnce(i32) -> bool) -> Option<Box<Session>> {
        let key = self.parked.get().filter(|key| is_wanted(key.1))?;
        self.parked.set(None);
        self.cache.parked.borrow_mut().remove(&key)
    }

    /// Drops the session and returns FETCH_SESSION_ID_NOT_FOUND, which makes the client start over with a full fetch.
    fn evict(&self, session: Box<Session>) -> ResponseError {
        drop(session);
        self.cache.count(Counter::FetchSessionEvictions);
        ResponseError::FetchSessionIdNotFound
    }
}

impl Drop for ConnectionSession {
    fn drop(&mut self) {
        self.take_if(|_| true);
    }
}

impl Session {
    pub fn id(&self) -> i32 {
        self.id
    }
}

/// Returns the next fetch session epoch. Epochs wrap to 1, because 0 and -1 ask for a full fetch.
fn epoch_after(epoch: i32) -> i32 {
    epoch.checked_add(1).unwrap_or(1)
}

#[cfg(test)]
mod tests {
    use futures_lite::future::block_on;
    use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};

    use super::*;
    use corelog_base::metrics::MetricsRegistry;
    use corelog_base::model::ShardId;

    const NOT_FOUND: Result<i32, ResponseError> = Err(ResponseError::FetchSessionIdNotFound);

    fn request(partition_count: i32) -> FetchRequest {
        let partitions =
            (0..partition_count).map(|index| FetchPartition::default().with_partition(index));
        let topic = FetchTopic::default().with_partitions(partitions.collect());
        FetchRequest::default().with_topics(vec![topic])
    }

    fn cache(slots: &SessionSlots, partitions_max: i32) -> Rc<SessionCache> {
        let metrics = MetricsRegistry::new(1).shard(ShardId(0));
        let bytes_max = memory_bytes_max(&request(partitions_max));
        SessionCache::new(slots.clone(), bytes_max, metrics)
    }

    /// Runs one fetch against the connection's session, and returns the session id that the response would carry.
    fn fetch(
        connection: &ConnectionSession,
        (id, epoch): (i32, i32),
        partition_count: i32,
        now_s: u64,
    ) -> Result<i32, ResponseError> {
        let request = request(partition_count)
            .with_session_id(id)
            .with_session_epoch(epoch);
        let now = Monotonic::default() + Duration::from_secs(now_s);
        let Some(session) = block_on(connection.begin(&request, 13, now))? else {
            return Ok(NO_SESSION_ID);
        };
        let id = session.id();
        connection.park(session, now);
        Ok(id)
    }

    #[test]
    fn epochs_and_ids_wrap_to_1() {
        assert_eq!([0, 1, i32::MAX].map(epoch_after), [1, 2, 1]);
        let slots = SessionSlots::new(1);
        let last = i32::MAX.unsigned_abs() - 1;
        slots.0.created_count.store(last, Ordering::Relaxed);
        assert_eq!([slots.next_id(), slots.next_id()], [i32::MAX, 1]);
    }

    #[test]
    fn all_shards_share_the_slots_and_a_closed_connection_frees_its_slot() {
        let slots = SessionSlots::new(1);
        let [first, second] = [(); 2].map(|()| cache(&slots, 10).connection());
        assert_eq!(fetch(&first, (0, 0), 1, 0), Ok(1));
        assert_eq!(fetch(&second, (0, 0), 1, 0), Ok(NO_SESSION_ID));
        drop(first);
        assert_eq!(fetch(&second, (0, 0), 1, 0), Ok(2));
    }

    #[test]
    fn one_shard_can_use_all_memory_for_sessions_and_the_others_then_get_none() {
        let slots = SessionSlots::new(10);
        let [first, second] = [(); 2].map(|()| cache(&slots, 10).connection());
        assert_eq!(fetch(&first, (0, 0), 10, 0), Ok(1));
        assert_eq!(fetch(&second, (0, 0), 10, 0), Ok(NO_SESSION_ID));
        drop(first);
        assert_eq!(fetch(&second, (0, 0), 10, 0), Ok(2));
    }

    #[test]
    fn a_new_session_evicts_only_a_stale_one_and_the_least_recently_used_first() {
        let cache = cache(&SessionSlots::new(2), 10);
        let [first, second, third] = [(); 3].map(|()| cache.connection());
        assert_eq!(fetch(&first, (0, 0), 1, 0), Ok(1));
        assert_eq!(fetch(&second, (0, 0), 1, 1), Ok(2));
        assert_eq!(fetch(&first, (1, 1), 0, 2), Ok(1));
        assert_eq!(fetch(&third, (0, 0), 1, 120), Ok(NO_SESSION_ID));
        assert_eq!(fetch(&third, (0, 0), 1, 500), Ok(3));
        assert_eq!(fetch(&second, (2, 1), 0, 500), NOT_FOUND);
        assert_eq!(fetch(&first, (1, 2), 0, 500), Ok(1));
        let values = cache.budget.metrics.values();
        assert_eq!(values.counter(Counter::FetchSessionEvictions), 1);
        assert_eq!(values.counter(Counter::FetchSessionsDeclined), 1);
    }

    #[test]
    fn at_the_memory_limit_a_new_session_is_declined_and_a_growing_one_is_evicted() {
        let cache = cache(&SessionSlots::new(10), 10);
        let [first, second] = [(); 2].map(|()| cache.connection());
        assert_eq!(fetch(&first, (0, 0), 11, 0), Ok(NO_SESSION_ID));
        assert_eq!(fetch(&first, (0, 0), 6, 0), Ok(1));
        assert_eq!(fetch(&second, (0, 0), 5, 0), Ok(NO_SESSION_ID));
        assert_eq!(fetch(&second, (0, 0), 4, 0), Ok(2));
        assert_eq!(fetch(&second, (2, 1), 4, 0), Ok(2));
        assert_eq!(fetch(&second, (2, 2), 5, 0), NOT_FOUND);
        assert_eq!(fetch(&first, (1, 1), 11, 0), NOT_FOUND);
        let values = cache.budget.metrics.values();
        assert_eq!(values.gauge(Gauge::FetchSessions), 0);
        assert_eq!(values.gauge(Gauge::FetchSessionPartitions), 0);
        assert_eq!(values.gauge(Gauge::FetchSessionBytes), 0);
    }
}
