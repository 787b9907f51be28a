//! Builds an executor and runs a main task on it to completion.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::time::{Duration, Instant};

use glommio::LocalExecutor;

use super::scheduler::{Priority, Scheduled, Scheduler};
use super::thread::{Core, ExecutorError};
use super::{backend, event_loop, outside_work, rings, task, task_queue, time, watchdog};
use crate::driver::{Driver, Features};
use crate::threads::worker_pool::WorkerPool;
use corelog_base::config::IoBackend;
use corelog_base::model::limits::BLOCKING_THREADS_PER_EXECUTOR;

/// How long an exiting executor waits for file operations whose futures were dropped. After that, their buffers and descriptors are leaked.
const EXIT_WAIT_MAX: Duration = Duration::from_secs(1);

/// An executor for the current thread.
pub(super) struct Runtime {
    name: String,
    /// `None` with the epoll backend.
    glommio: Option<LocalExecutor>,
    scheduler: Rc<Scheduler>,
    driver: Rc<Driver>,
    blocking_threads: WorkerPool,
}

impl Runtime {
    pub fn new(
        name: &str,
        backend: IoBackend,
        allowed: Features,
        blocking_threads: WorkerPool,
    ) -> Result<Self, ExecutorError> {
        let (driver, glommio) = match backend {
            IoBackend::IoUring => match rings::set_up(name, allowed) {
                Ok((driver, glommio)) => (driver, Some(glommio)),
                Err(error) => {
                    backend::fall_back(name, &error).map_err(|reason| ExecutorError::Ring {
                        name: name.to_owned(),
                        reason,
                    })?;
                    return Self::new(name, IoBackend::Epoll, allowed, blocking_threads);
                }
            },
            IoBackend::Epoll => (
                Driver::with_epoll(allowed).map_err(not_started(name))?,
                None,
            ),
        };
        Ok(Self {
            name: name.to_owned(),
            glommio,
            scheduler: Rc::new(Scheduler::new().map_err(not_started(name))?),
            driver: Rc::new(driver),
            blocking_threads,
        })
    }

    pub fn run<T>(self, main: impl Future<Output = T>) -> T {
        let mut result = None;
        let main = Box::pin(main);
        self.run_to_end(Box::pin(async { result = Some(main.await) }));
        result.expect("the main task has completed")
    }

    /// Not generic, so that it compiles once and not for each test.
    fn run_to_end(self, main: Pin<Box<dyn Future<Output = ()> + '_>>) {
        let (scheduler, driver) = (self.scheduler, self.driver);
        scheduler.make_current();
        driver.make_current();
        outside_work::open(self.blocking_threads);
        let progress = watchdog::watch(&self.name);
        let whole = async {
            let _event_loop = task::start_now(event_loop::run(progress));
            main.await;
            outside_work::close().await;
            // Wait for the file operations that are still in flight. Sleep at least once, which also drops the cancelled tasks.
            let started = Instant::now();
            loop {
                time::sleep(Duration::from_millis(1)).await;
                if !driver.has_file_operations() || started.elapsed() >= EXIT_WAIT_MAX {
                    break;
                }
            }
            scheduler.close();
        };
        let whole = Scheduled::new(whole, Priority::Foreground);
        match self.glommio {
            Some(glommio) => glommio.run(whole),
            None => task_queue::run(whole),
        }
    }
}

pub(super) fn not_started(name: &str) -> impl Fn(io::Error) -> ExecutorError {
    |source| ExecutorError::Thread {
        name: name.to_owned(),
        source,
    }
}

pub(super) fn blocking_threads(name: &str, count: usize) -> Result<WorkerPool, ExecutorError> {
    WorkerPool::with_niceness(name, count, 0).map_err(not_started(name))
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
/// Panics if it is called inside an executor, or if the system refuses its threads or descriptors.
pub fn block_on<T>(main: impl Future<Output = T>) -> T {
    let runtime = blocking_threads("block-on", BLOCKING_THREADS_PER_EXECUTOR)
        .and_then(|threads| Runtime::new("block-on", backend::current(), Features::ALL, threads));
    runtime.unwrap_or_else(|error| panic!("{error}")).run(main)
}
