//! One share group's state in one partition. It is loaded once from the group's coordinator, and lasts while this broker leads.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::sync::{Arc, Weak};
use std::time::Duration;

use super::leadership::{Leadership, Standing};
use super::read_buffer::ReadBuffer;
use crate::context::ShardContext;
use crate::data_waiter::DataWaiter;
use crate::hosted::partition::HostedPartition;
use crate::long_poll::LongPoll;
use crate::partition_error::PartitionError;
use crate::read_item::{ReadClient, ReadItem};
use crate::reply_group::ReplySlot;
use crate::share_command::{
    AcknowledgeError, AcknowledgeItem, Acknowledgement, Holder, HolderId, ShareError,
};
use corelog_base::config::share_settings::ShareRules;
use corelog_base::metrics::Counter;
use corelog_base::model::share_state::ShareSnapshot;
use corelog_base::model::{LeaderEpoch, Offset};
use corelog_coordinator::group::GroupId;
use corelog_io::clock::Monotonic;
use corelog_io::event::Signal;
use corelog_io::fifo_lock::FifoLock;
use corelog_io::planted::Planted;
use corelog_partition::fetch_waiters::WaitsForBytes;
use corelog_partition::share_window::{DeadLetter, Lock, ShareWindow};

/// An acknowledgement that is not stored after this time gets an error. It stays applied, and is stored later.
const STORE_TIMEOUT: Duration = Duration::from_secs(10);

/// While members fetch, the leader checks with the coordinator at least this often that its state was not reset, deleted or loaded by another leader.
const VERIFY_INTERVAL: Duration = Duration::from_secs(5);

/// A session is dropped from the partition once it has been idle for this long and for a lock duration. An idle state without sessions is unloaded.
const IDLE_MAX: Duration = Duration::from_secs(60);

/// Buffered batches are dropped after this long without a fetch, because they pin memory of the cache.
const BUFFERED_MAX: Duration = Duration::from_secs(2);

type AckSlot = ReplySlot<Result<(), ShareError>>;

/// Numbers the calls to the coordinator.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Round(u64);

struct Session {
    holder: Weak<Holder>,
    addition: u64,
    /// The first call to the coordinator that starts after the session has added the partition.
    /// The session gets records once that call has succeeded.
    awaited: Round,
    used_at: Monotonic,
}

struct PendingAck {
    version: u64,
    deadline: Monotonic,
    slot: AckSlot,
}

pub struct SharePartition {
    context: Rc<ShardContext>,
    group: GroupId,
    leadership: Leadership,
    /// The state of the in-flight records. `None` until it is loaded from the coordinator.
    window: RefCell<Option<ShareWindow>>,
    stored_version: Cell<u64>,
    /// The limit of the last fetch, which is below the group's on a crowded shard.
    fetch_lock_count_max: Cell<usize>,
    sessions: RefCell<BTreeMap<HolderId, Session>>,
    begun: Cell<Round>,
    succeeded: Cell<Round>,
    wanted: Cell<Round>,
    succeeded_at: Cell<Monotonic>,
    used_at: Cell<Monotonic>,
    /// The acknowledgements that wait for their state version to be stored, in version order.
    /// The limit on requests in flight bounds these and `polls`.
    acks: RefCell<VecDeque<PendingAck>>,
    polls: RefCell<Vec<DataWaiter>>,
    /// Why the state is no longer used, and since when.
    end: RefCell<Option<(ShareError, Monotonic)>>,
    /// Wakes the task that writes this share partition's state to disk.
    due: Signal,
    /// Wakes the task that writes the dead letters.
    stored: Signal,
    /// One fetch at a time reads and acquires.
    fetches: FifoLock,
    buffer: RefCell<ReadBuffer>,
}

impl SharePartition {
    pub fn new(context: &Rc<ShardContext>, group: GroupId, leadership: Leadership) -> Self {
        let now = context.clock().monotonic();
        Self {
            context: context.clone(),
            group,
            leadership,
            window: RefCell::default(),
            stored_version: Cell::new(0),
            fetch_lock_count_max: Cell::new(usize::MAX),
            sessions: RefCell::default(),
            begun: Cell::default(),
            succeeded: Cell::default(),
            wanted: Cell::default(),
            succeeded_at: Cell::new(now),
            used_at: Cell::new(now),
            acks: RefCell::default(),
            polls: RefCell::default(),
            end: RefCell::default(),
            due: Signal::new(),
            stored: Signal::new(),
            fetches: FifoLock::default(),
            buffer: RefCell::default(),
        }
    }

