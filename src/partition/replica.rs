//! This broker's replica of a partition. The log and the producer state are kept when the replica changes its role.

use std::time::Duration;

use crate::checked_batch::CheckedBatch;
use crate::durable_end::DurableEnd;
use crate::fetch_waiters::{FetchWaiters, WaitsForBytes};
use crate::follower::Follower;
use crate::high_watermark::HighWatermark;
use crate::leader::{Acks, Leader, Progress, UNKNOWN_END};
use crate::leadership::Leadership;
use crate::producer_refusal::ProducerRefusal;
use crate::transaction_guard::TransactionalAppend;
use corelog_base::model::{
    IsolationLevel, LeaderEpoch, LogMark, Offset, TimestampMs, TransactionFlow,
};
use corelog_io::clock::Monotonic;
use corelog_metadata::LogEnd;
use corelog_storage::extent::Extent;
use corelog_storage::log::{Admission, Ahead, Appended, Log};
use corelog_storage::loss_marks::LossMark;
use corelog_storage::producers::producer_state::{ProducerState, Verdict};
use corelog_storage::producers::stored_batches::{self, ProducerBatch};
use corelog_storage::replicated_run::ReplicatedRun;

mod commit_syncs;
mod invariants;
mod known_commits;
mod losses;
mod mirror;
mod transaction_sync;
mod transactions;

use commit_syncs::CommitSyncs;
pub use transaction_sync::TransactionSync;

/// How long a new leader waits for its followers to report their log ends before it serves fetches below its own high watermark. After that
/// time, the controller has fenced any silent follower.
const SETTLING_TIME_MAX: Duration = Duration::from_secs(3);

/// This broker's replica of one partition. `A` is the caller's token for a pending ack. `W` is its token for a waiting fetch, returned when
/// there is enough data or the replica stops being the leader or a follower.
///
/// The invariants, besides those of the log and the leader:
/// - `high watermark <= durable end <= the log's durable offset <= log end`. All builds check this.
/// - The high watermark can reach the log end, because `HighWatermark` is notified of every append.
/// - Only bytes below the high watermark count towards the `min_bytes` of a waiting `read_committed` fetch.
/// - No fetch waits on a replica that is neither the leader nor a follower.
pub struct Replica<A, W> {
    log: Log,
    producers: ProducerState,
    durable: DurableEnd,
    commit_syncs: CommitSyncs,
    committed_mark: HighWatermark,
    role: Role<A>,
    waiters: FetchWaiters<W>,
    /// The `read_committed` fetches, which wait for the last stable offset.
    stable_waiters: FetchWaiters<W>,
    /// The log position up to which bytes have been counted towards the `min_bytes` of `stable_waiters`.
    counted_stable_end: LogMark,
    /// The end of the last transactional batch or marker that was appended since the log was opened.
    transactional_end: Offset,
    transaction_sync: TransactionSync,
    /// This replica has led with an up-to-date high watermark (`settled_high_watermark`), and has followed no leader since. So no other leader
    /// can have committed more.
    was_settled: bool,
    loss_marks: Vec<LossMark>,
}

/// Whether the replica leads, follows or does neither. Pending acks belong to the role, not to the log, so they end when the role does.
enum Role<A> {
    Leader(Box<Leader<A>>),
    Follower(Follower),
    /// The replica is neither the leader nor a follower. It appends nothing, commits nothing and serves no reads.
    Resigned,
}

/// The replica is not the leader of its partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NotLeader;

/// The result of trying to append a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The batch is in the log: it was just appended, or it duplicates an earlier batch. It may be acknowledged once the replicas that
    /// `acks` requires have the log up to `ack_at`.
    InLog {
        base_offset: Offset,
        log_append_time: Option<TimestampMs>,
        ack_at: Offset,
    },
    /// The log cannot accept the batch yet, and `Admission` says what to wait for. Nothing has changed.
    NotNow(Admission),
    /// The replica is not the leader. Nothing has changed.
    NotLeader,
    /// A leadership transfer is in progress, so the leader accepts no batch. Nothing has changed.
    TransferringLeadership,
    /// The producer state rejects the batch. Clients treat DUPLICATE_SEQUENCE_NUMBER as success, so that error may be sent only once the
    /// log can be acknowledged up to `ack_at`. For the other errors, `ack_at` is 0.
    Refused {
        why: ProducerRefusal,
        ack_at: Offset,
    },
}

