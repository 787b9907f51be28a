//! Closes a node's existing directories to the machine's other users. Releases up to 0.5.0 created
//! their files by the umask alone.

use std::io::ErrorKind;
use std::path::Path;

use corelog_base::config::{BrokerConfig, StoreAddress};
use corelog_io::fs;
use corelog_io::privacy::close_directory;

/// How the names begin that a node gives to the entries of a log directory, except for replicas.
const OWN_PREFIXES: [&str; 7] = [
    "__",
    ".deletion-reserve",
    ".lock",
    "created-replicas",
    "high-watermarks",
    "journal.manifest",
    "meta.properties",
];

pub(super) fn close_log_dir(directory: &Path) {
    close(directory, |entry| {
        let name = entry.file_name().unwrap_or_default().to_string_lossy();
        OWN_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
            || entry.join("partition.metadata").exists()
    });
}

/// Closes a remote store that is a directory. Its objects are too many to visit.
pub(super) fn close_store(config: &BrokerConfig, address: &StoreAddress) {
    if let StoreAddress::Directory(directory) = address
        && !config.is_store_read_only()
    {
        close(directory, |_| false);
        // The store's root stays open if it is shared or another user's, as a mounted volume is.
        let entries = fs::read_dir(directory).into_iter().flatten().flatten();
        let paths = entries.map(|entry| entry.path());
        for cluster in paths.filter(|path| fs::is_dir(path.join("identity"))) {
            close(&cluster, |_| false);
        }
    }
}

/// A failure does not stop the start, because some file systems have no modes.
fn close(directory: &Path, is_own: impl Fn(&Path) -> bool) {
    if let Err(error) = close_directory(directory, is_own)
        && error.kind() != ErrorKind::NotFound
    {
        let directory = directory.display();
        tracing::warn!(%error, "other users may be able to read {directory}: run chmod o-rwx on it");
    }
}
