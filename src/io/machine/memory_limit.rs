//! Finds how much memory this process may use: the machine's memory, or a lower cgroup limit (cgroups(7)), as in a container.
//! Also finds how much of it is still available.

use std::fs;
use std::path::{Path, PathBuf};

use super::control_groups::{Group, Hierarchy, limit_in};

/// The lowest memory limit that applies to the process, and its source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemoryLimit {
    pub bytes: u64,
    /// The cgroup file that sets the limit. `None` if the limit is the machine's memory.
    pub source: Option<PathBuf>,
}

impl MemoryLimit {
    /// The limit of this process now.
    pub fn in_force() -> Self {
        let info = rustix::system::sysinfo();
        let machine = Self {
            bytes: (info.totalram as u64).saturating_mul(u64::from(info.mem_unit.max(1))),
            source: None,
        };
        machine.narrowed_by(&Group::of_this_process("memory"))
    }

    fn narrowed_by(self, groups: &[Group]) -> Self {
        let limits = groups.iter().flat_map(limits_of);
        limits.fold(self, |least, limit| match limit.bytes < least.bytes {
            true => limit,
            false => least,
        })
    }
}

/// Reads how much more memory this process could take before the kernel has to swap or kill.
pub struct AvailableMemory {
    meminfo: PathBuf,
    groups: Vec<Group>,
}

impl AvailableMemory {
    pub fn of_this_process() -> Self {
        Self {
            meminfo: "/proc/meminfo".into(),
            groups: Group::of_this_process("memory"),
        }
    }

    /// The available memory: the minimum over the machine and all cgroups of this process. The page cache counts as available. Returns `None` if
    /// the kernel's files cannot be read.
    pub fn bytes(&self) -> Option<u64> {
        let meminfo = fs::read_to_string(&self.meminfo).ok()?;
        let machine_bytes = field(&meminfo, "MemTotal:")? * 1024;
        let in_groups = self.groups.iter().flat_map(|group| {
            let limits = limits_of(group).filter(|limit| limit.bytes < machine_bytes);
            limits.filter_map(|limit| {
                let used_bytes = unreclaimable_bytes(group.hierarchy, limit.source?.parent()?)?;
                Some(limit.bytes.saturating_sub(used_bytes))
            })
        });
        Some(in_groups.fold(field(&meminfo, "MemAvailable:")? * 1024, u64::min))
    }
}

fn unreclaimable_bytes(hierarchy: Hierarchy, directory: &Path) -> Option<u64> {
    let (usage, caches): (_, &[&str]) = match hierarchy {
        Hierarchy::V1 => (
            "memory.usage_in_bytes",
            &["total_active_file", "total_inactive_file"],
        ),
        Hierarchy::V2 => (
            "memory.current",
            &["active_file", "inactive_file", "slab_reclaimable"],
        ),
    };
    let stat = fs::read_to_string(directory.join("memory.stat")).ok()?;
    let reclaimable_bytes = caches.iter().filter_map(|name| field(&stat, name)).sum();
    Some(limit_in(&directory.join(usage))?.saturating_sub(reclaimable_bytes))
}

/// The number that follows `name` at the start of a line.
pub(super) fn field(text: &str, name: &str) -> Option<u64> {
    let mut lines = text.lines().map(str::split_whitespace);
    lines.find_map(|mut words| (words.next()? == name).then(|| words.next()?.parse().ok())?)
}

fn limits_of(group: &Group) -> impl Iterator<Item = MemoryLimit> {
    // The kernel throttles a group above `memory.high`, so that value counts as a limit too.
    let names: &[&str] = match group.hierarchy {
        Hierarchy::V1 => &["memory.limit_in_bytes"],
        Hierarchy::V2 => &["memory.max", "memory.high"],
    };
    let files = group
        .directories()
        .flat_map(move |directory| names.iter().map(move |name| directory.join(name)));
    let visible = files.filter_map(|file| {
        let bytes = limit_in(&file)?;
        let source = Some(file);
        Some(MemoryLimit { bytes, source })
    });
    visible.chain(inherited_limit(group))
}

