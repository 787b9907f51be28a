//! The coordinator of all transactional ids in one `__transaction_state` partition.
//!
//! A request changes the state in memory at once, so the next request does not wait for the log. But every response about a transactional id,
//! and its transaction markers, are held back until the id's last write is committed. Each record holds the whole state of its id, so a
//! refused write needs no rollback: the waiting clients get a retriable error, and the state is written again.

mod deadlines;
mod eviction;
mod expected;
mod invariants;
mod restarts;
mod room;

pub use restarts::OngoingTransaction;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use self::deadlines::Deadlines;
use self::expected::Expected;
use self::room::Room;
use super::answer::{Limit, ListedTransaction, TransactionAnswer, TransactionError};
use super::effects::{Effects, PreparedTransaction, TransactionWrite, TransactionWriteId};
use super::pending_writes::PendingWrites;
use super::producer_transaction::{ProducerTransaction, Step};
use super::record;
use super::request::{InitRequest, Producer, TransactionRequest};
use super::state::TransactionState;
use crate::WriteOutcome;
use crate::bad_record::BadRecord;
use corelog_base::config::TransactionConfig;
use corelog_base::model::{
    ImageVersion, TimestampMs, TopicId, TopicName, TransactionFlow, TransactionalId,
};
use corelog_io::clock::Monotonic;
use corelog_io::planted::Planted;

/// The length limit of a transactional id, because the record key stores the length in 16 bits. A longer id gets `InvalidId`.
const ID_BYTES_MAX: usize = i16::MAX as usize;

/// The maximum number of requests that wait for prepared transactions to complete. Further requests get `Concurrent` immediately.
const BLOCKED_REQUESTS_MAX: usize = 10_000;

/// The estimated memory use of a transactional id (without the id string), and of one partition in an open transaction.
const ENTRY_BYTES: usize = 320;
const PARTITION_BYTES: usize = 64;

/// A coordinator's open transactions may always include this many partitions in total, even at the memory limit. Consumer groups share
/// that limit, and must not be able to stop running producers by using it up.
const PARTITIONS_RESERVED: usize = 2_048;

#[derive(Clone, Copy, Debug)]
pub struct Time {
    pub now: Monotonic,
    /// The wall clock time, used as the timestamp in records.
    pub wall: TimestampMs,
}

/// The memory limit that this coordinator shares with other coordinators.
#[derive(Clone, Copy, Debug)]
pub struct Memory {
    pub used_by_others_bytes: usize,
    /// New transactional ids may fill only three quarters of this limit, so that the existing ids can still open transactions.
    pub bytes_max: usize,
}

#[derive(Debug)]
struct Entry {
    transaction: ProducerTransaction,
    /// The id's latest write, while that write is in flight.
    write: Option<TransactionWriteId>,
    /// This entry's contribution to `Coordinator::partition_count`.
    partition_count: usize,
    /// A request to add partitions was refused by a limit since the state last changed. The producer will then send an abort, which must succeed
    /// even if the refused request was its first and no transaction is open.
    is_add_refused: bool,
    /// The transaction is ongoing, and a broker may have restarted since it began. That holds for every one that was loaded from the log.
    spans_restart: bool,
    /// The time from which the id may be expired early to free memory, and its key in `Coordinator::idle`. `None` while a transaction is open.
    kept_until: Option<TimestampMs>,
}

#[derive(Debug)]
struct BlockedRequest<T> {
    request: TransactionRequest,
    token: T,
    since: Monotonic,
}

/// The start time of an open transaction, stored as `at` minus `earlier`. One value is not enough, because a transaction that was loaded from
/// the log may have started before the monotonic clock's zero.
#[derive(Clone, Copy, Debug)]
struct Began {
    at: Monotonic,
    earlier: Duration,
}

impl Began {
    fn at(at: Monotonic) -> Self {
        let earlier = Duration::ZERO;
        Self { at, earlier }
    }

    fn age(self, now: Monotonic) -> Duration {
        now.since(self.at) + self.earlier
    }
}

