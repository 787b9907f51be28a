//! Spawns tasks, and lets them yield.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};

use super::scheduler::{self, Priority, Scheduled};
use super::task_queue::TaskQueue;
#[cfg(feature = "simulation")]
use crate::simulation;

/// A spawned task, and a future of its result. Dropping it cancels the task at its next await.
#[must_use = "a task is cancelled when it is dropped; `detach` lets it run"]
#[derive(Debug)]
pub struct Task<T>(Handle<T>);

#[derive(Debug)]
enum Handle<T> {
    Glommio(glommio::Task<T>),
    Queued(async_task::Task<T>),
    #[cfg(feature = "simulation")]
    Simulated(simulation::SimulatedTask<T>),
}

impl<T> Task<T> {
    /// Lets the task keep running after this handle is gone.
    pub fn detach(self) {
        match self.0 {
            Handle::Glommio(task) => drop(task.detach()),
            Handle::Queued(task) => task.detach(),
            #[cfg(feature = "simulation")]
            Handle::Simulated(task) => task.detach(),
        }
    }

    /// Cancels the task and waits until its future is dropped. Returns the result if the task had already completed.
    pub async fn cancel(self) -> Option<T> {
        match self.0 {
            Handle::Glommio(task) => task.cancel().await,
            Handle::Queued(task) => task.cancel().await,
            #[cfg(feature = "simulation")]
            Handle::Simulated(task) => task.cancel().await,
        }
    }
}

impl<T> Future for Task<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        match &mut self.0 {
            Handle::Glommio(task) => Pin::new(task).poll(cx),
            Handle::Queued(task) => Pin::new(task).poll(cx),
            #[cfg(feature = "simulation")]
            Handle::Simulated(task) => Pin::new(task).poll(cx),
        }
    }
}

/// Starts a task with the priority of the calling task. The new task runs inside this call until it first returns `Pending`, so the
/// caller must not hold a borrow that the task needs.
pub fn spawn_local<T: 'static>(future: impl Future<Output = T> + 'static) -> Task<T> {
    #[cfg(feature = "simulation")]
    if simulation::here().is_some() {
        return Task(Handle::Simulated(simulation::spawn(future, true)));
    }
    start_now(Scheduled::new(future, scheduler::current_priority()))
}

/// Spawns `future` as it is, without the scheduler's wrapper, and polls it once.
pub(super) fn start_now<T: 'static>(future: impl Future<Output = T> + 'static) -> Task<T> {
    if let Some(queue) = TaskQueue::current() {
        let (runnable, task) = queue.spawn(Box::pin(future));
        runnable.run();
        return Task(Handle::Queued(task));
    }
    Task(Handle::Glommio(glommio::spawn_local(future)))
}

/// Starts a low-priority task, for work such as segment preparation, retention and statistics. The task is first polled after this call returns.
pub fn spawn_background<T: 'static>(future: impl Future<Output = T> + 'static) -> Task<T> {
    #[cfg(feature = "simulation")]
    if simulation::here().is_some() {
        return Task(Handle::Simulated(simulation::spawn(future, false)));
    }
    let future = Scheduled::new(future, Priority::Background);
    if let Some(queue) = TaskQueue::current() {
        let (runnable, task) = queue.spawn(Box::pin(future));
        runnable.schedule();
        return Task(Handle::Queued(task));
    }
    let task = glommio::spawn_local_into(future, glommio::executor().current_task_queue());
    Task(Handle::Glommio(
        task.expect("an executor's queues are never removed"),
    ))
}

/// Yields if the task has used up its time slice. A long loop should await this in every iteration.
pub async fn yield_if_needed() {
    #[cfg(feature = "simulation")]
    if let Some(yields) = simulation::yields_here() {
        if yields {
            yield_now().await;
        }
        return;
    }
    if scheduler::is_slice_over() {
        yield_now().await;
    }
}

/// Lets every task that is runnable now run first.
pub async fn yield_now() {
    futures_lite::future::yield_now().await;
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::rc::Rc;
    use std::time::Duration;

    use super::*;
    use crate::executor::block_on;
    use crate::sync::oneshot::oneshot;

    #[test]
    fn a_dropped_task_is_cancelled_and_a_detached_one_runs() {
        block_on(async {
            let ran = Rc::new(Cell::new(0));
            let adds = |amount: u32| {
                let ran = Rc::clone(&ran);
                async move {
                    yield_now().await;
                    ran.set(ran.get() + amount);
                }
            };
            drop(spawn_local(adds(1)));
            spawn_local(adds(10)).detach();
            spawn_background(adds(100)).await;
            assert_eq!(spawn_local(adds(1000)).cancel().await, None);
            yield_now().await;
            assert_eq!(ran.get(), 110);
        });
    }

    #[test]
    fn a_busy_task_that_yields_lets_others_run() {
        block_on(async {
            let (sender, mut receiver) = oneshot();
            spawn_background(async move { sender.send(()) }).detach();
            while futures_lite::future::poll_once(&mut receiver)
                .await
                .is_none()
            {
                yield_if_needed().await;
            }
        });
    }

    #[test]
    fn a_wake_from_another_thread_reaches_a_sleeping_executor() {
        block_on(async {
            let (sender, receiver) = crossbeam::channel::bounded::<std::task::Waker>(1);
            let thread = std::thread::spawn(move || {
                let waker = receiver.recv().expect("a waker");
                std::thread::sleep(Duration::from_millis(20));
                waker.wake();
            });
            let mut polls = 0;
            std::future::poll_fn(|cx| {
                polls += 1;
                if polls > 1 {
                    return Poll::Ready(());
                }
                sender.send(cx.waker().clone()).expect("a receiver");
                Poll::Pending
            })
            .await;
            thread.join().expect("the other thread");
        });
    }
}
