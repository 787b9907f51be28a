//! Locks a data directory for one process, until none of that process's writes can still reach the disk.
//!
//! A killed process exits and its files close at once, but writes that its io_uring rings had submitted to the device can complete later.
//! The next process must not start recovery before they do. So the lock (flock on an open file) is tied to the rings. Each ring registers
//! the open file, and the kernel releases the file only when the ring's last request has completed.
//!
//! The lock file holds one line: the owner's process id and, because process ids are reused, the start time of that process. On a full
//! disk the file may stay empty. The lock still works then, but the next process cannot tell whether the owner has exited.

use std::fs::{File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process;
use std::str::FromStr;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use procfs::FromRead;
use procfs::process::Stat;
use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;

use crate::os_error::{OsErrorKind, Shortage};

/// How long startup waits for the in-flight writes of a lock owner that has exited. After this time, startup fails.
const DIR_LOCK_WAIT_FOR_DEAD_OWNER_MS: u64 = 30_000;

/// How long startup waits for a lock owner that is still running, because that process may just have been killed.
const DIR_LOCK_WAIT_FOR_LIVING_OWNER_MS: u64 = 1_000;

/// The pause between two attempts to take the lock.
const DIR_LOCK_RETRY_MS: u64 = 10;

/// The name of the lock file. The file remains after the lock is released.
const LOCK_FILE: &str = ".lock";

#[derive(Debug, thiserror::Error)]
pub enum DirLockError {
    #[error("'{}' is in use by {}", directory.display(), describe(*owner_pid))]
    Held {
        directory: PathBuf,
        owner_pid: Option<u32>,
    },
    #[error(
        "'{}' was in use by process {owner_pid}, which has exited, but its writes were still in \
         flight after {waited_ms} ms",
        directory.display()
    )]
    WritesOutstanding {
        directory: PathBuf,
        owner_pid: u32,
        waited_ms: u64,
    },
    #[error("cannot lock '{}': {source}", path.display())]
    Io { path: PathBuf, source: io::Error },
    #[error("cannot tie the lock of the data directory to an io_uring: {0}")]
    Tie(io::Error),
}

fn describe(owner_pid: Option<u32>) -> String {
    match owner_pid {
        Some(pid) => format!("process {pid}"),
        None => "another process".to_owned(),
    }
}

/// Exclusive use of a directory, until this value is dropped or the process exits. After `tie_to_rings`, the lock also lasts until the
/// executors' drivers have closed.
#[derive(Debug)]
pub struct DirLock {
    /// The open lock file, which holds the flock.
    file: Arc<File>,
}

impl DirLock {
    /// Locks the directory. If the previous owner has exited but still has writes in flight, blocks for up to `DIR_LOCK_WAIT_FOR_DEAD_OWNER_MS`.
    /// If the owner is still running, blocks for up to `DIR_LOCK_WAIT_FOR_LIVING_OWNER_MS`, because that process may be about to exit.
    pub fn acquire(directory: &Path) -> Result<Self, DirLockError> {
        let path = directory.join(LOCK_FILE);
        let failed = |source| DirLockError::Io {
            path: path.clone(),
            source,
        };
        let started = Instant::now();
        loop {
            // Do not truncate: until we hold the lock, the file's line identifies the current owner.
            let opened = OpenOptions::new()
                .read(true)
                .write(true)
                .create(true)
                .truncate(false)
                .open(&path);
            let mut file = opened.map_err(failed)?;
            match flock(&file, FlockOperation::NonBlockingLockExclusive) {
                Ok(()) => {
                    Owner::this_process()
                        .map_err(failed)?
                        .write_to(&file)
                        .map_err(failed)?;
                    return Ok(Self {
                        file: Arc::new(file),
                    });
                }
                Err(Errno::WOULDBLOCK) => {}
                Err(error) => return Err(failed(error.into())),
            }
            let owner = Owner::read_from(&mut file);
            let ended_owner = owner.filter(|owner| owner.has_ended());
            let wait_ms = match ended_owner {
                Some(_) => DIR_LOCK_WAIT_FOR_DEAD_OWNER_MS,
                None => DIR_LOCK_WAIT_FOR_LIVING_OWNER_MS,
            };
            if started.elapsed() < Duration::from_millis(wait_ms) {
                thread::sleep(Duration::from_millis(DIR_LOCK_RETRY_MS));
                continue;
            }
            let directory = directory.to_owned();
            return Err(match ended_owner {
                Some(owner) => DirLockError::WritesOutstanding {
                    directory,
                    owner_pid: owner.pid,
                    waited_ms: wait_ms,
                },
                None => DirLockError::Held {
                    directory,
                    owner_pid: owner.map(|owner| owner.pid),
                },
            });
        }
    }

    /// Registers the lock files with the driver of every executor, so that the locks outlast all in-flight writes. Returns the number
    /// of drivers. Call it once, after the executors have started and before the first write.
    pub fn tie_to_rings(locks: &[DirLock]) -> Result<usize, DirLockError> {
        let files: Vec<_> = locks.iter().map(|lock| Arc::clone(&lock.file)).collect();
        crate::driver::tied_files::tie_to_all_drivers(&files).map_err(DirLockError::Tie)
    }
}

/// Identifies a process. The start time distinguishes it from a later process that reuses the process id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Owner {
    pid: u32,
    /// The start time in clock ticks since boot, as the kernel reports it.
    started_at: u64,
}

impl Owner {
    fn this_process() -> io::Result<Self> {
        let pid = process::id();
        let started_at =
            start_of(pid).ok_or_else(|| io::Error::other("/proc does not show this process"))?;
        Ok(Self { pid, started_at })
    }

    fn has_ended(self) -> bool {
        start_of(self.pid) != Some(self.started_at)
    }

