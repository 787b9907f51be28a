//! Finds how much memory this process may use: the machine's memory, or a lower cgroup limit (cgroups(7)), as in a container.

use std::path::PathBuf;

use super::control_groups::{Group, Hierarchy, limit_in};

/// The least of all limits, and whose it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemoryLimit {
    pub bytes: u64,
    /// The file that says so; `None` for the memory of the machine.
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

fn limits_of(group: &Group) -> impl Iterator<Item = MemoryLimit> {
    // From `memory.high` on the kernel throttles the group, so it counts as a limit too.
    let names: &[&str] = match group.hierarchy {
        Hierarchy::V1 => &["memory.limit_in_bytes"],
        Hierarchy::V2 => &["memory.max", "memory.high"],
    };
    let files = group
        .directories()
        .flat_map(move |directory| names.iter().map(move |name| directory.join(name)));
    files.filter_map(|file| {
        let bytes = limit_in(&file)?;
        let source = Some(file);
        Some(MemoryLimit { bytes, source })
    })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const MIB: u64 = 1024 * 1024;

    fn machine(bytes: u64) -> MemoryLimit {
        MemoryLimit {
            bytes,
            source: None,
        }
    }

    #[test]
    fn the_least_limit_of_all_groups_above_counts() {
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

        // What version 1 says where there is no limit.
        write("outer/own/memory.limit_in_bytes", "9223372036854771712\n");
        assert_eq!(limit(Hierarchy::V1, 100 * MIB), machine(100 * MIB));
        write("memory.limit_in_bytes", &format!("{}\n", 30 * MIB));
        assert_eq!(limit(Hierarchy::V1, 100 * MIB).bytes, 30 * MIB);
    }

    #[test]
    fn a_group_that_is_not_there_is_asked_at_its_mount_point() {
        let mount = tempfile::tempdir().unwrap();
        fs::write(mount.path().join("memory.max"), "1000\n").unwrap();
        let groups = [Group::new(Hierarchy::V2, mount.path(), "gone/away")];
        assert_eq!(machine(MIB).narrowed_by(&groups).bytes, 1000);
    }

    #[test]
    fn this_process_has_a_limit() {
        let limit = MemoryLimit::in_force();
        assert!(limit.bytes > 16 * MIB, "{limit:?}");
    }
}
