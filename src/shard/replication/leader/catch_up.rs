//! The background work of one replication connection: it sends older batches to a lagging follower, and checks the follower's repair requests.
//!
//! Throttled subscriptions have their own task, so that their waits do not delay the other subscriptions.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use futures_lite::future;
use rustc_hash::FxHashSet;

use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use crate::hosted::remote_log::remote_log_with;
use crate::hosted::table::PartitionTable;
use crate::partition_queue::PartitionQueue;
use crate::replication::backlog::{self, Unreadable};
use crate::replication::leader::subscription::{Run, Subscription};
use crate::replication::leader::subscriptions::Subscriptions;
use crate::replication::repair::requests::{Checked, RepairRequests};
use crate::replication::throttle::Throttled;
use corelog_base::config::ThrottleSide;
use corelog_base::model::{Offset, TopicPartition};
use corelog_io::event::Signal;
use corelog_io::executor;
use corelog_partition::replication::window::PriorityClass;
use corelog_peer::replication_message::{Span, Ticket, Truncation};

/// The most throttled partitions that are compared before each run. The queue rotates, so a few
/// runs find the lowest rank among thousands.
const COMPARED_COUNT_MAX: usize = 64;

pub struct CatchUp {
    context: Rc<ShardContext>,
    table: Rc<PartitionTable>,
    subscriptions: Rc<Subscriptions>,
    repairs: RepairRequests,
    backlog: PartitionQueue,
    throttled: PartitionQueue,
    /// The throttled partition that was chosen last.
    favoured: Cell<Option<TopicPartition>>,
    /// Partitions that could not be read. They are queued again at the next heartbeat.
    retries: RefCell<FxHashSet<TopicPartition>>,
    is_stopped: Cell<bool>,
    /// Ends a wait for the throttle when the connection closes.
    stopped: Signal,
}

