//! The async runtimes: one executor per core for shards, and a short-lived executor for tests and tools.
//!
//! The `glommio` crate stores the tasks and runs them from one FIFO queue. Its I/O reactor stays unused: one task, the `event_loop`, drives the
//! executor's own io_uring and sleeps in it. So glommio's timers, files, sockets and channels must not be used, and every task must be spawned here.

mod abort;
mod event_loop;
mod mailbox;
mod outside_work;
mod runtime;
mod scheduler;
#[cfg(test)]
mod stress_tests;
mod task;
mod thread;
mod time;
mod watchdog;

pub(crate) use outside_work::on_blocking_thread;
pub use runtime::block_on;
pub use task::{Task, spawn_background, spawn_local, yield_if_needed, yield_now};
pub use thread::{Core, ExecutorError, ExecutorThread, available_cores, spawn, spawn_small};
pub use time::{Elapsed, next_tick, sleep, timeout};
