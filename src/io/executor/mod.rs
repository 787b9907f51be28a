//! The async runtimes: one executor per core for shards, and a short-lived executor for tests and tools.
//!
//! Every executor has:
//!
//! - A foreground queue, which is preempted after `PREEMPT_AFTER_MS` and which other threads can wake immediately.
//! - A background queue, which gets a tenth of the foreground queue's CPU share.
//! - A timer that is always armed. Without it, glommio 0.9 can sleep forever while tasks are runnable (see `tick`).

mod abort;
mod outside_work;
mod pulse;
mod runtime;
mod task;
mod thread;
mod tick;
mod time;

pub(crate) use outside_work::on_blocking_thread;
pub use runtime::block_on;
pub use task::{Task, spawn_background, spawn_local, yield_if_needed, yield_now};
pub use thread::{Core, ExecutorError, ExecutorThread, available_cores, spawn, spawn_small};
pub use tick::next_tick;
pub use time::{Elapsed, sleep, timeout};
