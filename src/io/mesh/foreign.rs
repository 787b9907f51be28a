//! A bounded queue into an executor, from other executors or from threads that run none (HTTP, signals).

use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Waker};

use crossbeam::queue::ArrayQueue;

use crate::executor::next_tick;

struct Shared<T> {
    queue: ArrayQueue<T>,
    receiver: Mutex<Option<Waker>>,
    is_receiver_alive: AtomicBool,
    sender_count: AtomicUsize,
}

impl<T> Shared<T> {
    /// Ignores poisoning, because the stored waker stays valid after a panic.
    fn receiver(&self) -> MutexGuard<'_, Option<Waker>> {
        self.receiver.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn wake(&self) {
        let receiver = self.receiver().take();
        if let Some(receiver) = receiver {
            receiver.wake();
        }
    }
}

/// Creates a queue that holds up to `capacity` messages.
pub fn foreign_queue<T: Send>(capacity: usize) -> (ForeignSender<T>, ForeignReceiver<T>) {
    let shared = Arc::new(Shared {
        queue: ArrayQueue::new(capacity),
        receiver: Mutex::new(None),
        is_receiver_alive: AtomicBool::new(true),
        sender_count: AtomicUsize::new(1),
    });
    (ForeignSender(Arc::clone(&shared)), ForeignReceiver(shared))
}

/// Why a send failed. Both variants return the message that was not sent.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ForeignSendError<T> {
    #[error("the queue is full")]
    Full(T),
    #[error("the receiving executor is gone")]
    Closed(T),
}

/// The sending end. Any thread may use it.
pub struct ForeignSender<T: Send>(Arc<Shared<T>>);

impl<T: Send> ForeignSender<T> {
    pub fn try_send(&self, message: T) -> Result<(), ForeignSendError<T>> {
        if !self.0.is_receiver_alive.load(Ordering::Acquire) {
            return Err(ForeignSendError::Closed(message));
        }
        self.0.queue.push(message).map_err(ForeignSendError::Full)?;
        self.0.wake();
        Ok(())
    }

    /// Waits while the queue is full, without blocking the caller's executor. Drops the message if the receiver is gone.
    pub async fn send(&self, mut message: T) {
        while let Err(ForeignSendError::Full(back)) = self.try_send(message) {
            message = back;
            next_tick().await;
        }
    }
}

impl<T: Send> Clone for ForeignSender<T> {
    fn clone(&self) -> Self {
        self.0.sender_count.fetch_add(1, Ordering::Relaxed);
        Self(Arc::clone(&self.0))
    }
}

impl<T: Send> Drop for ForeignSender<T> {
    fn drop(&mut self) {
        if self.0.sender_count.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.0.wake();
        }
    }
}

/// The receiving end, for one task of the executor.
pub struct ForeignReceiver<T: Send>(Arc<Shared<T>>);

impl<T: Send> ForeignReceiver<T> {
    /// Returns the next message, or `None` once all senders are dropped and the queue is empty.
    pub async fn recv(&mut self) -> Option<T> {
        let shared = &*self.0;
        poll_fn(|cx| {
            if let Some(message) = shared.queue.pop() {
                return Poll::Ready(Some(message));
            }
            *shared.receiver() = Some(cx.waker().clone());
            // Check again: a send, or the drop of the last sender, before the waker was stored did not wake this task.
            let no_more = shared.sender_count.load(Ordering::Acquire) == 0;
            match shared.queue.pop() {
                Some(message) => Poll::Ready(Some(message)),
                None if no_more => Poll::Ready(None),
                None => Poll::Pending,
            }
        })
        .await
    }
}

impl<T: Send> Drop for ForeignReceiver<T> {
    fn drop(&mut self) {
        self.0.is_receiver_alive.store(false, Ordering::Release);
        // Dropping the queued messages closes their reply channels, so their senders stop waiting.
        while self.0.queue.pop().is_some() {}
    }
}
