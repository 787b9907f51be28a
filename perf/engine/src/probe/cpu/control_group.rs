//! Reads the cgroup limits of a local process: its CPU quota and its write throttle on a block device.

use std::fs;
use std::path::{Path, PathBuf};

use procfs::{FromRead, ProcessCGroup, ProcessCGroups};
use serde::{Deserialize, Serialize};

use super::Pid;

/// cgroup v2 is mounted here. With cgroup v1, this has one subdirectory for each controller.
const MOUNT_POINT: &str = "/sys/fs/cgroup";

/// A cgroup's write limits for one block device. None means unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteThrottle {
    pub write_bytes_per_s_max: Option<u64>,
    pub writes_per_s_max: Option<u64>,
}

pub(super) struct ControlGroups {
    mount_point: PathBuf,
    membership: Vec<ProcessCGroup>,
}

impl ControlGroups {
    pub(super) fn of(pid: Pid) -> Self {
        Self {
            mount_point: PathBuf::from(MOUNT_POINT),
            membership: ProcessCGroups::from_file(format!("/proc/{}/cgroup", pid.0))
                .map_or_default(|all| all.0),
        }
    }

    /// The lowest CPU quota, in cores, of the process's cgroup and its ancestors.
    pub(super) fn cpu_quota_cores(&self) -> Option<f64> {
        let cores = |quota_us: &str, period_us: &str| {
            Some(number(quota_us)? as f64 / number(period_us)? as f64)
        };
        let v1 = self.directories("cpu").into_iter().filter_map(|group| {
            let quota_us = read(&group, "cpu.cfs_quota_us");
            cores(&quota_us, &read(&group, "cpu.cfs_period_us"))
        });
        let v2 = self.directories("").into_iter().filter_map(|group| {
            let text = read(&group, "cpu.max");
            let (quota_us, period_us) = text.split_once(' ')?;
            cores(quota_us, period_us)
        });
        v1.chain(v2).reduce(f64::min)
    }

    /// The lowest write limits for `device`, given as `MAJOR:MINOR`. Ancestors count only with cgroup v2, because v1 does not inherit throttles.
    pub(super) fn write_throttle(&self, device: &str) -> WriteThrottle {
        let line = |group: &Path, file: &str| {
            let text = read(group, file);
            let mut lines = text.lines().filter_map(|line| line.split_once(' '));
            let (_, rest) = lines.find(|(number, _)| *number == device)?;
            Some(rest.to_owned())
        };
        let lowest = |v1_file: &str, v2_key: &str| {
            let own = self.directories("blkio").into_iter().next();
            let v1 = own.and_then(|group| number(&line(&group, v1_file)?));
            let v2 = self.directories("").into_iter().filter_map(|group| {
                let limits = line(&group, "io.max")?;
                number(
                    limits
                        .split(' ')
                        .find_map(|limit| limit.strip_prefix(v2_key))?,
                )
            });
            v2.chain(v1).min()
        };
        WriteThrottle {
            write_bytes_per_s_max: lowest("blkio.throttle.write_bps_device", "wbps="),
            writes_per_s_max: lowest("blkio.throttle.write_iops_device", "wiops="),
        }
    }

    /// The directories of the process's cgroup and then of its ancestors. Inside a container, only some of these directories are visible. An
    /// empty `controller` selects cgroup v2.
    fn directories(&self, controller: &str) -> Vec<PathBuf> {
        let cgroup = self.membership.iter().find(|cgroup| match controller {
            "" => cgroup.controllers.is_empty(),
            _ => cgroup.controllers.iter().any(|name| name == controller),
        });
        let path = cgroup.map(|cgroup| cgroup.pathname.trim_start_matches('/'));
        let top = self.mount_point.join(controller);
        let groups = path
            .into_iter()
            .flat_map(|path| Path::new(path).ancestors());
        let directories = groups.map(|group| top.join(group));
        directories.filter(|directory| directory.is_dir()).collect()
    }
}

fn read(group: &Path, file: &str) -> String {
    fs::read_to_string(group.join(file)).unwrap_or_default()
}

/// Parses a cgroup limit. Returns None for `max`, -1 and 0, which all mean unlimited.
fn number(text: &str) -> Option<u64> {
    text.trim().parse().ok().filter(|number| *number > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limits(membership: &str, files: &[(&str, &str)]) -> (Option<f64>, WriteThrottle) {
        let mount = tempfile::tempdir().unwrap();
        for (file, text) in files {
            let path = mount.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        let groups = ControlGroups {
            mount_point: mount.path().to_owned(),
            membership: ProcessCGroups::from_read(membership.as_bytes()).unwrap().0,
        };
        (groups.cpu_quota_cores(), groups.write_throttle("7:1"))
    }

    #[test]
    fn version_1_inherits_a_quota_but_no_throttle() {
        let files = [
            ("cpu/a/cpu.cfs_quota_us", "25000\n"),
            ("cpu/a/cpu.cfs_period_us", "100000\n"),
            ("cpu/a/b/cpu.cfs_quota_us", "-1\n"),
            ("cpu/a/b/cpu.cfs_period_us", "100000\n"),
            ("blkio/blkio.throttle.write_iops_device", "7:1 3000\n"),
            (
                "blkio/c/blkio.throttle.write_bps_device",
                "7:10 5\n7:1 16\n",
            ),
        ];
        let (cores, throttle) = limits("7:blkio:/c\n1:cpu,cpuacct:/a/b\n0::/\n", &files);
        assert_eq!(cores, Some(0.25));
        assert_eq!(throttle.write_bytes_per_s_max, Some(16));
        assert_eq!(throttle.writes_per_s_max, None);
    }

    #[test]
    fn version_2_has_the_lowest_limits_of_all_ancestors() {
        let files = [
            ("a/cpu.max", "150000 100000\n"),
            ("a/b/cpu.max", "max 100000\n"),
            ("a/io.max", "7:1 rbps=1 wbps=125 riops=max wiops=3000\n"),
            ("a/b/io.max", "7:1 rbps=max wbps=250 riops=max wiops=max\n"),
        ];
        let (cores, throttle) = limits("0::/a/b\n", &files);
        assert_eq!(cores, Some(1.5));
        assert_eq!(throttle.write_bytes_per_s_max, Some(125));
        assert_eq!(throttle.writes_per_s_max, Some(3000));
        assert_eq!(limits("0::/\n", &files), (None, WriteThrottle::default()));
    }
}
