//! Keeps a log from assigning its offsets again after a journal file or an ack buffer is gone.
//!
//! Nothing tells how many acknowledged records such a file had. The start replaces the journal, so
//! it first puts an empty file, `MARK_FILE`, into the directory of each affected replica.
//!
//! | A replica with the mark | Result | The mark is removed |
//! |---|---|---|
//! | Its partition has other replicas. | It reports a total loss, so only an unclean election can choose it. | when the controller knows |
//! | It is the only one. | It stays offline like a missing log, but keeps its intact records. | after an unclean election |

use std::convert::Infallible;
use std::path::Path;

use crate::lifecycle::created_replicas::CreatedReplicas;
use crate::lifecycle::replica_config::is_copying_mirror;
use crate::log_dirs::LogDirs;
use corelog_base::model::{NodeId, TopicPartition};
use corelog_io::file_error::FileError;
use corelog_io::{atomic_file, dir, fs, parallel};
use corelog_metadata::{Loss, MetadataImage};
use corelog_storage::directory::partition_directory::PartitionDirectory;
use corelog_writer::log_dir::LogDir;

const MARK_FILE: &str = "unaccepted.loss";

/// How many threads look for marks at a start.
const LOOKUP_THREADS: usize = 8;

/// Marks the replicas in `log_dir` that could reuse offsets, and keeps the marked only replicas
/// offline. Returns the other marked replicas, for the controller. Does blocking I/O.
pub fn hold_at_start(
    log_dirs: &LogDirs,
    log_dir: &LogDir,
    image: &MetadataImage,
    node: NodeId,
    created: &CreatedReplicas,
) -> Result<Vec<(TopicPartition, Loss)>, FileError> {
    let (mut replicas, mut has_new_marks) = (Vec::new(), false);
    for topic in image.topics().filter(|topic| !is_copying_mirror(topic)) {
        for (id, state) in topic.partitions_from(0) {
            let is_here = |index| log_dirs.get(index).path() == log_dir.path();
            if !state.replicas.contains(&node) || !log_dirs.index_of(id).is_some_and(is_here) {
                continue;
            }
            let directory = PartitionDirectory::new(log_dir.path(), &topic.name, id);
            let mark = directory.path().join(MARK_FILE);
            let journal = log_dir.stored_journal();
            // Only the salvage of an only replica skips the offsets of damaged blocks.
            let may_reuse_offsets = if state.is_replicated() {
                // Without the manifest, only such a salvage applies the journal's entries.
                let lacks_manifest = journal.losses().iter().any(|loss| loss.ring.is_none());
                journal.has_lost_blocks(id) || lacks_manifest && journal.has_entries(id)
            } else {
                journal.has_unbounded_loss(id)
            };
            if may_reuse_offsets
                && created.may_include(id)
                && !log_dirs.is_missing(id)
                && fs::is_dir(directory.path())
            {
                fs::File::create(&mark).map_err(FileError::of("create", &mark))?;
                has_new_marks = true;
            }
            replicas.push((id, state.is_replicated(), directory));
        }
    }
    if has_new_marks {
        dir::sync_file_system(log_dir.path())?;
    }
    let Ok(marked) = parallel::for_all(replicas, LOOKUP_THREADS, |replica| {
        Ok::<_, Infallible>(is_marked(replica.2.path()).then_some(replica))
    });
    let (mut doubtful, mut held_count) = (Vec::new(), 0);
    for (id, is_replicated, directory) in marked.into_iter().flatten() {
        if is_replicated {
            doubtful.push((id, Loss::Everything));
            log_dirs.add_mark_to_report(directory.path().join(MARK_FILE));
        } else if !log_dirs.is_missing(id) {
            log_dirs.hold_incomplete(id);
            held_count += 1;
        }
    }
    if held_count > 0 {
        tracing::error!(
            count = held_count,
            path = %log_dir.path().display(),
            "a journal file or an ack buffer was missing or outdated, so partitions without another replica may lack acknowledged \
             records. They stay offline until `corelog cluster elect TOPIC PARTITION --unclean`, or `--unclean --all`, accepts the loss"
        );
    }
    Ok(doubtful)
}

fn is_marked(directory: &Path) -> bool {
    fs::File::open(directory.join(MARK_FILE)).is_ok()
}

/// Removes the mark, if there is one, after the loss marks that replace it are durable. The caller
/// must sync the directory again. Does blocking I/O.
pub(super) fn accept(directory: &Path) -> Result<(), FileError> {
    if !is_marked(directory) {
        return Ok(());
    }
    dir::sync_dir(directory)?;
    atomic_file::remove(&directory.join(MARK_FILE))
}

/// Removes the marks of replicated partitions. Call it once the controller knows of their losses.
/// Does blocking I/O.
pub fn remove_reported_marks(log_dirs: &LogDirs) {
    for mark in log_dirs.take_marks_to_report() {
        let directory = mark.parent().expect("a mark is in a directory");
        if let Err(error) = atomic_file::remove(&mark).and_then(|()| dir::sync_dir(directory)) {
            tracing::warn!(%error, "cannot remove the mark of a loss; the next start reports that loss again");
        }
    }
}
