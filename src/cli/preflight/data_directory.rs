//! Preflight checks of the data directory: access, file system type and free space.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use rustix::fs::{StatFs, fstatfs};

use super::discard;
use super::report::Finding;
use corelog_io::disk::FileSystemSpace;
use corelog_metadata::health::shell_word;

const DIRECTORY: &str = "data directory";
const FILE_SYSTEM: &str = "file system";
const FREE_SPACE: &str = "free space";

/// Room for two segments of the default size: the active segment and the preallocated next segment.
const FREE_BYTES_ADVISED: u64 = 2 << 30;

/// The file systems that the check recognizes, by their statfs(2) magic number.
const FILE_SYSTEMS: &[(i64, &str, Kind)] = &[
    (0xEF53, "ext4", Kind::Local),
    (0x5846_5342, "xfs", Kind::Local),
    (0xF2F5_2010, "f2fs", Kind::Local),
    (0x9123_683E, "btrfs", Kind::CopyOnWrite),
    (0x2FC1_2FC1, "zfs", Kind::CopyOnWrite),
    (0xCA45_1A4E, "bcachefs", Kind::CopyOnWrite),
    (0x0102_1994, "tmpfs", Kind::Memory),
    (0x8584_58F6, "ramfs", Kind::Memory),
    (0x794C_7630, "overlayfs", Kind::Layered),
    (0x6969, "nfs", Kind::Remote),
    (0xFF53_4D42, "cifs", Kind::Remote),
    (0xFE53_4D42, "smb2", Kind::Remote),
    (0x0102_1997, "9p", Kind::Remote),
    (0x6573_5546, "fuse", Kind::Remote),
    (0x00C3_6400, "ceph", Kind::Remote),
];

/// The categories of file system that affect how a log performs or survives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Local,
    CopyOnWrite,
    Memory,
    Layered,
    Remote,
}

/// Runs the checks of the data directory `data`. `high_watermark` is `log.dirs.high.watermark`, the used fraction of the disk at which a broker
/// starts to reject produce requests. `check_log_file` receives a writable directory on the same file system.
pub(super) fn checks(
    data: &Path,
    high_watermark: f64,
    check_log_file: impl FnOnce(&Path) -> Finding,
) -> Vec<Finding> {
    let place = nearest_existing(data);
    if !place.is_dir() {
        let found = format!("{} is not a directory", place.display());
        return vec![Finding::fail(
            DIRECTORY,
            found,
            format!(
                "choose another directory with --data, not {}",
                data.display()
            ),
        )];
    }
    let probe = match unnamed_file(&place) {
        Ok(probe) => probe,
        // A full disk must not stop a broker from starting, because the broker can still serve fetches.
        Err(error) if is_disk_full(&error) => return vec![disk_full(&place)],
        Err(error) => {
            let path = shell_word(&data.to_string_lossy());
            let found = format!("cannot create a file in {}: {error}", place.display());
            let fix = format!("sudo mkdir -p {path} && sudo chown \"$(id -u):$(id -g)\" {path}");
            return vec![Finding::fail(DIRECTORY, found, fix)];
        }
    };
    let mut findings = vec![directory(data, &place)];
    findings.extend(discard::check(&place));
    match fstatfs(&probe) {
        Ok(stat) => findings.extend([
            file_system(&stat, data),
            check_log_file(&place),
            free_space(FileSystemSpace::of(&place), &place, high_watermark),
        ]),
        Err(error) => findings.push(Finding::fail(
            FILE_SYSTEM,
            format!("{}: statfs: {error}", place.display()),
            "put the data on a local ext4 or XFS file system: --data DIR",
        )),
    }
    findings
}

fn directory(data: &Path, place: &Path) -> Finding {
    let note = if data == place {
        "exists and is writable"
    } else {
        "will be created"
    };
    Finding::ok(DIRECTORY, format!("{} {note}", data.display()))
}

fn file_system(stat: &StatFs, data: &Path) -> Finding {
    let magic = magic_of(stat);
    let Some((_, name, kind)) = FILE_SYSTEMS.iter().find(|(known, ..)| *known == magic) else {
        return Finding::ok(FILE_SYSTEM, format!("unknown type {magic:#x}"));
    };
    let elsewhere = "put the data on a local ext4 or XFS file system: --data DIR";
    match kind {
        Kind::Local => Finding::ok(FILE_SYSTEM, *name),
        Kind::CopyOnWrite => {
            let fix = format!(
                "mkdir -p {0} && chattr +C {0} (btrfs, before the first file), or {elsewhere}",
                shell_word(&data.to_string_lossy())
            );
            Finding::warn(
                FILE_SYSTEM,
                format!("{name} is copy-on-write, which makes log writes much slower"),
                fix,
            )
        }
        Kind::Memory => Finding::warn(
            FILE_SYSTEM,
            format!("{name} is in memory: all data is lost when the machine stops"),
            elsewhere,
        ),
        Kind::Layered => Finding::warn(
            FILE_SYSTEM,
            format!(
                "{name} is a container's writable layer: the data is deleted with the container"
            ),
            "mount a volume and point --data at it: docker run -v /srv/corelog:/data ...",
        ),
        Kind::Remote => Finding::warn(
            FILE_SYSTEM,
            format!(
                "{name} may acknowledge writes and syncs before the remote machine has stored them"
            ),
            elsewhere,
        ),
    }
}

