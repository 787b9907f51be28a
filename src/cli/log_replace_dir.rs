//! `corelog log replace-dir`: declares that an empty directory replaces a lost disk.

use std::fmt;
use std::fs;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::{Path, PathBuf};

use serde::Serialize;

use super::exit::CliError;
use corelog_base::config::log_dirs::absolute_path;
use corelog_controller::{METADATA_DIRECTORY, evidence_of_use};
use corelog_io::atomic_file;
use corelog_metadata::health::shell_word;
use corelog_shard::log_dirs::{KEEP_OFFLINE, REPLACED_FILE, is_formatted};

#[derive(Debug, Serialize)]
pub(super) struct Declaration {
    directory: PathBuf,
    /// The marker file that records the declaration. Removing it before the broker's next start withdraws the declaration.
    file: PathBuf,
    /// Whether the partitions without another replica stay offline, instead of starting empty.
    keep_offline: bool,
    pub warnings: Vec<String>,
}

pub(super) fn declare(directory: &Path, keep_offline: bool) -> Result<Declaration, CliError> {
    let directory = absolute_path(directory);
    try_declare(&directory, keep_offline).map_err(|reason| {
        let directory = directory.display();
        CliError::Input(format!("cannot declare {directory} replaced: {reason}"))
    })
}

fn try_declare(directory: &Path, keep_offline: bool) -> Result<Declaration, String> {
    let found = fs::metadata(directory).map_err(|error| {
        format!("{error}; mount the new disk, and create the directory for the broker's user")
    })?;
    if !found.is_dir() {
        return Err("it is not a directory".to_owned());
    }
    check_unused(directory)?;
    let file = directory.join(REPLACED_FILE);
    let content = if keep_offline { KEEP_OFFLINE } else { &[] };
    atomic_file::replace(&file, content).map_err(|error| error.to_string())?;
    // Give the file to the directory's owner. Ignore errors: only root can do this, and it matters only in a directory with the sticky bit,
    // where the broker can remove only its own files.
    let _ = chown(&file, Some(found.uid()), Some(found.gid()));

    let mut warnings = Vec::new();
    let mount_point = mount_point(directory, found.dev());
    if Some(&mount_point) != directory.canonicalize().ok().as_ref() {
        warnings.push(format!(
            "{} is on the same file system as its parent, which is mounted at {}: if that is not the new disk, remove {REPLACED_FILE} \
             and mount the disk first",
            directory.display(),
            mount_point.display()
        ));
    }
    if found.uid() == 0 && found.mode() & 0o022 == 0 {
        warnings.push(format!(
            "only root can write to the directory: unless the broker runs as root, run `chown corelog: {}`, with the broker's user",
            shell_word(&directory.to_string_lossy())
        ));
    }
    Ok(Declaration {
        directory: directory.to_owned(),
        file,
        keep_offline,
        warnings,
    })
}

fn check_unused(directory: &Path) -> Result<(), String> {
    let evidence = evidence_of_use(directory).map_err(|error| error.to_string())?;
    let metadata = Some(directory.join(METADATA_DIRECTORY)).filter(|path| path.exists());
    let found = match evidence.or(metadata) {
        Some(path) => format!("has {}", path.display()),
        None if is_formatted(directory).map_err(|error| error.to_string())? => {
            "is formatted".to_owned()
        }
        None => return Ok(()),
    };
    Err(format!(
        "it {found}, so a broker has used it. If its disk works again, just restart the broker. To give up its replicas, stop the \
         broker and empty the directory first"
    ))
}

/// Finds the mount point of `directory`: its highest ancestor that is still on `device`, which may be `directory` itself.
fn mount_point(directory: &Path, device: u64) -> PathBuf {
    let real = directory.canonicalize();
    let real = real.as_deref().unwrap_or(directory);
    let is_on_device = |path: &&Path| fs::metadata(path).is_ok_and(|found| found.dev() == device);
    let highest = real.ancestors().take_while(is_on_device).last();
    highest.unwrap_or(real).to_owned()
}

impl fmt::Display for Declaration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let outcome = if self.keep_offline {
            "stays offline until an unclean election"
        } else {
            "loses its local records"
        };
        write!(
            f,
            "{} is declared to replace a lost disk.\n\
             At its next start, the broker formats it, and copies the lost replicas from other brokers.\n\
             A partition whose only replica was on the lost disk {outcome}. The broker logs their names.\n\
             If that disk held the metadata log of a single node, all topics are lost.\n\
             To withdraw this before the start, remove {}.",
            self.directory.display(),
            self.file.display()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_directory_can_be_declared_twice_and_is_suspected_to_be_unmounted() {
        let directory = tempfile::tempdir().unwrap();
        fs::create_dir(directory.path().join("lost+found")).unwrap();
        for _ in 0..2 {
            let warnings = declare(directory.path(), false).unwrap().warnings;
            assert!(warnings[0].contains("same file system as its parent"));
            assert!(directory.path().join(REPLACED_FILE).is_file());
        }
    }

    #[test]
    fn a_missing_or_used_directory_is_refused_and_left_unchanged() {
        let parent = tempfile::tempdir().unwrap();
        let missing = parent.path().join("missing");
        let refused = declare(&missing, false).unwrap_err().to_string();
        assert!(refused.contains("mount the new disk") && !missing.exists());
        for entry in ["meta.properties", "t-0", "__metadata", "directory.stamp"] {
            let used = tempfile::tempdir().unwrap();
            fs::create_dir(used.path().join(entry)).unwrap();
            let refused = declare(used.path(), false).unwrap_err().to_string();
            assert!(refused.contains("a broker has used it"), "{refused}");
            assert!(!used.path().join(REPLACED_FILE).exists());
        }
    }
}
