//! Builds an executor and runs a main task on it to completion.

use std::future::Future;
use std::time::Duration;

use glommio::{LocalExecutor, LocalExecutorBuilder, Placement, PoolPlacement};

use super::task::Queues;
use super::thread::{Core, ExecutorError};
use super::{outside_work, tick, time};
use crate::disk;
use corelog_base::model::limits::{
    BLOCKING_THREADS_PER_EXECUTOR, READ_MEMORY_BYTES_PER_EXECUTOR, TICK_MS,
};

/// The first turn of an executor, which puts its guards against sleeping for ever in place, is never preempted within this time.
const START_WITHIN_MS: u64 = 60_000;

/// The time slice of the one task of a tool or test. Its first turn is lost if it does not come within it.
const TOOL_PREEMPT_AFTER_MS: u64 = 50;

/// Entries of each io_uring submission queue. At the limit submissions wait for the next turn.
const RING_DEPTH: usize = 256;

/// An executor for the current thread, which is pinned as asked.
pub(super) fn build(
    name: &str,
    core: Core,
    read_memory_bytes: usize,
) -> Result<LocalExecutor, ExecutorError> {
    // The default queue holds nothing but the task that starts the others. Were it preempted before its first turn, the executor would
    // sleep at once and for ever, since only that turn puts the guards in place. The other queues ask for their own, shorter slice.
    build_preempted_after(
        Duration::from_millis(START_WITHIN_MS),
        name,
        core,
        read_memory_bytes,
    )
}

fn build_preempted_after(
    time_slice: Duration,
    name: &str,
    core: Core,
    read_memory_bytes: usize,
) -> Result<LocalExecutor, ExecutorError> {
    let executor = LocalExecutorBuilder::new(Placement::Unbound)
        .name(name)
        .io_memory(read_memory_bytes)
        .ring_depth(RING_DEPTH)
        .preempt_timer(time_slice)
        .blocking_thread_pool_placement(PoolPlacement::Unbound(BLOCKING_THREADS_PER_EXECUTOR))
        .make()
        .map_err(|error| ExecutorError::Ring {
            name: name.to_owned(),
            reason: error.to_string(),
        })?;
    // After the blocking threads were started: they would inherit the core and then block the shard with their work.
    pin(name, core)?;
    Ok(executor)
}

/// Pins this thread, and what it starts from here on.
pub(super) fn pin(name: &str, core: Core) -> Result<(), ExecutorError> {
    match core {
        Core::Pinned(core) if !pin_this_thread(core) => Err(ExecutorError::Pin {
            name: name.to_owned(),
            core,
        }),
        Core::Pinned(_) | Core::Unpinned => Ok(()),
    }
}

fn pin_this_thread(core: usize) -> bool {
    // The crate panics at a number that no CPU set holds.
    core < libc::CPU_SETSIZE as usize
        && core_affinity::set_for_current(core_affinity::CoreId { id: core })
}

/// Runs `main` with queues and tick in place.
pub(super) fn run<T>(
    executor: &LocalExecutor,
    name: &str,
    tick_ms: u64,
    main: impl Future<Output = T>,
) -> T {
    outside_work::open();
    executor.run(async {
        let _queues = Queues::install();
        let _tick = tick::start(name, tick_ms).await;
        let result = main.await;
        outside_work::close().await;
        // Tasks that were cancelled have yet to be dropped, and files that were dropped have yet to be closed: both
        // happen in the executor's next turns.
        time::sleep(Duration::from_millis(1)).await;
        // A read buffer that was dropped after the last tick would keep all of the executor's read memory allocated.
        disk::collect_returned_reads();
        result
    })
}

/// Runs `main` on a fresh executor of this thread, for tests and tools. Tasks that were detached and still wait when
/// `main` is done are leaked with what they hold.
///
/// Panics inside an executor, and where io_uring is not available.
pub fn block_on<T>(main: impl Future<Output = T>) -> T {
    // `main` is in the default queue, so that its panic reaches the caller, and has the slice of that.
    let time_slice = Duration::from_millis(TOOL_PREEMPT_AFTER_MS);
    let executor = build_preempted_after(
        time_slice,
        "block-on",
        Core::Unpinned,
        READ_MEMORY_BYTES_PER_EXECUTOR,
    )
    .unwrap_or_else(|error| panic!("{error}"));
    run(&executor, "block-on", TICK_MS, main)
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::task::Poll;
    use std::thread;

    use crossbeam::channel;
    use glommio::{Latency, Shares};

    use super::super::pulse;
    use super::super::task::yield_now;
    use super::*;

    /// Short enough that the timer is now and then over before the first queue runs, which is when glommio parks on
    /// runnable queues. A bare glommio executor stops within some ten thousand yields (with slices of 1 ms, within a
    /// million).
    const SHORT_TIME_SLICE: Duration = Duration::from_micros(100);
    const YIELD_COUNT: usize = 200_000;

    /// Fails, instead of waiting, where an executor sleeps for ever. Its thread is left behind then.
    fn ends_within_a_minute(work: impl FnOnce() + Send + 'static) {
        let (done, is_done) = channel::bounded(1);
        thread::spawn(move || {
            work();
            // Nobody listens any more where it took too long.
            let _late = done.send(());
        });
        is_done
            .recv_timeout(Duration::from_secs(60))
            .expect("the executor sleeps on runnable tasks");
    }

    /// The short slice belongs to a queue, as in a shard. As the slice of the default queue it could end before the
    /// executor's first turn, when no guard is in place yet.
    async fn in_short_slices(work: impl Future<Output = ()> + 'static) {
        let queue = glommio::executor().create_task_queue(
            Shares::default(),
            Latency::Matters(SHORT_TIME_SLICE),
            "short slices",
        );
        glommio::spawn_local_into(work, queue)
            .expect("the queue exists")
            .await;
    }

    fn executor(name: &str) -> LocalExecutor {
        build(name, Core::Unpinned, READ_MEMORY_BYTES_PER_EXECUTOR).expect("an executor")
    }

    #[test]
    fn executor_does_not_park_for_ever_with_runnable_queues() {
        ends_within_a_minute(|| {
            let work = in_short_slices(async {
                for _ in 0..YIELD_COUNT {
                    yield_now().await;
                }
            });
            run(&executor("parks"), "parks", TICK_MS, work);
        });
    }

    #[test]
    fn an_executor_that_sleeps_on_its_own_tick_is_woken_from_outside() {
        ends_within_a_minute(|| {
            // No tick here, as after a sleep on the tick's own task: only the pulse is left.
            let heart = pulse::watch("no tick");
            executor("no tick").run(async {
                poll_fn(|cx| {
                    heart.start(cx.waker().clone());
                    Poll::Ready(())
                })
                .await;
                in_short_slices(async move {
                    for _ in 0..YIELD_COUNT {
                        heart.beat();
                        yield_now().await;
                    }
                    heart.stop();
                })
                .await;
            });
        });
    }
}