/// `T` is a token that identifies a pending request. Each token is returned exactly once, together with the response.
///
/// The order of calls: `new`, `replay` of every record, `loaded`, then all others in any order, and last `stop`.
///
/// The invariants follow. Release builds check only the first, whenever a state is stored.
/// - Each id's state follows the rules of `ProducerTransaction`. `replay` refuses a record that does not.
/// - Each id is either in `open`, where it can time out, or in `idle`, where it can be evicted.
/// - Requests are blocked only by a prepared transaction.
/// - Each id in `unwritten` exists in `entries`, and has no write in flight.
/// - The counts of bytes, partitions and blocked requests are exact.
#[derive(Debug)]
pub struct Coordinator<T> {
    config: TransactionConfig,
    entries: BTreeMap<TransactionalId, Entry>,
    open: BTreeMap<TransactionalId, Began>,
    /// The transactional ids without an open transaction, ordered by the time from which they may be expired early to free memory.
    idle: BTreeSet<(TimestampMs, TransactionalId)>,
    judging: TimestampMs,
    image_version: Option<ImageVersion>,
    evicted_count: u64,
    /// The requests that wait for their id's prepared transaction (PrepareCommit or PrepareAbort) to complete, in arrival order.
    blocked: BTreeMap<TransactionalId, Vec<BlockedRequest<T>>>,
    blocked_count: usize,
    /// The transactional ids whose last write the log refused. Their state must be written again.
    unwritten: BTreeSet<TransactionalId>,
    writes: PendingWrites<T>,
    expected: Expected,
    deadlines: Deadlines,
    id_bytes: usize,
    /// The total number of partitions in open transactions.
    partition_count: usize,
    memory: Memory,
}

impl<T> Coordinator<T> {
    pub fn new(config: TransactionConfig) -> Self {
        Self {
            config,
            entries: BTreeMap::new(),
            open: BTreeMap::new(),
            idle: BTreeSet::new(),
            judging: TimestampMs::NONE,
            image_version: None,
            evicted_count: 0,
            blocked: BTreeMap::new(),
            blocked_count: 0,
            unwritten: BTreeSet::new(),
            writes: PendingWrites::default(),
            expected: Expected::default(),
            deadlines: Deadlines::default(),
            id_bytes: 0,
            partition_count: 0,
            memory: Memory {
                used_by_others_bytes: 0,
                bytes_max: usize::MAX,
            },
        }
    }

    pub fn set_memory(&mut self, memory: Memory) {
        self.memory = memory;
    }

    /// An estimate of the memory in use.
    pub fn bytes(&self) -> usize {
        self.id_bytes + PARTITION_BYTES * self.partition_count
    }

    pub fn id_count(&self) -> usize {
        self.entries.len()
    }

    /// Transactions that are ongoing or prepared.
    pub fn open_count(&self) -> usize {
        self.open.len()
    }

    pub fn oldest_open_age(&self, now: Monotonic) -> Option<Duration> {
        self.open.values().map(|began| began.age(now)).max()
    }

    /// Applies one record of `__transaction_state`. `value` is `None` for a tombstone. A bad record changes nothing. `judging` is the current time
    /// for computing the age of an open transaction. It ignores forward jumps of the wall clock.
    pub fn replay(
        &mut self,
        key: &[u8],
        value: Option<&[u8]>,
        topic_id: impl Fn(&str) -> Option<TopicId>,
        now: Monotonic,
        judging: TimestampMs,
    ) -> Result<(), BadRecord> {
        let id = record::decode_key(key)?;
        let value = value.map(|value| record::decode_value(value, topic_id));
        let transaction = value.transpose()?;
        self.remove(&id);
        if let Some(transaction) = transaction {
            let age_ms = judging.0.saturating_sub(transaction.started.0).max(0);
            let earlier = Duration::from_millis(age_ms as u64);
            self.insert(&id, transaction);
            self.account(&id, Began { at: now, earlier });
        }
        Ok(())
    }

    /// Ends the replay, and returns all prepared transactions so that their markers are written. The previous coordinator may have acknowledged
    /// an EndTxn and stopped before it wrote the markers.
    pub fn loaded(&mut self, now: Monotonic) -> Effects<T> {
        let mut effects = Effects::default();
        if !Planted::MarkersNotResent.is_here() {
            let prepared = self.open.keys().filter_map(|id| self.prepared(id));
            effects.prepared.extend(prepared);
        }
        self.schedule(now);
        self.assert_invariants();
        effects
    }