    /// Writes this owner into the lock file. It overwrites in place instead of truncating first, because on a full disk the freed block might
    /// not be available again.
    fn write_to(self, file: &File) -> io::Result<()> {
        let line = format!("{} {}\n", self.pid, self.started_at);
        let written = match file.write_all_at(line.as_bytes(), 0) {
            // A write into a block with a bad sector fails, so give that block up.
            Err(error) if OsErrorKind::of(&error) == OsErrorKind::Device => {
                (file.set_len(0)).and_then(|()| file.write_all_at(line.as_bytes(), 0))
            }
            written => written,
        };
        match written.and_then(|()| file.set_len(line.len() as u64)) {
            Err(error) if Shortage::of(&error) == Some(Shortage::Space) => {
                // The disk is full, so just try to clear the file. If that fails too, the file at worst names an earlier owner.
                let _ = file.set_len(0);
                Ok(())
            }
            written => written,
        }
    }

    /// Returns `None` if the owner has not written its line yet.
    fn read_from(file: &mut File) -> Option<Self> {
        let mut line = String::new();
        file.read_to_string(&mut line).ok()?;
        line.parse().ok()
    }
}

impl FromStr for Owner {
    type Err = ();

    fn from_str(line: &str) -> Result<Self, ()> {
        let (pid, started_at) = line.trim_end().split_once(' ').ok_or(())?;
        Ok(Self {
            pid: pid.parse().map_err(drop)?,
            started_at: started_at.parse().map_err(drop)?,
        })
    }
}

/// Returns the start time of a process, or `None` if the process does not exist or is a zombie.
fn start_of(pid: u32) -> Option<u64> {
    let stat = Stat::from_file(format!("/proc/{pid}/stat")).ok()?;
    (!matches!(stat.state, 'Z' | 'X')).then_some(stat.starttime)
}

#[cfg(test)]
mod tests {
    use std::io::BufRead;
    use std::process::{Command, Stdio};

    use super::*;
    use crate::executor::block_on;

    const CHILD: &str = "CORELOG_TEST_LOCK_OWNER";

    #[test]
    fn a_second_lock_is_refused_and_the_error_names_the_owner() {
        let directory = tempfile::tempdir().expect("a directory");
        let lock = DirLock::acquire(directory.path()).expect("the first lock");
        let error = DirLock::acquire(directory.path()).expect_err("the second lock");
        let message = error.to_string();
        assert!(
            message.contains(&format!("process {}", process::id())),
            "{message}"
        );
        assert!(
            message.contains(&directory.path().display().to_string()),
            "{message}"
        );
        drop(lock);
        DirLock::acquire(directory.path()).expect("the lock after its owner");
    }

    #[test]
    fn a_directory_that_is_not_there_is_an_error_with_its_path() {
        let directory = tempfile::tempdir().expect("a directory");
        let error = DirLock::acquire(&directory.path().join("missing")).expect_err("no directory");
        assert!(error.to_string().contains("missing/.lock"), "{error}");
    }

    #[test]
    fn an_owner_is_distinguished_from_a_later_process_with_the_same_pid() {
        let this = Owner::this_process().expect("this process");
        assert!(!this.has_ended());
        assert!(
            Owner {
                started_at: this.started_at + 1,
                ..this
            }
            .has_ended()
        );
        assert_eq!(
            format!("{} {}\n", this.pid, this.started_at).parse(),
            Ok(this)
        );
        assert_eq!("".parse::<Owner>(), Err(()));
    }

    /// The body of the child process that `a_tied_lock_ends_with_the_rings_of_a_killed_owner` starts and kills. A separate process is needed,
    /// because the lock would also be tied to the io_uring instances of other tests in the main test process.
    #[test]
    fn lock_owner() {
        let Some(directory) = std::env::var_os(CHILD) else {
            return;
        };
        let directory = PathBuf::from(directory);
        block_on(async move {
            let lock = DirLock::acquire(&directory).expect("the lock");
            let others = (1..crate::driver::tied_files::TIED_FILES_MAX).map(|number| {
                let other = directory.join(number.to_string());
                std::fs::create_dir(&other).expect("a directory");
                DirLock::acquire(&other).expect("another lock")
            });
            let locks: Vec<_> = others.chain([lock]).collect();
            assert!(DirLock::tie_to_rings(&locks).expect("rings") > 0);
            drop(locks);
            // The `DirLock` has been dropped, so only the drivers hold the lock.
            let error = DirLock::acquire(&directory).expect_err("the rings have not ended");
            assert!(matches!(error, DirLockError::Held { .. }), "{error}");
            println!("\nthe rings hold the directory");
            thread::sleep(Duration::from_secs(60));
        });
    }

    #[test]
    fn a_tied_lock_ends_with_the_rings_of_a_killed_owner() {
        let directory = tempfile::tempdir().expect("a directory");
        let mut owner = Command::new(std::env::current_exe().expect("the path of this test"))
            .args([
                "--exact",
                "files::dir_lock::tests::lock_owner",
                "--nocapture",
            ])
            .env(CHILD, directory.path())
            .stdout(Stdio::piped())
            .spawn()
            .expect("a child process");
        let stdout = io::BufReader::new(owner.stdout.take().expect("its output"));
        let held = stdout
            .lines()
            .map_while(Result::ok)
            .any(|line| line == "the rings hold the directory");
        assert!(held, "the owner failed: {:?}", owner.wait());
        let error = DirLock::acquire(directory.path()).expect_err("it is held");
        assert!(
            error.to_string().contains(&owner.id().to_string()),
            "{error}"
        );
        owner.kill().expect("a kill");
        // The killed owner is still a zombie, which must not hold the lock either.
        DirLock::acquire(directory.path()).expect("the lock of a dead owner");
        owner.wait().expect("its end");
    }
}
