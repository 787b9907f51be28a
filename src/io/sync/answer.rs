//! A one-shot channel between threads. The receiver can await the value on an executor, or block on a thread that has no executor.

use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use super::oneshot::Dropped;

#[derive(Debug)]
struct Slot<T> {
    state: Mutex<State<T>>,
    /// Wakes a thread that blocks in `Answer::wait`.
    filled: Condvar,
}

#[derive(Debug)]
struct State<T> {
    value: Option<T>,
    waiter: Option<Waker>,
    /// Whether the sender is gone, with or without sending a value.
    is_closed: bool,
}

impl<T> Slot<T> {
    /// Ignores poisoning: the state is consistent after every statement, so a panic under the lock leaves nothing half done.
    fn lock(&self) -> MutexGuard<'_, State<T>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The sending end. If it is dropped without a value, the receiver gets `Dropped`.
#[derive(Debug)]
pub struct AnswerSender<T>(Arc<Slot<T>>);

/// The receiving end, which is a future of the value.
#[derive(Debug)]
#[must_use = "dropping the receiver discards the value"]
pub struct Answer<T>(Arc<Slot<T>>);

pub fn answer<T>() -> (AnswerSender<T>, Answer<T>) {
    let slot = Arc::new(Slot {
        state: Mutex::new(State {
            value: None,
            waiter: None,
            is_closed: false,
        }),
        filled: Condvar::new(),
    });
    (AnswerSender(Arc::clone(&slot)), Answer(slot))
}

impl<T> AnswerSender<T> {
    /// Sends the value. If the receiver is gone, the value is dropped.
    pub fn send(self, value: T) {
        self.0.lock().value = Some(value);
    }
}

impl<T> Drop for AnswerSender<T> {
    fn drop(&mut self) {
        let waiter = {
            let mut state = self.0.lock();
            state.is_closed = true;
            state.waiter.take()
        };
        self.0.filled.notify_all();
        if let Some(waiter) = waiter {
            waiter.wake();
        }
    }
}

impl<T> Answer<T> {
    /// Blocks until the value arrives or the sender is dropped. Use it only on threads that run no executor.
    pub fn wait(self) -> Result<T, Dropped> {
        let state = self.0.lock();
        let waited = self.0.filled.wait_while(state, |it| !it.is_closed);
        let mut state = waited.unwrap_or_else(PoisonError::into_inner);
        state.value.take().ok_or(Dropped)
    }

    /// Whether the value has arrived or the sender was dropped.
    pub fn is_ready(&self) -> bool {
        self.0.lock().is_closed
    }
}

impl<T> Future for Answer<T> {
    type Output = Result<T, Dropped>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let mut state = self.0.lock();
        match state.value.take() {
            Some(value) => Poll::Ready(Ok(value)),
            None if state.is_closed => Poll::Ready(Err(Dropped)),
            None => {
                state.waiter = Some(context.waker().clone());
                Poll::Pending
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;
    use futures_lite::future::block_on;

    #[test]
    fn an_answer_comes_from_another_thread_to_a_task_and_to_a_thread() {
        for _ in 0..1000 {
            let (sender, answer) = answer();
            thread::spawn(move || sender.send(7));
            assert_eq!(block_on(answer), Ok(7));
        }
        let (sender, answer) = answer();
        thread::spawn(move || sender.send(8));
        assert_eq!(answer.wait(), Ok(8));
    }

    #[test]
    fn a_dropped_sender_completes_the_receiver() {
        let (sender, waiting) = answer::<u8>();
        thread::spawn(move || drop(sender));
        assert_eq!(block_on(waiting), Err(Dropped));
        let (sender, waiting) = answer::<u8>();
        drop(sender);
        assert!(waiting.is_ready());
        assert_eq!(waiting.wait(), Err(Dropped));
    }
}