    /// Executes one request. For an `Add`, the caller must have checked that the topics exist.
    pub fn execute(&mut self, request: TransactionRequest, token: T, time: Time) -> Effects<T> {
        let mut effects = Effects::default();
        let since = time.now;
        let request = BlockedRequest {
            request,
            token,
            since,
        };
        self.attempt(request, time, &mut effects);
        self.schedule(time.now);
        self.assert_invariants();
        effects
    }

    fn attempt(&mut self, waiting: BlockedRequest<T>, time: Time, effects: &mut Effects<T>) {
        let Some(id) = waiting.request.id().cloned() else {
            return effects.answers.push((waiting.token, Ok(self.list())));
        };
        let abort = self.replacing_abort(&waiting.request);
        let is_recorded = self.is_recorded(&id, &waiting.request);
        let step = self.step(&id, abort.as_ref().unwrap_or(&waiting.request), time.wall);
        let has_changed = matches!(step, Step::Changed(_) | Step::Aborted);
        if has_changed && !is_recorded || self.unwritten.contains(&id) {
            self.store(&id, time.now);
        } else if has_changed {
            self.account(&id, Began::at(time.now));
        }
        let reply = match step {
            Step::Unchanged(reply) => reply,
            Step::Changed(answer) => Ok(answer),
            Step::Blocked | Step::Aborted if self.blocked_count < BLOCKED_REQUESTS_MAX => {
                self.blocked_count += 1;
                return self.blocked.entry(id).or_default().push(waiting);
            }
            Step::Blocked | Step::Aborted => Err(TransactionError::Concurrent),
        };
        let reply = match reply {
            Ok(TransactionAnswer::Producer(_)) if abort.is_some() => {
                Err(TransactionError::NotInTransaction)
            }
            other => other,
        };
        let is_early = Planted::EndTxnBeforePrepare.is_here()
            && matches!(waiting.request, TransactionRequest::End { .. });
        match self.entries.get(&id).and_then(|entry| entry.write) {
            Some(write) if !is_early => {
                self.writes
                    .answer_after(write, waiting.token, reply, effects);
            }
            _ => effects.answers.push((waiting.token, reply)),
        }
    }

    /// Whether `request` only adds partitions that the record of the ongoing transaction lists already.
    fn is_recorded(&self, id: &TransactionalId, request: &TransactionRequest) -> bool {
        let (
            TransactionRequest::Add {
                partitions, flow, ..
            },
            Some(Entry { transaction, .. }),
        ) = (request, self.entries.get(id))
        else {
            return false;
        };
        let is_listed = |partition| {
            transaction.partitions.contains(partition) || self.expected.contains(id, partition)
        };
        transaction.state == TransactionState::Ongoing
            && transaction.flow == *flow
            && partitions.iter().all(is_listed)
    }

    fn step(
        &mut self,
        id: &TransactionalId,
        request: &TransactionRequest,
        wall: TimestampMs,
    ) -> Step {
        if !(1..=ID_BYTES_MAX).contains(&id.as_str().len()) {
            return TransactionError::InvalidId.into();
        }
        if let TransactionRequest::Init(init) = request
            && !(1..=self.config.timeout_ms_max).contains(&init.timeout_ms)
        {
            return TransactionError::InvalidTimeout.into();
        }
        let room = Room {
            partitions_max: self.config.partitions_max,
            may_open: self.open.len() < self.config.open_max,
            free_partition_count: (self.free_bytes(self.memory.bytes_max) / PARTITION_BYTES)
                .max(PARTITIONS_RESERVED.saturating_sub(self.partition_count)),
        };
        let Some(entry) = self.entries.get_mut(id) else {
            return match request {
                TransactionRequest::Init(init) => self.create(init, wall),
                TransactionRequest::Describe(_) => TransactionError::NotFound.into(),
                _ => TransactionError::WrongProducerId.into(),
            };
        };
        let transaction = &mut entry.transaction;
        let was_ongoing = transaction.state == TransactionState::Ongoing;
        let step = match *request {
            TransactionRequest::Init(ref init) => {
                self.expected.remove(id);
                transaction.init(init, wall)
            }
            TransactionRequest::Add {
                producer,
                ref partitions,
                flow,
                ..
            } => transaction.add(producer, partitions, flow, wall, |transaction, added| {
                room.admit(transaction, added)
                    .map_err(TransactionError::Limit)
            }),
            TransactionRequest::Verify {
                producer,
                partition,
                ..
            } => Step::Unchanged(transaction.verify(producer, partition)),
            TransactionRequest::End {
                producer,
                outcome,
                flow,
                unused_id,
                ..
            } => match flow {
                TransactionFlow::Classic => {
                    transaction.end_classic(producer, outcome, entry.is_add_refused, wall)
                }
                TransactionFlow::V2 => transaction.end_v2(producer, outcome, unused_id, wall),
            },
            TransactionRequest::Describe(_) => {
                Step::Unchanged(Ok(TransactionAnswer::Described(transaction.describe())))
            }
            TransactionRequest::List => unreachable!("a list names no id"),
        };
        if !was_ongoing && transaction.state == TransactionState::Ongoing {
            (transaction.started_in, transaction.refused_commit) = (self.image_version, None);
        }
        match step {
            Step::Unchanged(Err(TransactionError::Limit(_))) => entry.is_add_refused = true,
            Step::Changed(_) | Step::Aborted => entry.is_add_refused = false,
            Step::Unchanged(_) | Step::Blocked => {}
        }
        step
    }

