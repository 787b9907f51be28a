//! A remote store in a directory (`file://`). Every call does blocking I/O.
//!
//! An object is written under the key of an unfinished upload, synced, and renamed. `object_store`'s own file store is not used, because its
//! listings are unordered and hide such files, and it cannot tell a missing object from a missing mount.

use std::collections::BTreeSet;
use std::fs::{self, DirEntry, File, OpenOptions};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;

use corelog_base::model::TimestampMs;

use super::Listed;
use super::progress::Progress;
use super::request::{Request, Response};
use crate::error::Failure;
use crate::key::Key;

/// How often to try to create a file. A concurrent deletion may remove its empty folder just before the file is created.
const CREATE_ATTEMPTS_MAX: usize = 8;

/// How many files may be written into the page cache at once, for each thread of the store. Further uploads wait. Syncs are not limited.
const COPIES_PER_THREAD: usize = 2;

/// A read or write reports progress, which resets its idle timeout, after each piece of this size.
const PIECE_BYTES: usize = 256 * 1024;

/// A file copy is synced after each piece of this size, because one long sync would report no progress and could time out.
const COPY_PIECE_BYTES: u64 = 8 << 20;

pub(super) struct Directory {
    root: PathBuf,
    /// The first write creates the root. If the root disappears later, the store is down, and nothing may be written in its place.
    has_seen_root: AtomicBool,
    /// A thread holds one of these locks while it copies records into the page cache. Without the limit, many such threads would take CPU time from
    /// the shards despite their niceness, and those that write the same file would spin on its kernel lock.
    copy_locks: Vec<Mutex<()>>,
}

impl Directory {
    pub fn new(root: PathBuf, thread_count: usize) -> Self {
        Self {
            root,
            has_seen_root: AtomicBool::new(false),
            copy_locks: (0..thread_count * COPIES_PER_THREAD)
                .map(|_| Mutex::default())
                .collect(),
        }
    }

    pub fn expect_root(&self) {
        self.has_seen_root.store(true, Ordering::Relaxed);
    }

    pub fn perform(
        &self,
        key: &Key,
        request: Request,
        progress: &Progress,
    ) -> Result<Response, Failure> {
        let performed = self
            .check_root(&request)
            .and_then(|()| self.run(key, request, progress));
        performed.map_err(|error| match error.kind() {
            ErrorKind::NotFound if self.root.is_dir() => Failure::NotFound,
            ErrorKind::NotFound => Failure::Other("the store's directory does not exist".into()),
            ErrorKind::PermissionDenied => Failure::Denied(error.to_string()),
            _ => Failure::Other(error.to_string()),
        })
    }

