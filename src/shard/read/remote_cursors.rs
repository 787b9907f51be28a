//! Serves fetches from the remote store: below the local log start offset, and for damaged segments. Each fetch position has a cursor, whose
//! task downloads and checks the batches and wakes the long polls. A fetch never waits for the store here: it takes what its cursor has ready.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::{Rc, Weak};
use std::time::Duration;

use crate::command::ReadReply;
use crate::context::ShardContext;
use crate::data_waiter::DataWaiter;
use crate::hosted::partition::{HostedPartition, HostedReplica};
use crate::hosted::replies::Replies;
use crate::memory_share::DOWNLOAD_BYTES_MAX;
use crate::partition_error::PartitionError;
use crate::read::empty_batches::{hide, skip_to};
use crate::read::reply::{counted, done, nothing};
use crate::read_item::{ReadDone, ReadItem, Unread};
use crate::remote::objects::RemoteObjects;
use crate::remote::scan::{Batches, Scan, Window};
use crate::shared_budgets::Usage;
use corelog_base::metrics::Counter;
use corelog_base::model::{IsolationLevel, Offset};
use corelog_io::clock::Monotonic;
use corelog_io::event::Signal;
use corelog_io::executor::{self, Task};
use corelog_io::semaphore::Semaphore;
use corelog_partition::fetch_waiters::WaitsForBytes;
use corelog_storage::reading::batch_selection::{Selection, Wanted, select};
use corelog_storage::reading::read_steps::ReadSteps;
use corelog_storage::segment::segment_key::LogId;

/// The most cursors on one shard. At this limit, further fetch positions get no records until a cursor has ended.
const CURSORS_MAX: usize = 16 * 1024;

/// A cursor that no fetch has used for this long is dropped.
const IDLE_MAX: Duration = Duration::from_secs(30);

/// Replaces `IDLE_MAX` while other fetches wait for download memory, or `CURSORS_MAX` is reached.
const IDLE_UNDER_PRESSURE_MAX: Duration = Duration::from_secs(3);

const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// The pause before a cursor retries a download, after a fetch has returned its error. Many clients fetch again at once after an error.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// The key of a cursor: the log, whether the consumer is `read_committed`, and the offset of its next fetch.
type Position = (LogId, bool, Offset);

/// A cursor and its download task. Dropping the task cancels it.
type RunningCursor = (Rc<Cursor>, Task<()>);

/// Where the records at a fetch position come from, and whether they are ready.
pub enum Supply {
    /// Read the local log, starting at this offset.
    Local(Offset),
    Downloading,
    Ready(Unread),
    /// The download has failed. [`RemoteCursors::without_records`] returns the error.
    Failed,
}

pub struct RemoteCursors {
    context: Rc<ShardContext>,
    replies: Rc<Replies>,
    objects: Rc<RemoteObjects>,
    /// Limits the downloaded bytes that readers hold, from the start of a download until they have passed them on. A reader keeps its bytes even
    /// if the cache evicts them, so every download serves at least one read.
    budget: Semaphore,
    usage: Usage,
    cursors: RefCell<BTreeMap<Position, RunningCursor>>,
    /// An upper bound on the number of recently used cursors. The download memory (`budget`) is divided by it to size each cursor's prefetch.
    active_count: Cell<usize>,
    is_sweeping: Cell<bool>,
}

struct Cursor {
    ready: RefCell<VecDeque<Batches>>,
    ready_bytes: Cell<usize>,
    /// The offset at which the batches after `ready` begin.
    scanned: Cell<Offset>,
    /// The error that the download met after the batches in `ready`. The first fetch that reaches that point returns it.
    failure: RefCell<Option<PartitionError>>,
    /// The long polls that wait for this cursor. Its records are a backlog, so they end any poll.
    polls: RefCell<Vec<DataWaiter>>,
    /// The offset from which the local log has the records again, as of the last fetch.
    local_start: Cell<Offset>,
    used_at: Cell<Monotonic>,
    asked_bytes: usize,
    taken_bytes: Cell<usize>,
    /// Wakes the cursor's download task when a fetch has changed one of these fields.
    used: Signal,
}

