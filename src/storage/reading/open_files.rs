//! Caches the open segment files of one shard, up to a limit. A file is opened on demand. At the limit, the least recently used idle file is closed.
//!
//! The limit counts file descriptors: open files, files being opened or closed, and files that have left this cache but are still in use.
//! If no file can be closed, the caller waits in a queue for at most `OPEN_FILE_WAIT_MS`. The caller then gets an out-of-descriptors error,
//! which does not count as a disk failure. The same happens when the process or the system runs out of descriptors, regardless of this
//! limit.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use rustc_hash::FxHashMap;

use crate::reading::descriptor_queue::DescriptorQueue;
use crate::reading::descriptor_queue::OPEN_FILE_RETRY_MS;
use crate::reading::retired_files::{Retired, RetiredFiles};
use crate::segment::segment_key::{LogId, SegmentKey};
use corelog_base::model::Offset;
use corelog_io::clock::{Clock, Monotonic};
use corelog_io::disk::{DiskError, DiskOperation, FileWatch, LogFile, OpenMode};
use corelog_io::event::Event;
use corelog_io::executor;
use corelog_io::os_error::Shortage;

/// How long a task waits for a file descriptor before it gets an out-of-descriptors error. A read then fails with KAFKA_STORAGE_ERROR. The write
/// of a batch that is already appended keeps retrying, and no further batch is accepted meanwhile.
const OPEN_FILE_WAIT_MS: u64 = 5_000;

/// How many deleted or replaced segment files a shard remembers (about 4 MB), so that a read that was planned before the change can look for
/// its records elsewhere. Beyond this number the oldest is forgotten, and a read that still needs it fails.
const RETIRED_FILES_MAX: usize = 65_536;

#[derive(Clone)]
pub struct OpenFiles {
    inner: Rc<RefCell<Inner>>,
    waiting: Rc<DescriptorQueue>,
    clock: Clock,
}

/// A handle to an open file. The file stays open while the handle exists. Clones share the same open file.
pub struct SegmentFile {
    file: LogFile,
    waiting: Rc<DescriptorQueue>,
}

struct Inner {
    limit: usize,
    files: FxHashMap<SegmentKey, Entry>,
    /// The keys of `files`, sorted, so that one log's files can be found without scanning the others.
    by_log: BTreeSet<SegmentKey>,
    by_use: BTreeMap<u64, SegmentKey>,
    next_use: u64,
    /// The descriptors reserved for files that are being opened, or that are being closed to make room.
    reserved_count: usize,
    /// Files that are not in the cache, but may still be in use.
    leaving: Vec<FileWatch>,
    /// The files that are being opened, with one entry per caller.
    opening: Vec<SegmentKey>,
    opened: Event,
    /// The files that must not be opened again, because they are deleted or replaced by compaction.
    retired: RetiredFiles,
}

struct Entry {
    file: LogFile,
    used: u64,
}

/// A reservation of one descriptor, released on drop.
struct Reservation {
    files: OpenFiles,
}

impl OpenFiles {
    /// Creates a cache that uses at most `limit` descriptors at a time.
    pub fn new(limit: usize, clock: Clock) -> Self {
        assert!(limit > 0, "a shard needs at least one open file");
        let inner = Inner {
            limit,
            files: FxHashMap::default(),
            by_log: BTreeSet::new(),
            by_use: BTreeMap::new(),
            next_use: 0,
            reserved_count: 0,
            leaving: Vec::new(),
            opening: Vec::new(),
            opened: Event::new(),
            retired: RetiredFiles::new(RETIRED_FILES_MAX),
        };
        Self {
            inner: Rc::new(RefCell::new(inner)),
            waiting: Rc::default(),
            clock,
        }
    }

    /// Returns the file of `key`, and opens it if necessary. If the error reports a resource shortage, the caller may retry later.
    pub async fn get(
        &self,
        key: SegmentKey,
        path: &Path,
        mode: OpenMode,
    ) -> Result<SegmentFile, DiskError> {
        if let Some(file) = self.opened(key) {
            return Ok(file);
        }
        let deadline = self.clock.monotonic() + Duration::from_millis(OPEN_FILE_WAIT_MS);
        let mut reservation = self.reserve(path, deadline).await?;
        loop {
            if let Some(opened_meanwhile) = self.opened(key) {
                return Ok(opened_meanwhile);
            }
            if self.inner.borrow().retired.contains(key) {
                return Err(DiskError::File {
                    operation: DiskOperation::Open,
                    path: path.to_owned(),
                    source: std::io::ErrorKind::NotFound.into(),
                });
            }
            let opening = self.begin_opening(key);
            let opened = LogFile::open(path, mode).await;
            drop(opening);
            match opened {
                // The file was retired (deleted or replaced) during the open. `retire` has closed only the cached files, so close this one here.
                Ok(file) if self.inner.borrow().retired.contains(key) => {
                    // Ignore a close error, because nothing was written through this handle.
                    let _ = file.close().await;
                }
                Ok(file) => {
                    if let Some(opened_meanwhile) = self.opened(key) {
                        return Ok(opened_meanwhile);
                    }
                    self.inner.borrow_mut().insert(key, file.clone());
                    // The cached file now counts against the limit, so release the reservation.
                    drop(reservation);
                    return Ok(self.in_use(file));
                }
                Err(error) => {
                    reservation = self
                        .wait_after_open_error(error, reservation, deadline)
                        .await?
                }
            }
        }
    }