    fn check_root(&self, request: &Request) -> io::Result<()> {
        let is_write = matches!(request, Request::Put { .. } | Request::Begin { .. });
        if !self.has_seen_root.load(Ordering::Relaxed) && is_write && !self.root.exists() {
            fs::create_dir_all(&self.root)?;
            for parent in self.root.ancestors().skip(1) {
                // Ignore errors: the folders that were just created can be opened, and those above them need no sync.
                let _ = sync(parent);
            }
        }
        match fs::metadata(&self.root) {
            Ok(_) => self.has_seen_root.store(true, Ordering::Relaxed),
            // A store to which nothing has been written yet is empty.
            Err(error)
                if error.kind() == ErrorKind::NotFound
                    && !self.has_seen_root.load(Ordering::Relaxed) => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    fn run(&self, key: &Key, request: Request, progress: &Progress) -> io::Result<Response> {
        let path = self.path_of(key);
        match request {
            Request::Get { range: None, .. } => return Ok(Response::Bytes(fs::read(path)?.into())),
            Request::Get {
                range: Some(range), ..
            } => return read_range(&path, range, progress).map(Response::Bytes),
            // Opening the file checks its permissions, and makes NFS ask its server.
            Request::Size => return Ok(Response::Size(File::open(path)?.metadata()?.len())),
            Request::Put { buffers, memory } => {
                self.write_whole(key, |file| {
                    let _lock = memory.is_some().then(|| self.lock_copy(key));
                    write_all(file, &buffers, progress)
                })?;
            }
            Request::PutDamaged => {}
            Request::Begin { marker } => {
                self.create(&marker)?;
                return Ok(Response::Id(String::new()));
            }
            Request::Part {
                upload,
                position,
                buffers,
                _memory,
                ..
            } => {
                let mut file = OpenOptions::new()
                    .write(true)
                    .open(self.path_of(&upload.marker))?;
                file.seek(SeekFrom::Start(position))?;
                let lock = self.lock_copy(key);
                write_all(&mut file, &buffers, progress)?;
                drop(lock);
                // Sync now, because only the descriptor that wrote is sure to learn of a failed kernel writeback. This also bounds the dirty pages.
                file.sync_data()?;
                return Ok(Response::Id(String::new()));
            }
            Request::Complete {
                upload, size_bytes, ..
            } => {
                expect_size(&File::open(self.path_of(&upload.marker))?, size_bytes)?;
                self.publish(&upload.marker, key)?;
            }
            Request::Copy { to } => {
                let source = File::open(path)?;
                self.write_whole(&to, |file| {
                    while io::copy(&mut (&source).take(COPY_PIECE_BYTES), file)? == COPY_PIECE_BYTES
                    {
                        file.sync_data()?;
                        progress.advance();
                    }
                    expect_size(file, source.metadata()?.len())
                })?;
            }
            Request::Delete | Request::DeleteWithoutAbort => {
                fs::remove_file(&path)?;
                // Sync the deletion. Otherwise a deleted manifest could reappear after a power loss, and a restore could choose it.
                let _ = path.parent().map(sync);
                for folder in self.folders_above(&path) {
                    if fs::remove_dir(folder).is_err() {
                        break;
                    }
                }
            }
            Request::List { after, count_max } => {
                return self
                    .list(key, after.as_ref(), count_max)
                    .map(Response::Objects);
            }
            Request::Folders => {
                let mut folders = Vec::new();
                self.for_each_entry(key, |child, entry| {
                    if entry.file_type()?.is_dir() {
                        folders.push(child);
                    }
                    Ok(())
                })?;
                return Ok(Response::Folders(folders));
            }
        }
        Ok(Response::Done)
    }

    fn lock_copy(&self, key: &Key) -> MutexGuard<'_, ()> {
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(key.as_str());
        let lock = self.copy_locks[hash as usize % self.copy_locks.len()].lock();
        lock.unwrap_or_else(PoisonError::into_inner)
    }

    fn path_of(&self, key: &Key) -> PathBuf {
        self.root.join(key.as_str())
    }

    /// The folders that contain `path`, from its parent upwards, without the store's root.
    fn folders_above<'a>(&self, path: &'a Path) -> Vec<&'a Path> {
        let above = path.ancestors().skip(1);
        above.take_while(|folder| *folder != self.root).collect()
    }

    fn create(&self, key: &Key) -> io::Result<File> {
        let path = self.path_of(key);
        for _ in 1..CREATE_ATTEMPTS_MAX {
            match File::create_new(&path) {
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                created => return created,
            }
            for folder in self.folders_above(&path).into_iter().rev() {
                match fs::create_dir(folder) {
                    Err(error)
                        if !matches!(
                            error.kind(),
                            ErrorKind::AlreadyExists | ErrorKind::NotFound
                        ) =>
                    {
                        return Err(error);
                    }
                    _ => {}
                }
            }
        }
        File::create_new(&path)
    }

    fn write_whole(
        &self,
        key: &Key,
        write: impl FnOnce(&mut File) -> io::Result<()>,
    ) -> io::Result<()> {
        let staged = key.for_upload();
        let mut file = self.create(&staged)?;
        let written = write(&mut file).and_then(|()| file.sync_data());
        let published = written.and_then(|()| self.publish(&staged, key));
        if published.is_err() {
            // Ignore errors: a later sweep deletes a leftover file.
            let _ = fs::remove_file(self.path_of(&staged));
        }
        published
    }

    /// Renames the staged file to `key`. Syncs all folders up to the root, because another writer may have just created them.
    fn publish(&self, staged: &Key, key: &Key) -> io::Result<()> {
        let path = self.path_of(key);
        fs::rename(self.path_of(staged), &path)?;
        self.folders_above(&path).into_iter().try_for_each(sync)?;
        sync(&self.root)
    }

    fn list(&self, folder: &Key, after: Option<&Key>, count_max: usize) -> io::Result<Vec<Listed>> {
        let mut first = BTreeSet::new();
        let mut folders = vec![folder.clone()];
        while let Some(folder) = folders.pop() {
            let prefix = folder.as_prefix();
            let is_passed = after.is_some_and(|after| {
                *after.as_str() > *prefix && !after.as_str().starts_with(&prefix)
            });
            let last = first.last().filter(|_| first.len() == count_max);
            if is_passed || last.is_some_and(|last: &Key| *last.as_str() < *prefix) {
                continue;
            }
            self.for_each_entry(&folder, |child, entry| {
                if entry.file_type()?.is_dir() {
                    folders.push(child);
                } else if after.is_none_or(|after| child > *after) {
                    first.insert(child);
                    if first.len() > count_max {
                        first.pop_last();
                    }
                }
                Ok(())
            })?;
            // Visit the folders in key order, so that the later ones can be skipped once the listing is full.
            folders.sort_unstable_by(|a, b| b.cmp(a));
        }
        // Still list a file that has just been deleted, because the caller would take a short page for the end of the listing.
        let listed = first.into_iter().map(|key| {
            let metadata = match fs::metadata(self.path_of(&key)) {
                Err(error) if error.kind() == ErrorKind::NotFound => None,
                metadata => Some(metadata?),
            };
            let modified_ms =
                |file: &fs::Metadata| file.mtime() * 1000 + file.mtime_nsec() / 1_000_000;
            Ok(Listed {
                key,
                size_bytes: metadata.as_ref().map_or(0, fs::Metadata::len),
                modified: TimestampMs(metadata.as_ref().map_or(0, modified_ms)),
            })
        });
        listed.collect()
    }

    /// Visits the entries of `folder`. A missing folder counts as empty. Skips names that are not UTF-8, which Corelog never writes.
    fn for_each_entry(
        &self,
        folder: &Key,
        mut visit: impl FnMut(Key, &DirEntry) -> io::Result<()>,
    ) -> io::Result<()> {
        let entries = match fs::read_dir(self.path_of(folder)) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            entries => entries?,
        };
        for entry in entries {
            let entry = entry?;
            if let Some(name) = entry.file_name().to_str() {
                visit(folder.join(name), &entry)?;
            }
        }
        Ok(())
    }
}

