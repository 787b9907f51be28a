//! Request and reply between two cores. The callee puts the reply into a shared cell, and sends a wake-up over the mesh (the queues between shards).
//!
//! ```text
//! caller's core                                    owner's core
//! CallTable::open -> (ReplyTo, Call) --command-->  executes, ReplyTo::fill(value): fills the cell
//! Call::poll finds the value  <--- Wake(slot) ---
//! ```

use std::cell::RefCell;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Waker};

use slab::Slab;

use crate::countdown::Countdown;
use corelog_base::model::ShardId;
use corelog_io::answer::{Answer, AnswerSender, answer};

/// The index of a pending call in the caller's [`CallTable`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CallSlot(u32);

type Cell<T> = Arc<Mutex<Content<T>>>;

#[derive(Debug)]
enum Content<T> {
    Empty,
    /// The reply is missing, and the caller awaits it together with others.
    Joined(Arc<Countdown>),
    Filled(T),
}

fn lock<T>(cell: &Cell<T>) -> MutexGuard<'_, Content<T>> {
    cell.lock()
        .expect("no thread panics while holding the lock")
}

/// The reply address of a call. If it is dropped without a reply, the call never completes.
#[must_use]
#[derive(Debug)]
pub struct ReplyTo<T>(Target<T>);

#[derive(Debug)]
enum Target<T> {
    Core {
        cell: Cell<T>,
        origin: ShardId,
        slot: CallSlot,
    },
    /// A caller that is not a shard: the controller, or a thread without an executor.
    Outside(AnswerSender<T>),
}

impl<T> ReplyTo<T> {
    /// Creates a reply address for a caller that is not a shard.
    pub fn outside() -> (Self, Answer<T>) {
        let (sender, answer) = answer();
        (Self(Target::Outside(sender)), answer)
    }

    /// Whether the calling shard has dropped its [`Call`], so that the reply would never be read.
    pub(crate) fn is_abandoned(&self) -> bool {
        matches!(&self.0, Target::Core { cell, .. } if Arc::strong_count(cell) == 1)
    }

    /// The countdown of the request, if it also awaits other shards.
    pub(crate) fn countdown(&self) -> Option<Arc<Countdown>> {
        let Target::Core { cell, .. } = &self.0 else {
            return None;
        };
        match &*lock(cell) {
            Content::Joined(countdown) => Some(countdown.clone()),
            Content::Empty | Content::Filled(_) => None,
        }
    }

    /// Stores the reply. If a shard still waits for it, returns the shard and the call slot that must be woken.
    pub fn fill(self, value: T) -> Option<(ShardId, CallSlot)> {
        match self.0 {
            // Send no wake-up for a dropped call. Otherwise clients that send requests and disconnect could queue unlimited wake-ups.
            Target::Core { cell, .. } if Arc::strong_count(&cell) == 1 => None,
            Target::Core { cell, origin, slot } => {
                let before = std::mem::replace(&mut *lock(&cell), Content::Filled(value));
                match before {
                    Content::Empty => Some((origin, slot)),
                    Content::Joined(countdown) => countdown.on_reply()?.fill(()),
                    Content::Filled(_) => panic!("a call was answered twice"),
                }
            }
            Target::Outside(sender) => {
                sender.send(value);
                None
            }
        }
    }
}

/// One shard's pending calls. The limit on requests in flight bounds their number.
#[derive(Clone, Default)]
pub struct CallTable {
    wakers: Rc<RefCell<Slab<Option<Waker>>>>,
}

impl CallTable {
    pub fn open<T>(&self, origin: ShardId) -> (ReplyTo<T>, Call<T>) {
        let cell = Cell::new(Mutex::new(Content::Empty));
        let index = self.wakers.borrow_mut().insert(None);
        let slot = CallSlot(u32::try_from(index).expect("calls in flight are bounded"));
        let call = Call {
            cell: cell.clone(),
            origin,
            slot,
            table: self.clone(),
        };
        (ReplyTo(Target::Core { cell, origin, slot }), call)
    }

    /// Wakes the call in `slot`, so that it checks for its reply. If the slot was freed or reused meanwhile, the wake-up is harmless.
    pub fn wake(&self, slot: CallSlot) {
        let waker = self
            .wakers
            .borrow_mut()
            .get_mut(slot.0 as usize)
            .and_then(Option::take);
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

/// A future that completes with the other shard's reply.
#[must_use = "a call is only awaited by its caller"]
pub struct Call<T> {
    cell: Cell<T>,
    origin: ShardId,
    slot: CallSlot,
    table: CallTable,
}

impl<T> Call<T> {
    pub(crate) fn open_another<R>(&self) -> (ReplyTo<R>, Call<R>) {
        self.table.open(self.origin)
    }

    /// Lets a missing reply count towards `countdown`, instead of waking this call.
    pub(crate) fn join(&self, countdown: &Arc<Countdown>) {
        let mut content = lock(&self.cell);
        if matches!(*content, Content::Empty) {
            countdown.expect_reply();
            *content = Content::Joined(countdown.clone());
        }
    }
}

impl<T> Future for Call<T> {
    type Output = T;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        let mut content = lock(&self.cell);
        match std::mem::replace(&mut *content, Content::Empty) {
            Content::Filled(value) => return Poll::Ready(value),
            missing => *content = missing,
        }
        self.table.wakers.borrow_mut()[self.slot.0 as usize] = Some(context.waker().clone());
        Poll::Pending
    }
}

impl<T> Drop for Call<T> {
    fn drop(&mut self) {
        self.table.wakers.borrow_mut().remove(self.slot.0 as usize);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_lite::future::{block_on, poll_once};

    #[test]
    fn a_call_completes_with_its_answer_after_the_wake_up() {
        let table = CallTable::default();
        let (reply, call) = table.open::<u32>(ShardId(0));
        let mut call = Box::pin(call);
        assert_eq!(block_on(poll_once(&mut call)), None);
        let (origin, slot) = std::thread::spawn(move || reply.fill(7))
            .join()
            .unwrap()
            .unwrap();
        assert_eq!(origin, ShardId(0));
        table.wake(slot);
        assert_eq!(block_on(call), 7);
    }

    #[test]
    fn a_dropped_call_frees_its_slot() {
        let table = CallTable::default();
        let (reply, call) = table.open::<u32>(ShardId(0));
        drop(call);
        assert_eq!(reply.fill(1), None, "nobody is to be woken");
        let (_reply, _call) = table.open::<u32>(ShardId(0));
        assert_eq!(table.wakers.borrow().len(), 1);
    }
}
