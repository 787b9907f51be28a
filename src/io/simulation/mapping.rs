//! Simulates a memory-mapped file. Writes to it survive a kill of the process. The kernel may write pages to disk at any time, so after a power
//! loss each page may have any content that it has had since its last sync.

use std::io;
use std::ops::Range;
use std::path::Path;

use rand::RngExt;

use super::context::{here, world};
use super::files::{Fate, Operation, SimulatedFile, SimulatedOpen};
use super::world::State;

/// The share of writes after which the file's content is remembered as a state that a power loss may leave.
const REMEMBERED_SHARE: f64 = 0.1;

/// The share of `is_dirty` calls that report that the kernel has written a page to disk.
const WRITTEN_BACK_SHARE: f64 = 0.01;

pub(crate) struct SimulatedMapping(SimulatedFile);

impl SimulatedMapping {
    pub fn open(path: &Path) -> io::Result<Self> {
        let open = SimulatedOpen {
            write: true,
            ..SimulatedOpen::default()
        };
        open.open(path).map(Self)
    }

    pub fn is_dirty(&self) -> bool {
        !world()
            .state
            .borrow_mut()
            .rng
            .random_bool(WRITTEN_BACK_SHARE)
    }

    /// Simulates pre-faulting the pages. It takes simulated time, and does not complete while the disk is hung.
    pub async fn touch(&self) -> io::Result<()> {
        let (here, disk) = (here().expect("files are used by a node"), self.0.disk());
        crate::blocking::run(move || world().state.borrow_mut().note_use(here, disk)).await;
        Ok(())
    }

    pub fn store(&self, range: Range<u64>, fill: impl FnOnce(&mut [u8])) -> io::Result<()> {
        let mut bytes = vec![0; (range.end - range.start) as usize];
        fill(&mut bytes);
        let (here, world) = (here().expect("files are used by a node"), world());
        let state = &mut *world.state.borrow_mut();
        let path = self.0.path().display();
        let fate = state.fate(
            here,
            self.0.disk(),
            Operation::Store,
            &format_args!("{range:?} of {path}"),
        );
        state.trace.note(crc32fast::hash(&bytes));
        let State { nodes, rng, .. } = state;
        let (len_bytes, result) = match fate {
            Fate::Happens | Fate::Short => (bytes.len(), Ok(())),
            Fate::Fails(error) => return Err(error),
            Fate::FailsHalf(error) => (rng.random_range(0..bytes.len()), Err(error)),
            Fate::FailsAfter(error) => (bytes.len(), Err(error)),
        };
        let disk = &mut nodes[here.node.index()].disks[self.0.disk()];
        disk.store(self.0.inode(), range.start, &bytes[..len_bytes]);
        if rng.random_bool(REMEMBERED_SHARE) {
            disk.remember_pages(self.0.inode(), rng);
        }
        result
    }

    pub fn sync(&self, range: Range<u64>) -> io::Result<()> {
        self.0.perform(Operation::Sync, |disk, _| {
            disk.sync_pages(self.0.inode(), range);
            Ok(())
        })
    }
}