impl RemoteCursors {
    pub fn new(
        context: &Rc<ShardContext>,
        replies: &Rc<Replies>,
        objects: &Rc<RemoteObjects>,
    ) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            replies: replies.clone(),
            objects: objects.clone(),
            budget: Semaphore::with_soft_limit(context.cache_loans().download_bytes),
            usage: context.budgets().downloads.usage(),
            cursors: RefCell::default(),
            active_count: Cell::new(0),
            is_sweeping: Cell::new(false),
        })
    }

    /// Decides where the records at a valid fetch position come from, and starts downloading them if they are remote.
    #[inline]
    pub fn supply(self: &Rc<Self>, partition: &HostedPartition, item: &ReadItem) -> Supply {
        let replica = partition.replica();
        let Some(local_start) = partition
            .remote_until(item.offset, &self.context)
            .filter(|_| item.offset < replica.visible_end(item.isolation).offset)
        else {
            return Supply::Local(item.offset);
        };
        self.use_cursor(position(&replica, item), local_start, item)
            .map_or(Supply::Downloading, |cursor| cursor.supply(item))
    }

    /// Makes `poll` wait until the position is no longer [`Supply::Downloading`].
    pub fn wait(&self, replica: &HostedReplica, item: &ReadItem, poll: DataWaiter) {
        if let Some((cursor, _)) = self.cursors.borrow().get(&position(replica, item)) {
            let mut polls = cursor.polls.borrow_mut();
            polls.retain(|poll| !poll.is_over());
            polls.push(poll);
        }
    }

    /// The reply for [`Supply::Downloading`] and [`Supply::Failed`].
    pub fn without_records(&self, partition: &HostedPartition, item: &ReadItem) -> ReadReply {
        if let Some((cursor, _)) = self
            .cursors
            .borrow()
            .get(&position(&partition.replica(), item))
            && let Some(error) = cursor.failure.take()
        {
            return Err(error);
        }
        let mut done = done(partition, nothing());
        done.unread.is_downloading = true;
        Ok(done)
    }

    /// For [`Supply::Ready`]: takes batches, and moves the cursor to the consumer's next position.
    pub fn read(
        &self,
        partition: &HostedPartition,
        item: &ReadItem,
        mut wanted: Wanted,
        (pieces_max, steps): (usize, &mut ReadSteps),
    ) -> ReadDone {
        let from = position(&partition.replica(), item);
        let cursor = self.cursors.borrow()[&from].0.clone();
        let mut ready = cursor.ready.borrow_mut();
        let first_segment = ready[0].segment;
        // With `read_committed`, stay within one segment. The producer ids of a restored topic may repeat in later segments, where the
        // consumer would wrongly apply this segment's aborted transactions.
        let may_add = |batches: &&mut Batches| {
            batches.segment == first_segment || item.isolation != IsolationLevel::ReadCommitted
        };
        let (mut run, mut aborted) = (nothing(), Vec::new());
        while let Some(batches) = ready.front_mut().filter(may_add)
            && let Selection::Batches { end, next, .. } =
                select(&batches.run, wanted, batches.run.end(), steps)
        {
            let taken = batches
                .run
                .split_to((end.0 - batches.run.start().0) as usize);
            let overlapping = batches.aborted.iter();
            aborted.extend(
                overlapping
                    .filter(|aborted| {
                        aborted.first_offset < next && aborted.marker_offset >= wanted.offset
                    })
                    .copied(),
            );
            (wanted.offset, wanted.first_whole) = (next, false);
            wanted.max_bytes = wanted.max_bytes.saturating_sub(taken.len());
            run.append(taken);
            if !batches.run.is_empty() {
                break;
            }
            ready.pop_front();
            if steps.is_used_up() || run.piece_count() >= pieces_max {
                break;
            }
        }
        drop(ready);
        aborted.sort_by_key(|aborted| aborted.marker_offset);
        aborted.dedup();
        cursor.ready_bytes.update(|bytes| bytes - run.len());
        cursor
            .taken_bytes
            .update(|bytes| bytes.saturating_add(run.len()));
        self.move_cursor(from, wanted.offset);
        self.context
            .metrics()
            .count(Counter::RemoteFetchBytes, run.len() as u64);
        ReadDone {
            aborted,
            ..counted(partition, done(partition, self.context.pinned().lend(run)))
        }
    }

    /// Drops the cursor of a reader that continues elsewhere, unless a fetch waits for it.
    pub fn abandon(&self, replica: &HostedReplica, item: &ReadItem) {
        let (position, mut cursors) = (position(replica, item), self.cursors.borrow_mut());
        if cursors
            .get(&position)
            .is_some_and(|(cursor, _)| !cursor.is_polled())
        {
            cursors.remove(&position);
        }
    }

    /// Moves a cursor to `offset`. Drops it instead if the local log has that offset, or if another consumer's cursor is already there.
    fn move_cursor(&self, from: Position, offset: Offset) {
        let mut cursors = self.cursors.borrow_mut();
        if let Some((cursor, task)) = cursors.remove(&from)
            && offset < cursor.local_start.get()
        {
            cursors
                .entry((from.0, from.1, offset))
                .or_insert((cursor, task));
        }
    }

    fn use_cursor(
        self: &Rc<Self>,
        position: Position,
        local_start: Offset,
        item: &ReadItem,
    ) -> Option<Rc<Cursor>> {
        let now = self.context.clock().monotonic();
        if let Some((cursor, _)) = self.cursors.borrow().get(&position) {
            cursor.local_start.set(local_start);
            cursor.used_at.set(now);
            cursor.used.raise();
            return Some(cursor.clone());
        }
        if self.cursors.borrow().len() >= CURSORS_MAX {
            return None;
        }
        let cursor = Rc::new(Cursor {
            ready: RefCell::default(),
            ready_bytes: Cell::new(0),
            scanned: Cell::new(item.offset),
            failure: RefCell::new(None),
            polls: RefCell::default(),
            local_start: Cell::new(local_start),
            used_at: Cell::new(now),
            asked_bytes: item.max_bytes,
            taken_bytes: Cell::new(0),
            used: Signal::new(),
        });
        self.active_count.update(|count| count + 1);
        let scan = Scan::new(
            &self.objects,
            &self.budget,
            item.partition,
            item.offset,
            item.isolation,
        );
        let task = executor::spawn_local(fill(Rc::downgrade(self), cursor.clone(), scan));
        self.cursors
            .borrow_mut()
            .insert(position, (cursor.clone(), task));
        if !self.is_sweeping.replace(true) {
            executor::spawn_local(self.clone().sweep_while_used()).detach();
        }
        Some(cursor)
    }

    /// Shows the other shards what the cursors hold, and adjusts `budget` to what those shards leave.
    fn renew_budget(&self) {
        self.usage.set(self.budget.used());
        let share_bytes = self.context.cache_loans().download_bytes;
        let limit_bytes = self.usage.limit_bytes(share_bytes);
        self.budget.set_limit(limit_bytes.min(DOWNLOAD_BYTES_MAX));
    }

    /// How far the cursor may prefetch. The active cursors share half of `budget` for that. The rest is for ready batches and new cursors.
    fn window_of(&self, cursor: &Cursor) -> Window {
        let active_count = self.active_count.get().min(self.cursors.borrow().len());
        let share_bytes = self.budget.limit() / 2 / active_count.max(1);
        Window::new(cursor.asked_bytes, cursor.taken_bytes.get(), share_bytes)
    }

    fn wake_polls(&self, cursor: &Cursor) {
        for poll in cursor.polls.take() {
            self.replies.wake(&poll);
        }
    }

    async fn sweep_while_used(self: Rc<Self>) {
        while !self.cursors.borrow().is_empty() {
            executor::sleep(SWEEP_INTERVAL).await;
            self.sweep();
            self.renew_budget();
        }
        self.usage.set(0);
        self.is_sweeping.set(false);
    }

    /// Drops idle cursors. The timeout is shorter while an active fetch has no records because download memory is full. A slow consumer whose
    /// own partitions merely compete for that memory does not shorten it, and so keeps what was downloaded for it.
    fn sweep(&self) {
        let (now, mut cursors) = (self.context.clock().monotonic(), self.cursors.borrow_mut());
        let idle = |cursor: &Cursor| {
            if cursor.is_polled() {
                Duration::ZERO
            } else {
                now.since(cursor.used_at.get())
            }
        };
        let is_starving = |cursor: &Cursor| !cursor.has_result() && idle(cursor) <= SWEEP_INTERVAL;
        let has_pressure = cursors.len() >= CURSORS_MAX
            || self.budget.has_waiters() && cursors.values().any(|(cursor, _)| is_starving(cursor));
        let idle_max = if has_pressure {
            IDLE_UNDER_PRESSURE_MAX
        } else {
            IDLE_MAX
        };
        cursors.retain(|_, (cursor, _)| idle(cursor) < idle_max);
        let active = cursors
            .values()
            .filter(|(cursor, _)| idle(cursor) < IDLE_UNDER_PRESSURE_MAX);
        self.active_count.set(active.count());
    }

    #[cfg(test)]
    pub fn held_bytes(&self) -> usize {
        self.budget.used()
    }
}