/// The result is shorter if the file ends before the range does.
fn read_range(path: &Path, range: Range<u64>, progress: &Progress) -> io::Result<Bytes> {
    let mut file = File::open(path)?;
    let length = range
        .end
        .min(file.metadata()?.len())
        .saturating_sub(range.start);
    file.seek(SeekFrom::Start(range.start))?;
    let mut bytes = vec![0; length as usize];
    for piece in bytes.chunks_mut(PIECE_BYTES) {
        file.read_exact(piece)?;
        progress.advance();
    }
    Ok(bytes.into())
}

fn write_all(file: &mut File, buffers: &[Bytes], progress: &Progress) -> io::Result<()> {
    for piece in buffers.iter().flat_map(|buffer| buffer.chunks(PIECE_BYTES)) {
        file.write_all(piece)?;
        progress.advance();
    }
    Ok(())
}

fn expect_size(file: &File, expected_bytes: u64) -> io::Result<()> {
    match file.metadata()?.len() {
        found_bytes if found_bytes == expected_bytes => Ok(()),
        found_bytes => Err(io::Error::other(format!(
            "the new file has {found_bytes} bytes instead of {expected_bytes}"
        ))),
    }
}

fn sync(folder: &Path) -> io::Result<()> {
    File::open(folder)?.sync_all()
}