    /// Opens a file without caching it. The file counts against the shard's limit of open files until it is closed.
    pub async fn open_uncached(
        &self,
        path: &Path,
        mode: OpenMode,
    ) -> Result<SegmentFile, DiskError> {
        let deadline = self.clock.monotonic() + Duration::from_millis(OPEN_FILE_WAIT_MS);
        let mut reservation = self.reserve(path, deadline).await?;
        loop {
            match LogFile::open(path, mode).await {
                Ok(file) => {
                    self.inner.borrow_mut().leaving.push(file.watch());
                    drop(reservation);
                    return Ok(self.in_use(file));
                }
                Err(error) => {
                    reservation = self
                        .wait_after_open_error(error, reservation, deadline)
                        .await?
                }
            }
        }
    }

    /// The file of `key`, if it is open.
    pub fn opened(&self, key: SegmentKey) -> Option<SegmentFile> {
        let file = self.inner.borrow_mut().touch(key)?;
        Some(self.in_use(file))
    }

    pub fn close(&self, key: SegmentKey) {
        self.inner.borrow_mut().remove(key);
        self.waiting.wake_one();
    }

    /// Closes segment files that are about to be deleted or replaced, and prevents them from being opened again. Completes once no open of them is
    /// in flight. Only then may the files be renamed or removed, because an open looks up the path twice (see `io::disk`).
    pub async fn retire(&self, what: Retired) {
        self.inner.borrow_mut().retired.insert(what);
        match what {
            Retired::Log(log) => self.close_log(log),
            Retired::Segment(key) => self.close(key),
        }
        loop {
            let opened = {
                let inner = self.inner.borrow();
                if !inner.opening.iter().any(|key| what.covers(*key)) {
                    return;
                }
                inner.opened.wait()
            };
            opened.await;
        }
    }

    /// Whether the segment file was retired for deletion or replacement. A read that was planned for it must then look for the records elsewhere.
    pub fn is_retired(&self, key: SegmentKey) -> bool {
        self.inner.borrow().retired.contains(key)
    }

    /// Closes every file of a log, for example when the log has gone idle.
    pub fn close_log(&self, log: LogId) {
        let keys: Vec<_> = {
            let inner = self.inner.borrow();
            let from_first = inner
                .by_log
                .range(SegmentKey::appended(log, Offset::ZERO)..);
            from_first
                .take_while(|key| key.log == log)
                .copied()
                .collect()
        };
        for key in keys {
            self.close(key);
        }
    }