fn free_space(space: io::Result<FileSystemSpace>, place: &Path, high_watermark: f64) -> Finding {
    let space = match space {
        Ok(space) => space,
        Err(error) => return Finding::warn(FREE_SPACE, format!("unknown: {error}"), room(place)),
    };
    let found = format!("{:.1} GB", space.free_bytes as f64 / 1e9);
    let percent = |ratio: f64| (ratio * 1_000.0).round() / 10.0;
    if space.used_ratio() >= high_watermark {
        let (used, mark) = (percent(space.used_ratio()), percent(high_watermark));
        return Finding::warn(
            FREE_SPACE,
            format!(
                "{found}, {used} % used: produce requests are rejected at {mark} % \
                 (log.dirs.high.watermark)"
            ),
            room(place),
        );
    }
    if space.free_bytes >= FREE_BYTES_ADVISED {
        return Finding::ok(FREE_SPACE, found);
    }
    Finding::warn(
        FREE_SPACE,
        format!("only {found}: produce requests will fail when it is used up"),
        room(place),
    )
}

fn disk_full(place: &Path) -> Finding {
    Finding::warn(
        FREE_SPACE,
        format!(
            "none in {}: consumers can read, but produce requests will fail",
            place.display()
        ),
        room(place),
    )
}

pub(super) fn room(place: &Path) -> String {
    format!(
        "free some space (to find large directories: sudo du -xh -d 2 '{}' | sort -h | tail), or \
         choose another disk: --data DIR",
        place.display()
    )
}

/// The magic number as an unsigned 32-bit value. Some magic numbers are negative in the kernel's `long` on 32-bit systems.
fn magic_of(stat: &StatFs) -> i64 {
    i64::from(stat.f_type as u32)
}

fn is_disk_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}

/// Returns `data` if it exists, and otherwise its nearest existing ancestor.
pub(super) fn nearest_existing(data: &Path) -> PathBuf {
    let absolute = std::path::absolute(data).unwrap_or_else(|_| data.to_owned());
    let existing = absolute.ancestors().find(|ancestor| ancestor.exists());
    let existing = existing.map_or_else(|| PathBuf::from("/"), Path::to_owned);
    // Keep the user's spelling of the path if possible.
    if existing == absolute {
        data.to_owned()
    } else {
        existing
    }
}

/// Creates a file and unlinks it at once, so that nothing is left behind however this process exits.
fn unnamed_file(directory: &Path) -> io::Result<File> {
    let path = directory.join(format!(".corelog-preflight-{}", uuid::Uuid::new_v4()));
    let file = File::create_new(&path)?;
    fs::remove_file(&path)?;
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::super::log_file;
    use super::super::report::Status;
    use super::*;

    fn finding(findings: &[Finding], check: &str) -> Finding {
        findings
            .iter()
            .find(|finding| finding.check == check)
            .unwrap_or_else(|| panic!("{check} in {findings:?}"))
            .clone()
    }

    #[test]
    fn an_in_memory_file_system_is_reported_as_lacking_direct_io() {
        let findings = checks(Path::new("/dev/shm"), 0.95, log_file::check);
        assert_eq!(finding(&findings, FILE_SYSTEM).status, Status::Warn);
        assert_eq!(
            finding(&findings, "O_DIRECT").status,
            Status::Warn,
            "a flag that is kept and means nothing is not on"
        );
    }

    #[test]
    fn a_place_where_no_file_can_be_made_fails_with_the_reason() {
        let findings = checks(Path::new("/proc/corelog-data"), 0.95, log_file::check);
        assert_eq!(findings.len(), 1);
        assert_eq!(
            (findings[0].status, findings[0].check),
            (Status::Fail, DIRECTORY)
        );
        assert!(findings[0].found.contains("/proc"), "{findings:?}");
    }

    #[test]
    fn a_disk_on_which_produce_would_be_refused_is_a_warning() {
        let space = FileSystemSpace {
            used_bytes: 96_000_000_000,
            free_bytes: 4_000_000_000,
        };
        let found = |mark| free_space(Ok(space), Path::new("/x"), mark);
        assert_eq!(found(0.95).status, Status::Warn);
        assert!(found(0.95).found.contains("96 % used"), "{:?}", found(0.95));
        assert_eq!(found(0.97).status, Status::Ok);
    }

    #[test]
    fn a_full_disk_is_a_warning_because_reading_still_works() {
        assert_eq!(disk_full(Path::new("/x")).status, Status::Warn);
        assert!(is_disk_full(&io::Error::from_raw_os_error(libc::ENOSPC)));
        assert!(is_disk_full(&io::Error::from_raw_os_error(libc::EDQUOT)));
        assert!(!is_disk_full(&io::Error::from_raw_os_error(libc::EROFS)));
    }
}