impl<A, W: WaitsForBytes> Replica<A, W> {
    /// Creates a replica that is neither the leader nor a follower yet. Its log is committed up to `high_watermark`.
    pub fn new(
        log: Log,
        producers: ProducerState,
        high_watermark: LogMark,
        flush_messages: u64,
    ) -> Self {
        let mut committed_mark = HighWatermark::new(high_watermark);
        committed_mark.on_appended(log.end());
        let mut replica = Self {
            role: Role::Resigned,
            waiters: FetchWaiters::default(),
            stable_waiters: FetchWaiters::default(),
            counted_stable_end: high_watermark,
            transactional_end: Offset::ZERO,
            transaction_sync: TransactionSync::Never,
            was_settled: false,
            loss_marks: Vec::new(),
            durable: DurableEnd::new(flush_messages, log.end().offset),
            commit_syncs: CommitSyncs::default(),
            committed_mark,
            log,
            producers,
        };
        // No fetch is waiting yet. The call only initializes the last stable offset.
        replica.wake_fetches(0);
        replica
    }

    pub fn set_flush_messages(&mut self, flush_messages: u64) {
        self.durable.set_flush_messages(flush_messages);
    }

    /// Makes the replica the leader, starting from its current high watermark, or updates a replica that already leads. Panics if the
    /// replica leads in another epoch: the caller must call `resign` first.
    pub fn lead(&mut self, leadership: Leadership<'_>) {
        let (state, own) = (leadership.state, self.durable_end());
        if self.leader().is_err() {
            let inherited_end = if state.has_unverified_leader() {
                UNKNOWN_END
            } else if state.is_replicated() {
                self.log.end().offset
            } else {
                self.high_watermark()
            };
            self.role = Role::Leader(Box::new(Leader::new(
                state.leader_epoch,
                inherited_end,
                leadership.now,
            )));
        }
        let leader = self
            .leader_mut()
            .expect("the replica has just become leader");
        assert_eq!(
            state.leader_epoch,
            leader.epoch(),
            "a new epoch has a new leader"
        );
        leader.followers_mut().renew(leadership, own);
        self.assert_invariants();
    }

    /// Makes the replica a follower. Panics unless the replica has resigned.
    pub fn follow(&mut self, follower: Follower) {
        assert!(matches!(self.role, Role::Resigned), "one role at a time");
        (self.role, self.was_settled) = (Role::Follower(follower), false);
        self.assert_invariants();
    }

    /// Stops leading or following, and returns the pending acks and waiting fetches. Writes in flight continue.
    pub fn resign(&mut self) -> Progress<A, W> {
        self.was_settled |= self.settled_high_watermark().is_some();
        let waiting = self.give_up();
        self.role = Role::Resigned;
        self.set_only_replica(false);
        self.assert_invariants();
        waiting
    }

    /// Removes and returns all pending acks and waiting fetches. Unlike `resign`, the replica stays a leader or follower.
    pub fn give_up(&mut self) -> Progress<A, W> {
        Progress {
            acks: self.leader_mut().map(Leader::give_up).unwrap_or_default(),
            waiters: self.take_fetches(),
            needs_sync: false,
        }
    }

    fn take_fetches(&mut self) -> Vec<W> {
        self.waiters
            .fire_all()
            .chain(self.stable_waiters.fire_all())
            .collect()
    }

    /// Registers a waiting fetch. Bytes that become visible to consumers from now on count towards `token`, up to `room_bytes`. The token
    /// is returned once the fetch has enough bytes.
    pub fn wait_for_data(&mut self, token: W, room_bytes: u64, isolation: IsolationLevel) {
        assert!(
            !matches!(self.role, Role::Resigned),
            "only a leader or a follower serves fetches"
        );
        match isolation {
            IsolationLevel::ReadUncommitted => self.waiters.push(token, room_bytes),
            IsolationLevel::ReadCommitted => self.stable_waiters.push(token, room_bytes),
        }
        self.assert_invariants();
    }

    /// Notifies the fetch sessions that watch the partition, so that they read it again. Wakes no waiting fetch.
    pub fn report_to_sessions(&mut self) {
        self.waiters.note_change();
        self.stable_waiters.note_change();
    }

