//! Runs blocking calls off the executor's thread: directory operations, small-file I/O and name resolution.

use std::any::Any;
use std::panic::{self, AssertUnwindSafe};
use std::time::Duration;

use crate::executor;
#[cfg(feature = "simulation")]
use crate::simulation;

/// Runs `work` on one of the executor's blocking threads (`BLOCKING_THREADS_PER_EXECUTOR`). Calls queue while all threads are busy. If `work`
/// panics, the caller panics. Dropping the future does not stop the work, and the executor waits for the work before it exits.
pub async fn run<T, F>(work: F) -> T
where
    T: Send + 'static,
    F: FnOnce() -> T + Send + 'static,
{
    #[cfg(feature = "simulation")]
    if simulation::here().is_some() {
        return unwind_here(simulation::on_blocking_thread(work).await);
    }
    // Catch a panic, or it would end the blocking thread and the caller would wait forever.
    let call = move || panic::catch_unwind(AssertUnwindSafe(work));
    unwind_here(executor::on_blocking_thread(call).await)
}

/// Sleeps on a blocking thread, inside the `work` of `run`.
pub fn pause(duration: Duration) {
    #[cfg(feature = "simulation")]
    if simulation::here().is_some() {
        return simulation::pause(duration);
    }
    std::thread::sleep(duration);
}

fn unwind_here<T>(outcome: Result<T, Box<dyn Any + Send>>) -> T {
    match outcome {
        Ok(result) => result,
        // Start a new panic, because resuming the old one would skip the panic hook that aborts the process on a shard.
        Err(payload) => panic!("a blocking call panicked: {}", message_of(payload.as_ref())),
    }
}

fn message_of(payload: &(dyn Any + Send)) -> &str {
    let text = payload.downcast_ref::<&str>().copied();
    text.or_else(|| payload.downcast_ref::<String>().map(String::as_str))
        .unwrap_or("no message")
}

#[cfg(test)]
mod tests {
    use crate::executor::block_on;

    #[test]
    fn the_result_comes_back_from_another_thread() {
        block_on(async {
            let here = std::thread::current().id();
            let there = super::run(|| std::thread::current().id()).await;
            assert_ne!(here, there);
        });
    }

    #[test]
    #[should_panic(expected = "a blocking call panicked: no such luck")]
    fn a_panic_reaches_the_caller() {
        block_on(super::run(|| panic!("no such luck")));
    }
}
