//! A thread on each NUMA node that makes memory resident before a shard needs it.
//!
//! The kernel zeroes a huge page on first touch, and that takes several milliseconds if a hypervisor must first provide the memory. This
//! thread pre-faults pages using only idle CPU time. The broker's cache grows only into pre-faulted memory, so filling the cache slows no
//! client. If a shard needs memory for anything else and none is resident, the shard takes the page fault itself.

use std::sync::Once;
use std::thread;

use super::page_allocator;
use crate::executor::available_cores;
use crate::machine::numa;

/// The broker's cache of log data stops growing when less pre-faulted free memory than this is left. The rest is for I/O buffers in flight.
const SPARE_BYTES_MIN: usize = 4 * 1024 * 1024;

static STARTED: Once = Once::new();

/// Starts the threads, once per process. They own nothing that needs a clean stop.
pub fn start() {
    STARTED.call_once(|| {
        let mut cpus_by_node = numa::cpus_by_node(&available_cores());
        if cpus_by_node.len() < 2 {
            return start_for(0, None);
        }
        cpus_by_node.truncate(page_allocator::NODES_MAX);
        page_allocator::separate_nodes(&cpus_by_node);
        for (node, cpus) in cpus_by_node.into_iter().enumerate() {
            start_for(node, Some(cpus));
        }
    });
}

/// How many threads [`start`] starts.
pub fn thread_count() -> usize {
    let node_count = numa::cpus_by_node(&available_cores()).len();
    node_count.clamp(1, page_allocator::NODES_MAX)
}

fn start_for(node: usize, cpus: Option<Vec<usize>>) {
    let touch = move || {
        if let Some(cpus) = cpus {
            numa::run_on(&cpus);
        }
        run_when_idle();
        while page_allocator::touch_ahead(node) {}
    };
    if let Err(error) = thread::Builder::new()
        .name("page-toucher".to_owned())
        .spawn(touch)
    {
        tracing::warn!(target: "corelog::io::page_toucher", %error, "cannot start the thread that pre-faults memory");
    }
}

/// Whether enough spare memory is resident that the next buffers cause no page faults.
pub fn is_ahead() -> bool {
    page_allocator::has_local_share_of(SPARE_BYTES_MIN)
}

fn run_when_idle() {
    // SAFETY: all zeros is priority 0, which this policy requires. If the system refuses, the thread keeps its normal priority.
    unsafe { libc::sched_setscheduler(0, libc::SCHED_IDLE, &std::mem::zeroed()) };
}
