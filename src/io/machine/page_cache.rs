//! Finds how many dirty pages the kernel tolerates, and whether a file system overwrites them in place.

use std::path::Path;

use super::memory_limit::MemoryLimit;

/// A cgroup's threshold is a tenth of its memory that is not in use, and a busy broker uses most of its limit.
const LIMIT_PART: u64 = 64;

/// By the magic number of statfs(2): ext4, XFS, tmpfs, and overlayfs, which containers mostly put on one of the first two.
const IN_PLACE_FILE_SYSTEMS: [u32; 4] = [0xEF53, 0x5846_5342, 0x0102_1994, 0x794C_7630];

/// How much this process may keep dirty under `directory` without causing background write-back, which starts at a threshold of the
/// machine and of each cgroup. It is 0 on a copy-on-write or network file system, where a store may need disk space or a server.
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