    pub fn log(&self) -> &Log {
        &self.log
    }

    pub fn log_mut(&mut self) -> &mut Log {
        &mut self.log
    }

    pub fn producers(&self) -> &ProducerState {
        &self.producers
    }

    pub fn producers_mut(&mut self) -> &mut ProducerState {
        &mut self.producers
    }

    pub fn leader(&self) -> Result<&Leader<A>, NotLeader> {
        match &self.role {
            Role::Leader(leader) => Ok(leader),
            Role::Follower(_) | Role::Resigned => Err(NotLeader),
        }
    }

    pub fn leader_mut(&mut self) -> Result<&mut Leader<A>, NotLeader> {
        match &mut self.role {
            Role::Leader(leader) => Ok(leader),
            Role::Follower(_) | Role::Resigned => Err(NotLeader),
        }
    }

    /// The high watermark: the end of the records that consumers may see.
    pub fn high_watermark(&self) -> Offset {
        self.committed_mark().offset
    }

    /// The high watermark to report to a client. `None` if this replica is not the leader, or if a previous leader may have reported a
    /// higher value (KIP-207).
    pub fn settled_high_watermark(&self) -> Option<Offset> {
        Some(self.high_watermark()).filter(|it| {
            self.leader().is_ok_and(|leader| {
                // The high watermark is also up to date if this replica continues to lead in a new epoch (after a follower reported a fault),
                // and the ISR is now too small to commit more.
                *it >= leader.inherited_end()
                    || self.was_settled && leader.followers().are_too_few()
            })
        })
    }

    /// Whether the response to a fetch at `offset` may carry the high watermark. A new leader's high watermark may be lower than its
    /// predecessor's until it reaches the log end at the election, so fetches wait until then. If that cannot happen soon, the leader serves
    /// the records that it knows to be committed, but never reports their end as the end of the log.
    pub fn can_answer_fetch(&self, offset: Offset, now: impl FnOnce() -> Monotonic) -> bool {
        self.leader().is_ok_and(|leader| {
            self.settled_high_watermark().is_some()
                || offset < self.high_watermark()
                    && (leader.followers().are_too_few()
                        || now().since(leader.elected_at()) >= SETTLING_TIME_MAX)
        })
    }

    /// The largest epoch that is not above `epoch`, and its end offset (KIP-101, KIP-279). `None` if `epoch` is unknown or later than
    /// `current`.
    pub fn end_of_epoch(&self, epoch: LeaderEpoch, current: LeaderEpoch) -> Option<LogEnd> {
        if epoch > current || !epoch.is_known() {
            return None;
        }
        let (epochs, offset) = (self.log.epochs(), self.log.end().offset);
        // The log records an epoch only with that epoch's first record. Epochs that have no record yet end at the log end offset.
        let Some(latest) = epochs.latest().filter(|_| epoch < current) else {
            return Some(LogEnd { epoch, offset });
        };
        let end = epochs.end_offset_for(epoch.min(latest.epoch), offset);
        Some(LogEnd {
            epoch: end.epoch,
            offset: end.end_offset,
        })
    }

    /// The high watermark as an exact byte position.
    pub fn committed_mark(&self) -> LogMark {
        self.committed_mark.mark()
    }

    /// The offset up to which this replica's log is written or synced, as `flush.messages` requires.
    pub fn durable_end(&self) -> Offset {
        self.durable.durable_offset()
    }

    pub fn log_end(&self) -> LogEnd {
        let offset = self.log.end().offset;
        // If all records have been deleted, the epoch entry at the log start offset still gives the last record's epoch.
        let last = offset.plus(-1).max(self.log.start());
        LogEnd {
            epoch: self
                .log
                .epochs()
                .epoch_of(last)
                .unwrap_or(LeaderEpoch::UNKNOWN),
            offset,
        }
    }

    pub fn follower(&self) -> Option<Follower> {
        match self.role {
            Role::Follower(follower) => Some(follower),
            Role::Leader(_) | Role::Resigned => None,
        }
    }