impl Cursor {
    fn is_polled(&self) -> bool {
        self.polls.borrow().iter().any(|poll| !poll.is_over())
    }

    fn has_reached_local_log(&self) -> bool {
        self.scanned.get() >= self.local_start.get()
    }

    fn has_result(&self) -> bool {
        self.ready_bytes.get() > 0
            || self.failure.borrow().is_some()
            || self.has_reached_local_log()
    }

    fn supply(&self, item: &ReadItem) -> Supply {
        match self.ready.borrow().front() {
            Some(batches) => Supply::Ready(Unread {
                bytes: item.max_bytes.max(1) as u64,
                first_batch_bytes: batches.first_batch_bytes(),
                at_once_bytes: self.ready_bytes.get(),
                is_downloading: false,
            }),
            // Continue in the local log, because the rest of the remote log had only empty batches.
            None if self.has_reached_local_log() => Supply::Local(self.scanned.get()),
            None if self.failure.borrow().is_some() => Supply::Failed,
            None => Supply::Downloading,
        }
    }
}

fn position(replica: &HostedReplica, item: &ReadItem) -> Position {
    (
        replica.log().id(),
        item.isolation == IsolationLevel::ReadCommitted,
        item.offset,
    )
}

/// A cursor's download task. It keeps half of the cursor's prefetch window ready as checked batches.
async fn fill(owner: Weak<RemoteCursors>, cursor: Rc<Cursor>, mut scan: Scan) {
    while let Some(window) = (owner.upgrade())
        .inspect(|owner| owner.renew_budget())
        .map(|owner| owner.window_of(&cursor))
    {
        if cursor.has_reached_local_log() || cursor.ready_bytes.get() >= window.bytes() / 2 {
            cursor.used.wait().await;
            continue;
        }
        match scan.next(window, cursor.local_start.get()).await {
            Ok(Some(mut batches)) if skip_to(&batches.run, Offset(i64::MAX)).is_none() => {
                batches.run = hide(batches.run);
                cursor.ready_bytes.update(|bytes| bytes + batches.run.len());
                cursor.ready.borrow_mut().push_back(batches);
            }
            Ok(_) => {}
            Err(error) => drop(cursor.failure.replace(Some(error))),
        }
        cursor.scanned.set(scan.offset());
        if let Some(owner) = owner.upgrade().filter(|_| cursor.has_result()) {
            owner.wake_polls(&cursor);
        }
        if cursor.failure.borrow().is_some() {
            while cursor.failure.borrow().is_some() {
                cursor.used.wait().await;
            }
            executor::sleep(RETRY_DELAY).await;
        }
        executor::yield_if_needed().await;
    }
}
