//! Turns the SIGBUS of a mapped file into an error. The kernel sends that signal if it cannot read a page or make it writable, as after
//! an I/O error, on a file system that has become read-only, or beyond the end of a truncated file.

use std::cell::Cell;
use std::ffi::{c_int, c_void};
use std::ops::Range;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering, compiler_fence};
use std::{io, mem, ptr};

#[derive(Clone, Copy)]
struct Access {
    address: usize,
    len_bytes: usize,
    has_failed: *const AtomicBool,
}

thread_local! {
    /// The mapping that this thread is accessing inside `catch`. It has no lazy initialization and no destructor, so the signal handler may read it.
    static ACCESS: Cell<Option<Access>> = const { Cell::new(None) };
}

/// The SIGBUS handler that was installed before ours, or the errno if installing ours failed.
static PREVIOUS: OnceLock<Result<libc::sigaction, i32>> = OnceLock::new();

pub fn install() -> io::Result<()> {
    let previous = PREVIOUS.get_or_init(|| {
        // SAFETY: all zeros are a valid `sigaction`, and the handler makes only calls that are safe in a signal handler.
        unsafe {
            let (mut action, mut previous): (libc::sigaction, _) = (mem::zeroed(), mem::zeroed());
            action.sa_sigaction = on_bus_error as *const () as usize;
            action.sa_flags = libc::SA_SIGINFO | libc::SA_ONSTACK;
            match libc::sigaction(libc::SIGBUS, &raw const action, &raw mut previous) {
                0 => Ok(previous),
                _ => Err(*libc::__errno_location()),
            }
        }
    });
    previous.map(drop).map_err(io::Error::from_raw_os_error)
}

/// Runs `work`. If that causes a SIGBUS in `mapping`, sets `has_failed` and replaces the mapping with anonymous memory, so that `work` can finish.
///
/// # Safety
///
/// The caller must own the whole mapping, and tolerate that its content turns into zeros.
pub unsafe fn catch(mapping: Range<usize>, has_failed: &AtomicBool, work: impl FnOnce()) {
    struct Reset;
    impl Drop for Reset {
        fn drop(&mut self) {
            compiler_fence(Ordering::SeqCst);
            ACCESS.set(None);
        }
    }
    let _reset = Reset;
    ACCESS.set(Some(Access {
        address: mapping.start,
        len_bytes: mapping.len(),
        has_failed,
    }));
    compiler_fence(Ordering::SeqCst);
    work();
}

extern "C" fn on_bus_error(signal: c_int, info: *mut libc::siginfo_t, _context: *mut c_void) {
    // SAFETY: the kernel passes a valid `info`. While `ACCESS` is set, `catch` is running on this thread, so its flag is alive and its
    // mapping may be replaced.
    unsafe {
        let (is_fault, address) = ((*info).si_code > 0, (*info).si_addr().addr());
        if let Some(access) = ACCESS.get()
            && is_fault
            && address.wrapping_sub(access.address) < access.len_bytes
        {
            (*access.has_failed).store(true, Ordering::SeqCst);
            let replaced = libc::mmap(
                ptr::with_exposed_provenance_mut(access.address),
                access.len_bytes,
                libc::PROT_READ | libc::PROT_WRITE,
                libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_FIXED,
                -1,
                0,
            );
            if replaced != libc::MAP_FAILED {
                return;
            }
        }
        // Pass on any other SIGBUS. For a fault, restore the previous handler: the faulting instruction runs again after we return.
        match PREVIOUS.get() {
            Some(Ok(previous)) if is_fault => {
                libc::sigaction(signal, previous, ptr::null_mut());
            }
            _ => {
                libc::signal(signal, libc::SIG_DFL);
                libc::raise(signal);
            }
        }
    }
}
