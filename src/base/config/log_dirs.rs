//! The configs that name a broker's log directories and the directory of its metadata log.

use std::path::{Component, Path, PathBuf};

use super::broker::BrokerConfig;
use super::check::{parse_double, parse_list};
use super::error::ConfigError;
use super::healing::CORDONED_LOG_DIRS;
use super::values::Values;

pub(super) const METADATA_LOG_DIR: &str = "metadata.log.dir";

/// The most entries in `log.dirs`. Each log directory costs every shard a log writer and two open files.
pub const LOG_DIRS_MAX: usize = 128;

impl BrokerConfig {
    /// The directories that hold replicas. `log_dir` holds the metadata log, and is one of them unless `metadata.log.dir` is separate.
    pub fn log_dirs(&self) -> Vec<PathBuf> {
        let values = Values::new(self.layers());
        let listed = listed(&values);
        if listed.len() == 1 && configured_home(&values).is_none_or(|home| home == listed[0]) {
            // Use the public field `log_dir` rather than the config text, because Rust code may have assigned that field directly.
            return vec![self.log_dir.clone()];
        }
        listed
    }

    /// `metadata.log.dir`, if it is set. If that path lies inside one of the log directories, returns that log directory instead.
    pub fn metadata_log_dir(&self) -> Option<PathBuf> {
        configured_home(&Values::new(self.layers()))
    }

    /// Whether the node uses more than one directory, counting its log directories and the directory of the metadata log.
    pub fn has_several_directories(&self) -> bool {
        self.log_dirs() != std::slice::from_ref(&self.log_dir)
    }

    /// Whether `cordoned.log.dirs` keeps new replicas out of this log directory.
    pub fn is_log_dir_cordoned(&self, log_dir: &Path) -> bool {
        let cordoned = Values::new(self.layers()).text(CORDONED_LOG_DIRS);
        is_listed(&cordoned.unwrap_or_default(), log_dir)
    }

    /// Like `is_log_dir_cordoned`, but considers only the static value of `cordoned.log.dirs` and ignores a dynamic one.
    pub fn is_log_dir_cordoned_in_file(&self, log_dir: &Path) -> bool {
        let cordoned = self.layers().file.get(CORDONED_LOG_DIRS);
        is_listed(cordoned.unwrap_or_default(), log_dir)
    }

    /// `replica.alter.log.dirs.io.max.bytes.per.second`
    pub fn move_bytes_per_second(&self) -> f64 {
        let name = "replica.alter.log.dirs.io.max.bytes.per.second";
        let rate = Values::new(self.layers()).parsed(name, parse_double);
        rate.unwrap_or(f64::MAX)
    }
}

fn is_listed(cordoned: &str, log_dir: &Path) -> bool {
    parse_list(cordoned)
        .any(|dir| dir == "*" || absolute_path(Path::new(dir)) == absolute_path(log_dir))
}

/// The form in which directories are compared and shown: absolute, without `.`, `..` and a trailing slash. Links are not followed.
pub fn absolute_path(path: &Path) -> PathBuf {
    let absolute = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let mut normal = PathBuf::new();
    for component in absolute.components() {
        if component == Component::ParentDir {
            normal.pop();
        } else {
            normal.push(component);
        }
    }
    normal
}

/// Returns an error message if two of `dirs` are the same directory or one contains the other. `resolve` is applied to each path first.
pub fn find_overlap(dirs: &[PathBuf], resolve: impl Fn(&Path) -> PathBuf) -> Option<String> {
    let resolved: Vec<_> = dirs.iter().map(|dir| resolve(dir)).collect();
    for (inner, inner_path) in resolved.iter().enumerate() {
        for (outer, outer_path) in resolved.iter().enumerate() {
            if inner != outer && inner_path.starts_with(outer_path) {
                let (inner, outer) = (dirs[inner].display(), dirs[outer].display());
                return Some(if inner_path == outer_path {
                    format!("{inner} and {outer} are the same directory")
                } else {
                    format!("{inner} lies inside {outer}")
                });
            }
        }
    }
    None
}

pub(super) fn check_directories(raw: &str) -> Result<(), String> {
    let dirs: Vec<_> = parse_list(raw).map(PathBuf::from).collect();
    match dirs.len() {
        0 => Err("must not be empty".into()),
        count if count > LOG_DIRS_MAX => Err(format!("names more than {LOG_DIRS_MAX} directories")),
        _ => find_overlap(&dirs, absolute_path).map_or(Ok(()), Err),
    }
}

/// Where a new node puts its metadata log.
pub(super) fn default_home(values: &Values<'_>) -> Result<PathBuf, ConfigError> {
    let mut dirs = listed(values);
    let Some(home) = configured_home(values) else {
        return Ok(dirs.swap_remove(0));
    };
    if !dirs.contains(&home) {
        dirs.push(home.clone());
    }
    find_overlap(&dirs, absolute_path).map_or(Ok(home.clone()), |overlap| {
        let value = home.to_string_lossy();
        Err(ConfigError::invalid(METADATA_LOG_DIR, &value, overlap))
    })
}

fn listed(values: &Values<'_>) -> Vec<PathBuf> {
    let dirs = values.text("log.dirs").unwrap_or_default();
    let dirs: Vec<_> = parse_list(&dirs).map(PathBuf::from).collect();
    assert!(!dirs.is_empty(), "log.dirs was checked, and has a default");
    dirs
}

/// `metadata.log.dir`, or the log directory that contains that path. The latter is for compatibility: releases up to 0.2.0 accepted a
/// `metadata.log.dir` inside the log directory, and kept the metadata in the log directory itself.
fn configured_home(values: &Values<'_>) -> Option<PathBuf> {
    let home = values.text(METADATA_LOG_DIR);
    let home = PathBuf::from(home.filter(|home| !home.is_empty())?);
    let contains_home = |dir: &PathBuf| absolute_path(&home).starts_with(absolute_path(dir));
    let containing = listed(values).into_iter().find(contains_home);
    Some(containing.unwrap_or(home))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(dirs: &str, home: &str) -> Result<BrokerConfig, ConfigError> {
        let settings = [("log.dirs", dirs), (METADATA_LOG_DIR, home)];
        BrokerConfig::from_file_settings(settings.into_iter().collect())
    }

    #[test]
    fn the_metadata_log_goes_to_the_first_directory_unless_another_is_named() {
        for (home, expected) in [("", "/a"), ("/b/", "/b"), ("/b/meta", "/b"), ("/c", "/c")] {
            let config = config("/a, /b,", home).unwrap();
            assert_eq!(config.log_dir, Path::new(expected));
            assert_eq!(config.log_dirs(), [Path::new("/a"), Path::new("/b")]);
        }
        assert!(!config("/a", "/a/meta").unwrap().has_several_directories());
        assert!(config("/a", "/b").unwrap().has_several_directories());
    }

    #[test]
    fn duplicate_and_nested_directories_are_refused_by_name() {
        for (dirs, home, words) in [
            ("/a,/b/../a/", "", "/a and /b/../a/ are the same directory"),
            ("/a,/a/b", "", "/a/b lies inside /a"),
            ("/m/a,/b", "/m", "/m/a lies inside /m"),
            (" , ", "", "must not be empty"),
        ] {
            let refused = config(dirs, home).unwrap_err().to_string();
            assert!(refused.contains(words), "{refused}");
        }
        assert!(config("/data1,/data10", "").is_ok());
    }
}