    /// Records that the leader has accepted this log as a prefix of its own, and that the leader's high watermark is `high_watermark`.
    /// Returns the waiting fetches that now have enough bytes.
    #[must_use]
    pub fn on_leader_high_watermark(
        &mut self,
        subscription: u64,
        high_watermark: Offset,
    ) -> Vec<W> {
        let Role::Follower(follower) = &mut self.role else {
            return Vec::new();
        };
        follower.hear(subscription, high_watermark);
        let grown_bytes = self.raise_high_watermark();
        self.wake_fetches(grown_bytes)
    }

    /// Records the end of this follower's replication subscription. Returns the waiting fetches, for which no more records will arrive.
    #[must_use]
    pub fn on_unsubscribed(&mut self, subscription: u64) -> Vec<W> {
        if let Role::Follower(follower) = &mut self.role
            && follower.on_unsubscribed(subscription)
        {
            return self.take_fetches();
        }
        Vec::new()
    }

    /// Appends a run of batches received from the leader. Returns the run as the error if the log cannot accept it yet.
    pub fn append_replicated(
        &mut self,
        run: ReplicatedRun,
        now: TimestampMs,
        now_ns: u64,
    ) -> Result<(), ReplicatedRun> {
        let follower = self
            .follower()
            .expect("only a follower appends replicated batches");
        if self.log.admission(run.extent(), now) != Admission::Now {
            return Err(run);
        }
        let mut transactional = Vec::new();
        self.log.append_replicated(run, now, |header, end| {
            self.committed_mark.on_appended(end);
            if header.attributes.is_transactional() {
                transactional.push((*header, end));
            }
            if follower.is_committed(header.base_offset) {
                return self.producers.record_replayed(header, now_ns);
            }
            self.producers.on_stored(header);
            if let Some(producer) = stored_batches::sequences_of(header) {
                self.producers.record(
                    &producer,
                    header.base_offset,
                    header.last_offset(),
                    header.max_timestamp,
                    now_ns,
                );
            }
        });
        for (header, end) in transactional {
            self.on_transactional(&header, end, now);
        }
        self.assert_invariants();
        Ok(())
    }

    /// Queues `token` until the replicas that `acks` requires have the log up to `ack_at`. Returns the token at once if they already
    /// do. Otherwise panics unless this replica is the leader.
    pub fn wait_for_ack(&mut self, acks: Acks, ack_at: Offset, token: A) -> Option<A> {
        let reached = match acks {
            Acks::Leader => self.durable_end(),
            Acks::All => self.high_watermark(),
        };
        if ack_at <= reached {
            return Some(token);
        }
        self.leader_mut()
            .expect("only a leader checks a produced batch")
            .wait_for_ack(acks, ack_at, token);
        self.assert_invariants();
        None
    }

