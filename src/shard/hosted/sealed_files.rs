//! Tracks the work on the files of a partition's sealed segments, and how far its segment table describes them.

use std::cell::Cell;
use std::rc::Rc;

use corelog_base::model::Offset;
use corelog_io::fifo_lock::FifoLock;

#[derive(Default)]
pub struct SealedFiles {
    rewrites: FifoLock,
    /// Each running deletion holds a clone.
    deletions: Rc<()>,
    replaced_count: Cell<u64>,
    table_point: Cell<Offset>,
    is_table_outdated: Cell<bool>,
}

impl SealedFiles {
    /// A compaction or a repair holds this lock from its first temporary file to its last swap.
    pub fn rewrites(&self) -> &FifoLock {
        &self.rewrites
    }

    /// Keep the result until the files of the segments that leave the log are renamed.
    #[must_use]
    pub fn begin_deletion(&self) -> Rc<()> {
        self.deletions.clone()
    }

    /// Whether the directory has exactly the sealed segments that the log in memory has.
    pub fn are_as_in_memory(&self) -> bool {
        Rc::strong_count(&self.deletions) == 1 && self.rewrites.try_take().is_some()
    }

    /// Changes whenever a compaction or a repair has replaced segments.
    pub fn replaced_count(&self) -> u64 {
        self.replaced_count.get()
    }

    pub fn on_replaced(&self) {
        self.replaced_count.update(|count| count + 1);
    }

    /// The segment table describes nothing above this offset.
    pub fn table_point(&self) -> Offset {
        self.table_point.get()
    }

    /// The segments that end above this offset are not in the table.
    pub fn listed_end(&self) -> Offset {
        if self.is_table_outdated.get() {
            Offset::ZERO
        } else {
            self.table_point()
        }
    }

    pub fn set_table_point(&self, recovery_point: Offset) {
        self.table_point.set(recovery_point);
        self.is_table_outdated.set(false);
    }

    pub fn continue_table(&self, closed: &Self) {
        self.table_point.set(closed.table_point());
        self.is_table_outdated.set(closed.is_table_outdated.get());
    }

    pub fn request_table(&self) {
        self.is_table_outdated.set(true);
    }
}
