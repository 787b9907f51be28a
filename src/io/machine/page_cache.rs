//! Finds how much data may stay dirty in the page cache before the kernel starts writing it to disk, and whether a file system has kept its
//! page cache since an earlier process.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use super::boot;
use super::memory_limit::MemoryLimit;

/// This process keeps at most 1/`LIMIT_PART` of its memory limit dirty in the page cache. The share is small because a cgroup starts background
/// write-back when dirty pages reach a tenth of its unused memory, and a busy broker leaves little unused.
const LIMIT_PART: u64 = 64;

/// The statfs(2) magic numbers of the file systems that overwrite data in place: ext4, XFS, tmpfs, and overlayfs, which in containers is
/// usually on ext4 or XFS.
const IN_PLACE_FILE_SYSTEMS: [u32; 4] = [0xEF53, 0x5846_5342, 0x0102_1994, 0x794C_7630];

/// How many bytes under `directory` this process may keep dirty in the page cache without reaching the machine's or a cgroup's threshold for
/// background write-back. Returns 0 on a copy-on-write or network file system, where a write to a mapped page may need disk space or a server.
pub fn dirty_bytes_max(directory: &Path) -> u64 {
    #[cfg(feature = "simulation")]
    if crate::simulation::here().is_some() {
        return u64::MAX;
    }
    let is_in_place =
        |stat: rustix::fs::StatFs| IN_PLACE_FILE_SYSTEMS.contains(&(stat.f_type as u32));
    if !rustix::fs::statfs(directory).is_ok_and(is_in_place) {
        return 0;
    }
    let counters = std::fs::read_to_string("/proc/vmstat").unwrap_or_default();
    let threshold_pages = super::memory_limit::field(&counters, "nr_dirty_background_threshold");
    let threshold_bytes =
        threshold_pages.map_or(u64::MAX, |pages| pages * rustix::param::page_size() as u64);
    (threshold_bytes / 2).min(MemoryLimit::in_force().bytes / LIMIT_PART)
}

/// Identifies the page cache of the file system that holds `directory`. The id changes at a reboot, and when the volume is mounted again. It
/// is the boot id alone if the kernel does not identify the mount.
pub fn id(directory: &Path) -> u128 {
    boot::id() ^ (u128::from(mount_number(directory).unwrap_or(0)) << 64)
}

/// Whether `directory` has kept its unsynced writes since [`id`] returned `earlier_id`. Releases up to 0.3.0 stored the boot id alone.
pub fn has_survived(directory: &Path, earlier_id: u128) -> bool {
    earlier_id == id(directory) || earlier_id == boot::id()
}

/// ext4 and XFS create a directory in sysfs when they mount a device, and sysfs gives each new directory a new inode number. Mount ids would
/// not do: each start of a container has new bind mounts of the same page cache.
fn mount_number(directory: &Path) -> Option<u64> {
    #[cfg(feature = "simulation")]
    if let Some(number) = crate::simulation::mount_number(directory) {
        return Some(number.into());
    }
    let device = std::fs::metadata(directory).ok()?.dev();
    let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
    let link = std::fs::read_link(format!("/sys/dev/block/{major}:{minor}")).ok()?;
    let name = link.file_name()?;
    let find = |kind: &&str| std::fs::metadata(Path::new("/sys/fs").join(kind).join(name)).ok();
    Some(["ext4", "xfs"].iter().find_map(find)?.ino())
}
