//! Why a broker refuses to start with its log directories.

use std::error::Error;
use std::path::PathBuf;
use std::{io, iter};

use corelog_base::model::counted;
use corelog_controller::DataDirectoryError;
use corelog_io::file_error::FileError;
use corelog_io::os_error::Shortage;
use corelog_writer::log_dir::LogDir;

#[derive(Debug, thiserror::Error)]
pub enum LogDirsError {
    #[error("log.dirs: {0}")]
    Overlap(String),
    #[error("{} and {} both hold a metadata log, so one of them is a copy or belongs to another node", first.display(), second.display())]
    TwoHomes { first: PathBuf, second: PathBuf },
    #[error(
        "cannot move the metadata log from {} to {}, which {reason}: check metadata.log.dir and the mounts",
        found.display(), target.display()
    )]
    UnfitHome {
        found: PathBuf,
        target: PathBuf,
        reason: &'static str,
    },
    #[error(
        "{0} holds the metadata log and {1}, but is not in log.dirs: add it again. To remove it, first run `corelog cluster drain ID \
         --log-dir {0}`",
        home.display(), counted(*replica_count, "replica")
    )]
    HomeNotDrained { home: PathBuf, replica_count: usize },
    #[error(
        "no directory holds the metadata log, but {} has been in use: mount the disk that has __metadata, even if it is \
         drained, and check log.dirs and metadata.log.dir. If that disk is lost, run `corelog log replace-dir` on the empty directory that replaces it",
        used.display()
    )]
    HomeMissing { used: PathBuf },
    #[error("{} and {} have the same directory id: one is a copy of the other, or both are the same directory", first.display(), second.display())]
    Duplicate { first: PathBuf, second: PathBuf },
    #[error("{} has no meta.properties, but holds {}: it is not a log directory of this broker", path.display(), evidence.display())]
    Foreign { path: PathBuf, evidence: PathBuf },
    #[error(
        "{0} is empty, and the list of this broker's log directories is lost, so it may be an unmounted disk: mount it, or run \
         `corelog log replace-dir {0}`",
        path.display()
    )]
    Undeclared { path: PathBuf },
    #[error(
        "{} cannot be used ({reason}), and the list of this broker's replicas in it is lost: repair its disk, or give up those \
         replicas by removing it from log.dirs",
        path.display()
    )]
    Unlisted { path: PathBuf, reason: String },
    #[error(
        "this single node has lost its metadata log, and with it the topics whose logs are in {0}: mount the disk that has \
         __metadata. To start without topics, empty each log directory and run `corelog log replace-dir` on it",
        used.display()
    )]
    TopicsLost { used: PathBuf },
    #[error(
        "log.dirs has the new directory {0}, and no longer has {1}, which holds {2}: correct log.dirs and check the mounts, or give \
         up the replicas in {1} with `corelog log replace-dir {0}`",
        added.display(), removed.display(), counted(*replica_count, "replica")
    )]
    Mistyped {
        added: PathBuf,
        removed: PathBuf,
        replica_count: usize,
    },
    #[error(
        "{partition} was moved from {0} to {1} after an unclean stop, but the journal of {0} has its newest records: move it back, start \
         the broker, and then use `corelog partition move`",
        former.display(), found.display()
    )]
    MovedWithoutJournal {
        partition: String,
        former: PathBuf,
        found: PathBuf,
    },
    #[error("{} has format version {version}, which needs a newer release", path.display())]
    Version { path: PathBuf, version: u32 },
    /// Holds each log directory, with the reason why it is offline.
    #[error("all log directories are offline: {}", list_failures(.0))]
    AllOffline(Vec<(PathBuf, String)>),
    #[error(transparent)]
    Identity(#[from] DataDirectoryError),
    #[error(transparent)]
    Journal(#[from] corelog_storage::journal::stored::JournalError),
    #[error(transparent)]
    File(#[from] FileError),
}

impl LogDirsError {
    pub fn all_offline(directories: &[LogDir]) -> Self {
        let failure = |dir: &LogDir| Some((dir.path().to_owned(), dir.failure()?.to_string()));
        Self::AllOffline(directories.iter().filter_map(failure).collect())
    }
}

/// Whether the process has run out of a resource, such as file descriptors. That says nothing about a disk, so it aborts startup instead of
/// taking a directory offline. A lack of disk space does not count, because it concerns one disk.
pub fn is_process_shortage(error: &(dyn Error + 'static)) -> bool {
    let causes = iter::successors(Some(error), |error| (*error).source());
    let mut shortages = causes.filter_map(|cause| Shortage::of(cause.downcast_ref::<io::Error>()?));
    shortages.any(|shortage| shortage != Shortage::Space)
}

fn list_failures(failures: &[(PathBuf, String)]) -> String {
    let describe = |(path, reason): &(PathBuf, String)| format!("{} ({reason})", path.display());
    failures.iter().map(describe).collect::<Vec<_>>().join(", ")
}