    pub fn len(&self) -> usize {
        self.inner.borrow().files.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn limit(&self) -> usize {
        self.inner.borrow().limit
    }

    /// The number of tasks that have timed out waiting for a descriptor since the last call.
    pub fn take_timeout_count(&self) -> u64 {
        self.waiting.take_timeout_count()
    }

    fn in_use(&self, file: LogFile) -> SegmentFile {
        SegmentFile {
            file,
            waiting: self.waiting.clone(),
        }
    }

    fn begin_opening(&self, key: SegmentKey) -> impl Drop + use<> {
        self.inner.borrow_mut().opening.push(key);
        Opening {
            inner: self.inner.clone(),
            key,
        }
    }

    /// Waits until a file descriptor can be reserved. If the shard is at its limit of open files, closes an idle file first.
    async fn reserve(&self, path: &Path, deadline: Monotonic) -> Result<Reservation, DiskError> {
        let mut comes_first = self.waiting.is_empty();
        loop {
            if comes_first && let Some(reservation) = self.try_reserve().await {
                return Ok(reservation);
            }
            if self.clock.monotonic() >= deadline {
                self.waiting.note_timeout();
                return Err(DiskError::no_descriptor(path));
            }
            self.waiting.wait().await;
            comes_first = true;
        }
    }

    async fn try_reserve(&self) -> Option<Reservation> {
        let idle = {
            let mut inner = self.inner.borrow_mut();
            if inner.has_room() {
                None
            } else {
                Some(inner.take_oldest_idle()?)
            }
        };
        self.inner.borrow_mut().reserved_count += 1;
        let reservation = Reservation {
            files: self.clone(),
        };
        if let Some(idle) = idle {
            close(idle).await;
        }
        Some(reservation)
    }

    /// Handles a failed open. If the process is short of a resource, closes an idle file or sleeps before the retry. Returns any other error.
    async fn wait_after_open_error(
        &self,
        error: DiskError,
        reservation: Reservation,
        deadline: Monotonic,
    ) -> Result<Reservation, DiskError> {
        let may_pass = matches!(
            error.shortage(),
            Some(Shortage::Descriptors | Shortage::Memory | Shortage::Busy)
        );
        if !may_pass {
            return Err(error);
        }
        if self.clock.monotonic() >= deadline {
            self.waiting.note_timeout();
            return Err(error);
        }
        let idle = self.inner.borrow_mut().take_oldest_idle();
        match idle {
            Some(idle) => close(idle).await,
            None => executor::sleep(Duration::from_millis(OPEN_FILE_RETRY_MS)).await,
        }
        Ok(reservation)
    }
}

/// Closes the file, which frees its descriptor. A close error is only logged, because writers have already synced their data.
async fn close(file: LogFile) {
    if let Err(error) = file.close().await {
        tracing::debug!(%error, "closing a segment file failed");
    }
}

struct Opening {
    inner: Rc<RefCell<Inner>>,
    key: SegmentKey,
}

impl Drop for Opening {
    fn drop(&mut self) {
        let mut inner = self.inner.borrow_mut();
        let at = inner.opening.iter().position(|other| *other == self.key);
        inner
            .opening
            .swap_remove(at.expect("the file was just inserted"));
        inner.opened.notify();
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.files.inner.borrow_mut().reserved_count -= 1;
        self.files.waiting.wake_one();
    }
}

impl Clone for SegmentFile {
    fn clone(&self) -> Self {
        Self {
            file: self.file.clone(),
            waiting: self.waiting.clone(),
        }
    }
}

impl Deref for SegmentFile {
    type Target = LogFile;

    fn deref(&self) -> &LogFile {
        &self.file
    }
}

impl Drop for SegmentFile {
    /// Wakes a task that waits for a file descriptor. It runs after this handle is gone, so it may find the file idle and close it to free one.
    fn drop(&mut self) {
        self.waiting.wake_one();
    }
}

impl Inner {
    fn has_room(&mut self) -> bool {
        let without_leaving = self.files.len() + self.reserved_count;
        if without_leaving + self.leaving.len() >= self.limit {
            self.leaving.retain(FileWatch::is_open);
        }
        without_leaving + self.leaving.len() < self.limit
    }

    fn touch(&mut self, key: SegmentKey) -> Option<LogFile> {
        let entry = self.files.get_mut(&key)?;
        self.by_use.remove(&entry.used);
        entry.used = self.next_use;
        self.by_use.insert(entry.used, key);
        self.next_use += 1;
        Some(entry.file.clone())
    }

    fn insert(&mut self, key: SegmentKey, file: LogFile) {
        self.by_use.insert(self.next_use, key);
        self.by_log.insert(key);
        self.files.insert(
            key,
            Entry {
                file,
                used: self.next_use,
            },
        );
        self.next_use += 1;
    }

    /// Removes and returns the least recently used file that is not in use.
    fn take_oldest_idle(&mut self) -> Option<LogFile> {
        let is_idle = |key: &&SegmentKey| !self.files[*key].file.is_shared();
        let oldest = *self.by_use.values().find(is_idle)?;
        let entry = self
            .files
            .remove(&oldest)
            .expect("every entry in the use order has an open file");
        self.by_use.remove(&entry.used);
        self.by_log.remove(&oldest);
        Some(entry.file)
    }

