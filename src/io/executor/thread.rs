//! Starts and joins the threads that run executors.

use std::future::Future;
use std::thread;

use crossbeam::channel;

use super::runtime::{self, Runtime};
use super::{abort, backend};
use crate::driver::Features;
#[cfg(feature = "simulation")]
use crate::simulation;
use corelog_base::model::limits::BLOCKING_THREADS_PER_EXECUTOR;

/// The stack size of an executor's thread. Only the pages that the thread touches use memory.
const EXECUTOR_STACK_BYTES: usize = 8 * 1024 * 1024;

#[derive(Debug, thiserror::Error)]
pub enum ExecutorError {
    #[error("cannot start the thread '{name}': {source}")]
    Thread {
        name: String,
        source: std::io::Error,
    },
    #[error("cannot set up io_uring for '{name}': {reason}")]
    Ring { name: String, reason: String },
    #[error("cannot pin '{name}' to core {core}")]
    Pin { name: String, core: usize },
}

/// Where an executor's thread runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Core {
    Pinned(usize),
    Unpinned,
}

/// The kind of executor: `spawn` starts a `Full` one, and `spawn_small` a `Small` one with fewer blocking threads.
#[derive(Clone, Copy, Debug)]
enum Size {
    Full,
    Small,
}

/// The cores that this process may use, by number.
pub fn available_cores() -> Vec<usize> {
    let cores = core_affinity::get_core_ids().unwrap_or_default();
    cores.into_iter().map(|core| core.id).collect()
}

/// A thread that runs an executor until its main task is done.
#[derive(Debug)]
pub struct ExecutorThread<T> {
    thread: Thread<T>,
}

#[derive(Debug)]
enum Thread<T> {
    /// The thread returns `None` only if its executor could not be set up, and `spawn` never returns the handle of such a thread.
    Real(thread::JoinHandle<Option<T>>),
    #[cfg(feature = "simulation")]
    Simulated(simulation::Spawned<T>),
}

impl<T> ExecutorThread<T> {
    /// Waits for the main task's result. This never sees a panic, because a panic on the thread aborts the process.
    pub fn join(self) -> T {
        match self.thread {
            Thread::Real(thread) => {
                let outcome = thread.join().ok().flatten();
                outcome.expect("an executor's thread ends with the result of its main task")
            }
            #[cfg(feature = "simulation")]
            Thread::Simulated(executor) => executor.join(),
        }
    }
}

/// Starts a thread called `name` with a new executor, which runs the future from `main` at foreground priority. The thread exits when that
/// future completes. Returns once the executor is running or has failed to start. A panic on the thread aborts the process, because a
/// half-working broker does more harm than a dead one.
pub fn spawn<T, F, M>(name: &str, core: Core, main: F) -> Result<ExecutorThread<T>, ExecutorError>
where
    T: Send + 'static,
    F: FnOnce() -> M + Send + 'static,
    M: Future<Output = T> + 'static,
{
    spawn_with(name, core, Size::Full, main)
}

/// The blocking threads of the controller's executor. A hung disk can block two of them, one writing the metadata log and one probing the disk.
/// The third keeps DNS lookups working.
pub const SMALL_BLOCKING_THREADS: usize = 3;

/// Like [`spawn`], for an executor that reads no partition logs, such as the controller's. It has fewer blocking threads, and they share `core`.
pub fn spawn_small<T, F, M>(
    name: &str,
    core: Core,
    main: F,
) -> Result<ExecutorThread<T>, ExecutorError>
where
    T: Send + 'static,
    F: FnOnce() -> M + Send + 'static,
    M: Future<Output = T> + 'static,
{
    spawn_with(name, core, Size::Small, main)
}

/// Pins this thread before it builds the executor, whose memory then comes from the core's NUMA node.
fn build_here(name: &str, core: Core, size: Size) -> Result<Runtime, ExecutorError> {
    let threads = match size {
        // New threads inherit the CPU affinity. So pin a shard only after its blocking threads have started, or their work would delay the shard.
        Size::Full => {
            let threads = runtime::blocking_threads(name, BLOCKING_THREADS_PER_EXECUTOR)?;
            runtime::pin(name, core)?;
            threads
        }
        Size::Small => {
            runtime::pin(name, core)?;
            runtime::blocking_threads(name, SMALL_BLOCKING_THREADS)?
        }
    };
    Runtime::new(name, backend::current(), Features::ALL, threads)
}

fn spawn_with<T, F, M>(
    name: &str,
    core: Core,
    size: Size,
    main: F,
) -> Result<ExecutorThread<T>, ExecutorError>
where
    T: Send + 'static,
    F: FnOnce() -> M + Send + 'static,
    M: Future<Output = T> + 'static,
{
    #[cfg(feature = "simulation")]
    if simulation::here().is_some() {
        return Ok(ExecutorThread {
            thread: Thread::Simulated(simulation::spawn_executor(name, main)),
        });
    }
    let (verdict, verdict_from_thread) = channel::bounded(1);
    let thread_name = name.to_owned();
    let run = move || {
        abort::abort_process_on_panic_here();
        let (executor, built) = match build_here(&thread_name, core, size) {
            Ok(executor) => (Some(executor), Ok(())),
            Err(error) => (None, Err(error)),
        };
        verdict
            .send(built)
            .expect("the spawning thread waits for this message");
        Some(executor?.run(async move { main().await }))
    };
    let thread = thread::Builder::new()
        .name(name.to_owned())
        .stack_size(EXECUTOR_STACK_BYTES)
        .spawn(run)
        .map_err(runtime::not_started(name))?;
    verdict_from_thread
        .recv()
        .expect("the thread reports its start result first")?;
    Ok(ExecutorThread {
        thread: Thread::Real(thread),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::executor::block_on;

    #[test]
    fn the_main_task_runs_on_a_thread_of_that_name_and_its_result_is_joined() {
        let thread = spawn("shard-7", Core::Unpinned, || async {
            thread::current().name().map(str::to_owned)
        });
        assert_eq!(
            thread.expect("an executor").join().as_deref(),
            Some("shard-7")
        );
    }

    #[test]
    fn a_pinned_executor_runs_on_its_core() {
        let core = *available_cores().last().expect("a core");
        let thread = spawn("pinned", Core::Pinned(core), || async { available_cores() });
        assert_eq!(thread.expect("an executor").join(), [core]);
    }

    #[test]
    fn pinning_to_a_core_that_does_not_exist_is_an_error() {
        let error = spawn("nowhere", Core::Pinned(100_000), || async {}).expect_err("no such core");
        assert!(
            matches!(error, ExecutorError::Pin { core: 100_000, .. }),
            "{error}"
        );
    }

    #[test]
    fn two_executors_run_at_the_same_time() {
        let (sender, receiver) = std::sync::mpsc::channel();
        let first = spawn(
            "first",
            Core::Unpinned,
            move || async move { receiver.recv() },
        )
        .expect("an executor");
        let second = spawn(
            "second",
            Core::Unpinned,
            move || async move { sender.send(5) },
        )
        .expect("an executor");
        second.join().expect("a receiver");
        assert_eq!(first.join(), Ok(5));
        block_on(async {});
    }
}
