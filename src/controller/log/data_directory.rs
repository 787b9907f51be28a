//! The identity of a data directory: `meta.properties` and the metadata subdirectory.

use std::io;
use std::path::{Path, PathBuf};

use super::frame_log::{FrameLog, MetadataLogError, UNFINISHED_SUFFIX};
use corelog_base::config::parse_properties;
use corelog_base::model::{NodeId, TopicName};
use corelog_io::{atomic_file, dir, fs};
use corelog_metadata::{ClusterId, DirectoryId};
use corelog_storage::journal::guard::{self, META_PROPERTIES};

/// The subdirectory of the data directory that holds the metadata. It cannot collide with a partition directory, whose name ends in a
/// number.
pub const METADATA_DIRECTORY: &str = "__metadata";

#[derive(Debug, thiserror::Error)]
pub enum DataDirectoryError {
    #[error("{path}: cannot {operation}: {source}", path = .path.display())]
    Io {
        path: PathBuf,
        operation: &'static str,
        source: io::Error,
    },
    #[error(
        "{path} is missing, but {evidence} shows that the data directory was in use. Put it back, \
         or move the data away. With an older backup, the topics created since are unknown",
        path = .path.display(), evidence = .evidence.display()
    )]
    MetadataMissing { path: PathBuf, evidence: PathBuf },
    #[error("{path}: {reason}", path = .path.display())]
    MetaProperties { path: PathBuf, reason: String },
    #[error("{path} belongs to node {found}, but node.id is {configured}", path = .path.display())]
    OtherNode {
        path: PathBuf,
        found: String,
        configured: NodeId,
    },
    #[error("{path} has cluster id {found}, but the metadata belongs to cluster {metadata}", path = .path.display())]
    OtherCluster {
        path: PathBuf,
        found: String,
        metadata: ClusterId,
    },
    #[error(transparent)]
    Log(#[from] MetadataLogError),
}

/// Returns the metadata directory. If the data directory has no Corelog files yet, creates the metadata directory with `first` as the first
/// batch of its log. Partitions without metadata are an error, so a node never starts empty next to existing data.
pub(super) fn format_if_new(data: &Path, first: &[u8]) -> Result<PathBuf, DataDirectoryError> {
    let directory = data.join(METADATA_DIRECTORY);
    let exists =
        fs::try_exists(&directory).map_err(io_error(&directory, "check whether it exists"))?;
    if !exists {
        if let Some(evidence) = evidence_of_use(data)? {
            return Err(DataDirectoryError::MetadataMissing {
                path: directory,
                evidence,
            });
        }
        format(data, &directory, first)?;
    }
    // An earlier start may have been killed before it synced these directory entries, and Raft votes are about to depend on them.
    for parent in [data, &directory] {
        dir::sync_dir(parent).map_err(io_error(parent, "sync it"))?;
    }
    Ok(directory)
}

/// Builds the metadata directory under a temporary name and renames it, so that after a crash the directory is either complete or absent.
fn format(data: &Path, directory: &Path, first: &[u8]) -> Result<(), DataDirectoryError> {
    fs::create_dir_all(data).map_err(io_error(data, "create it"))?;
    let unfinished = data.join("__metadata.new");
    if let Err(source) = fs::remove_dir_all(&unfinished)
        && source.kind() != io::ErrorKind::NotFound
    {
        return Err(io_error(&unfinished, "remove it")(source));
    }
    fs::create_dir(&unfinished).map_err(io_error(&unfinished, "create it"))?;
    FrameLog::create(&unfinished, first)?;
    fs::rename(&unfinished, directory).map_err(io_error(&unfinished, "rename it"))
}

/// Returns a path that shows that a broker has used the directory, if there is one.
pub fn evidence_of_use(data: &Path) -> Result<Option<PathBuf>, DataDirectoryError> {
    let entries = match fs::read_dir(data) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(source) => return Err(io_error(data, "list it")(source)),
    };
    for entry in entries {
        let entry = entry.map_err(io_error(data, "list it"))?;
        let name = entry.file_name();
        if name == META_PROPERTIES
            || (is_partition_name(&name.to_string_lossy())
                && fs::try_is_dir(entry.path()).map_err(io_error(data, "list it"))?)
        {
            return Ok(Some(entry.path()));
        }
    }
    Ok(None)
}