impl CatchUp {
    pub fn new(
        context: &Rc<ShardContext>,
        table: &Rc<PartitionTable>,
        subscriptions: &Rc<Subscriptions>,
    ) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            table: table.clone(),
            subscriptions: subscriptions.clone(),
            repairs: RepairRequests::default(),
            backlog: PartitionQueue::default(),
            throttled: PartitionQueue::default(),
            favoured: Cell::new(None),
            retries: RefCell::default(),
            is_stopped: Cell::new(false),
            stopped: Signal::new(),
        })
    }

    /// Starts the two catch-up tasks. They exit after `stop` and are never cancelled, because other tasks may wait for a file that they are opening.
    pub fn start(self: &Rc<Self>) {
        for priority in [PriorityClass::Backlog, PriorityClass::Throttled] {
            executor::spawn_background(self.clone().run(priority)).detach();
        }
    }

    pub fn stop(&self) {
        self.is_stopped.set(true);
        self.stopped.raise();
        self.backlog.wake();
        self.throttled.wake();
    }

    /// Queues a partition for the catch-up task of class `priority`, after its follower has fallen behind.
    pub fn add(&self, id: TopicPartition, priority: PriorityClass) {
        self.queue(priority).enqueue(id);
    }

    /// Wakes the catch-up tasks. Call this when the flow-control window or the outbox may have free space again.
    pub fn on_room(&self) {
        self.backlog.wake_if_not_empty();
        self.throttled.wake_if_not_empty();
    }

    pub fn on_heartbeat(&self) {
        for id in self.retries.take() {
            let priority = self
                .subscriptions
                .with(id, |subscription, _| subscription.priority());
            match priority {
                Some(PriorityClass::Live) => {}
                Some(priority) => self.add(id, priority),
                None if self.repairs.has(id) => self.backlog.enqueue(id),
                None => {}
            }
        }
    }

    pub fn request_repair(&self, ticket: Ticket, span: Span) {
        self.repairs.ask(ticket, span);
        // If the partition is not open here, retry at the next heartbeat. Otherwise such requests would pile up while catch-up is stalled.
        match self.table.get(ticket.partition) {
            Some(_) => self.backlog.enqueue(ticket.partition),
            None => self.retry_later(ticket.partition),
        }
    }

    pub fn cancel_repair(&self, id: TopicPartition) {
        self.repairs.cancel(id);
    }

    pub fn repair_count(&self) -> usize {
        self.repairs.count()
    }

    fn queue(&self, priority: PriorityClass) -> &PartitionQueue {
        match priority {
            PriorityClass::Backlog => &self.backlog,
            PriorityClass::Throttled => &self.throttled,
            PriorityClass::Live => unreachable!("the send task serves live subscriptions"),
        }
    }

    fn retry_later(&self, id: TopicPartition) {
        self.retries.borrow_mut().insert(id);
    }

    /// Chooses the partition that sends next. Unthrottled partitions alternate. Throttled ones stay
    /// queued while they are throttled and readable, and the lowest rank sends.
    fn choose(&self, priority: PriorityClass) -> Option<TopicPartition> {
        if priority != PriorityClass::Throttled {
            return self.queue(priority).take();
        }
        let queued = std::iter::from_fn(|| self.throttled.take());
        let ranked: Vec<_> = (self.favoured.get().into_iter().chain(queued))
            .filter_map(|id| self.throttle_rank(id).map(|rank| (id, rank)))
            .take(COMPARED_COUNT_MAX)
            .collect();
        for (id, _) in &ranked {
            self.throttled.enqueue(*id);
        }
        let first = ranked.into_iter().min_by_key(|(_, rank)| *rank);
        self.favoured.set(first.map(|(id, _)| id));
        self.favoured.get()
    }

    /// `None` unless the partition is ready to send a throttled run.
    fn throttle_rank(&self, id: TopicPartition) -> Option<i64> {
        if self.retries.borrow().contains(&id) {
            return None;
        }
        self.subscriptions.with(id, |subscription, _| {
            (subscription.priority() == PriorityClass::Throttled)
                .then(|| subscription.throttle_rank(&self.context))
        })?
    }

    async fn run(self: Rc<Self>, priority: PriorityClass) {
        while !self.is_stopped.get() {
            let has_room = self.subscriptions.sender().has_room(priority);
            let Some(id) = has_room.then(|| self.choose(priority)).flatten() else {
                self.queue(priority).wait().await;
                continue;
            };
            let step = if priority == PriorityClass::Backlog && self.repairs.has(id) {
                self.check_repair(id).await
            } else {
                self.send_run(id, priority).await
            };
            // Retry after any of these errors. The retry finds the new log start, or finds that the leader's damage has ended the subscription.
            if let Err(Unreadable::Retry | Unreadable::Gone | Unreadable::Damaged) = step {
                self.retry_later(id);
            }
            executor::yield_if_needed().await;
        }
    }

    async fn check_repair(&self, id: TopicPartition) -> Result<(), Unreadable> {
        let partition = self.table.get(id).ok_or(Unreadable::Retry)?;
        match self.repairs.check(&self.context, &partition).await? {
            Checked::InPart => self.backlog.enqueue(id),
            Checked::Wholly(ticket, truncation) => {
                self.subscriptions.send_truncation(ticket, truncation)
            }
        }
        Ok(())
    }

    /// Sends the follower its next run of batches, and then lets the connection's send task decide how to continue. Does nothing if the
    /// subscription has ended or is no longer in the class `priority`.
    async fn send_run(
        &self,
        id: TopicPartition,
        priority: PriorityClass,
    ) -> Result<(), Unreadable> {
        let begun = self.subscriptions.with(id, |subscription, sender| {
            if subscription.priority() != priority {
                return None;
            }
            let mut throttled = Throttled::default();
            if priority == PriorityClass::Throttled {
                throttled = subscription.throttled(&self.context);
                sender
                    .window()
                    .set_throttle(throttled.rate_on_leader(&self.context), sender.round_trip());
            }
            let max_bytes = sender.run_bytes(priority);
            let in_memory = subscription.read_from_memory(max_bytes);
            let source = (subscription.partition().clone(), subscription.next());
            Some((
                subscription.ticket(),
                source,
                throttled,
                max_bytes,
                in_memory,
            ))
        });
        let Some((ticket, (partition, from), throttled, max_bytes, in_memory)) = begun.flatten()
        else {
            return Ok(());
        };
        let base = backlog::first_offset(&partition);
        let run = match in_memory {
            Some(run) => run,
            None if from < base => {
                self.subscriptions
                    .send_truncation(ticket, Truncation::StartOver(base));
                return Ok(());
            }
            None => {
                let read =
                    backlog::read_or_give_up(&self.context, &partition, from, max_bytes).await;
                if matches!(read, Err(Unreadable::Damaged)) {
                    self.refer_to_store(&partition, ticket, from);
                }
                let read = read?;
                Run {
                    bytes: read.run,
                    end: read.next,
                }
            }
        };
        let is_unchanged = |subscription: &Subscription| {
            (
                subscription.ticket(),
                subscription.next(),
                subscription.priority(),
            ) == (ticket, from, priority)
        };
        let claim = self.subscriptions.with(id, |subscription, _| {
            (throttled.on_either_side() && is_unchanged(subscription))
                .then(|| subscription.claim_throttle(&run, &self.context))
        });
        if throttled.on_leader
            && let Some(claim) = claim.flatten()
        {
            let disk = self.context.disk();
            let passed = disk.pass_throttle(ThrottleSide::Leader, claim, run.bytes.len());
            future::or(passed, self.stopped.wait()).await;
        }
        self.subscriptions.with(id, |subscription, sender| {
            if is_unchanged(subscription) {
                subscription.send_run(run, &self.context, sender);
                self.subscriptions.due().enqueue(id);
            }
        });
        Ok(())
    }

    /// Makes the follower reset its log from the remote store, if the record at `from` is damaged on this leader and only the store has it.
    fn refer_to_store(&self, partition: &HostedPartition, ticket: Ticket, from: Offset) {
        let position = self
            .subscriptions
            .with(ticket.partition, |subscription, _| {
                (subscription.ticket(), subscription.next())
            });
        if position == Some((ticket, from))
            && !partition.report_unreadable(from, &self.context)
            && let Some(pointer) =
                remote_log_with(&self.context.newest_image(), ticket.partition, from)
        {
            self.subscriptions
                .send_truncation(ticket, Truncation::Evicted(pointer.end));
        }
    }
}
