//! Preflight checks of the I/O backend, and of the locked memory that io_uring needs.

use super::report::Finding;
use corelog_base::config::{BrokerConfig, IoBackend};
use corelog_broker::{io_backend, shard_count};
use corelog_io::executor::UringError;
use corelog_io::executor::backend::{self, Selection};

pub(in crate::cli) const IO_URING: &str = "io_uring";
const LOCKED_MEMORY: &str = "locked memory";

/// Selects the backend as a broker would, so the later checks use it too. Returns the findings for io_uring and for locked memory.
pub(super) fn checks(config: &BrokerConfig, is_running: impl FnOnce() -> bool) -> [Finding; 2] {
    let selection = io_backend::select(config, shard_count(config));
    let limit = backend::raise_locked_memory_limit();
    let limit = limit.map_or("unlimited".to_owned(), |bytes| {
        format!("{} KiB", bytes / 1024)
    });
    if let Err(error) | Ok(Selection::Fallback(error)) = &selection
        && matches!(error, UringError::LockedMemory { .. })
        && is_running()
    {
        let found = format!("{limit}; too little for more rings beside the running broker");
        let fix = format!(
            "run preflight after that broker has stopped, or {}",
            error.fix()
        );
        return [
            Finding::warn(IO_URING, "not checked, for lack of locked memory", &fix),
            Finding::warn(LOCKED_MEMORY, found, fix),
        ];
    }
    let locked_memory = match &selection {
        Err(error @ UringError::LockedMemory { .. }) => {
            Finding::fail(LOCKED_MEMORY, limit, error.fix())
        }
        Ok(selection) if selection.backend() == IoBackend::Epoll => {
            Finding::ok(LOCKED_MEMORY, format!("{limit}; epoll needs none"))
        }
        Ok(_) | Err(_) => Finding::ok(LOCKED_MEMORY, limit),
    };
    let io_uring = match selection {
        Ok(Selection::Wanted(IoBackend::IoUring)) => {
            Finding::ok(IO_URING, "available; the I/O backend is io_uring")
        }
        Ok(Selection::Wanted(IoBackend::Epoll)) => Finding::ok(
            IO_URING,
            "not used; the I/O backend is epoll, as io.backend says",
        ),
        Ok(Selection::Fallback(error)) => Finding::warn(
            IO_URING,
            format!("{error}; the I/O backend is epoll"),
            error.fix(),
        ),
        Err(error) => Finding::fail(
            IO_URING,
            format!("{error}; io.backend=auto would use epoll"),
            error.fix(),
        ),
    };
    [io_uring, locked_memory]
}