fn is_partition_name(name: &str) -> bool {
    name.rsplit_once('-').is_some_and(|(topic, partition)| {
        TopicName::new(topic).is_ok()
            && !partition.is_empty()
            && partition.bytes().all(|byte| byte.is_ascii_digit())
    })
}

/// Updates `meta.properties` to match the metadata log, for operators and for Kafka's tools. Preserves the file's downgrade guard, a line that
/// stops old releases from opening a directory that has a journal (a shard's write-ahead log).
pub fn write_meta_properties(
    data: &Path,
    cluster: ClusterId,
    node: NodeId,
    directory: DirectoryId,
) -> Result<(), DataDirectoryError> {
    let path = data.join(META_PROPERTIES);
    let text =
        format!("version=1\ncluster.id={cluster}\nnode.id={node}\ndirectory.id={directory}\n");
    let present = guard::read_meta_properties(data).map_err(io_error(&path, "read it"))?;
    let (guard_line, entries) = guard::split(present.as_deref().unwrap_or_default());
    if entries == text.as_bytes() {
        return Ok(());
    }
    let file = [guard_line, text.as_bytes()].concat();
    match atomic_file::replace_through(&path, UNFINISHED_SUFFIX, &file) {
        // Tolerate a full disk if the file exists: the old file already has the node id and the cluster id, which are all that startup checks.
        Err(error) if present.is_some() && error.is_disk_full() => {
            tracing::warn!(%error, "cannot write the directory id; retrying at the next start");
            Ok(())
        }
        written => written.map_err(io_error(&path, "write it")),
    }
}

/// Checks `meta.properties` against the node id and against the cluster id in the metadata. This prevents starting a directory as another
/// node, or combining it with another cluster's metadata. `cluster` is `None` if the node has not joined a cluster yet.
pub fn check_identity(
    data: &Path,
    node: NodeId,
    cluster: Option<ClusterId>,
) -> Result<(), DataDirectoryError> {
    let path = data.join(META_PROPERTIES);
    let Some(bytes) = guard::read_meta_properties(data).map_err(io_error(&path, "read it"))? else {
        return Ok(());
    };
    let refused = |reason| DataDirectoryError::MetaProperties {
        path: path.clone(),
        reason,
    };
    let text = String::from_utf8(bytes).map_err(|_| refused("is not text".into()))?;
    let entries = parse_properties(&text).map_err(|error| refused(error.to_string()))?;
    let value = |name: &str| {
        // If a key appears twice, the last entry wins, as in Java. This skips the downgrade guard: an extra `node.id` entry on the first line, which
        // makes old releases refuse the directory.
        let entry = entries.iter().rfind(|(present, _)| present == name);
        entry
            .map(|(_, value)| value.clone())
            .ok_or_else(|| refused(format!("{name} is missing")))
    };
    let found = value("node.id")?;
    if found != node.to_string() {
        return Err(DataDirectoryError::OtherNode {
            path,
            found,
            configured: node,
        });
    }
    let found = value("cluster.id")?;
    let cluster = cluster.ok_or_else(|| {
        refused(format!(
            "it has cluster id {found}, but the metadata belongs to no cluster"
        ))
    })?;
    if found != cluster.to_string() {
        return Err(DataDirectoryError::OtherCluster {
            path,
            found,
            metadata: cluster,
        });
    }
    Ok(())
}

