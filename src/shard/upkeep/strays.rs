//! Decides the fate of stray directories: partition directories that belong to no replica, and were
//! renamed to `-stray`.
//!
//! | The directory | Is |
//! |---|---|
//! | Has the id of a topic whose deletion the metadata records, or no id and no records | Removed after `file.delete.delay.ms` |
//! | Is the old copy of a replica that was created again from another broker | Removed once that replica is in sync |
//! | Holds a log that the metadata does not know | Kept, and reported to the health check |
//! | Is any other copy of an existing topic's log | Kept |

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use crate::context::ShardContext;
use crate::log_dirs::REPLACED_COPY_FILE;
use crate::upkeep::slow_removal;
use corelog_base::config::Overrides;
use corelog_base::model::{NodeId, TopicId, TopicPartition};
use corelog_io::clock::Monotonic;
use corelog_io::file_error::FileError;
use corelog_io::{blocking, executor, fs};
use corelog_metadata::MetadataImage;
use corelog_storage::directory::partition_dir::{Removal, RemovedDirName};
use corelog_storage::directory::partition_directory::Identity;
use corelog_storage::directory::partition_files::PartitionFiles;

/// How long to wait before checking a stray directory again: after an I/O error, while its replica
/// catches up, or while it waits for the operator.
const STRAY_RETRY_MS: u64 = 10_000;

/// The most stray directories that the log message names. It only counts the others.
const STRAYS_NAMED_MAX: usize = 8;

#[derive(Clone, Debug, PartialEq, Eq)]
struct Stray {
    path: PathBuf,
    removable_at: Monotonic,
}

/// The stray directories that wait for a check. If the broker exits first, its next startup finds them again.
#[derive(Debug, Default)]
struct StrayDirectories {
    /// Ordered by due time.
    waiting: Vec<(Monotonic, Stray)>,
}

impl StrayDirectories {
    fn push(&mut self, due: Monotonic, stray: Stray) {
        let place = self.waiting.partition_point(|(other, _)| *other <= due);
        self.waiting.insert(place, (due, stray));
    }

    fn take_due(&mut self, now: Monotonic) -> Vec<Stray> {
        let due_count = self.waiting.partition_point(|(due, _)| *due <= now);
        let due = self.waiting.drain(..due_count);
        due.map(|(_, stray)| stray).collect()
    }
}

pub struct Strays {
    context: Rc<ShardContext>,
    waiting: RefCell<StrayDirectories>,
}

