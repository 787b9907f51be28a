//! Finds the block devices that hold the log directories of a local broker, and reads their write statistics.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{major, minor};
use serde::{Deserialize, Serialize};

use super::Pid;
use super::control_group::{ControlGroups, WriteThrottle};

/// Corelog and Kafka keep this file open in each log directory, so a broker's open file descriptors reveal its log directories.
const LOCK_FILE: &str = ".lock";

/// How many of the broker's file descriptors to search for `LOCK_FILE`. A broker locks its directories before it opens segments and
/// connections, so the lock files have low descriptors.
const DESCRIPTORS_MAX: usize = 1024;

/// The unit of `/sys/dev/block/*/stat`, whatever the device's own sector size.
const SECTOR_BYTES: u64 = 512;

/// The write counters of a whole block device. They include the I/O of processes other than the broker.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct VolumeUse {
    pub device: String,
    pub written_bytes: u64,
    /// The number of write requests before the kernel merged any, which is how a cgroup throttle counts them.
    pub writes: u64,
    /// Time with at least one request in progress.
    pub busy_s: f64,
    #[serde(flatten)]
    pub throttle: WriteThrottle,
}

impl VolumeUse {
    /// The counters, since boot, of each device that holds one of the broker's log directories. A file system without a block device of its
    /// own, such as tmpfs or ZFS, is left out.
    pub(super) fn all_of(pid: Pid, groups: &ControlGroups) -> Vec<Self> {
        let descriptors = fs::read_dir(format!("/proc/{}/fd", pid.0));
        let descriptors = descriptors.into_iter().flatten().flatten();
        let devices: BTreeSet<PathBuf> = descriptors
            .take(DESCRIPTORS_MAX)
            .map(|descriptor| descriptor.path())
            .filter(|link| fs::read_link(link).is_ok_and(|file| file.ends_with(LOCK_FILE)))
            .filter_map(|link| whole_device(fs::metadata(link).ok()?.dev()))
            .collect();
        let read = |device: PathBuf| {
            let number = fs::read_to_string(device.join("dev")).ok()?;
            Some(Self {
                device: device.file_name()?.to_string_lossy().into_owned(),
                throttle: groups.write_throttle(number.trim()),
                ..parse(&fs::read_to_string(device.join("stat")).ok()?)?
            })
        };
        devices.into_iter().filter_map(read).collect()
    }

    pub(super) fn since(&self, earlier: &[Self]) -> Option<Self> {
        let earlier = earlier.iter().find(|volume| volume.device == self.device)?;
        Some(Self {
            written_bytes: self.written_bytes.checked_sub(earlier.written_bytes)?,
            writes: self.writes.checked_sub(earlier.writes)?,
            // Clamp at 0, because the kernel's busy-time counter has 32 bits and wraps after 49 days.
            busy_s: (self.busy_s - earlier.busy_s).max(0.0),
            ..self.clone()
        })
    }
}

/// The block device under `path`, named as in `VolumeUse`. A file system without one is named by its device number.
pub fn device_name(path: &Path) -> Option<String> {
    let number = fs::metadata(path).ok()?.dev();
    let name = whole_device(number)
        .and_then(|device| Some(device.file_name()?.to_string_lossy().into_owned()));
    Some(name.unwrap_or_else(|| format!("{}:{}", major(number), minor(number))))
}

/// The sysfs directory of the block device with this number. For a disk partition, it is that of the whole disk.
fn whole_device(number: u64) -> Option<PathBuf> {
    let link = format!("/sys/dev/block/{}:{}", major(number), minor(number));
    let mut directory = fs::canonicalize(link).ok()?;
    if directory.join("partition").exists() {
        directory.pop();
    }
    Some(directory)
}

/// Parses a block device's `stat` file. Its fields: reads, merged, sectors, ms; writes, merged, sectors, ms; in progress; busy ms; and more.
fn parse(stat: &str) -> Option<VolumeUse> {
    let field = |index| {
        stat.split_ascii_whitespace()
            .nth(index)?
            .parse::<u64>()
            .ok()
    };
    Some(VolumeUse {
        writes: field(4)? + field(5)?,
        written_bytes: field(6)? * SECTOR_BYTES,
        busy_s: field(9)? as f64 / 1e3,
        ..VolumeUse::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merged_writes_count_and_a_counter_that_restarted_does_not() {
        let before = parse("  1 1 1 1 10 0 100 1 0 500 1").unwrap();
        let after = parse("  9 9 9 9 30 5 300 9 2 2500 9").unwrap();
        let used = after.since(std::slice::from_ref(&before)).unwrap();
        assert_eq!(
            (used.writes, used.written_bytes, used.busy_s),
            (25, 102_400, 2.0)
        );
        assert_eq!(before.since(&[after]), None);
        assert_eq!(parse("1 2 3"), None);
    }
}