    fn create(&mut self, request: &InitRequest, wall: TimestampMs) -> Step {
        let Some(evicted) = self.plan_eviction(bytes_of(&request.id)) else {
            return TransactionError::Limit(Limit::Ids).into();
        };
        let Some(producer) = request.unused_id.map(Producer::first_of) else {
            return Step::Unchanged(Ok(TransactionAnswer::NeedsProducerId));
        };
        self.evict(&evicted);
        let transaction = ProducerTransaction::initialized(producer, request, wall);
        self.insert(&request.id, transaction);
        Step::Changed(TransactionAnswer::Producer(producer))
    }

    fn free_bytes(&self, bytes_max: usize) -> usize {
        bytes_max.saturating_sub(self.memory.used_by_others_bytes + self.bytes())
    }

    /// Answers ListTransactions from the state in memory, which includes changes that are not replicated yet.
    fn list(&self) -> TransactionAnswer {
        let listed = self.entries.iter().map(|(id, entry)| ListedTransaction {
            id: id.clone(),
            producer_id: entry.transaction.producer.id,
            state: entry.transaction.state,
            started: entry.transaction.started,
        });
        TransactionAnswer::Listed(listed.collect())
    }

    pub fn has_writes(&self) -> bool {
        self.writes.has_untaken()
    }

    /// Returns one record for each transactional id that has changed since the last call. The caller appends them in this order, and reports
    /// each outcome to `on_write`.
    pub fn take_writes(
        &mut self,
        topic_name: impl Fn(TopicId) -> Option<TopicName>,
    ) -> Vec<TransactionWrite> {
        let encode = |id, entry: &Entry| {
            let mut recorded = entry.transaction.clone();
            if recorded.state == TransactionState::Ongoing {
                recorded.partitions.extend(self.expected.of(id));
            }
            record::encode_value(&recorded, &topic_name)
        };
        let writes = self.writes.take().map(|(write, id)| TransactionWrite {
            id: write,
            key: record::encode_key(id),
            value: self.entries.get(id).map(|entry| encode(id, entry)),
        });
        writes.collect()
    }

    pub fn on_write(
        &mut self,
        write: TransactionWriteId,
        outcome: WriteOutcome,
        now: Monotonic,
    ) -> Effects<T> {
        let mut effects = Effects::default();
        if let Some(id) = self.writes.on_outcome(write, outcome, &mut effects)
            && let Some(entry) = self.entries.get_mut(&id)
            && entry.write == Some(write)
        {
            entry.write = None;
            if outcome == WriteOutcome::Committed {
                // Ask the shard to write the markers. This happens only once, because a prepared transaction's record is never committed twice.
                effects.prepared.extend(self.prepared(&id));
            } else {
                self.unwritten.insert(id);
                self.schedule(now);
            }
        }
        self.assert_invariants();
        effects
    }

