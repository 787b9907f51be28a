//! Builds an executor and runs a main task on it to completion.

use std::future::Future;
use std::rc::Rc;
use std::time::{Duration, Instant};

use glommio::{LocalExecutor, LocalExecutorBuilder, Placement};

use super::scheduler::{Priority, Scheduled, Scheduler};
use super::thread::{Core, ExecutorError};
use super::{event_loop, outside_work, time, watchdog};
use crate::ring::{Features, Ring};
use crate::threads::worker_pool::WorkerPool;
use corelog_base::model::limits::BLOCKING_THREADS_PER_EXECUTOR;

/// A preemption interval so long that glommio's own I/O reactor never runs. glommio runs it only when it preempts its task queue, or when that
/// queue is empty, and our event loop task is always in the queue.
const NEVER_PREEMPT: Duration = Duration::from_secs(50 * 365 * 24 * 3600);

/// The number of entries in each io_uring instance that glommio creates for itself. Corelog does not use those instances.
const UNUSED_RING_DEPTH: usize = 16;

/// How long an exiting executor waits for file operations whose futures were dropped. After that, their buffers and descriptors are leaked.
const EXIT_WAIT_MAX: Duration = Duration::from_secs(1);

/// An executor for the current thread.
pub(super) struct Runtime {
    name: String,
    executor: LocalExecutor,
    scheduler: Rc<Scheduler>,
    ring: Rc<Ring>,
    blocking_threads: WorkerPool,
}

impl Runtime {
    pub fn new(name: &str, allowed: Features) -> Result<Self, ExecutorError> {
        Self::with_blocking_threads(name, allowed, BLOCKING_THREADS_PER_EXECUTOR)
    }

    pub fn with_blocking_threads(
        name: &str,
        allowed: Features,
        thread_count: usize,
    ) -> Result<Self, ExecutorError> {
        let failed = |error: &dyn std::error::Error| ExecutorError::Ring {
            name: name.to_owned(),
            reason: error.to_string(),
        };
        let ring = Ring::new(allowed).map_err(|error| failed(&error))?;
        let scheduler = Scheduler::new().map_err(|error| failed(&error))?;
        let executor = LocalExecutorBuilder::new(Placement::Unbound)
            .name(name)
            .io_memory(0)
            .ring_depth(UNUSED_RING_DEPTH)
            .preempt_timer(NEVER_PREEMPT)
            .make()
            .map_err(|error| failed(&error))?;
        let blocking_threads = WorkerPool::with_niceness(name, thread_count, 0);
        let blocking_threads = blocking_threads.map_err(|source| ExecutorError::Thread {
            name: name.to_owned(),
            source,
        })?;
        Ok(Self {
            name: name.to_owned(),
            executor,
            scheduler: Rc::new(scheduler),
            ring: Rc::new(ring),
            blocking_threads,
        })
    }

    pub fn run<T>(self, main: impl Future<Output = T>) -> T {
        let (scheduler, ring) = (self.scheduler, self.ring);
        scheduler.make_current();
        ring.make_current();
        outside_work::open(self.blocking_threads);
        let progress = watchdog::watch(&self.name);
        let main = Box::pin(main);
        let whole = async {
            let _event_loop = glommio::spawn_local(event_loop::run(progress));
            let result = main.await;
            outside_work::close().await;
            // Wait for the file operations that are still in flight. Sleep at least once, which also lets glommio drop the cancelled tasks.
            let started = Instant::now();
            loop {
                time::sleep(Duration::from_millis(1)).await;
                if !ring.has_file_operations() || started.elapsed() >= EXIT_WAIT_MAX {
                    break;
                }
            }
            scheduler.close();
            result
        };
        self.executor
            .run(Scheduled::new(whole, Priority::Foreground))
    }
}

/// Pins this thread to `core`. Threads that it starts later inherit the pinning.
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
    // Check the range first, because `core_affinity` panics on a core number that does not fit into a CPU set.
    core < libc::CPU_SETSIZE as usize
        && core_affinity::set_for_current(core_affinity::CoreId { id: core })
}

/// Runs `main` on a new executor on this thread, for tests and tools. Detached tasks that are still pending when `main` completes are
/// leaked, with everything that they hold.
///
/// Panics if it is called inside an executor, or if io_uring is not available.
pub fn block_on<T>(main: impl Future<Output = T>) -> T {
    let runtime = Runtime::new("block-on", Features::ALL);
    runtime.unwrap_or_else(|error| panic!("{error}")).run(main)
}
