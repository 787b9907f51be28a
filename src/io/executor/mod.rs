//! The async runtimes: one executor per core for shards, and a short-lived executor for tests and tools.
//!
//! The `glommio` crate stores the tasks and runs them from one FIFO queue. Its I/O reactor stays unused: one task, the `event_loop`, drives the
//! executor's own I/O driver and sleeps in it. So glommio's timers, files, sockets and channels must not be used, and every task must be spawned here.
//!
//! glommio cannot start without io_uring. With the epoll [`backend`], `task_queue` takes its place, and everything else is the same.

mod abort;
pub mod backend;
mod event_loop;
mod mailbox;
mod outside_work;
mod rings;
mod runtime;
mod scheduler;
#[cfg(test)]
mod stress_tests;
mod task;
mod task_queue;
mod thread;
pub mod thread_limit;
mod time;
mod uring_error;
mod watchdog;

pub(crate) use outside_work::on_blocking_thread;
pub use runtime::block_on;
pub use task::{Task, spawn_background, spawn_local, yield_if_needed, yield_now};
pub use thread::{
    Core, ExecutorError, ExecutorThread, SMALL_BLOCKING_THREADS, available_cores, spawn,
    spawn_small,
};
pub use time::{Elapsed, next_period, next_tick, sleep, sleep_at_most, timeout};
pub use uring_error::UringError;
