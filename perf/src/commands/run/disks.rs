//! Chooses the disks that a run measures: every disk on which a local broker has a log directory.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use corelog_report::model::run::Broker;

use crate::probe::cpu::device_name;
use crate::results::provenance::storage_of;
use crate::setup::run_flags::RunArgs;

pub struct Disks {
    /// The directories in which to benchmark the disks without a broker, one on each device. Empty for a remote broker without `--baseline-dir`.
    pub baseline_directories: Vec<PathBuf>,
    /// The directories whose device writes are counted, one on each file system. Empty without `--write-factor-dir`.
    pub write_factor_directories: Vec<PathBuf>,
}

impl Disks {
    pub fn find(arguments: &RunArgs, broker: &Broker) -> Self {
        let logs = broker.log_directories().into_iter();
        let logs: Vec<PathBuf> = logs
            .filter_map(|directory| directory.canonicalize().ok())
            .collect();
        let baseline_directories = match &arguments.baseline_dir {
            Some(directory) => vec![directory.clone()],
            None => one_of_each(&logs, device_name)
                .iter()
                .map(|logs| beside(logs))
                .collect(),
        };
        let asked = arguments.write_factor_dir.as_deref();
        let file_system = |directory: &Path| Some(directory.metadata().ok()?.dev());
        Self {
            baseline_directories,
            write_factor_directories: asked
                .map_or_else(Vec::new, |asked| with_siblings(asked, &logs, file_system)),
        }
    }
}

/// The first of the `directories` on each disk.
fn one_of_each<D: Ord>(
    directories: &[PathBuf],
    disk_of: impl Fn(&Path) -> Option<D>,
) -> Vec<PathBuf> {
    let mut seen = BTreeSet::new();
    let is_new = |directory: &&PathBuf| disk_of(directory).is_some_and(|disk| seen.insert(disk));
    directories.iter().filter(is_new).cloned().collect()
}

/// Returns `asked`, plus one directory on each of the broker's other disks if `asked` is on a disk with a log directory (`logs`). One disk
/// alone would show only part of the broker's writes.
fn with_siblings<D: Ord>(
    asked: &Path,
    logs: &[PathBuf],
    disk_of: impl Fn(&Path) -> Option<D>,
) -> Vec<PathBuf> {
    let disk = disk_of(asked);
    if disk.is_some() && logs.iter().any(|directory| disk_of(directory) == disk) {
        return one_of_each(&[&[asked.to_owned()], logs].concat(), disk_of);
    }
    vec![asked.to_owned()]
}

/// Where to put the disk benchmark's files for the log directory `logs`: in its parent, so that the broker never finds a foreign file among its
/// own. If the parent is on another file system, it returns `logs` itself.
fn beside(logs: &Path) -> PathBuf {
    let mount_point = |directory: &Path| storage_of(directory).map(|storage| storage.mount_point);
    let parent = logs
        .parent()
        .filter(|parent| mount_point(parent) == mount_point(logs));
    parent.unwrap_or(logs).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// In these tests, the first letter of a path names its disk.
    fn disk_of(path: &Path) -> Option<char> {
        path.to_str()?.chars().next()
    }

    fn paths(names: &str) -> Vec<PathBuf> {
        names.split(' ').map(PathBuf::from).collect()
    }

    #[test]
    fn directories_on_one_disk_share_a_baseline() {
        assert_eq!(
            one_of_each(&paths("a1 b1 a2 c1"), disk_of),
            paths("a1 b1 c1")
        );
    }

    #[test]
    fn the_write_factor_of_one_of_a_brokers_disks_counts_all_of_them_once() {
        let counted = |asked: &str| with_siblings(Path::new(asked), &paths("a1 b1 a2"), disk_of);
        assert_eq!(counted("b0"), paths("b0 a1"));
        assert_eq!(counted("z0"), paths("z0"));
    }
}
