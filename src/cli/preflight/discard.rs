//! Checks for the `discard` mount option (mount(8)), with which the file system trims a deleted file's blocks immediately.

use std::path::Path;

use super::report::Finding;
use corelog_io::mounts::{self, MountInfo};
use corelog_io::pod;
use corelog_metadata::health::shell_word;

const DISCARD: &str = "discard";

/// Checks the mount of `directory`, which must exist. Returns `None` if the mount cannot be determined.
pub(super) fn check(directory: &Path) -> Option<Finding> {
    let mount = mount_of(&directory.canonicalize().ok()?, mounts::of_this_process())?;
    Some(finding(&mount, pod::is_in_pod()))
}

fn finding(mount: &MountInfo, is_in_pod: bool) -> Finding {
    // btrfs has discard=sync and discard=async. Only the first trims immediately.
    let discard = mount.super_options.get("discard").map(Option::as_deref);
    if !matches!(discard, Some(None | Some("sync"))) {
        return Finding::ok(DISCARD, "off: deleting segments does not delay writes");
    }
    let point = shell_word(&mount.mount_point.to_string_lossy());
    let fix = if is_in_pod {
        format!(
            "mount the volume of {point} without discard: remove it from the mountOptions of the \
             StorageClass and the PersistentVolume, or from /etc/fstab on the node, and run fstrim weekly"
        )
    } else {
        format!(
            "sudo mount -o remount,nodiscard {point}, remove discard from /etc/fstab, and enable \
             fstrim.timer for a weekly trim"
        )
    };
    Finding::warn(
        DISCARD,
        "on: writes stall while the device discards the blocks of deleted or compacted segments, \
         for about 0.1 s after a few GB",
        fix,
    )
}

/// Finds the mount that contains `directory`. Matches by path, not by device, because a container mounts one device many times, as for
/// `/etc/hosts`.
fn mount_of(directory: &Path, mounts: Vec<MountInfo>) -> Option<MountInfo> {
    // If several mounts share a mount point, the last mount hides the others.
    mounts
        .into_iter()
        .filter(|mount| directory.starts_with(&mount.mount_point))
        .max_by_key(|mount| mount.mount_point.as_os_str().len())
}

#[cfg(test)]
mod tests {
    use super::super::report::Status;
    use super::*;

    const MACHINE: &str = "\
21 28 0:20 / /proc rw,nosuid - proc proc rw
28 1 254:0 / / rw,relatime - ext4 /dev/vda rw,discard,resuid=65534
40 28 254:16 / /srv/data rw,noatime shared:1 - xfs /dev/vdb rw,attr2
41 28 254:32 / /srv/my\\040disk rw - xfs /dev/vdc rw,discard
";

    const POD: &str = "\
90 80 0:50 / / ro - overlay overlay ro
91 90 254:0 /pods/1/etc-hosts /etc/hosts rw - ext4 /dev/vda rw,discard
92 90 254:0 /volumes/1 /var/lib/corelog rw - ext4 /dev/vda rw,discard
";

    fn found(directory: &str, mountinfo: &str) -> Finding {
        let mount = mount_of(Path::new(directory), mounts::parse(mountinfo)).unwrap();
        finding(&mount, mountinfo == POD)
    }

    #[test]
    fn a_mount_with_discard_is_a_warning_that_names_it() {
        for (directory, point) in [("/srv/database", "/"), ("/srv/my disk/a", "'/srv/my disk'")] {
            let found = found(directory, MACHINE);
            assert_eq!(found.status, Status::Warn);
            assert!(found.fix.unwrap().contains(&format!("nodiscard {point},")));
        }
        assert_eq!(found("/srv/data/a", MACHINE).status, Status::Ok);
        assert!(mount_of(Path::new("/"), Vec::new()).is_none());
    }

    #[test]
    fn the_advice_in_a_pod_names_the_mount_of_the_data_directory() {
        let fix = found("/var/lib/corelog", POD).fix.unwrap();
        assert!(fix.contains("volume of /var/lib/corelog "), "{fix}");
    }
}
