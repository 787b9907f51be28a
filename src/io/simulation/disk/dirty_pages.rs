//! Simulates the unsynced pages of a memory-mapped file. The kernel may have written any earlier version of a page to disk, so earlier states of
//! the file are remembered, and a power loss picks among them.

use std::ops::Range;

use rand::RngExt;
use rand::rngs::StdRng;

use super::content::{Change, Content};
use super::{Disk, FileBody, Inode};
use corelog_base::model::limits::PAGE_BYTES;

/// The most earlier states that are remembered for one file. At the limit, a new state replaces a random one.
const REMEMBERED_STATES_MAX: usize = 8;

impl Disk {
    /// Simulates a write through a memory mapping, into space that is already allocated.
    pub fn store(&mut self, inode: Inode, position: u64, bytes: &[u8]) {
        if let Ok(file) = self.file_mut(inode) {
            file.earlier_states.get_or_insert_default();
            let bytes = bytes.into();
            file.now.apply(&Change::Write { position, bytes });
        }
    }

    /// Remembers the file's current content as a state that a power loss may leave, because the kernel may write any page to disk now.
    pub fn remember_pages(&mut self, inode: Inode, rng: &mut StdRng) {
        if let Ok(file) = self.file_mut(inode) {
            let states = file.earlier_states.get_or_insert_default();
            if states.len() == REMEMBERED_STATES_MAX {
                states.swap_remove(rng.random_range(0..states.len()));
            }
            states.push(file.now.clone());
        }
    }

    /// Simulates an msync of `range`: afterwards, no power loss can restore an older version of these pages.
    pub fn sync_pages(&mut self, inode: Inode, range: Range<u64>) {
        let Ok(file) = self.file_mut(inode) else {
            return;
        };
        let synced = copy_of(&file.now, range);
        let states = file.earlier_states.iter_mut().flatten();
        for state in states.chain([&mut file.durable]) {
            state.apply(&synced);
        }
    }
}

impl FileBody {
    /// Makes the writes through a memory mapping durable. Call this after the file's other changes are synced.
    pub(super) fn sync_stores(&mut self) {
        if self.earlier_states.take().is_some() {
            self.durable = self.now.clone();
        }
    }

    /// Simulates a power loss for writes through a memory mapping. The file gets its content from one moment (the latest, with probability
    /// `kept_share`), and then some pages may be replaced by their content from other moments.
    pub(super) fn lose_stores(&mut self, kept_share: f64, rng: &mut StdRng) {
        let Some(mut states) = self.earlier_states.take() else {
            return;
        };
        states.extend([self.durable.clone(), self.now.clone()]);
        let main = if rng.random_bool(kept_share) {
            states.len() - 1
        } else {
            rng.random_range(0..states.len() - 1)
        };
        let other_share = [0.0, 0.0, 0.02, 0.5][rng.random_range(0..4)];
        let page_bytes = PAGE_BYTES as u64;
        for position in (0..self.durable.size_bytes()).step_by(PAGE_BYTES) {
            let is_other = rng.random_bool(other_share);
            let state = if is_other {
                rng.random_range(0..states.len())
            } else {
                main
            };
            let page = copy_of(&states[state], position..position + page_bytes);
            self.durable.apply(&page);
        }
    }
}

fn copy_of(content: &Content, range: Range<u64>) -> Change {
    let mut bytes = vec![0; (range.end - range.start) as usize];
    content.read(range.start, &mut bytes);
    Change::Write {
        position: range.start,
        bytes: bytes.into(),
    }
}
