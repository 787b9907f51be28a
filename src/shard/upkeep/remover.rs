//! Removes the files of deleted segments once `file.delete.delay.ms` has passed.

use std::cell::RefCell;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use crate::context::ShardContext;
use crate::upkeep::deleted_files::{DeletedFiles, DeletedSegment};
use crate::upkeep::slow_removal::{self, Speed};
use corelog_base::model::Offset;
use corelog_io::{blocking, executor};
use corelog_storage::directory::partition_files;
use corelog_writer::disk_guard::Room;

pub struct Remover {
    context: Rc<ShardContext>,
    waiting: RefCell<DeletedFiles>,
}

impl Remover {
    pub fn new(context: &Rc<ShardContext>) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            waiting: RefCell::default(),
        })
    }

    /// Schedules the removal of segments in `directory` whose files were already renamed for deletion.
    pub fn remove_after(&self, delay: Duration, directory: &Path, base_offsets: Vec<Offset>) {
        let due = self.context.clock().monotonic() + delay;
        for base_offset in base_offsets {
            self.waiting.borrow_mut().push(
                due,
                DeletedSegment {
                    directory: directory.to_owned(),
                    base_offset,
                },
            );
        }
    }

    /// Cancels the removals in a directory that is deleted as a whole, because a new partition may reuse its name.
    pub fn forget(&self, directory: &Path) {
        self.waiting.borrow_mut().forget(directory);
    }

    /// Removes the files whose delay has passed. If a disk is short of space, removes all its waiting files.
    pub fn remove_due(&self) {
        let mut files = self.waiting.borrow_mut();
        let log_dirs = self.context.log_dirs();
        let mut due = files.take_due(self.context.clock().monotonic());
        for (_, log_dir) in log_dirs
            .in_use()
            .filter(|(_, dir)| dir.room() != Room::Free)
        {
            due.extend(files.take_all(log_dir.path()));
        }
        due.retain(|due| !log_dirs.is_abandoned(log_dirs.containing(&due.directory)));
        if due.is_empty() {
            return;
        }
        executor::spawn_background(remove(due, self.context.clone())).detach();
    }
}

async fn remove(due: Vec<DeletedSegment>, context: Rc<ShardContext>) {
    let log_path = |segment: &DeletedSegment| {
        partition_files::deleted_log_path(&segment.directory, segment.base_offset)
    };
    let mut measured = Vec::new();
    for segments in due.chunk_by(|one, next| one.directory == next.directory) {
        let log_dir = context.log_dirs().containing(&segments[0].directory);
        let files: Vec<_> = segments.iter().map(log_path).collect();
        measured.push((segments, slow_removal::measure(&files, log_dir).await));
    }
    for (segments, mut pending) in measured {
        for segment in segments {
            let shrunk =
                slow_removal::shrink(log_path(segment), Speed::Fixed, &mut pending, &context);
            if let Err(error) = shrunk.await {
                tracing::warn!(%error, "cannot truncate a deleted segment's file");
            }
            let (directory, base_offset) = (segment.directory.clone(), segment.base_offset);
            let removed =
                blocking::run(move || partition_files::remove_deleted(&directory, base_offset));
            if let Err(error) = removed.await {
                tracing::warn!(%error, "cannot remove a deleted segment's files; they remain until the next start");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_shard::{TestShard, file_count};

    #[test]
    fn deleted_files_wait_for_their_delay_unless_space_is_short() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[("retention.bytes", "1")]).await;
            shard.fill_segments(&partition, 2).await;
            shard.parts.retention.expire_all_partitions().await;
            shard.pass(1).await;
            for (room, left_count) in [(Room::Free, 1), (Room::Reserve, 0)] {
                shard.set_room(room);
                shard.parts.remover.remove_due();
                shard.pass(1).await;
                assert_eq!(file_count(&partition, ".log.deleted"), left_count);
            }
        });
    }
}
