//! Finds the control groups (cgroups(7)) whose limits apply to this process.
//!
//! A group's limit applies to all groups below it, so every directory from the process's own up to the mount point counts. Where a
//! container sees only a part of the hierarchy, the top of that part is the mount point.

use std::fs;
use std::path::{Path, PathBuf};

use procfs::{FromRead, ProcessCGroup, ProcessCGroups};

use super::mounts::{self, MountInfo};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Hierarchy {
    V1,
    V2,
}

/// The process's cgroup in one hierarchy (v1 or v2), and where that hierarchy is mounted.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Group {
    pub(crate) hierarchy: Hierarchy,
    mount_point: PathBuf,
    directory: PathBuf,
}

impl Group {
    /// The cgroups of this process that may have the cgroup controller `controller`, such as `memory`. There is one per mounted hierarchy.
    pub(crate) fn of_this_process(controller: &str) -> Vec<Self> {
        // If these files cannot be read, the process is treated as having no control groups.
        let cgroups = ProcessCGroups::from_file("/proc/self/cgroup").map_or_default(|all| all.0);
        groups_in(controller, &cgroups, &mounts::of_this_process())
    }

    pub(crate) fn new(hierarchy: Hierarchy, mount_point: &Path, below: impl AsRef<Path>) -> Self {
        Self {
            hierarchy,
            mount_point: mount_point.to_owned(),
            directory: mount_point.join(below),
        }
    }

    /// The group's own directory, then those of its ancestors.
    pub(crate) fn directories(&self) -> impl Iterator<Item = &Path> {
        let own = if self.directory.is_dir() {
            &self.directory
        } else {
            &self.mount_point
        };
        own.ancestors()
            .take_while(|directory| directory.starts_with(&self.mount_point))
    }
}

/// Reads the number in a cgroup limit file. Returns `None` if there is no limit: the file is missing, or holds `max` or -1.
pub(crate) fn limit_in(file: &Path) -> Option<u64> {
    fs::read_to_string(file).ok()?.trim().parse().ok()
}

fn groups_in(controller: &str, cgroups: &[ProcessCGroup], mounts: &[MountInfo]) -> Vec<Group> {
    let groups = mounts.iter().filter_map(|mount| {
        let hierarchy = match mount.fs_type.as_str() {
            "cgroup" if mount.super_options.contains_key(controller) => Hierarchy::V1,
            "cgroup2" => Hierarchy::V2,
            _ => return None,
        };
        let cgroup = cgroups.iter().find(|cgroup| match hierarchy {
            Hierarchy::V1 => cgroup.controllers.iter().any(|name| name == controller),
            Hierarchy::V2 => cgroup.controllers.is_empty(),
        })?;
        // If the mounted part of the hierarchy does not contain the group, fall back to the mount point.
        let below = Path::new(&cgroup.pathname).strip_prefix(&mount.root);
        Some(Group::new(
            hierarchy,
            &mount.mount_point,
            below.unwrap_or(Path::new("")),
        ))
    });
    groups.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn groups_of(controller: &str, cgroup: &str, mountinfo: &str) -> Vec<Group> {
        let cgroups = ProcessCGroups::from_read(cgroup.as_bytes()).map_or_default(|all| all.0);
        groups_in(controller, &cgroups, &mounts::parse(mountinfo))
    }

    #[test]
    fn groups_are_found_where_they_are_mounted() {
        let v1 = groups_of(
            "memory",
            "4:memory:/a/b\n1:name=systemd:/x\n0::/\n",
            "35 31 0:32 / /sys/fs/cgroup/memory rw,relatime - cgroup cgroup rw,memory\n\
             36 31 0:33 / /sys/fs/cgroup/cpu rw,relatime shared:9 - cgroup cgroup rw,cpu\n",
        );
        let mount = Path::new("/sys/fs/cgroup/memory");
        assert_eq!(v1, [Group::new(Hierarchy::V1, mount, "a/b")]);
        let v2 = groups_of(
            "memory",
            "0::/user.slice/one\n",
            "30 23 0:26 / /sys/fs/cgroup rw,nosuid shared:4 master:1 - cgroup2 cgroup2 rw,nsdelegate\n",
        );
        let mount = Path::new("/sys/fs/cgroup");
        assert_eq!(v2, [Group::new(Hierarchy::V2, mount, "user.slice/one")]);
    }

    #[test]
    fn in_a_container_the_mount_point_is_the_top() {
        let mounted = "35 31 0:32 /docker/f00 /sys/fs/cgroup/memory ro - cgroup cgroup ro,memory\n";
        let mount = Path::new("/sys/fs/cgroup/memory");
        for (path, below) in [
            ("/docker/f00", ""),
            ("/docker/f00/inner", "inner"),
            ("/elsewhere", ""),
        ] {
            let groups = groups_of("memory", &format!("4:memory:{path}\n"), mounted);
            assert_eq!(groups, [Group::new(Hierarchy::V1, mount, below)], "{path}");
        }
    }

    #[test]
    fn malformed_lines_are_skipped() {
        for (cgroup, mountinfo) in [
            ("", ""),
            ("memory", "35 31"),
            ("4:memory", "35 31 0:32 / /x rw - cgroup"),
            (":::", " - - - "),
        ] {
            assert_eq!(groups_of("memory", cgroup, mountinfo), []);
        }
    }

    #[test]
    fn a_controller_is_found_in_a_shared_hierarchy_and_not_by_a_prefix() {
        let groups = groups_of(
            "cpu",
            "5:cpuset:/other\n3:cpu,cpuacct:/pod\n",
            "35 31 0:32 / /cg/cpuset rw - cgroup cgroup rw,cpuset\n\
             36 31 0:33 / /cg/cpu,cpuacct rw - cgroup cgroup rw,cpu,cpuacct\n",
        );
        let mount = Path::new("/cg/cpu,cpuacct");
        assert_eq!(groups, [Group::new(Hierarchy::V1, mount, "pod")]);
    }
}