    /// Appends a validated batch, unless the producer state refuses it or the log cannot accept it yet.
    /// `first_batch` replaces the sequence check if the producer is unknown.
    pub fn append(
        &mut self,
        batch: &CheckedBatch,
        kind: TransactionalAppend,
        first_batch: Result<(), ProducerRefusal>,
        now: TimestampMs,
        now_ns: u64,
    ) -> Outcome {
        let Role::Leader(leader) = &self.role else {
            return Outcome::NotLeader;
        };
        if leader.is_unverified() {
            return Outcome::NotLeader;
        }
        if leader.holds_batches() {
            return Outcome::TransferringLeadership;
        }
        let header = batch.header();
        if kind
            .guard()
            .is_some_and(|guard| guard.leader_epoch != leader.epoch())
        {
            return Outcome::NotLeader;
        }
        if (header.producer_id.is_some() || header.attributes.is_transactional())
            && let Err(why) = self.check_transaction(batch, kind)
        {
            return Outcome::Refused {
                why,
                ack_at: Offset::ZERO,
            };
        }
        let producer = ProducerBatch::of(header);
        if let Some(producer) = &producer
            && !matches!(kind, TransactionalAppend::Own(_))
        {
            if let Err(why) = first_batch {
                return Outcome::Refused {
                    why,
                    ack_at: Offset::ZERO,
                };
            }
            let given = producer.first_sequence;
            match self.producers.check(producer) {
                Verdict::Append => {}
                Verdict::Duplicate {
                    base_offset,
                    last_offset,
                    timestamp,
                } => {
                    return Outcome::InLog {
                        base_offset,
                        log_append_time: batch.valid().log_append_time().map(|_| timestamp),
                        ack_at: last_offset.plus(1),
                    };
                }
                Verdict::DuplicateForgotten { before } => {
                    return Outcome::Refused {
                        why: ProducerRefusal::DuplicateForgotten(given),
                        ack_at: before,
                    };
                }
                Verdict::OutOfOrder { expected } => {
                    let why = ProducerRefusal::OutOfOrder { given, expected };
                    return Outcome::Refused {
                        why,
                        ack_at: Offset::ZERO,
                    };
                }
                Verdict::Fenced { current } => {
                    let why = ProducerRefusal::Fenced {
                        given: producer.epoch,
                        current,
                    };
                    return Outcome::Refused {
                        why,
                        ack_at: Offset::ZERO,
                    };
                }
            }
        }
        match self.log.admission(Extent::of(header), now) {
            Admission::Now => {}
            not_now => return Outcome::NotNow(not_now),
        }
        let appended = self.append_as_leader(batch, leader.epoch(), now);
        if kind == TransactionalAppend::Marker(TransactionFlow::Classic) {
            let transactions = self.producers.transactions_mut();
            transactions.note_classic_marker(header.producer_id);
        }
        if let Some(producer) = &producer {
            let timestamp = header.max_timestamp;
            self.producers.record(
                producer,
                appended.base_offset,
                appended.last_offset,
                timestamp,
                now_ns,
            );
        }
        self.assert_invariants();
        Outcome::InLog {
            base_offset: appended.base_offset,
            log_append_time: batch.valid().log_append_time(),
            ack_at: appended.last_offset.plus(1),
        }
    }

    fn append_as_leader(
        &mut self,
        batch: &CheckedBatch,
        leader_epoch: LeaderEpoch,
        now: TimestampMs,
    ) -> Appended {
        let appended = self
            .log
            .append(batch.valid(), batch.bytes(), leader_epoch, now);
        self.committed_mark.on_appended(self.log.end());
        let stored = batch
            .valid()
            .stored_header(appended.base_offset, leader_epoch);
        self.producers.on_stored(&stored);
        if stored.attributes.is_transactional() {
            self.on_transactional(&stored, self.log.end(), now);
        }
        appended
    }

    /// How many bytes consumers may read, starting at the batch that contains `offset`.
    pub fn ahead(&self, offset: Offset, isolation: IsolationLevel) -> Ahead {
        self.log.ahead(offset, self.visible_end(isolation))
    }

    /// Like `ahead`, but does not inspect the batches, so the result may be too high by up to one index interval.
    pub fn ahead_at_most(&self, offset: Offset, isolation: IsolationLevel) -> Ahead {
        self.log.ahead_at_most(offset, self.visible_end(isolation))
    }

    /// Advances the durable end and the high watermark. Call this after any event that may have moved the high watermark.
    pub fn progress(&mut self) -> Progress<A, W> {
        let mut progress = Progress::default();
        advance(self, &mut progress);
        progress
    }

    /// Returns the number of bytes by which the high watermark advanced.
    fn raise_high_watermark(&mut self) -> u64 {
        let committed = match &self.role {
            Role::Leader(leader) => leader.followers().committed_up_to(self.committable_end()),
            Role::Follower(follower) => follower.committed_up_to(self.durable_end()),
            Role::Resigned => None,
        };
        committed.map_or(0, |it| self.committed_mark.advance(it))
    }
}

/// [`Replica::progress`] for a caller that reuses its lists.
pub fn advance<A, W: WaitsForBytes>(replica: &mut Replica<A, W>, progress: &mut Progress<A, W>) {
    let marks = replica.log.marks();
    let (written, synced) = (marks.durable().offset, marks.durable_synced().offset);
    let durable = replica.durable.advance(written, synced);
    let grown_bytes = replica.raise_high_watermark();
    let high_watermark = replica.high_watermark();
    if let Ok(leader) = replica.leader_mut() {
        leader.advance(durable.up_to, high_watermark, &mut progress.acks);
    }
    replica.wake_fetches_into(grown_bytes, &mut progress.waiters);
    progress.needs_sync = durable.needs_sync || written > synced && replica.commit_awaits_sync();
}
