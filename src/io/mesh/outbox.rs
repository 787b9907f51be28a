//! The sending ends of the queues from one executor to the other executors.

use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};
use std::sync::atomic::Ordering;

use futures_lite::future;

use super::foreign::{ForeignSendError, ForeignSender};
use super::setup::Waiting;
use crate::executor::{Task, next_tick, spawn_local};
#[cfg(feature = "simulation")]
use crate::simulation::SimulatedQueue;
use crate::sync::event::{Event, Signal};
use corelog_base::model::limits::MESH_QUEUE_MESSAGES_MAX;

/// `push` panics if this many messages are queued for one target executor. A sender that respects `MESH_QUEUE_MESSAGES_MAX` stays far below
/// this limit, so reaching it is a bug. Responses are exempt, because the requests in flight bound their number.
const MESH_MESSAGES_UNTAKEN_MAX: usize = 256 * 1024;

/// Sends messages from this executor to all other executors of the mesh (the queues between executors). Clones share the outbox.
pub struct Outbox<T: Send + 'static>(Rc<TargetQueues<T>>);

impl<T: Send + 'static> Clone for Outbox<T> {
    fn clone(&self) -> Self {
        Self(Rc::clone(&self.0))
    }
}

struct TargetQueues<T: Send + 'static> {
    /// One queue per target executor, by the executor's index. The entry for this executor itself is `None`.
    queues: Vec<Option<TargetQueue<T>>>,
    pushed: Signal,
    /// The task that flushes the queues. It is cancelled when the outbox and all inboxes are dropped.
    _flusher: Task<()>,
}

pub(super) enum Sending<T: Send> {
    Real(ForeignSender<Vec<T>>),
    #[cfg(feature = "simulation")]
    Simulated(SimulatedQueue<Vec<T>>),
}

pub(super) struct TargetQueue<T: Send + 'static> {
    sender: Sending<T>,
    /// Messages that were pushed since the last flush, or that the last flush could not send because the queue had no free slot.
    pending: RefCell<Vec<T>>,
    waiting: Waiting,
    /// Whether `waiting` was at the limit when this executor last saw it. The receiver only lowers
    /// it, so checking a queue with room touches no memory that another core writes.
    was_full: Cell<bool>,
    room: Event,
}

impl<T: Send + 'static> TargetQueue<T> {
    pub(super) fn new(sender: Sending<T>, waiting: Waiting) -> Self {
        Self {
            sender,
            pending: RefCell::default(),
            waiting,
            was_full: Cell::new(false),
            room: Event::new(),
        }
    }

    fn is_full(&self) -> bool {
        if self.was_full.get() {
            let waiting_count = self.waiting.load(Ordering::Acquire);
            self.was_full.set(waiting_count >= MESH_QUEUE_MESSAGES_MAX);
        }
        self.was_full.get()
    }

    /// Sends the pending messages as one batch. Returns false if they are still pending because the queue has no free slot.
    fn flush(&self) -> bool {
        let batch = self.pending.take();
        if batch.is_empty() {
            return true;
        }
        let len = batch.len();
        let sent = match &self.sender {
            Sending::Real(sender) => sender.try_send(batch),
            #[cfg(feature = "simulation")]
            Sending::Simulated(queue) => queue.try_send(batch).map_err(ForeignSendError::Full),
        };
        match sent {
            Ok(()) => {
                // Preallocate the next batch at the same size, because the next event-loop iteration will probably push about as many messages.
                self.pending.borrow_mut().reserve(len);
                true
            }
            Err(ForeignSendError::Full(batch)) => {
                *self.pending.borrow_mut() = batch;
                false
            }
            // The other executor has exited, and the process is about to exit. Dropping the batch closes the reply channels in it.
            Err(_closed) => {
                self.waiting.fetch_sub(len, Ordering::Release);
                true
            }
        }
    }
}