    /// Reports that the markers of a `PreparedTransaction` are committed in all its partitions. Completes the transaction and runs the
    /// requests that it blocked. All resulting changes go into one write.
    pub fn on_markers_written(&mut self, id: &TransactionalId, time: Time) -> Effects<T> {
        let mut effects = Effects::default();
        let entry = self.entries.get_mut(id).expect("an open id never expires");
        self.expected.replace(id, &entry.transaction.partitions);
        entry.transaction.complete(time.wall);
        self.store(id, time.now);
        let blocked = self.blocked.remove(id).unwrap_or_default();
        self.blocked_count -= blocked.len();
        for waiting in blocked {
            self.attempt(waiting, time, &mut effects);
        }
        self.schedule(time.now);
        self.assert_invariants();
        effects
    }

    /// Returns the tokens of all pending requests.
    pub fn stop(&mut self) -> Vec<T> {
        self.blocked_count = 0;
        let blocked = std::mem::take(&mut self.blocked).into_values().flatten();
        let blocked = blocked.map(|waiting| waiting.token);
        self.writes.drain().chain(blocked).collect()
    }

    fn prepared(&self, id: &TransactionalId) -> Option<PreparedTransaction> {
        let transaction = &self.entries.get(id)?.transaction;
        let TransactionState::Prepare(outcome) = transaction.state else {
            return None;
        };
        Some(PreparedTransaction {
            id: id.clone(),
            producer: transaction.producer,
            outcome,
            flow: transaction.flow,
            partitions: transaction.partitions.iter().copied().collect(),
        })
    }

    fn insert(&mut self, id: &TransactionalId, transaction: ProducerTransaction) {
        let entry = Entry {
            spans_restart: transaction.state == TransactionState::Ongoing,
            transaction,
            write: None,
            is_add_refused: false,
            kept_until: None,
            partition_count: 0,
        };
        self.id_bytes += bytes_of(id);
        let before = self.entries.insert(id.clone(), entry);
        assert!(before.is_none(), "the id is new");
    }

    fn remove(&mut self, id: &TransactionalId) {
        if let Some(entry) = self.entries.remove(id) {
            self.id_bytes -= bytes_of(id);
            self.partition_count -= entry.partition_count;
            if let Some(kept_until) = entry.kept_until {
                self.idle.remove(&(kept_until, id.clone()));
            }
        }
        self.open.remove(id);
        self.expected.remove(id);
    }

    /// Whether the id's current state is committed in `__transaction_state`: no write is in flight or needs a retry.
    fn is_settled(&self, id: &TransactionalId) -> bool {
        self.entries[id].write.is_none() && !self.unwritten.contains(id)
    }

    /// Removes the transactional id and queues its tombstone. A refused tombstone is not retried: the next coordinator expires the id again.
    fn expire(&mut self, id: &TransactionalId) {
        assert!(!self.open.contains_key(id), "an open id never expires");
        self.remove(id);
        self.writes.begin(id, None);
    }

    /// Queues a write of the id's state.
    fn store(&mut self, id: &TransactionalId, now: Monotonic) {
        let entry = self.entries.get_mut(id).expect("the id exists");
        entry.write = Some(self.writes.begin(id, entry.write));
        self.unwritten.remove(id);
        self.account(id, Began::at(now));
    }

    /// Updates `partition_count`, `open` and `idle` after the id's state has changed. `began` is used only if the transaction was not open before.
    fn account(&mut self, id: &TransactionalId, began: Began) {
        let entry = self.entries.get_mut(id).expect("the id exists");
        let transaction = &mut entry.transaction;
        assert!(transaction.is_valid(), "{transaction:?}");
        if transaction.state != TransactionState::Ongoing {
            (entry.spans_restart, transaction.started_in) = (false, None);
        }
        self.partition_count -= entry.partition_count;
        entry.partition_count = transaction.partitions.len();
        self.partition_count += entry.partition_count;
        if let Some(kept_until) = entry.kept_until.take() {
            self.idle.remove(&(kept_until, id.clone()));
        }
        if transaction.state.is_open() {
            self.open.entry(id.clone()).or_insert(began);
        } else {
            self.open.remove(id);
            let timeout_ms = i64::from(transaction.timeout_ms);
            let kept_until = TimestampMs(transaction.updated.0.saturating_add(timeout_ms));
            entry.kept_until = Some(kept_until);
            self.idle.insert((kept_until, id.clone()));
        }
    }
}

fn bytes_of(id: &TransactionalId) -> usize {
    ENTRY_BYTES + id.as_str().len()
}
