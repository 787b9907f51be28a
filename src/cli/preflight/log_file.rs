//! Preflight check that writes and reads a test file in the data directory as a shard would a segment: on an executor, through `LogFile`.

use std::fs;
use std::path::{Path, PathBuf};

use super::report::Finding;
use corelog_base::model::FilePosition;
use corelog_base::model::limits::PAGE_BYTES;
use corelog_io::chunk::ChunkPool;
use corelog_io::disk::{DiskError, LogFile, OpenMode};
use corelog_io::executor::{self, Core};
use corelog_io::os_error::{OsErrorKind, Shortage};

const DIRECT: &str = "O_DIRECT";
const LOG_FILE: &str = "log file";
const ELSEWHERE: &str = "put the data on a local ext4 or XFS file system: --data DIR";

/// The result of a successful trial write and read.
struct Trial {
    is_direct: bool,
    is_read_back: bool,
}

/// Writes and reads back a test file in `directory`. Call this only after a backend has been selected.
pub(super) fn check(directory: &Path) -> Finding {
    let path = directory.join(format!(".corelog-preflight-{}", uuid::Uuid::new_v4()));
    let trial = match executor::spawn("preflight", Core::Unpinned, move || try_file(path)) {
        Ok(executor) => executor.join(),
        Err(error) => {
            let fix = "raise the limits on locked memory (ulimit -l), open files (ulimit -n) and threads (ulimit -u)";
            return Finding::fail(LOG_FILE, error.to_string(), fix);
        }
    };
    match trial {
        Ok(trial) if !trial.is_read_back => Finding::fail(
            LOG_FILE,
            "a read returned different bytes than were written",
            ELSEWHERE,
        ),
        Ok(trial) if trial.is_direct => Finding::ok(
            DIRECT,
            "on; a test file was opened, preallocated, written and read",
        ),
        Ok(_) => Finding::warn(
            DIRECT,
            "not supported by the file system: writes go through the page cache, which costs memory and speed",
            ELSEWHERE,
        ),
        // A full disk must not stop a broker from starting, because the broker can still serve fetches.
        Err(error) if error.kind() == OsErrorKind::Shortage(Shortage::Space) => Finding::warn(
            DIRECT,
            "cannot be checked on a full disk",
            super::data_directory::room(directory),
        ),
        Err(DiskError::File { source, .. } | DiskError::Range { source, .. })
            if source.raw_os_error() == Some(libc::ECANCELED) =>
        {
            let found = format!("io_uring cannot start a worker thread: {source}");
            Finding::fail(LOG_FILE, found, "raise the limit on threads (ulimit -u)")
        }
        Err(error) => Finding::fail(
            LOG_FILE,
            error.to_string(),
            format!("if the file system is the cause, {ELSEWHERE}"),
        ),
    }
}

/// The finding that replaces `check` if no executor can run.
pub(super) fn not_checked() -> Finding {
    Finding::warn(
        DIRECT,
        "not checked, because a shard cannot start",
        "fix the failed checks first",
    )
}

async fn try_file(path: PathBuf) -> Result<Trial, DiskError> {
    let opened = LogFile::open(&path, OpenMode::Create).await;
    // Unlink at once, so that nothing is left however the process exits. The file may not exist if the open failed.
    let _ = fs::remove_file(&path);
    let file = opened?;
    let page = [0xC5; PAGE_BYTES];
    let mut chunk = ChunkPool::new(0).take(PAGE_BYTES);
    chunk.append(&page);
    file.allocate(0..PAGE_BYTES as u64).await?;
    file.write(&chunk.freeze(), FilePosition::ZERO).await?;
    let trial = Trial {
        is_direct: file.is_direct(),
        is_read_back: *file.read(FilePosition::ZERO, PAGE_BYTES).await? == page,
    };
    file.close().await?;
    Ok(trial)
}