fn io_error<E: Into<io::Error>>(
    path: &Path,
    operation: &'static str,
) -> impl FnOnce(E) -> DataDirectoryError + use<E> {
    let path = path.to_owned();
    move |error| DataDirectoryError::Io {
        path,
        operation,
        source: error.into(),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn open_as(data: &Path, node: i32) -> Result<ClusterId, DataDirectoryError> {
        let cluster = ClusterId::from_bits(7);
        format_if_new(data, b"first")?;
        check_identity(data, NodeId(node), Some(cluster))?;
        write_meta_properties(data, cluster, NodeId(node), DirectoryId(0))?;
        Ok(cluster)
    }

    #[test]
    fn a_new_directory_records_its_node_and_cluster() {
        let directory = tempfile::tempdir().unwrap();
        let data = directory.path().join("not/there/yet");
        let cluster = open_as(&data, 1).unwrap();
        assert_eq!(open_as(&data, 1).unwrap(), cluster);
        let text = fs::read_to_string(data.join(META_PROPERTIES)).unwrap();
        assert_eq!(
            text,
            format!(
                "version=1\ncluster.id={cluster}\nnode.id=1\ndirectory.id={}\n",
                DirectoryId(0)
            )
        );
    }

    #[test]
    fn a_directory_with_partitions_but_no_metadata_is_rejected() {
        let directory = tempfile::tempdir().unwrap();
        let data = directory.path();
        open_as(data, 1).unwrap();
        fs::remove_dir_all(data.join(METADATA_DIRECTORY)).unwrap();
        let refused = |evidence: &str| match open_as(data, 1) {
            Err(DataDirectoryError::MetadataMissing {
                path,
                evidence: found,
            }) => {
                assert_eq!(path, data.join(METADATA_DIRECTORY));
                assert_eq!(found, data.join(evidence));
            }
            other => panic!("{other:?}"),
        };
        refused(META_PROPERTIES);
        fs::remove_file(data.join(META_PROPERTIES)).unwrap();
        fs::create_dir(data.join("a.topic-17")).unwrap();
        refused("a.topic-17");
        fs::remove_dir(data.join("a.topic-17")).unwrap();
        fs::create_dir(data.join("lost+found")).unwrap();
        assert!(open_as(data, 1).is_ok(), "what is not ours does not matter");
    }

    #[test]
    fn a_first_start_that_crashed_is_finished() {
        let directory = tempfile::tempdir().unwrap();
        let data = directory.path();
        fs::create_dir(data.join("__metadata.new")).unwrap();
        fs::write(data.join("__metadata.new/metadata.log"), "half").unwrap();
        let cluster = open_as(data, 1).unwrap();
        fs::remove_file(data.join(META_PROPERTIES)).unwrap();
        assert_eq!(open_as(data, 1).unwrap(), cluster);
        assert!(data.join(META_PROPERTIES).exists());
    }

    #[test]
    fn a_directory_belongs_to_one_node_of_one_cluster() {
        let directory = tempfile::tempdir().unwrap();
        let data = directory.path();
        open_as(data, 1).unwrap();
        assert!(matches!(
            open_as(data, 2),
            Err(DataDirectoryError::OtherNode { .. })
        ));
        let other = format!("cluster.id={}\nnode.id=1\n", ClusterId::random());
        fs::write(data.join(META_PROPERTIES), other).unwrap();
        assert!(matches!(
            open_as(data, 1),
            Err(DataDirectoryError::OtherCluster { .. })
        ));
        fs::write(data.join(META_PROPERTIES), "node.id=1\n").unwrap();
        let error = open_as(data, 1).unwrap_err().to_string();
        assert!(
            error.ends_with("meta.properties: cluster.id is missing"),
            "{error}"
        );
    }

    #[test]
    fn the_journals_guard_is_ignored_and_kept() {
        let directory = tempfile::tempdir().unwrap();
        let data = directory.path();
        let cluster = open_as(data, 1).unwrap();
        corelog_storage::shorthands::prepare(data, 1, 1 << 20).unwrap();
        let node_ids = || {
            let text = fs::read_to_string(data.join(META_PROPERTIES)).unwrap();
            let entries = parse_properties(&text).unwrap().into_iter();
            let of_node = entries.filter(|(name, _)| name == "node.id");
            of_node.map(|(_, value)| value).collect::<Vec<_>>()
        };
        let guarded = node_ids();
        assert!(guarded[0].contains("SIGTERM") && guarded[1] == "1");
        open_as(data, 1).unwrap();
        write_meta_properties(data, cluster, NodeId(1), DirectoryId(9)).unwrap();
        assert_eq!(node_ids(), guarded);
        assert!(open_as(data, 2).is_err());
    }

    #[test]
    fn the_error_names_a_directory_that_cannot_be_created() {
        let error = open_as(Path::new("/proc/nothing/here"), 1)
            .unwrap_err()
            .to_string();
        assert!(error.starts_with("/proc/nothing/here"), "{error}");
    }
}
