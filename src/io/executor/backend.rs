//! Chooses between io_uring and epoll, for all executors that the process starts from then on.

use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};

use corelog_base::config::IoBackend;
use io_uring::{IoUring, Probe, opcode};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::rings;
use super::uring_error::{RAISE_LOCKED_MEMORY, UringError, fix_for};

/// glommio refuses to start with less.
const LOCKED_MEMORY_BYTES_MIN: u64 = 512 * 1024;

/// The operations that glommio demands. They include the driver's.
const OPERATIONS: [u8; 24] = [
    opcode::Accept::CODE,
    opcode::AsyncCancel::CODE,
    opcode::Close::CODE,
    opcode::Connect::CODE,
    opcode::Fallocate::CODE,
    opcode::Fsync::CODE,
    opcode::LinkTimeout::CODE,
    opcode::Nop::CODE,
    opcode::OpenAt::CODE,
    opcode::PollAdd::CODE,
    opcode::PollRemove::CODE,
    opcode::Read::CODE,
    opcode::ReadFixed::CODE,
    opcode::Readv::CODE,
    opcode::Recv::CODE,
    opcode::RecvMsg::CODE,
    opcode::Send::CODE,
    opcode::SendMsg::CODE,
    opcode::Statx::CODE,
    opcode::Timeout::CODE,
    opcode::TimeoutRemove::CODE,
    opcode::Write::CODE,
    opcode::WriteFixed::CODE,
    opcode::Writev::CODE,
];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Selected {
    Fixed(IoBackend),
    /// io_uring, until an executor gets no rings.
    Preferred,
    FellBackLate,
}

fn selected() -> MutexGuard<'static, Option<Selected>> {
    static SELECTED: Mutex<Option<Selected>> = Mutex::new(None);
    SELECTED.lock().unwrap_or_else(PoisonError::into_inner)
}

#[derive(Debug)]
pub enum Selection {
    /// The configured backend, or io_uring if none is configured.
    Wanted(IoBackend),
    /// epoll, because no backend is configured and io_uring is not available.
    Fallback(UringError),
}

impl Selection {
    pub fn backend(&self) -> IoBackend {
        match self {
            Self::Wanted(backend) => *backend,
            Self::Fallback(_) => IoBackend::Epoll,
        }
    }
}

/// Selects the backend for a process with this many executors. With `IoBackend::Epoll` it makes no call of io_uring, which a seccomp filter
/// may answer by killing the process.
pub fn select(
    configured: Option<IoBackend>,
    executor_count: usize,
) -> Result<Selection, UringError> {
    let trial = || try_io_uring(executor_count).map(|()| Selection::Wanted(IoBackend::IoUring));
    let selection = match configured {
        Some(IoBackend::Epoll) => Selection::Wanted(IoBackend::Epoll),
        Some(IoBackend::IoUring) => trial()?,
        None => trial().unwrap_or_else(Selection::Fallback),
    };
    *selected() = Some(match (configured, selection.backend()) {
        (None, IoBackend::IoUring) => Selected::Preferred,
        (_, backend) => Selected::Fixed(backend),
    });
    Ok(selection)
}

/// The selected backend. Without a call of [`select`], it is io_uring where that is available.
pub fn current() -> IoBackend {
    let on_trial =
        || try_io_uring(1).map_or(Selected::Fixed(IoBackend::Epoll), |()| Selected::Preferred);
    match *selected().get_or_insert_with(on_trial) {
        Selected::Fixed(backend) => backend,
        Selected::Preferred => IoBackend::IoUring,
        Selected::FellBackLate => IoBackend::Epoll,
    }
}

/// Whether an executor uses epoll although [`select`] chose io_uring. The executors that started before it keep their rings.
pub fn has_fallen_back_late() -> bool {
    *selected() == Some(Selected::FellBackLate)
}

/// Changes to epoll after an executor got no rings: the user's other processes may have taken the locked memory since the trial.
/// If io_uring is configured, returns the error with advice instead.
pub(super) fn fall_back(executor: &str, error: &io::Error) -> Result<(), String> {
    // glommio reports a lack of locked memory without an error number.
    let fix = match error.raw_os_error() {
        Some(_) => fix_for(error),
        None => RAISE_LOCKED_MEMORY.to_owned(),
    };
    let mut selected = selected();
    match *selected {
        Some(Selected::Preferred) => {
            *selected = Some(Selected::FellBackLate);
            tracing::warn!(executor, %error, fix = fix.as_str(), "using epoll from this executor on, because it cannot set up io_uring");
            Ok(())
        }
        Some(Selected::FellBackLate) => Ok(()),
        Some(Selected::Fixed(_)) | None => Err(format!("{error}; set io.backend=auto, or {fix}")),
    }
}

/// Raises the soft limit on locked memory to the hard limit, and returns the limit in effect. `None` means unlimited.
pub fn raise_locked_memory_limit() -> Option<u64> {
    let limit = getrlimit(Resource::Memlock);
    let _a_sandbox_may_refuse = setrlimit(
        Resource::Memlock,
        Rlimit {
            current: limit.maximum,
            ..limit
        },
    );
    getrlimit(Resource::Memlock).current
}

fn try_io_uring(executor_count: usize) -> Result<(), UringError> {
    let limit_bytes = raise_locked_memory_limit();
    let too_low = |limit_bytes| UringError::LockedMemory {
        limit_bytes,
        executor_count,
    };
    let failed = |action| {
        move |source: io::Error| match limit_bytes {
            Some(bytes) if source.kind() == io::ErrorKind::OutOfMemory => too_low(bytes),
            Some(_) | None => UringError::Refused { action, source },
        }
    };
    let ring =
        rings::awaiting_locked_memory(|| IoUring::new(1)).map_err(failed("set up a ring"))?;
    // A seccomp filter may allow io_uring_setup and still refuse one of the other two calls.
    let mut probe = Probe::new();
    (ring.submitter().register_probe(&mut probe))
        .map_err(failed("probe the supported operations"))?;
    ring.submit().map_err(failed("submit to a ring"))?;
    if let Some(&opcode) = OPERATIONS.iter().find(|code| !probe.is_supported(**code)) {
        return Err(UringError::Unsupported { opcode });
    }
    let trial_count = match limit_bytes {
        Some(bytes) if bytes < LOCKED_MEMORY_BYTES_MIN => return Err(too_low(bytes)),
        // The kernel does not report how much the user's other processes have locked, so only a trial shows whether all rings fit.
        Some(_) => executor_count,
        None => 1,
    };
    let trials = (0..trial_count).map(|_| rings::on_trial());
    let all_at_once = trials.collect::<io::Result<Vec<_>>>();
    all_at_once.map(drop).map_err(failed("set up a ring"))
}
