//! The file `last-start`, which each start writes into every online directory.
//! Its modification time tells a current `directory.replaced` from one that an earlier start could not see, because a mount was hiding it.
//! All functions do blocking I/O.
//!
//! ```text
//!  0                 2
//! | directory count | path of the home directory ... |      little-endian, in a `ChecksumFrame`
//! ```

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use super::reserve;
use super::stamp::{self, REPLACED_FILE};
use corelog_base::config::log_dirs::absolute_path;
use corelog_base::model::TimestampMs;
use corelog_io::bad_sectors;
use corelog_io::checksum_frame::ChecksumFrame;
use corelog_io::clock::Clock;
use corelog_io::file_error::FileError;
use corelog_io::planted::Planted;
use corelog_io::{atomic_file, fs};

const FILE_NAME: &str = "last-start";

const FRAME: ChecksumFrame = ChecksumFrame {
    magic: *b"CLLS",
    version: 1,
};

/// An upper bound on the file's size: twice Linux's `PATH_MAX`.
const FILE_BYTES_MAX: u64 = 8 << 10;

/// What an operator has said about an empty directory, with `corelog log replace-dir`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Declaration {
    Absent,
    /// The directory replaces a lost disk.
    Current,
    /// The broker has started since, so the declaration says nothing about the disk that is missing now.
    Outdated,
}

/// When the broker last started. `None` if no directory knows.
#[derive(Clone, Copy, Debug)]
pub(super) struct LastStart(Option<TimestampMs>);

impl LastStart {
    /// The latest start that one of the directories has seen. An unreadable directory is left out.
    pub fn among<'a>(directories: impl IntoIterator<Item = &'a PathBuf>) -> Self {
        let directories = Vec::from_iter(directories);
        let latest = |name| {
            let times = directories
                .iter()
                .filter_map(|dir| modified(&dir.join(name)).ok());
            times.max()
        };
        // Release 0.3.0 wrote only the stamps, at each start and each clean stop.
        Self(latest(FILE_NAME).or_else(|| latest(stamp::FILE_NAME)))
    }

    pub fn declaration_in(self, directory: &Path) -> Result<Declaration, FileError> {
        let path = directory.join(REPLACED_FILE);
        match modified(&path) {
            Ok(declared_at) => Ok(self.judge(declared_at, Clock::system().now())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Declaration::Absent),
            Err(error) => Err(FileError::of("look up", &path)(error)),
        }
    }

    fn judge(self, declared_at: TimestampMs, now: TimestampMs) -> Declaration {
        let is_current = match self.0 {
            None => true,
            Some(started_at) if started_at <= now => declared_at >= started_at,
            // The clock was set back after the last start. A declaration from before that is in the future too.
            Some(_) => declared_at <= now,
        };
        if is_current || Planted::OutdatedMarkerTrusted.is_here() {
            Declaration::Current
        } else {
            Declaration::Outdated
        }
    }
}

/// What the last start that used a directory has recorded in it.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Recorded {
    pub home: PathBuf,
    /// The number of log directories, including the unlisted ones.
    pub directory_count: usize,
}

/// Records this start in `directory`. A full disk is no error, because the broker must start on it.
pub(super) fn record(
    directory: &Path,
    home: &Path,
    directory_count: usize,
) -> Result<(), FileError> {
    let (path, home) = (directory.join(FILE_NAME), absolute_path(home));
    let count = u16::try_from(directory_count).expect("log.dirs is bounded");
    let file = FRAME.wrap(&[&count.to_le_bytes(), home.as_os_str().as_bytes()].concat());
    let written = if read(directory)?.is_some_and(|recorded| recorded.home == home) {
        atomic_file::overwrite(&path, &file)
    } else {
        reserve::draw_on(directory, || atomic_file::replace(&path, &file))
    };
    match written {
        Err(error) if error.is_disk_full() => Ok(()),
        written => written,
    }
}

/// `None` if the file is missing or damaged.
pub(super) fn read(directory: &Path) -> Result<Option<Recorded>, FileError> {
    let file = bad_sectors::read(&directory.join(FILE_NAME), FILE_BYTES_MAX)?;
    let body = file.and_then(|file| FRAME.unwrap(&file).ok());
    Ok(body.and_then(|body| {
        let (count, home) = body.split_first_chunk()?;
        Some(Recorded {
            home: OsStr::from_bytes(home).into(),
            directory_count: u16::from_le_bytes(*count).into(),
        })
    }))
}

fn modified(path: &Path) -> io::Result<TimestampMs> {
    fs::metadata(path)?.modified()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_declaration_holds_until_the_next_start_also_if_the_clock_is_set_back() {
        let judge = |started_at: Option<i64>, declared_at, now| {
            LastStart(started_at.map(TimestampMs)).judge(TimestampMs(declared_at), TimestampMs(now))
        };
        assert_eq!(judge(None, 5, 9), Declaration::Current);
        assert_eq!(judge(Some(4), 5, 9), Declaration::Current);
        assert_eq!(judge(Some(6), 5, 9), Declaration::Outdated);
        assert_eq!(judge(Some(6), 1, 2), Declaration::Current);
        assert_eq!(judge(Some(6), 5, 2), Declaration::Outdated);
    }
}
