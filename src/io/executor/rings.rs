//! Sets up the four io_uring instances of an executor: the driver's, and three that glommio insists on and Corelog does not use.
//!
//! Before Linux 5.12 and since 6.14, rings count as locked memory, and all processes of a user share that limit.

use std::any::Any;
use std::collections::BTreeSet;
use std::os::fd::RawFd;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};
use std::{fs, io, ptr, thread};

use glommio::{LocalExecutor, LocalExecutorBuilder, Placement};
use io_uring::IoUring;
use rustix::process::{Resource, getrlimit};

use super::thread_limit::{self, Probed};
use crate::driver::{Driver, Features};

/// A preemption interval so long that glommio's own I/O reactor never runs. glommio runs it only when it preempts its task queue, or when that
/// queue is empty, and our event loop task is always in the queue.
const NEVER_PREEMPT: Duration = Duration::from_secs(50 * 365 * 24 * 3600);

const UNUSED_RING_DEPTH: usize = 16;

/// The kernel frees closed rings in the background, such as those of preflight or of a killed broker. Setup waits this long for their locked
/// memory, and then fails.
const LOCKED_MEMORY_WAIT_MAX: Duration = Duration::from_secs(2);
const LOCKED_MEMORY_PAUSE: Duration = Duration::from_millis(20);

/// `IORING_UNREGISTER_BUFFERS` of io_uring_register(2).
const UNREGISTER_BUFFERS: libc::c_uint = 1;

pub(super) fn set_up(name: &str, allowed: Features) -> io::Result<(Driver, LocalExecutor)> {
    static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());
    let _guard = ONE_AT_A_TIME.lock().unwrap_or_else(PoisonError::into_inner);
    let driver = awaiting_locked_memory(|| Driver::with_io_uring(allowed))?;
    driver.start_first_worker()?;
    let is_limited = getrlimit(Resource::Memlock).current.is_some();
    let rings_before = (is_limited && driver.can_unregister_while_busy()).then(open_rings);
    let executor = awaiting_locked_memory(|| {
        let builder = LocalExecutorBuilder::new(Placement::Unbound)
            .name(name)
            .io_memory(0)
            .ring_depth(UNUSED_RING_DEPTH)
            .preempt_timer(NEVER_PREEMPT);
        try_thread()?;
        Ok(builder.make()?)
    })?;
    if let Some(Ok(before)) = rings_before {
        open_rings()?
            .difference(&before)
            .copied()
            .for_each(unregister_buffers);
    }
    Ok((driver, executor))
}

/// Fails if the system refuses one more thread, where glommio would panic.
fn try_thread() -> io::Result<()> {
    match thread_limit::probe(1) {
        Probed::AllStarted => Ok(()),
        Probed::RefusedAt(_) => Err(io::Error::from_raw_os_error(libc::EAGAIN)),
    }
}

/// Holds as much locked memory as the rings of one executor. Where it can, it avoids glommio, which panics if it cannot start its thread.
pub(super) fn on_trial() -> io::Result<Box<dyn Any>> {
    let driver = awaiting_locked_memory(|| Driver::with_io_uring(Features::ALL))?;
    if !driver.can_unregister_while_busy() {
        drop(driver);
        return Ok(Box::new(set_up("trial", Features::ALL)?));
    }
    let unused = || awaiting_locked_memory(|| IoUring::new(UNUSED_RING_DEPTH as u32));
    Ok(Box::new((driver, [unused()?, unused()?, unused()?])))
}

pub(super) fn awaiting_locked_memory<T>(attempt: impl Fn() -> io::Result<T>) -> io::Result<T> {
    let started = Instant::now();
    loop {
        match attempt() {
            Err(error)
                if error.kind() == io::ErrorKind::OutOfMemory
                    && started.elapsed() < LOCKED_MEMORY_WAIT_MAX =>
            {
                thread::sleep(LOCKED_MEMORY_PAUSE);
            }
            result => return result,
        }
    }
}

/// glommio does not expose the descriptors of its rings.
fn open_rings() -> io::Result<BTreeSet<RawFd>> {
    let ring_of = |entry: fs::DirEntry| {
        let is_ring = fs::read_link(entry.path()).ok()?.as_os_str() == "anon_inode:[io_uring]";
        entry.file_name().to_str().filter(|_| is_ring)?.parse().ok()
    };
    Ok(fs::read_dir("/proc/self/fd")?
        .flatten()
        .filter_map(ring_of)
        .collect())
}

/// glommio registers a buffer with each ring, for file I/O that Corelog does not use. The buffer lies on a huge page, so it would count as
/// 6 MiB of locked memory, of the usual 8 MiB.
fn unregister_buffers(ring: RawFd) {
    let call = libc::SYS_io_uring_register;
    // SAFETY: the call passes no memory. It fails harmlessly if the ring has no buffer.
    unsafe { libc::syscall(call, ring, UNREGISTER_BUFFERS, ptr::null::<u8>(), 0) };
}
