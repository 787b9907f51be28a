//! Fault injection for changes to small files and directories.
//!
//! Every such change passes through this module. A test can fail any one change, or drop that change and all later ones as if the process
//! had crashed. Release builds only make the change.

use std::io;

use crate::fs::File;

/// Performs a change to a file or directory that needs no new disk space.
pub fn change<T>(make: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    #[cfg(feature = "simulation")]
    return planned::make(planned::Space::NotNeeded, make);
    #[cfg(not(feature = "simulation"))]
    make()
}

/// Performs a change that may need new disk space, such as creating or extending a file.
pub fn growth<T>(make: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    #[cfg(feature = "simulation")]
    return planned::make(planned::Space::Needed, make);
    #[cfg(not(feature = "simulation"))]
    make()
}

/// Writes all of `bytes` at `position`. If a test injects a failure here, only the first half is written.
pub fn write_all_at(file: &File, bytes: &[u8], position: u64) -> io::Result<()> {
    #[cfg(feature = "simulation")]
    if let Err(error) = planned::meet(planned::Space::Needed) {
        file.write_all_at(&bytes[..bytes.len() / 2], position)?;
        return Err(error);
    }
    file.write_all_at(bytes, position)
}

#[cfg(feature = "simulation")]
pub mod planned {
    use std::cell::Cell;
    use std::io;

    /// The fault that a test injects into one file system operation (a "change").
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum Fault {
        /// Only this change fails, with the given error.
        Fails(io::ErrorKind),
        /// This change takes effect but still returns the error, as on a disk that reports an error too late.
        FailsAfter(io::ErrorKind),
        /// The disk is full from this change on, so every change that needs new space fails.
        DiskFull,
        /// The process crashes: neither this change nor any later change happens.
        Dies,
    }

    thread_local! {
        static PLAN: Cell<Option<(usize, Fault)>> = const { Cell::new(None) };
        static MADE: Cell<usize> = const { Cell::new(0) };
    }

    #[derive(Clone, Copy, PartialEq, Eq)]
    pub(super) enum Space {
        Needed,
        NotNeeded,
    }

    /// What the caller sees of a file system change that does take effect: success, or an injected error.
    pub(super) enum Change {
        Made,
        MadeAndFails(io::ErrorKind),
    }

    pub(super) fn meet(space: Space) -> io::Result<Change> {
        let at = MADE.replace(MADE.get() + 1);
        match PLAN.get() {
            Some((planned, Fault::Fails(kind))) if at == planned => Err(kind.into()),
            Some((planned, Fault::DiskFull)) if at >= planned && space == Space::Needed => {
                Err(io::ErrorKind::StorageFull.into())
            }
            Some((planned, Fault::Dies)) if at >= planned => Err(io::Error::other("dead")),
            Some((planned, Fault::FailsAfter(kind))) if at == planned => {
                Ok(Change::MadeAndFails(kind))
            }
            _ => Ok(Change::Made),
        }
    }

    pub(super) fn make<T>(space: Space, make: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        match meet(space)? {
            Change::Made => make(),
            Change::MadeAndFails(kind) => make().and(Err(kind.into())),
        }
    }

    /// Runs `step` and injects `fault` into its file system change number `at`, counted from 0. Returns the result, and whether `step` got that far.
    pub fn with<T>(at: usize, fault: Fault, step: impl FnOnce() -> T) -> (T, bool) {
        PLAN.set(Some((at, fault)));
        MADE.set(0);
        let result = step();
        PLAN.set(None);
        (result, MADE.get() > at)
    }

    /// Repeats a fault test for each file system change of the code under test: calls `try_at` with 0, 1, 2 and so on, until it returns false
    /// because that code makes no such change. Returns the number of changes.
    pub fn for_each_change(mut try_at: impl FnMut(usize) -> bool) -> usize {
        const MORE_THAN_ANY_STEP_HAS: usize = 1_000;
        (0..MORE_THAN_ANY_STEP_HAS)
            .find(|&at| !try_at(at))
            .expect("a step ends")
    }
}
