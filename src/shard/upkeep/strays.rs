//! Removes stray directories: partition directories that belong to no topic and were renamed to `-stray`. A stray directory is removed
//! after `file.delete.delay.ms`. It is kept if its topic id belongs to an existing topic, or if its identity is unclear. The exception
//! is the old copy of a replica that was created again from another broker: it is removed once that replica is in sync.

use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use crate::context::ShardContext;
use crate::log_dirs::REPLACED_COPY_FILE;
use crate::upkeep::slow_removal;
use corelog_base::config::Overrides;
use corelog_base::model::{NodeId, TopicPartition};
use corelog_io::clock::Monotonic;
use corelog_io::file_error::FileError;
use corelog_io::{blocking, executor, fs};
use corelog_metadata::MetadataImage;
use corelog_storage::directory::partition_dir::{Removal, RemovedDirName};
use corelog_storage::directory::partition_directory::Identity;

/// How long to wait before checking a stray directory again, after an I/O error or while its replica catches up.
const STRAY_RETRY_MS: u64 = 10_000;

/// The most stray directories that the log message names. It only counts the others.
const STRAYS_NAMED_MAX: usize = 8;

/// The stray directories that wait for removal. If the broker exits first, its next startup finds them again.
#[derive(Debug, Default)]
struct StrayDirectories {
    /// Ordered by due time.
    waiting: Vec<(Monotonic, PathBuf)>,
}

impl StrayDirectories {
    fn push(&mut self, due: Monotonic, path: PathBuf) {
        let place = self.waiting.partition_point(|(other, _)| *other <= due);
        self.waiting.insert(place, (due, path));
    }

    fn take_due(&mut self, now: Monotonic) -> Vec<PathBuf> {
        let due_count = self.waiting.partition_point(|(due, _)| *due <= now);
        let due = self.waiting.drain(..due_count);
        due.map(|(_, path)| path).collect()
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

    /// Schedules the removal of stray directories after `file.delete.delay.ms`.
    pub fn remove_later(&self, paths: Vec<PathBuf>) {
        if paths.is_empty() {
            return;
        }
        // A stray directory has no topic, so the broker's default delay applies.
        let defaults = self.context.config().topic_config(&Overrides::default());
        let delay_ms = defaults.map_or(u64::MAX, |defaults| defaults.file_delete_delay_ms);
        let due = self.context.clock().monotonic() + Duration::from_millis(delay_ms);
        let mut strays = self.waiting.borrow_mut();
        for path in paths {
            strays.push(due, path);
        }
    }

    pub fn remove_due(self: &Rc<Self>) {
        let now = self.context.clock().monotonic();
        let mut due = self.waiting.borrow_mut().take_due(now);
        due.retain(|path| self.context.log_dirs().containing(path).failure().is_none());
        if due.is_empty() {
            return;
        }
        let (strays, image) = (self.clone(), self.context.image());
        executor::spawn_background(async move {
            for path in due {
                let (stray, image) = (path.clone(), image.clone());
                let (node, due) = (strays.context.me(), now + Duration::from_millis(STRAY_RETRY_MS));
                match blocking::run(move || judge(&stray, &image, node)).await {
                    Ok(Verdict::Remove) => slow_removal::remove_directory(path, &strays.context).await,
                    Ok(Verdict::AwaitCatchUp) => strays.waiting.borrow_mut().push(due, path),
                    Ok(Verdict::Keep) => {
                        tracing::warn!(path = %path.display(), "keeping a stray directory: it may hold records of an existing topic");
                    }
                    Err(error) => {
                        tracing::warn!(%error, "cannot check a stray directory; retrying later");
                        strays.waiting.borrow_mut().push(due, path);
                    }
                }
            }
        })
        .detach();
    }
}

#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    Remove,
    AwaitCatchUp,
    Keep,
}

/// A directory is safe to remove if it belongs to a deleted replica, or its topic id is missing or unknown. A directory that an operator has
/// misplaced or renamed still has the id of an existing topic, and is kept.
fn judge(stray: &Path, image: &MetadataImage, node: NodeId) -> Result<Verdict, FileError> {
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
        Identity::Absent | Identity::Empty | Identity::WithoutId(None) => {
            return Ok(Verdict::Remove);
        }
        Identity::Contradictory | Identity::Foreign => return Ok(Verdict::Keep),
    };
    if image.topic_by_id(topic).is_none() {
        return Ok(Verdict::Remove);
    }
    let marker = stray.join(REPLACED_COPY_FILE);
    let is_replaced = fs::try_exists(&marker).map_err(FileError::of("look up", &marker))?;
    Ok(
        match image
            .partition(TopicPartition { topic, partition })
            .filter(|_| is_replaced)
        {
            None => Verdict::Keep,
            Some(state) if state.isr.contains(&node) || !state.replicas.contains(&node) => {
                Verdict::Remove
            }
            Some(_) => Verdict::AwaitCatchUp,
        },
    )
}

/// Logs one message that tells the operator which stray directories will be removed, and when.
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
        "renamed partition directories that are not in the metadata to -stray; they will be \
         removed after file.delete.delay.ms unless their topic id still exists"
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_stray_directory_is_removed_when_it_is_due() {
        let at = |seconds| Monotonic::ZERO + Duration::from_secs(seconds);
        let mut strays = StrayDirectories::default();
        for (due, path) in [(60, "c"), (5, "a"), (5, "b")] {
            strays.push(at(due), path.into());
        }
        assert!(strays.take_due(at(4)).is_empty());
        assert_eq!(strays.take_due(at(5)), [PathBuf::from("a"), "b".into()]);
        assert!(strays.take_due(at(59)).is_empty());
        assert_eq!(strays.take_due(at(60)), [PathBuf::from("c")]);
    }
}