impl<T: Send + 'static> Outbox<T> {
    /// Creates the outbox, and a task that flushes it after each event-loop iteration that pushed a message.
    pub(super) fn new(queues: Vec<Option<TargetQueue<T>>>) -> Self {
        Self(Rc::new_cyclic(|this| {
            let pushed = Signal::new();
            let flusher = spawn_local(flush_after_each_iteration(
                pushed.clone(),
                Weak::clone(this),
            ));
            TargetQueues {
                queues,
                pushed,
                _flusher: flusher,
            }
        }))
    }

    /// Queues a new request for `target`. It is sent after the tasks that are currently runnable have run, or by `flush`. Messages to one
    /// target arrive in push order.
    ///
    /// Never fails and never waits, so the caller must check `is_full` first. Panics if `target` is this executor, or at
    /// `MESH_MESSAGES_UNTAKEN_MAX`, which only a caller that ignores `is_full` can reach.
    pub fn push(&self, target: usize, message: T) {
        let untaken = self.untaken_count(target);
        assert!(
            untaken < MESH_MESSAGES_UNTAKEN_MAX,
            "{untaken} messages are queued for member {target}: the sender does not check is_full"
        );
        self.push_answer(target, message);
    }

    /// Queues a response to a request from `target`, even if the queue is full: holding responses back could deadlock both executors.
    /// The requests that `target` has in flight bound the number of responses.
    pub fn push_answer(&self, target: usize, message: T) {
        let queue = self.queue(target);
        let waiting_count = queue.waiting.fetch_add(1, Ordering::Relaxed) + 1;
        queue.was_full.set(waiting_count >= MESH_QUEUE_MESSAGES_MAX);
        queue.pending.borrow_mut().push(message);
        self.0.pushed.raise();
    }

    /// Sends the pending messages immediately, with at most one wake-up per target.
    #[cfg(test)]
    pub(crate) fn flush(&self) {
        self.0.flush();
    }

    /// Whether `target` has at least `MESH_QUEUE_MESSAGES_MAX` messages still to receive. Callers must then push no new request for it.
    pub fn is_full(&self, target: usize) -> bool {
        self.queue(target).is_full()
    }

    /// Waits until the queue to `target` is not full.
    pub async fn ready(&self, target: usize) {
        let queue = self.queue(target);
        while queue.is_full() {
            // The `room` event fires only when `target` sends something to us, so also recheck the queue on each timer tick.
            future::or(queue.room.wait(), next_tick()).await;
        }
    }

    /// The number of messages that `target` has not received yet.
    pub fn untaken_count(&self, target: usize) -> usize {
        self.queue(target).waiting.load(Ordering::Relaxed)
    }

    #[cfg(test)]
    pub(crate) fn member_count(&self) -> usize {
        self.0.queues.len()
    }

    pub(super) fn notify_if_room(&self, target: usize) {
        let queue = self.queue(target);
        if !queue.is_full() {
            queue.room.notify();
        }
    }

    fn queue(&self, target: usize) -> &TargetQueue<T> {
        self.0.queues[target]
            .as_ref()
            .expect("a member sends nothing to itself")
    }
}

impl<T: Send + 'static> TargetQueues<T> {
    /// Sends the pending messages of every queue. Returns false if any queue had no free slot for its batch.
    fn flush(&self) -> bool {
        let held_up = self
            .queues
            .iter()
            .flatten()
            .filter(|queue| !queue.flush())
            .count();
        held_up == 0
    }
}

/// The task that flushes the outbox. The first push of an event-loop iteration wakes it, so it runs after the tasks that were runnable then.
async fn flush_after_each_iteration<T: Send + 'static>(
    pushed: Signal,
    queues: Weak<TargetQueues<T>>,
) {
    loop {
        pushed.wait().await;
        loop {
            let Some(queues) = queues.upgrade() else {
                return;
            };
            if queues.flush() {
                break;
            }
            drop(queues);
            next_tick().await;
        }
    }
}