    fn remove(&mut self, key: SegmentKey) {
        if let Some(entry) = self.files.remove(&key) {
            self.by_log.remove(&key);
            self.by_use.remove(&entry.used);
            if entry.file.is_shared() {
                self.leaving.push(entry.file.watch());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::model::Offset;
    use corelog_io::disk::test_directory;
    use corelog_io::executor::{block_on, spawn_local, yield_now};

    const LIMIT: usize = 3;

    fn key(number: usize) -> SegmentKey {
        SegmentKey::appended(LogId(number as u64), Offset(0))
    }

    struct Shard {
        files: OpenFiles,
        directory: tempfile::TempDir,
    }

    impl Shard {
        fn new() -> Self {
            Self {
                files: OpenFiles::new(LIMIT, Clock::system()),
                directory: test_directory(),
            }
        }

        async fn get(&self, number: usize) -> Result<SegmentFile, DiskError> {
            let path = self.directory.path().join(number.to_string());
            self.files.get(key(number), &path, OpenMode::Create).await
        }

        /// How many of the fixture's files this process has open. A file that is being opened has a second descriptor, which is budgeted separately.
        fn open_count(&self) -> usize {
            let open = std::fs::read_dir("/proc/self/fd").unwrap();
            let targets = open.filter_map(|entry| std::fs::read_link(entry.ok()?.path()).ok());
            // Ignore the unnamed file with which a thread probes the device's capabilities.
            targets
                .filter(|target| target.starts_with(self.directory.path()))
                .filter(|target| !target.to_string_lossy().ends_with("(deleted)"))
                .collect::<BTreeSet<_>>()
                .len()
        }
    }

    #[test]
    fn open_files_never_exceed_the_limit() {
        block_on(async {
            let shard = Shard::new();
            for number in 0..4 * LIMIT {
                drop(shard.get(number).await.unwrap());
                assert!(shard.open_count() <= LIMIT, "{number}");
            }
            assert_eq!(shard.files.len(), LIMIT);
        });
    }

    #[test]
    fn the_least_recently_used_file_is_closed_unless_it_is_in_use() {
        block_on(async {
            let shard = Shard::new();
            let used = shard.get(0).await.unwrap();
            for number in 1..LIMIT {
                drop(shard.get(number).await.unwrap());
            }
            drop(shard.get(LIMIT).await.unwrap());
            assert!(shard.files.opened(key(0)).is_some(), "it is in use");
            assert!(shard.files.opened(key(1)).is_none(), "it was the oldest");
            drop(used);
        });
    }

    #[test]
    fn a_task_waits_for_the_first_released_file_if_all_are_in_use() {
        block_on(async {
            let shard = Rc::new(Shard::new());
            let mut used = Vec::new();
            for number in 0..LIMIT {
                used.push(shard.get(number).await.unwrap());
            }
            let waiting = {
                let shard = shard.clone();
                spawn_local(async move { shard.get(LIMIT).await.map(drop) })
            };
            for _ in 0..10 {
                yield_now().await;
            }
            assert!(shard.files.opened(key(LIMIT)).is_none());
            used.pop();
            waiting.await.unwrap();
            assert!(shard.open_count() <= LIMIT);
        });
    }

    #[test]
    fn a_file_that_is_no_longer_kept_counts_as_long_as_it_is_used() {
        block_on(async {
            let shard = Shard::new();
            let used = shard.get(0).await.unwrap();
            shard.files.close(key(0));
            for number in 1..=LIMIT {
                drop(shard.get(number).await.unwrap());
                assert!(shard.open_count() <= LIMIT);
            }
            assert_eq!(shard.files.len(), LIMIT - 1);
            drop(used);
            drop(shard.get(LIMIT + 1).await.unwrap());
            assert_eq!(shard.files.len(), LIMIT);
        });
    }

    #[test]
    fn all_tasks_get_their_files_when_demand_exceeds_the_limit() {
        block_on(async {
            let shard = Rc::new(Shard::new());
            let tasks: Vec<_> = (0..20 * LIMIT)
                .map(|number| {
                    let shard = shard.clone();
                    spawn_local(async move {
                        let file = shard.get(number).await.unwrap();
                        file.allocate(0..4096).await.unwrap();
                        assert!(shard.open_count() <= LIMIT);
                    })
                })
                .collect();
            for task in tasks {
                task.await;
            }
            assert_eq!(shard.files.take_timeout_count(), 0);
        });
    }

    #[test]
    fn a_file_that_is_retired_while_it_is_being_opened_is_not_kept() {
        block_on(async {
            let shard = Rc::new(Shard::new());
            let opening = {
                let shard = shard.clone();
                spawn_local(async move { shard.get(0).await.map(drop) })
            };
            while shard.files.inner.borrow().opening.is_empty() {
                yield_now().await;
            }
            shard.files.retire(Retired::Segment(key(0))).await;
            assert!(opening.await.is_err());
            assert!(shard.files.is_empty());
            assert_eq!(shard.open_count(), 0);
        });
    }

    #[test]
    fn a_wait_that_times_out_fails_with_a_descriptor_shortage() {
        block_on(async {
            let shard = Shard::new();
            let mut used = Vec::new();
            for number in 0..LIMIT {
                used.push(shard.get(number).await.unwrap());
            }
            let error = shard.get(LIMIT).await.map(drop).unwrap_err();
            assert_eq!(error.shortage(), Some(Shortage::Descriptors));
            assert_eq!(shard.files.take_timeout_count(), 1);
            assert_eq!(shard.files.take_timeout_count(), 0);
            drop(used.pop());
            shard.get(LIMIT).await.unwrap();
        });
    }
}
