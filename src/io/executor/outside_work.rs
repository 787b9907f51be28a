//! Tracks the calls that an executor has in flight on its blocking threads.
//!
//! The executor must not exit before these calls complete. A glommio blocking thread panics if it cannot deliver its result, and a panic
//! aborts the process.

use std::cell::Cell;
use std::future::Future;
use std::time::Duration;

use super::time;

thread_local! {
    static UNDER_WAY_COUNT: Cell<usize> = const { Cell::new(0) };
    /// The executor is about to exit. Detached tasks still run in its last iterations, and nothing would wait for their calls.
    static IS_CLOSED: Cell<bool> = const { Cell::new(false) };
}

/// Counts as under way until dropped.
struct UnderWay;

impl UnderWay {
    fn begin() -> Self {
        UNDER_WAY_COUNT.set(UNDER_WAY_COUNT.get() + 1);
        Self
    }
}

impl Drop for UnderWay {
    fn drop(&mut self) {
        UNDER_WAY_COUNT.set(UNDER_WAY_COUNT.get() - 1);
    }
}

/// Awaits `work`, a call on a blocking thread. Dropping the future leaves the call under way, and the executor waits for it at its
/// end. `work` must not start before it is polled: after `close` it is never polled, and this never completes.
pub(crate) async fn on_blocking_thread<T: 'static>(work: impl Future<Output = T> + 'static) -> T {
    // A timer holds the waker. Without one glommio would drop the caller's task, and release what it holds between two of its steps.
    while IS_CLOSED.get() {
        time::sleep(Duration::from_secs(60)).await;
    }
    let under_way = UnderWay::begin();
    let task = glommio::spawn_local(async move {
        let result = work.await;
        drop(under_way);
        result
    });
    task.detach()
        .await
        .expect("a detached task is not cancelled")
}

/// Allows calls again on a thread whose previous executor has exited.
pub(super) fn open() {
    IS_CLOSED.set(false);
}

/// Completes when no call is in flight on another thread. No call starts after that.
pub(super) async fn close() {
    while UNDER_WAY_COUNT.get() > 0 {
        time::sleep(Duration::from_millis(1)).await;
    }
    IS_CLOSED.set(true);
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};

    use futures_lite::future::poll_once;

    use crate::executor::{block_on, spawn_local, yield_now};
    use crate::threads::blocking;

    #[test]
    fn an_executor_ends_after_the_blocking_calls_that_nobody_awaits_any_more() {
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
        // The thread's next executor runs calls again.
        assert_eq!(block_on(blocking::run(|| 1)), 1);
    }
}
