//! How much CPU time the control groups allow this process, as set by `docker run --cpus`, a Kubernetes CPU limit or systemd's CPUQuota.

use std::fs;
use std::path::{Path, PathBuf};

use super::control_groups::{Group, Hierarchy, limit_in};

/// The lowest quota of the process's control group and its ancestors.
#[derive(Clone, Debug, PartialEq)]
pub struct CpuQuota {
    /// The quota as a number of CPUs (CPU seconds per second). Always above 0.
    pub cpus: f64,
    /// The file that sets the quota.
    pub source: PathBuf,
}

impl CpuQuota {
    /// The quota of this process now, if it has one.
    pub fn in_force() -> Option<Self> {
        Self::lowest_of(&Group::of_this_process("cpu"))
    }

    fn lowest_of(groups: &[Group]) -> Option<Self> {
        let quotas = groups.iter().flat_map(|group| {
            let directories = group.directories();
            directories.filter_map(|directory| Self::read(group.hierarchy, directory))
        });
        quotas.min_by(|one, other| one.cpus.total_cmp(&other.cpus))
    }

    fn read(hierarchy: Hierarchy, directory: &Path) -> Option<Self> {
        let (quota_us, period_us, source) = match hierarchy {
            Hierarchy::V1 => {
                let source = directory.join("cpu.cfs_quota_us");
                let period_us = limit_in(&directory.join("cpu.cfs_period_us"))?;
                (limit_in(&source)?, period_us, source)
            }
            Hierarchy::V2 => {
                // `cpu.max` holds the quota and the period in microseconds, such as "50000 100000", or "max 100000" if there is no quota.
                let source = directory.join("cpu.max");
                let text = fs::read_to_string(&source).ok()?;
                let (quota_us, period_us) = text.trim().split_once(' ')?;
                (quota_us.parse().ok()?, period_us.parse().ok()?, source)
            }
        };
        (quota_us > 0 && period_us > 0).then(|| Self {
            cpus: quota_us as f64 / period_us as f64,
            source,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The quota of the group `outer/own` in a hierarchy with these files.
    fn cpus(hierarchy: Hierarchy, files: &[(&str, &str)]) -> Option<f64> {
        let mount = tempfile::tempdir().unwrap();
        fs::create_dir_all(mount.path().join("outer/own")).unwrap();
        for (path, text) in files {
            fs::write(mount.path().join(path), format!("{text}\n")).unwrap();
        }
        let group = Group::new(hierarchy, mount.path(), "outer/own");
        CpuQuota::lowest_of(&[group]).map(|quota| quota.cpus)
    }

    #[test]
    fn version_2_takes_the_lowest_quota_of_a_group_and_its_ancestors() {
        for (own, outer, expected) in [
            ("max 100000", "max 100000", None),
            ("50000 100000", "max 100000", Some(0.5)),
            ("max 100000", "150000 100000", Some(1.5)),
            ("40000 10000", "200000 100000", Some(2.0)),
            ("", "1 0", None),
            ("0 100000", "many words", None),
        ] {
            let files = [("outer/own/cpu.max", own), ("outer/cpu.max", outer)];
            assert_eq!(cpus(Hierarchy::V2, &files), expected, "{files:?}");
        }
        assert_eq!(cpus(Hierarchy::V2, &[]), None);
        let of_container = [("cpu.max", "25000 100000")];
        assert_eq!(cpus(Hierarchy::V2, &of_container), Some(0.25));
    }

    #[test]
    fn version_1_takes_the_lowest_quota_of_a_group_and_its_ancestors() {
        for (own, outer, expected) in [
            ("-1", "-1", None),
            ("25000", "-1", Some(0.5)),
            ("-1", "300000", Some(3.0)),
            ("50000", "300000", Some(1.0)),
        ] {
            let files = [
                ("outer/own/cpu.cfs_quota_us", own),
                ("outer/own/cpu.cfs_period_us", "50000"),
                ("outer/cpu.cfs_quota_us", outer),
                ("outer/cpu.cfs_period_us", "100000"),
            ];
            assert_eq!(cpus(Hierarchy::V1, &files), expected, "{files:?}");
        }
    }
}