/// The lowest memory limit of the parent cgroups, whose directories a container cannot see. cgroup v1 reports it in `memory.stat`; v2 does not.
fn inherited_limit(group: &Group) -> Option<MemoryLimit> {
    if group.hierarchy != Hierarchy::V1 {
        return None;
    }
    let file = group.directories().next()?.join("memory.stat");
    let bytes = field(
        &fs::read_to_string(&file).ok()?,
        "hierarchical_memory_limit",
    )?;
    let source = Some(file);
    Some(MemoryLimit { bytes, source })
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1024 * 1024;

    fn machine(bytes: u64) -> MemoryLimit {
        MemoryLimit {
            bytes,
            source: None,
        }
    }

    #[test]
    fn the_lowest_limit_of_a_group_and_its_ancestors_applies() {
        let mount = tempfile::tempdir().unwrap();
        let own = mount.path().join("outer/own");
        fs::create_dir_all(&own).unwrap();
        let write = |path: &str, text: &str| fs::write(mount.path().join(path), text).unwrap();
        let limit = |hierarchy, bytes| {
            machine(bytes).narrowed_by(&[Group::new(hierarchy, mount.path(), "outer/own")])
        };
        assert_eq!(limit(Hierarchy::V2, 100 * MIB), machine(100 * MIB));

        write("outer/own/memory.max", "max\n");
        write("outer/own/memory.high", "max\n");
        write("outer/memory.max", &format!("{}\n", 60 * MIB));
        let outer = limit(Hierarchy::V2, 100 * MIB);
        assert_eq!(outer.bytes, 60 * MIB);
        assert_eq!(outer.source, Some(mount.path().join("outer/memory.max")));
        assert_eq!(limit(Hierarchy::V2, 50 * MIB), machine(50 * MIB));
        write("outer/own/memory.high", &format!("{}\n", 40 * MIB));
        assert_eq!(limit(Hierarchy::V2, 100 * MIB).bytes, 40 * MIB);

        // cgroup v1 reports this value if there is no limit.
        write("outer/own/memory.limit_in_bytes", "9223372036854771712\n");
        assert_eq!(limit(Hierarchy::V1, 100 * MIB), machine(100 * MIB));
        write("memory.limit_in_bytes", &format!("{}\n", 30 * MIB));
        assert_eq!(limit(Hierarchy::V1, 100 * MIB).bytes, 30 * MIB);
    }

    #[test]
    fn a_version_1_limit_on_a_parent_outside_the_container_counts() {
        let mount = tempfile::tempdir().unwrap();
        let write = |path: &str, text: &str| fs::write(mount.path().join(path), text).unwrap();
        write("meminfo", "MemTotal:  100 kB\nMemAvailable:  50 kB\n");
        write("memory.limit_in_bytes", "9223372036854771712\n");
        write("memory.usage_in_bytes", "2000\n");
        write("memory.stat", "rss 2000\nhierarchical_memory_limit 9000\n");
        let groups = vec![Group::new(Hierarchy::V1, mount.path(), "")];
        let limit = machine(MIB).narrowed_by(&groups);
        assert_eq!(limit.bytes, 9000);
        assert_eq!(limit.source, Some(mount.path().join("memory.stat")));
        let meminfo = mount.path().join("meminfo");
        assert_eq!(AvailableMemory { meminfo, groups }.bytes(), Some(7000));
    }

    #[test]
    fn a_missing_group_falls_back_to_its_mount_point() {
        let mount = tempfile::tempdir().unwrap();
        fs::write(mount.path().join("memory.max"), "1000\n").unwrap();
        let groups = [Group::new(Hierarchy::V2, mount.path(), "gone/away")];
        assert_eq!(machine(MIB).narrowed_by(&groups).bytes, 1000);
    }

    #[test]
    fn available_memory_is_the_least_that_the_machine_and_any_group_leave() {
        let mount = tempfile::tempdir().unwrap();
        fs::create_dir(mount.path().join("own")).unwrap();
        let write = |path: &str, text: &str| fs::write(mount.path().join(path), text).unwrap();
        let available = |hierarchy| {
            let groups = vec![Group::new(hierarchy, mount.path(), "own")];
            AvailableMemory {
                meminfo: mount.path().join("meminfo"),
                groups,
            }
            .bytes()
        };
        assert_eq!(available(Hierarchy::V2), None);
        write(
            "meminfo",
            "MemTotal:  100 kB\nMemFree:  1 kB\nMemAvailable:  50 kB\n",
        );
        assert_eq!(available(Hierarchy::V2), Some(51_200));

        write("memory.max", "9000\n");
        write("memory.current", "8000\n");
        write(
            "memory.stat",
            "anon 5000\ninactive_file 700\nactive_file 200\nslab_reclaimable 100\n",
        );
        assert_eq!(available(Hierarchy::V2), Some(2_000));

        write("own/memory.limit_in_bytes", "9000\n");
        write("own/memory.usage_in_bytes", "8900\n");
        write(
            "own/memory.stat",
            "active_file 1\ntotal_inactive_file 20\ntotal_active_file 10\n",
        );
        assert_eq!(available(Hierarchy::V1), Some(130));
    }

    #[test]
    fn this_process_has_a_limit() {
        let limit = MemoryLimit::in_force();
        assert!(limit.bytes > 16 * MIB, "{limit:?}");
    }
}
