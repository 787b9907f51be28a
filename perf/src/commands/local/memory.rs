//! The memory that the brokers on this machine share.

use std::fs;
use std::path::{Path, PathBuf};

use crate::results::report::provenance::Machine;

/// The machine's memory or, if that is lower, the lowest memory limit of this process's cgroup and its ancestors.
pub fn limit_bytes() -> u64 {
    let cgroups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    cgroups
        .lines()
        .flat_map(limit_files)
        .filter_map(|file| fs::read_to_string(file).ok()?.trim().parse().ok())
        .fold(Machine::this().memory_bytes, u64::min)
}

/// The files with the memory limits for one line of /proc/self/cgroup, which is `ID:CONTROLLERS:PATH`.
fn limit_files(line: &str) -> Vec<PathBuf> {
    let Some((controllers, path)) = line
        .split_once(':')
        .and_then(|(_, rest)| rest.split_once(':'))
    else {
        return Vec::new();
    };
    let (root, name) = if controllers.is_empty() {
        ("/sys/fs/cgroup", "memory.max")
    } else if controllers.split(',').any(|name| name == "memory") {
        ("/sys/fs/cgroup/memory", "memory.limit_in_bytes")
    } else {
        return Vec::new();
    };
    Path::new(path.trim_start_matches('/'))
        .ancestors()
        .map(|group| Path::new(root).join(group).join(name))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limits_of_a_cgroup_and_its_ancestors_count_in_both_versions() {
        let version_2 = ["/sys/fs/cgroup/a/memory.max", "/sys/fs/cgroup/memory.max"];
        assert_eq!(limit_files("0::/a"), version_2.map(PathBuf::from));
        let version_1 = ["/sys/fs/cgroup/memory/memory.limit_in_bytes"];
        assert_eq!(limit_files("4:memory:/"), version_1.map(PathBuf::from));
        assert!(limit_files("3:cpu,cpuacct:/a").is_empty());
    }
}
