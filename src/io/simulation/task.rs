//! The handle of a simulated task.

use std::cell::RefCell;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use super::schedule::{self, TaskId};

#[derive(Debug)]
struct Join<T> {
    result: Option<T>,
    waker: Option<Waker>,
    /// Whether the future has been dropped, with or without a result.
    is_over: bool,
}

/// Dropping this handle cancels the task, unless it was detached.
#[derive(Debug)]
pub(crate) struct SimulatedTask<T> {
    id: Option<TaskId>,
    join: Rc<RefCell<Join<T>>>,
    is_detached: bool,
}

/// A guard that sets `is_over` when the task's future is dropped.
struct Over<T>(Rc<RefCell<Join<T>>>);

impl<T> Drop for Over<T> {
    fn drop(&mut self) {
        let waker = {
            let mut join = self.0.borrow_mut();
            join.is_over = true;
            join.waker.take()
        };
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

/// Spawns a simulated task. With `runs_now`, the task runs inside this call until it first has to wait.
pub(crate) fn spawn<T: 'static>(
    future: impl Future<Output = T> + 'static,
    runs_now: bool,
) -> SimulatedTask<T> {
    let join = Rc::new(RefCell::new(Join {
        result: None,
        waker: None,
        is_over: false,
    }));
    let over = Over(Rc::clone(&join));
    let task = async move {
        let over = over;
        let result = future.await;
        over.0.borrow_mut().result = Some(result);
    };
    let id = schedule::add_task(Box::pin(task), runs_now);
    SimulatedTask {
        id,
        join,
        is_detached: false,
    }
}

impl<T> SimulatedTask<T> {
    pub fn detach(mut self) {
        self.is_detached = true;
    }

    pub async fn cancel(self) -> Option<T> {
        self.ask_to_end();
        std::future::poll_fn(|cx| {
            let mut join = self.join.borrow_mut();
            if join.is_over {
                return Poll::Ready(join.result.take());
            }
            join.waker = Some(cx.waker().clone());
            Poll::Pending
        })
        .await
    }

    fn ask_to_end(&self) {
        if !self.join.borrow().is_over
            && let Some(id) = self.id
        {
            schedule::cancel_task(id);
        }
    }
}

impl<T> Drop for SimulatedTask<T> {
    fn drop(&mut self) {
        if !self.is_detached {
            self.ask_to_end();
        }
    }
}

impl<T> Future for SimulatedTask<T> {
    type Output = T;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        let mut join = self.join.borrow_mut();
        match join.result.take() {
            Some(result) => Poll::Ready(result),
            None => {
                join.waker = Some(cx.waker().clone());
                Poll::Pending
            }
        }
    }
}
