//! A thread that makes memory resident before a shard needs it.
//!
//! The kernel zeroes a huge page on first touch, and that takes several milliseconds if a hypervisor must first provide the memory. This
//! thread pre-faults pages using only idle CPU time. The broker's cache grows only into pre-faulted memory, so filling the cache slows no
//! client. If a shard needs memory for anything else and none is resident, the shard takes the page fault itself.

use std::sync::Once;
use std::thread;

use super::page_allocator;

/// The broker's cache of log data stops growing when less pre-faulted free memory than this is left. The rest is for I/O buffers in flight.
const SPARE_BYTES_MIN: usize = 4 * 1024 * 1024;

static STARTED: Once = Once::new();

/// Starts the thread, once per process. It owns nothing that needs a clean stop.
pub fn start() {
    STARTED.call_once(|| {
        let started = thread::Builder::new()
            .name("page-toucher".to_owned())
            .spawn(|| {
                run_when_idle();
                while page_allocator::touch_ahead() {}
            });
        if let Err(error) = started {
            tracing::warn!(target: "corelog::io::page_toucher", %error, "cannot start the thread that pre-faults memory");
        }
    });
}

/// Whether enough spare memory is resident that the next buffers cause no page faults.
pub fn is_ahead() -> bool {
    page_allocator::spare_bytes() >= SPARE_BYTES_MIN
}

fn run_when_idle() {
    // SAFETY: all zeros is priority 0, which this policy requires. If the system refuses, the thread keeps its normal priority.
    unsafe { libc::sched_setscheduler(0, libc::SCHED_IDLE, &std::mem::zeroed()) };
}
