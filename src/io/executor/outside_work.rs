//! The threads that run an executor's blocking calls. The executor exits only after those calls complete, so none changes a file after shutdown.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

use super::time;
use crate::threads::worker_pool::WorkerPool;

struct Threads {
    pool: WorkerPool,
    /// Counts the blocking calls in flight: each holds a clone of this `Arc`.
    in_flight: Arc<()>,
}

thread_local! {
    static THREADS: RefCell<Option<Threads>> = const { RefCell::new(None) };
}

/// Runs `work` on a blocking thread. `work` must not panic. Dropping the future does not cancel the call. After `close`, this never completes.
pub(crate) async fn on_blocking_thread<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    let call = THREADS.with_borrow(|threads| {
        let Threads { pool, in_flight } = threads.as_ref()?;
        let in_flight = Arc::clone(in_flight);
        // The queue needs no limit here, because each caller limits its own calls in flight.
        pool.submit(usize::MAX, move || {
            let _in_flight = in_flight;
            work()
        })
    });
    match call {
        Some(call) => call.await.expect("a blocking thread completes its calls"),
        // The executor is exiting, so wait forever. Sleep, so that a timer holds the task's waker: glommio drops a task that nothing can wake,
        // which would release the task's resources in the middle of its work.
        None => loop {
            time::sleep(Duration::MAX).await;
        },
    }
}

pub(super) fn open(pool: WorkerPool) {
    let in_flight = Arc::default();
    THREADS.set(Some(Threads { pool, in_flight }));
}

/// Waits until no blocking call is in flight, and prevents any further call from starting.
pub(super) async fn close() {
    let is_busy = |threads: &mut Threads| Arc::get_mut(&mut threads.in_flight).is_none();
    while THREADS.with_borrow_mut(|threads| threads.as_mut().is_some_and(is_busy)) {
        time::sleep(Duration::from_millis(1)).await;
    }
    THREADS.set(None);
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};

    use futures_lite::future::poll_once;

    use crate::executor::{block_on, spawn_local, yield_now};
    use crate::threads::blocking;

    #[test]
    fn an_executor_waits_for_abandoned_blocking_calls_before_it_exits() {
        let is_done = Arc::new(AtomicBool::new(false));
        block_on({
            let is_done = is_done.clone();
            async move {
                let mut call = Box::pin(blocking::run(move || {
                    std::thread::sleep(std::time::Duration::from_millis(50));
                    is_done.store(true, Ordering::Release);
                }));
                assert!(poll_once(&mut call).await.is_none());
            }
        });
        assert!(is_done.load(Ordering::Acquire));
    }

    #[test]
    fn a_detached_task_starts_no_blocking_call_that_outlives_the_executor() {
        let has_exited = Arc::new(AtomicBool::new(false));
        let (sender, outlived) = std::sync::mpsc::channel();
        let call = {
            let has_exited = has_exited.clone();
            move || {
                std::thread::sleep(std::time::Duration::from_millis(100));
                let _late = sender.send(has_exited.load(Ordering::Acquire));
            }
        };
        block_on(async {
            spawn_local(async {
                yield_now().await;
                blocking::run(call).await;
            })
            .detach();
        });
        has_exited.store(true, Ordering::Release);
        let outlived = outlived.recv_timeout(std::time::Duration::from_millis(500));
        assert_ne!(outlived, Ok(true));
        // A new executor on the same thread can run blocking calls again.
        assert_eq!(block_on(blocking::run(|| 1)), 1);
    }
}
