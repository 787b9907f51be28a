//! What preflight and `corelog log verify` ask about log directories. All calls block, and change nothing.

use std::path::{Path, PathBuf};

use super::error::LogDirsError;
use super::stamp::{self, Stamp};
use super::survey::Survey;
use corelog_base::config::BrokerConfig;
use corelog_io::file_error::FileError;

/// The log directories that a start would leave offline without touching them, each with the reason. `config.log_dir` is the home.
pub fn offline_at_start(config: &BrokerConfig) -> Result<Vec<(PathBuf, String)>, LogDirsError> {
    let survey = Survey::take(config, None)?;
    let all = survey.directories.iter();
    let offline = all.filter_map(|found| Some((found.path.clone(), survey.failure(found)?)));
    Ok(offline.collect())
}

/// The path of the directory's stamp, if that file is damaged.
pub fn damaged_stamp(log_dir: &Path) -> Result<Option<PathBuf>, FileError> {
    let is_damaged = stamp::is_formatted(log_dir)? && Stamp::read(log_dir)?.is_none();
    Ok(is_damaged.then(|| log_dir.join(stamp::FILE_NAME)))
}
