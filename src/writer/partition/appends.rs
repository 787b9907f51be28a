//! What the write path remembers about a partition's recent appends.

use std::cell::{Cell, RefCell};
use std::sync::Arc;

use corelog_io::clock::Monotonic;
use corelog_io::disk::DiskError;

pub struct Appends {
    last_at: Cell<Monotonic>,
    is_paced: Cell<bool>,
    shortage: RefCell<Option<Arc<DiskError>>>,
}

impl Appends {
    pub fn new(last_at: Monotonic) -> Self {
        Self {
            last_at: Cell::new(last_at),
            is_paced: Cell::new(false),
            shortage: RefCell::default(),
        }
    }

    pub fn on_appended(&self, now: Monotonic) {
        self.last_at.set(now);
    }

    pub fn last_at(&self) -> Monotonic {
        self.last_at.get()
    }

    pub fn set_paced(&self, is_paced: bool) {
        self.is_paced.set(is_paced);
    }

    /// Whether the last batches were catch-up data, whose writes yield to clients.
    pub fn is_paced(&self) -> bool {
        self.is_paced.get()
    }

    /// Records that a write has failed for lack of descriptors or kernel memory. Returns whether this starts a shortage.
    pub fn on_shortage(&self, error: Arc<DiskError>) -> bool {
        self.shortage.replace(Some(error)).is_none()
    }

    pub fn end_shortage(&self) {
        self.shortage.take();
    }

    /// While a write is being retried, produce requests fail with its error.
    pub fn shortage(&self) -> Option<Arc<DiskError>> {
        self.shortage.borrow().clone()
    }
}