impl Strays {
    pub fn new(context: &Rc<ShardContext>) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            waiting: RefCell::default(),
        })
    }

    /// Schedules a check of stray directories. None is removed before `file.delete.delay.ms`.
    pub fn remove_later(&self, paths: Vec<PathBuf>) {
        if paths.is_empty() {
            return;
        }
        // A stray directory has no topic, so the broker's default delay applies.
        let defaults = self.context.config().topic_config(&Overrides::default());
        let delay_ms = defaults.map_or(u64::MAX, |defaults| defaults.file_delete_delay_ms);
        let now = self.context.clock().monotonic();
        let removable_at = now + Duration::from_millis(delay_ms);
        let mut strays = self.waiting.borrow_mut();
        for path in paths {
            strays.push(now, Stray { path, removable_at });
        }
    }

    pub fn remove_due(self: &Rc<Self>) {
        let now = self.context.clock().monotonic();
        let mut due = self.waiting.borrow_mut().take_due(now);
        let log_dirs = self.context.log_dirs();
        due.retain(|stray| log_dirs.containing(&stray.path).failure().is_none());
        if !due.is_empty() {
            executor::spawn_background(self.clone().check(due, now)).detach();
        }
    }

    async fn check(self: Rc<Self>, due: Vec<Stray>, now: Monotonic) {
        let (image, node) = (self.context.image(), self.context.me());
        let judged = blocking::run(move || {
            let deleted = image.deleted_topics().collect();
            let with_verdict = |stray: Stray| (judge(&stray.path, &image, &deleted, node), stray);
            Vec::from_iter(due.into_iter().map(with_verdict))
        });
        let unknown_logs = self.context.cluster().unknown_logs();
        let retry_at = now + Duration::from_millis(STRAY_RETRY_MS);
        let (mut removable, mut has_new_log) = (Vec::new(), false);
        for (verdict, stray) in judged.await {
            match verdict {
                Ok(Verdict::Unknown) => has_new_log |= unknown_logs.add(&stray.path),
                Ok(_) => unknown_logs.remove(&stray.path),
                Err(_) => {}
            }
            let check_again = |at, stray| self.waiting.borrow_mut().push(at, stray);
            match verdict {
                Ok(Verdict::Remove) if now < stray.removable_at => {
                    check_again(stray.removable_at, stray);
                }
                Ok(Verdict::Remove) => removable.push(stray.path),
                Ok(Verdict::AwaitCatchUp | Verdict::Unknown) => check_again(retry_at, stray),
                Ok(Verdict::Keep) => {
                    tracing::warn!(path = %stray.path.display(), "keeping a stray directory: it may hold records of an existing topic");
                }
                Ok(Verdict::Gone) => {}
                Err(error) => {
                    tracing::warn!(%error, "cannot check a stray directory; retrying later");
                    check_again(retry_at, stray);
                }
            }
            executor::yield_if_needed().await;
        }
        if let Some(logs) = unknown_logs.report().filter(|_| has_new_log) {
            tracing::warn!(
                count = logs.count,
                first = logs.first_path,
                "keeping logs that the metadata does not know: if it is an older copy, put the newer \
                 one back and restart; otherwise read them with `corelog log dump`, and delete them"
            );
        }
        for path in removable {
            slow_removal::remove_directory(path, &self.context).await;
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    Remove,
    AwaitCatchUp,
    Keep,
    Unknown,
    /// The operator has removed the directory.
    Gone,
}

/// Applies the table at the top of this file. Does blocking I/O.
fn judge(
    stray: &Path,
    image: &MetadataImage,
    deleted: &BTreeSet<TopicId>,
    node: NodeId,
) -> Result<Verdict, FileError> {
    let name = stray.file_name().map(|name| name.to_string_lossy());
    let Some(name) = name.and_then(|name| RemovedDirName::parse(&name)) else {
        return Ok(Verdict::Keep);
    };
    if name.removal == Removal::Deleted {
        return Ok(Verdict::Remove);
    }
    let partition = name.partition();
    let topic = match Identity::of(stray, partition)? {
        Identity::Topic(topic) | Identity::WithoutId(Some(topic)) => topic,
        Identity::Absent => return Ok(Verdict::Gone),
        Identity::Empty => return Ok(Verdict::Remove),
        Identity::WithoutId(None) => {
            let segments = PartitionFiles::list(stray)?.segments;
            let is_empty = segments.values().all(|size_bytes| *size_bytes == 0);
            return Ok(if is_empty {
                Verdict::Remove
            } else {
                Verdict::Unknown
            });
        }
        Identity::Contradictory | Identity::Foreign => return Ok(Verdict::Keep),
    };
    if deleted.contains(&topic) {
        return Ok(Verdict::Remove);
    }
    let id = TopicPartition { topic, partition };
    if image.partition(id).is_none() || name.as_unknown() == Some(id) {
        return Ok(Verdict::Unknown);
    }
    let marker = stray.join(REPLACED_COPY_FILE);
    let is_replaced = fs::try_exists(&marker).map_err(FileError::of("look up", &marker))?;
    Ok(match image.partition(id).filter(|_| is_replaced) {
        None => Verdict::Keep,
        Some(state) if state.isr.contains(&node) || !state.replicas.contains(&node) => {
            Verdict::Remove
        }
        Some(_) => Verdict::AwaitCatchUp,
    })
}

/// Logs one message that tells the operator which directories were renamed to strays.
pub fn log_stray_directories(strays: &[PathBuf]) {
    let name = |path: &Path| {
        path.file_name()
            .map(|name| name.to_string_lossy().into_owned())
    };
    let is_stray = |name: &String| {
        RemovedDirName::parse(name).is_none_or(|name| name.removal == Removal::Stray)
    };
    let named: Vec<_> = strays
        .iter()
        .filter_map(|path| name(path))
        .filter(is_stray)
        .collect();
    if named.is_empty() {
        return;
    }
    let (shown, more) = named.split_at(named.len().min(STRAYS_NAMED_MAX));
    tracing::warn!(
        count = named.len(),
        directories = shown.join(", "),
        more = more.len(),
        "renamed partition directories that are not in the metadata to -stray; those of deleted \
         topics will be removed after file.delete.delay.ms"
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_stray_directory_is_checked_when_it_is_due() {
        let at = |seconds| Monotonic::ZERO + Duration::from_secs(seconds);
        let stray = |path: &str| Stray {
            path: path.into(),
            removable_at: Monotonic::ZERO,
        };
        let mut strays = StrayDirectories::default();
        for (due, path) in [(60, "c"), (5, "a"), (5, "b")] {
            strays.push(at(due), stray(path));
        }
        assert!(strays.take_due(at(4)).is_empty());
        assert_eq!(strays.take_due(at(5)), [stray("a"), stray("b")]);
        assert!(strays.take_due(at(59)).is_empty());
        assert_eq!(strays.take_due(at(60)), [stray("c")]);
    }
}
