//! The memory that the brokers on this machine share.

use std::fs;
use std::path::{Path, PathBuf};

use procfs::FromRead;
use procfs::{ProcessCGroup, ProcessCGroups};

use crate::results::provenance::this_machine;

/// The machine's memory or, if that is lower, the lowest memory limit of this process's cgroup and its ancestors.
pub fn limit_bytes() -> u64 {
    let cgroups = ProcessCGroups::from_file("/proc/self/cgroup");
    cgroups
        .into_iter()
        .flatten()
        .flat_map(limit_files)
        .filter_map(|file| fs::read_to_string(file).ok()?.trim().parse().ok())
        .fold(this_machine().memory_bytes, u64::min)
}

/// The files with the memory limits of a cgroup and its ancestors.
fn limit_files(cgroup: ProcessCGroup) -> Vec<PathBuf> {
    let (root, name) = if cgroup.controllers.is_empty() {
        ("/sys/fs/cgroup", "memory.max")
    } else if cgroup.controllers.iter().any(|name| name == "memory") {
        ("/sys/fs/cgroup/memory", "memory.limit_in_bytes")
    } else {
        return Vec::new();
    };
    Path::new(cgroup.pathname.trim_start_matches('/'))
        .ancestors()
        .map(|group| Path::new(root).join(group).join(name))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limits_of_a_cgroup_and_its_ancestors_count_in_both_versions() {
        let limit_files = |line: &str| {
            limit_files(
                ProcessCGroups::from_read(line.as_bytes())
                    .unwrap()
                    .0
                    .remove(0),
            )
        };
        let version_2 = ["/sys/fs/cgroup/a/memory.max", "/sys/fs/cgroup/memory.max"];
        assert_eq!(limit_files("0::/a"), version_2.map(PathBuf::from));
        let version_1 = ["/sys/fs/cgroup/memory/memory.limit_in_bytes"];
        assert_eq!(limit_files("4:memory:/"), version_1.map(PathBuf::from));
        assert!(limit_files("3:cpu,cpuacct:/a").is_empty());
    }
}