    pub fn group(&self) -> &GroupId {
        &self.group
    }

    pub fn partition(&self) -> Rc<HostedPartition> {
        self.leadership.partition()
    }

    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.leadership.epoch()
    }

    pub fn fetches(&self) -> &FifoLock {
        &self.fetches
    }

    pub fn buffer(&self) -> &RefCell<ReadBuffer> {
        &self.buffer
    }

    pub fn session_count(&self) -> usize {
        self.sessions.borrow().len()
    }

    pub fn rules(&self) -> ShareRules {
        let image = self.context.newest_image();
        self.context
            .config()
            .share_groups
            .rules(image.group_configs().get(self.group.as_str()))
    }

    /// Whether `partition` leads in `leader_epoch`, so that its records may be delivered.
    pub fn is_led(&self) -> bool {
        matches!(self.leadership.standing(&self.context), Standing::Current)
    }

    /// Whether the state waits for this broker's next leader epoch. Meanwhile it delivers nothing,
    /// but it keeps its locks, and applies and stores acknowledgements.
    pub fn is_paused(&self) -> bool {
        let standing = self.leadership.standing(&self.context);
        matches!(standing, Standing::Switching | Standing::Renewed(..))
            && self.window.borrow().is_some()
            && self.end.borrow().is_none()
    }

    /// Ends a pause if this broker leads again.
    pub fn resume(&self) {
        if let Standing::Renewed(renewed, epoch) = self.leadership.standing(&self.context)
            && self.is_paused()
            && let Some(end) = self.with_window(|window| window.end())
        {
            if self.leadership.renew(renewed, epoch, end) {
                self.wake_polls();
            } else {
                self.end(PartitionError::NotLeader.into());
            }
        }
    }

    pub fn check_usable(&self) -> Result<(), ShareError> {
        if let Some((why, _)) = &*self.end.borrow() {
            return Err(why.clone());
        }
        let is_led = self.is_led();
        if self.context.is_stopping() || !is_led && !self.is_paused() {
            return Err(PartitionError::NotLeader.into());
        }
        if is_led {
            self.partition().check_usable()?;
        }
        Ok(())
    }

    pub fn ended(&self) -> Option<(ShareError, Monotonic)> {
        self.end.borrow().clone()
    }

    /// Marks the state as unusable, and wakes the waiting fetches. The persister still stores what has been acknowledged.
    pub fn end(&self, why: ShareError) {
        self.end
            .borrow_mut()
            .get_or_insert((why, self.context.clock().monotonic()));
        self.buffer.borrow_mut().clear();
        self.wake_polls();
        self.due.raise();
        self.stored.raise();
    }

    pub fn read_item(&self, offset: Offset, rules: &ShareRules, max_bytes: usize) -> ReadItem {
        ReadItem {
            partition: self.partition().id(),
            offset,
            max_bytes,
            current_epoch: self.leader_epoch(),
            last_fetched_epoch: LeaderEpoch::UNKNOWN,
            client: ReadClient::LeaderOnly,
            isolation: rules.isolation,
        }
    }

    /// Registers a fetch by this session. Returns whether the session may get records: the coordinator must first verify that the state is current.
    pub fn admit(&self, holder: &Arc<Holder>, addition: u64) -> bool {
        let (now, awaited) = (
            self.context.clock().monotonic(),
            Round(self.begun.get().0 + 1),
        );
        let mut sessions = self.sessions.borrow_mut();
        let new = || Session {
            holder: Arc::downgrade(holder),
            addition,
            awaited,
            used_at: now,
        };
        let session = sessions.entry(holder.id).or_insert_with(new);
        if session.addition != addition {
            *session = new();
        }
        session.used_at = now;
        self.used_at.set(now);
        let is_overdue = now.since(self.succeeded_at.get()) > VERIFY_INTERVAL;
        let wanted = if is_overdue && self.wanted.get() <= self.succeeded.get() {
            awaited
        } else {
            session.awaited
        };
        if wanted > self.wanted.get() {
            self.wanted.set(wanted);
            self.due.raise();
        }
        session.awaited <= self.succeeded.get()
    }

    /// Wakes `poll` when a session is admitted, records become available again, the in-flight window gets room, a pause ends, or the state becomes unusable.
    pub fn add_poll(&self, poll: &Weak<LongPoll>) {
        let mut polls = self.polls.borrow_mut();
        if polls.len() == polls.capacity() {
            polls.retain(|poll| !poll.is_over());
        }
        polls.push(DataWaiter::Poll(poll.clone()));
        drop(polls);
        if self.check_usable().is_err() {
            self.wake_polls();
        }
    }

    fn wake_polls(&self) {
        for reply in self.polls.take().iter().filter_map(DataWaiter::take_reply) {
            self.context.router().answer(reply, ());
        }
    }

    /// Advances the in-flight window to the log start offset, and then calls `change` on it. `None` until the state is loaded.
    pub fn with_window<R>(&self, change: impl FnOnce(&mut ShareWindow) -> R) -> Option<R> {
        let mut window = self.window.borrow_mut();
        let window = window.as_mut()?;
        if self.is_led() {
            window.follow_log_start(self.partition().replica().log().start());
        }
        let result = change(window);
        if window.version() > self.stored_version.get() {
            self.due.raise();
        }
        Some(result)
    }

    /// Like `with_window`, but wakes the waiting fetches if `change` alters the next offset to deliver.
    fn unlock<R>(
        &self,
        rules: &ShareRules,
        change: impl FnOnce(&mut ShareWindow) -> R,
    ) -> Option<R> {
        let (result, has_news) = self.with_window(|window| {
            let before = window.next_offset(rules.lock_count_max);
            window.set_has_dead_letter_topic(rules.has_dead_letter_topic);
            let result = change(window);
            (result, window.next_offset(rules.lock_count_max) != before)
        })?;
        if has_news {
            self.wake_polls();
        }
        Some(result)
    }

    pub fn acknowledge(&self, holder: HolderId, item: &AcknowledgeItem, slot: AckSlot) {
        let (rules, now) = (self.rules(), self.context.clock().monotonic());
        let apply = || {
            self.check_usable()?;
            if !rules.allows_renewal
                && item
                    .ranges
                    .iter()
                    .any(|(_, kind)| *kind == Acknowledgement::Renew)
            {
                return Err(ShareError::RenewalDisabled);
            }
            let lock = Lock {
                holder,
                until: now + rules.lock_duration,
            };
            let applied = self.unlock(&rules, |window| {
                window
                    .acknowledge(&item.ranges, lock, rules.delivery_count_max)
                    .map(|()| window.version())
            });
            Ok(applied.unwrap_or_else(|| Err(not_held(item)))?)
        };
        if let Some(session) = self.sessions.borrow_mut().get_mut(&holder) {
            session.used_at = now;
        }
        match apply() {
            Ok(version)
                if version > self.stored_version.get()
                    && !Planted::AcceptanceNotStored.is_here() =>
            {
                self.acks.borrow_mut().push_back(PendingAck {
                    version,
                    deadline: now + STORE_TIMEOUT,
                    slot,
                });
            }
            result => self.context.router().fill(slot, result.map(drop)),
        }
    }

    pub fn release(&self, holder: HolderId) {
        self.sessions.borrow_mut().remove(&holder);
        let rules = self.rules();
        self.unlock(&rules, |window| {
            window.release(holder, rules.delivery_count_max)
        });
    }

    /// Expires record locks, idle sessions and acknowledgements that have waited for `STORE_TIMEOUT`, and updates the metrics.
    pub fn tick(&self, now: Monotonic) {
        self.answer_acks(|ack| ack.deadline <= now, &Err(ShareError::NotStored));
        self.resume();
        if let Err(why) = self.check_usable() {
            self.end(why);
        } else {
            let rules = self.rules();
            let is_over = |session: &Session| {
                session.holder.strong_count() == 0
                    || now.since(session.used_at) > IDLE_MAX.max(rules.lock_duration)
            };
            let mut over = Vec::new();
            self.sessions.borrow_mut().retain(|holder, session| {
                let has_ended = is_over(session);
                over.extend(has_ended.then_some(*holder));
                !has_ended
            });
            over.into_iter().for_each(|holder| self.release(holder));
            self.unlock(&rules, |window| {
                window.expire(now, rules.delivery_count_max)
            });
            let idle = now.since(self.used_at.get());
            if idle > BUFFERED_MAX {
                self.buffer.borrow_mut().clear();
            }
            if idle > IDLE_MAX && self.session_count() == 0 {
                self.end(ShareError::Fenced);
            }
        }
        let tally = self
            .with_window(ShareWindow::take_tally)
            .unwrap_or_default();
        for (counter, count) in [
            (Counter::ShareDeliveries, tally.delivered),
            (Counter::ShareRedeliveries, tally.redelivered),
            (Counter::ShareRecordsAccepted, tally.accepted),
            (Counter::ShareRecordsRejected, tally.rejected),
            (Counter::ShareRecordsExhausted, tally.exhausted),
            (Counter::ShareLocksExpired, tally.expired),
        ] {
            self.context.metrics().count(counter, count);
        }
    }

    fn answer_acks(&self, is_due: impl Fn(&PendingAck) -> bool, result: &Result<(), ShareError>) {
        let next = || {
            let mut acks = self.acks.borrow_mut();
            acks.front()
                .is_some_and(&is_due)
                .then(|| acks.pop_front())?
        };
        while let Some(ack) = next() {
            self.context.router().fill(ack.slot, result.clone());
        }
    }

    /// Postpones the unloading of an idle state.
    pub fn keep_loaded(&self) {
        self.used_at.set(self.context.clock().monotonic());
    }

    /// Waits for archiving records, and until the coordinator has stored them as such. So no record is delivered after its dead letter, and a
    /// fenced leader writes no new ones. `None` once the state has ended.
    pub async fn stored_dead_letters(&self, count_max: usize) -> Option<Vec<DeadLetter>> {
        let (mut version, mut letters) = (0, Vec::new());
        while self.ended().is_none() {
            if letters.is_empty() {
                let due =
                    |window: &mut ShareWindow| (window.version(), window.dead_letters(count_max));
                (version, letters) = self.with_window(due).unwrap_or_default();
            }
            if !letters.is_empty() && version <= self.stored_version.get() {
                return Some(letters);
            }
            self.stored.wait().await;
        }
        None
    }

    pub fn note_fetch_limit(&self, lock_count_max: usize) {
        self.fetch_lock_count_max.set(lock_count_max);
    }

    /// Whether no further record is delivered until the start offset moves.
    pub fn is_window_full(&self) -> bool {
        let slot_count_max = (self.rules().lock_count_max).min(self.fetch_lock_count_max.get());
        self.with_window(|window| window.slot_count() >= slot_count_max) == Some(true)
    }

    pub fn finish_archiving(&self, letters: &[DeadLetter]) {
        self.unlock(&self.rules(), |window| window.finish_archiving(letters));
    }

    // The remaining methods are for the persister.

    pub fn due(&self) -> &Signal {
        &self.due
    }

    pub fn begin_round(&self) -> Round {
        self.begun.update(|round| Round(round.0 + 1));
        self.begun.get()
    }

    pub fn wants_round(&self) -> bool {
        self.wanted.get() > self.succeeded.get()
    }

    /// Installs the loaded state. `is_stored` says whether the coordinator already has exactly this state.
    pub fn on_loaded(&self, mut window: ShareWindow, is_stored: bool) {
        self.stored_version
            .set(if is_stored { window.version() } else { 0 });
        window.set_has_dead_letter_topic(self.rules().has_dead_letter_topic);
        assert!(
            self.window.replace(Some(window)).is_none(),
            "a state is loaded once"
        );
    }

    /// The current state with its version, or `None` if the coordinator has stored that version.
    pub fn unstored(&self) -> Option<(u64, ShareSnapshot)> {
        let window = self.window.borrow();
        let window = window
            .as_ref()
            .filter(|window| window.version() > self.stored_version.get())?;
        Some((window.version(), window.snapshot(self.leader_epoch())))
    }

    /// Called when `round` succeeds: the coordinator has accepted the loaded state as current, and has stored `version` if there is one.
    pub fn on_succeeded(&self, round: Round, version: Option<u64>) {
        let was_awaited = self.wants_round();
        self.succeeded.set(round);
        self.succeeded_at.set(self.context.clock().monotonic());
        if let Some(version) = version {
            self.stored_version.set(version);
            self.answer_acks(|ack| ack.version <= version, &Ok(()));
        }
        if (self.window.borrow().as_ref()).is_some_and(|window| window.archiving_count() > 0) {
            self.stored.raise();
        }
        if was_awaited {
            self.wake_polls();
        }
    }

    /// Fails the pending acknowledgements and marks the state as unusable, because nothing more will be stored.
    pub fn on_persister_ended(&self, why: ShareError) {
        self.answer_acks(|_| true, &Err(why.clone()));
        self.end(why);
    }
}

pub fn not_held(item: &AcknowledgeItem) -> AcknowledgeError {
    AcknowledgeError::NotHeld(
        item.ranges
            .first()
            .map_or(Offset::UNKNOWN, |(offsets, _)| offsets.start),
    )
}
