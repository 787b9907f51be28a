//! Keeps the machine's other users out of Corelog's files. The group keeps its access, which
//! Kubernetes' `fsGroup` and backup jobs rely on. The simulation has no permissions.

use std::fs::{self, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;

use rustix::fs::Mode;
use rustix::process::umask;

const OTHERS: u32 = 0o007;
const STICKY: u32 = 0o1000;

/// Closes all files and directories that this process creates from now on. Call it before any
/// thread starts.
pub fn close_new_files() {
    let inherited = umask(Mode::RWXO);
    umask(inherited | Mode::RWXO);
}

/// Closes a directory that the operator or an earlier release has created, and the entries in it
/// for which `is_own` holds. Other entries keep their modes, because they may be the operator's.
///
/// A directory stays open if it is shared like `/tmp`, or belongs to another user like the root of
/// a volume. Closing its own entries then protects the data.
pub fn close_directory(directory: &Path, is_own: impl Fn(&Path) -> bool) -> io::Result<()> {
    let found = fs::metadata(directory)?;
    if found.mode() & OTHERS == 0 {
        return Ok(());
    }
    let mut closed = Ok(());
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if is_own(&path) {
            closed = closed.and(close_tree(&path));
        }
    }
    if found.mode() & STICKY != 0 {
        return closed;
    }
    match close(directory, &found) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => closed,
        result => result,
    }
}

/// Skips what is closed already, so that only the first start visits every segment.
fn close_tree(path: &Path) -> io::Result<()> {
    let found = fs::symlink_metadata(path)?;
    if found.is_symlink() || found.mode() & OTHERS == 0 {
        return Ok(());
    }
    if found.is_dir() {
        for entry in fs::read_dir(path)?.flatten() {
            // Closing the directory protects an entry that cannot be closed.
            let _protected = close_tree(&entry.path());
        }
    }
    close(path, &found)
}

fn close(path: &Path, found: &Metadata) -> io::Result<()> {
    fs::set_permissions(path, Permissions::from_mode(found.mode() & !OTHERS))
}
