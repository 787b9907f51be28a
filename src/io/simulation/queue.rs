//! A simulated FIFO queue between two executors.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Waker};

use super::context::world;

struct Queue<T> {
    items: VecDeque<T>,
    capacity: usize,
    receiver: Option<Waker>,
}

/// Serves as both ends of the queue. Clones share the queue.
pub(crate) struct SimulatedQueue<T>(Arc<Mutex<Queue<T>>>);

impl<T> Clone for SimulatedQueue<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T> SimulatedQueue<T> {
    pub fn new(capacity: usize) -> Self {
        Self(Arc::new(Mutex::new(Queue {
            items: VecDeque::new(),
            capacity,
            receiver: None,
        })))
    }

    /// Returns the item as the error if the queue is full.
    pub fn try_send(&self, item: T) -> Result<(), T> {
        world().state.borrow_mut().count_io_call();
        let receiver = {
            let mut queue = self.queue();
            if queue.items.len() >= queue.capacity {
                return Err(item);
            }
            queue.items.push_back(item);
            queue.receiver.take()
        };
        if let Some(receiver) = receiver {
            receiver.wake();
        }
        Ok(())
    }

    /// Waits for the next item. The queue never closes, because both ends belong to one process and end with it.
    pub async fn recv(&self) -> T {
        poll_fn(|cx| {
            let mut queue = self.queue();
            match queue.items.pop_front() {
                Some(item) => Poll::Ready(item),
                None => {
                    queue.receiver = Some(cx.waker().clone());
                    Poll::Pending
                }
            }
        })
        .await
    }

    fn queue(&self) -> MutexGuard<'_, Queue<T>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
