//! Reads the mounts that this process sees.

use std::fs;

pub use procfs::process::MountInfo;

/// Empty if `/proc` cannot be read.
pub fn of_this_process() -> Vec<MountInfo> {
    let mountinfo = fs::read("/proc/self/mountinfo").unwrap_or_default();
    parse(&String::from_utf8_lossy(&mountinfo))
}

/// Goes line by line, because one odd mount must not hide the cgroup with the memory limit.
pub fn parse(mountinfo: &str) -> Vec<MountInfo> {
    // `procfs` keeps the kernel's escape sequences.
    let unescaped = |path: &str| path.replace("\\040", " ").replace("\\134", "\\");
    let mounts = mountinfo.lines().flat_map(MountInfo::from_line);
    mounts
        .map(|mount| MountInfo {
            root: unescaped(&mount.root),
            mount_point: unescaped(&mount.mount_point.to_string_lossy()).into(),
            ..mount
        })
        .collect()
}
