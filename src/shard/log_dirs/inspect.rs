//! Read-only checks of log directories, for the preflight checks and `corelog log verify`. All functions do blocking I/O.

use std::path::{Path, PathBuf};

use super::error::LogDirsError;
use super::stamp::{self, Stamp};
use super::survey::Survey;
use corelog_base::config::BrokerConfig;
use corelog_io::file_error::FileError;

/// The log directories that startup would leave offline and untouched, each with the reason, including those that have replicas and are not in
/// `log.dirs`. `config.log_dir` must hold the metadata log.
pub fn offline_at_start(config: &BrokerConfig) -> Result<Vec<(PathBuf, String)>, LogDirsError> {
    let survey = Survey::take(config, None)?;
    let all = (survey.directories.iter()).filter(|found| !survey.is_shadowed(found));
    let offline = all.filter_map(|found| Some((found.path.clone(), survey.failure(found)?)));
    Ok(offline.collect())
}

/// The path of the log directory's `directory.stamp` file, if that file is damaged.
pub fn damaged_stamp(log_dir: &Path) -> Result<Option<PathBuf>, FileError> {
    let is_damaged = stamp::is_formatted(log_dir)? && Stamp::read(log_dir)?.is_none();
    Ok(is_damaged.then(|| log_dir.join(stamp::FILE_NAME)))
}
