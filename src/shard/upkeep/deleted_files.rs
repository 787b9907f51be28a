//! The queue of segments whose files were renamed for deletion and stay on disk for `file.delete.delay.ms`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use corelog_base::model::Offset;
use corelog_io::clock::Monotonic;

/// The segments that wait for removal, ordered by due time. If the broker exits first, its next startup removes their files.
#[derive(Debug, Default)]
pub struct DeletedFiles {
    waiting: BTreeMap<(Monotonic, u64), DeletedSegment>,
    next_number: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeletedSegment {
    pub directory: PathBuf,
    pub base_offset: Offset,
}

impl DeletedFiles {
    pub fn push(&mut self, due: Monotonic, segment: DeletedSegment) {
        self.waiting.insert((due, self.next_number), segment);
        self.next_number += 1;
    }

    /// Takes the segments that are due at `now`, the most overdue first.
    pub fn take_due(&mut self, now: Monotonic) -> Vec<DeletedSegment> {
        let later = self.waiting.split_off(&(now, u64::MAX));
        let due = std::mem::replace(&mut self.waiting, later);
        due.into_values().collect()
    }

    /// Forgets the segments of a directory that was renamed for deletion, because a new partition may reuse the directory's name.
    pub fn forget(&mut self, directory: &Path) {
        self.waiting.retain(|_, it| it.directory != directory);
    }

    /// Takes all segments in this log directory, due or not, because their disk space is needed now.
    pub fn take_all(&mut self, log_dir: &Path) -> Vec<DeletedSegment> {
        let waiting = std::mem::take(&mut self.waiting).into_iter();
        let taken: BTreeMap<_, _>;
        (taken, self.waiting) = waiting.partition(|(_, due)| due.directory.starts_with(log_dir));
        taken.into_values().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    fn segment(base_offset: i64) -> DeletedSegment {
        DeletedSegment {
            directory: "d".into(),
            base_offset: Offset(base_offset),
        }
    }

    #[test]
    fn segments_become_due_by_their_deadlines_regardless_of_insertion_order() {
        let at = |seconds| Monotonic::ZERO + Duration::from_secs(seconds);
        let mut files = DeletedFiles::default();
        files.push(at(60), segment(1));
        files.push(at(5), segment(2));
        files.push(at(5), segment(3));
        assert_eq!(files.take_due(at(4)), []);
        assert_eq!(files.take_due(at(5)), [segment(2), segment(3)]);
        assert_eq!(files.take_all(Path::new("")), [segment(1)]);
        assert_eq!(files.take_all(Path::new("")), []);
    }

    #[test]
    fn the_segments_of_a_deleted_directory_are_forgotten() {
        let mut files = DeletedFiles::default();
        files.push(Monotonic::ZERO, segment(1));
        files.forget(Path::new("other"));
        files.push(Monotonic::ZERO, segment(2));
        assert_eq!(files.waiting.len(), 2);
        files.forget(Path::new("d"));
        assert_eq!(files.take_all(Path::new("")), []);
    }
}
