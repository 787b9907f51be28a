//! Finds how many threads this process may have, and holds each executor's share of them for disk
//! I/O.

use std::path::Path;
use std::sync::{Mutex, PoisonError, RwLock};
use std::thread;
use std::time::{Duration, Instant};

use crate::driver;
use corelog_base::config::IoBackend;

const PROBE_STACK_BYTES: usize = 64 * 1024;

/// A refused thread is tried once more after this pause, because a thread that has just exited
/// counts against the limits until the kernel has removed it.
const RETRY_PAUSE: Duration = Duration::from_millis(10);

/// How long a probe waits for the kernel to remove its threads.
const REMOVAL_WAIT_MAX: Duration = Duration::from_secs(1);
const REMOVAL_PAUSE: Duration = Duration::from_micros(100);

/// The most threads that one executor uses for disk I/O: file threads with epoll, and the kernel's
/// workers with io_uring.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskThreads {
    pub thread_count: usize,
    pub disk_count: usize,
}

static DISK_THREADS: Mutex<Option<DiskThreads>> = Mutex::new(None);

impl DiskThreads {
    /// What an executor can use if nothing limits the threads.
    pub fn unlimited(backend: IoBackend, disk_count: usize) -> Self {
        Self {
            thread_count: driver::disk_threads_max(backend, disk_count),
            disk_count,
        }
    }

    /// Limits the executors that start from now on.
    pub fn apply(limit: Option<Self>) {
        assert!(limit.is_none_or(|limit| limit.thread_count > 0 && limit.disk_count > 0));
        *DISK_THREADS.lock().unwrap_or_else(PoisonError::into_inner) = limit;
    }

    pub(crate) fn in_force() -> Option<Self> {
        *DISK_THREADS.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// What a [`probe`] has found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Probed {
    AllStarted,
    /// The system refused a thread when the process had this many, including its earlier ones.
    RefusedAt(usize),
}

/// Starts `count` more threads, and ends them. Trying covers every kind of limit, also that of a
/// cgroup which a container cannot see. Afterwards the threads no longer count against the limit.
pub fn probe(count: usize) -> Probed {
    let gate = RwLock::new(());
    let (probed, ids) = thread::scope(|scope| {
        let closed = gate.write();
        let wait = || {
            drop(gate.read());
            // SAFETY: the call has no arguments and cannot fail.
            unsafe { libc::syscall(libc::SYS_gettid) }
        };
        let start = || {
            let builder = thread::Builder::new().stack_size(PROBE_STACK_BYTES);
            builder.spawn_scoped(scope, wait).ok()
        };
        let start_again = || {
            thread::sleep(RETRY_PAUSE);
            start()
        };
        let threads: Vec<_> = (0..count)
            .map_while(|_| start().or_else(start_again))
            .collect();
        let probed = if threads.len() == count {
            Probed::AllStarted
        } else {
            Probed::RefusedAt(own_thread_count().unwrap_or(1 + threads.len()))
        };
        drop(closed);
        let ids = threads.into_iter().flat_map(|thread| thread.join());
        (probed, ids.collect::<Vec<_>>())
    });
    let joined_at = Instant::now();
    for id in ids {
        let entry = Path::new("/proc/self/task").join(id.to_string());
        while entry.exists() && joined_at.elapsed() < REMOVAL_WAIT_MAX {
            thread::sleep(REMOVAL_PAUSE);
        }
    }
    probed
}

fn own_thread_count() -> Option<usize> {
    let stat = procfs::process::Process::myself().ok()?.stat().ok()?;
    stat.num_threads.try_into().ok()
}
