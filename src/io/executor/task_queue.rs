//! Runs the tasks of an executor that has no io_uring, where glommio cannot start. The crate `async-task` stores the tasks, and they run
//! from one FIFO queue, in the same order as glommio's.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::mem;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};

use async_task::{Runnable, Task};

/// Boxed, so that each spawning function does not compile a second copy of the task machinery.
type BoxedFuture<T> = Pin<Box<dyn Future<Output = T>>>;

thread_local! {
    static QUEUE: RefCell<Option<(TaskQueue, VecDeque<Runnable>)>> = const { RefCell::new(None) };
}

/// Identifies the queue of one call of [`run`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct TaskQueue(u64);

impl TaskQueue {
    /// `None` where glommio runs the tasks.
    pub fn current() -> Option<Self> {
        QUEUE.with_borrow(|queue| Some(queue.as_ref()?.0))
    }

    /// The caller runs or schedules the `Runnable`.
    pub fn spawn<T: 'static>(self, future: BoxedFuture<T>) -> (Runnable, Task<T>) {
        async_task::spawn_local(future, move |task| self.push(task))
    }

    /// While the executor runs, its `Scheduler` brings each wake-up to this thread. A task that is woken after the exit is leaked.
    fn push(self, task: Runnable) {
        let task = mem::ManuallyDrop::new(task);
        let _thread_exits = QUEUE.try_with(|queue| match &mut *queue.borrow_mut() {
            Some((id, tasks)) if *id == self => {
                tasks.push_back(mem::ManuallyDrop::into_inner(task))
            }
            Some(_) | None => {}
        });
    }
}

/// Removes the thread's queue, also after a panic.
struct Running;

impl Drop for Running {
    fn drop(&mut self) {
        let tasks = QUEUE.take().into_iter().flat_map(|(_, tasks)| tasks);
        tasks.for_each(mem::forget);
    }
}

/// Runs tasks until none is runnable. `main` must keep the event loop, which is always runnable, until it completes.
pub(super) fn run<T>(main: impl Future<Output = T>) -> T {
    static RUN_COUNT: AtomicU64 = AtomicU64::new(0);
    let queue = TaskQueue(RUN_COUNT.fetch_add(1, Ordering::Relaxed));
    QUEUE.set(Some((queue, VecDeque::new())));
    let _running = Running;
    // SAFETY: only the loop below polls or drops `main`, on this thread and while its borrows last. Anywhere else, the task is leaked.
    let (first, result) =
        unsafe { async_task::spawn_unchecked(main, move |task| queue.push(task)) };
    first.schedule();
    while let Some(task) = QUEUE.with_borrow_mut(|queue| queue.as_mut()?.1.pop_front()) {
        task.run();
    }
    assert!(
        result.is_finished(),
        "the event loop runs until the main task completes"
    );
    futures_lite::future::block_on(result)
}
