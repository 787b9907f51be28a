//! Preflight checks of a node with several log directories, or a separate `metadata.log.dir`.
//!
//! Of the individual directories, only the home directory (the one with the metadata log) can keep a broker from starting. A directory that may
//! be an unmounted disk is neither created nor written to.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use super::data_directory::{self, nearest_existing};
use super::report::{Finding, Status};
use corelog_base::config::BrokerConfig;
use corelog_base::config::log_dirs::{absolute_path, find_overlap};
use corelog_shard::log_dirs::{Home, LogDirsError, find_home, offline_at_start};

/// The name of the check that looks at all log directories together. A starting broker repeats that check once it has locked the directories.
pub(in crate::cli) const LOG_DIRS: &str = "log directories";

pub(super) const CHECK_MOUNTS: &str = "check log.dirs, metadata.log.dir and the mounts: findmnt";

const OFFLINE: &str = "offline directory";
const SHARED: &str = "shared file system";

pub(super) fn checks(
    config: &BrokerConfig,
    check_log_file: impl Fn(&Path) -> Finding,
) -> Vec<Finding> {
    let mut config = config.clone();
    let (Home { source, .. }, offline) = match survey(&mut config) {
        Ok(surveyed) => surveyed,
        Err(error) => {
            return vec![Finding::fail(LOG_DIRS, error.to_string(), CHECK_MOUNTS)];
        }
    };
    let (log_dirs, home) = (config.log_dirs(), &config.log_dir);
    let place = match source {
        Some(source) => format!("moves from {} to {}", source.display(), home.display()),
        None => format!("is in {}", home.display()),
    };
    let found = format!("{} in log.dirs; the metadata log {place}", log_dirs.len());
    let mut findings = vec![Finding::ok(LOG_DIRS, found)];
    for (path, why) in offline.iter().filter(|(path, _)| !log_dirs.contains(path)) {
        let fix = "add it to log.dirs; without it, only the replicas that another broker has are created again";
        findings.push(Finding::warn(
            OFFLINE,
            format!("{}: {why}", path.display()),
            fix,
        ));
    }
    let separate_home = Some(home).filter(|home| !log_dirs.contains(home));
    for path in separate_home.into_iter().chain(&log_dirs) {
        if let Some(why) = offline.get(path) {
            let fix = "mount or repair its disk; if the disk is lost, run `corelog log replace-dir` on the new one";
            let found = format!("{}: {why}", path.display());
            findings.push(Finding::warn(OFFLINE, found, fix));
            continue;
        }
        for mut finding in data_directory::checks(path, config.disk_high_watermark, &check_log_file)
        {
            let name = path.display().to_string();
            if !finding.found.starts_with(&name) {
                finding.found = format!("{name}: {}", finding.found);
            }
            if finding.status == Status::Fail && path != home {
                finding.status = Status::Warn;
                finding.found += "; the broker starts, but cannot rely on this directory";
            }
            findings.push(finding);
        }
    }
    let online = log_dirs.iter().filter(|path| !offline.contains_key(*path));
    findings.extend(shared_file_systems(online));
    findings
}

/// Sets `config.log_dir` to the directory of the metadata log. Returns the directories that will be offline at startup, each with the reason.
/// They are not known while the metadata log has yet to move.
fn survey(config: &mut BrokerConfig) -> Result<(Home, BTreeMap<PathBuf, String>), LogDirsError> {
    let mut all = config.log_dirs();
    all.extend(config.metadata_log_dir().filter(|home| !all.contains(home)));
    let resolve = |path: &Path| path.canonicalize().unwrap_or_else(|_| absolute_path(path));
    if let Some(overlap) = find_overlap(&all, resolve) {
        return Err(LogDirsError::Overlap(overlap));
    }
    let home = find_home(config)?;
    config.log_dir.clone_from(&home.path);
    if home.source.is_some() {
        return Ok((home, BTreeMap::new()));
    }
    let offline = BTreeMap::from_iter(offline_at_start(config)?);
    if (config.log_dirs().iter()).all(|path| offline.contains_key(path)) {
        return Err(LogDirsError::AllOffline(offline.into_iter().collect()));
    }
    Ok((home, offline))
}

fn shared_file_systems<'a>(paths: impl Iterator<Item = &'a PathBuf>) -> Vec<Finding> {
    let mut by_device: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for path in paths {
        if let Ok(found) = fs::metadata(nearest_existing(path)) {
            let sharers = by_device.entry(found.dev()).or_default();
            sharers.push(path.display().to_string());
        }
    }
    let finding = |sharers: Vec<String>| {
        let sharers = sharers.join(", ");
        Finding::warn(
            SHARED,
            format!(
                "{sharers} are on one file system: they share its space and speed, and fail together"
            ),
            "give each log directory a disk of its own, and check that all disks are mounted: findmnt",
        )
    };
    let shared = by_device.into_values().filter(|sharers| sharers.len() > 1);
    shared.map(finding).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn findings(parent: &Path, names: [&str; 2]) -> Vec<Finding> {
        let dirs = names
            .map(|name| parent.join(name).display().to_string())
            .join(",");
        let settings = [("log.dirs", dirs.as_str())].into_iter().collect();
        let config = BrokerConfig::from_file_settings(settings).unwrap();
        checks(&config, |_| Finding::ok("O_DIRECT", "on"))
    }

    fn worst(findings: &[Finding]) -> &Finding {
        findings.iter().max_by_key(|it| it.status).unwrap()
    }

    #[test]
    fn each_new_directory_is_checked_by_name_and_none_is_created() {
        let parent = tempfile::tempdir().unwrap();
        let all = findings(parent.path(), ["a", "b"]);
        for name in ["a", "b"] {
            let found = format!("{}: on", parent.path().join(name).display());
            assert!(all.iter().any(|it| it.found == found), "{all:?}");
        }
        assert_eq!(worst(&all).check, SHARED);
        assert_eq!(fs::read_dir(parent.path()).unwrap().count(), 0);
    }

    #[test]
    fn a_broken_directory_does_not_keep_a_used_node_from_starting() {
        let parent = tempfile::tempdir().unwrap();
        fs::create_dir_all(parent.path().join("a/__metadata")).unwrap();
        fs::write(parent.path().join("b"), "").unwrap();
        let all = findings(parent.path(), ["b", "a"]);
        assert_eq!(worst(&all).status, Status::Warn, "{all:?}");
        assert!(all.iter().any(|it| it.check == OFFLINE), "{all:?}");
    }

    #[test]
    fn directories_that_a_start_refuses_are_a_failure() {
        let parent = tempfile::tempdir().unwrap();
        fs::create_dir_all(parent.path().join("a/t-0")).unwrap();
        std::os::unix::fs::symlink(parent.path().join("a"), parent.path().join("link")).unwrap();
        for (other, words) in [
            ("b", "no directory holds the metadata"),
            ("link", "the same"),
        ] {
            let all = findings(parent.path(), ["a", other]);
            assert_eq!(worst(&all).status, Status::Fail);
            assert!(worst(&all).found.contains(words), "{all:?}");
        }
    }
}
