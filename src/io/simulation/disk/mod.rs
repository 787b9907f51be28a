//! Simulates a node's disk: the current state of its file system, and the part of that state that survives a power loss.
//!
//! ```text
//! write, resize   -> now                      fsync of the file:      unsynced -> durable
//!                 -> unsynced, in order
//! create, rename, -> names now                fsync of the directory: unsynced names -> durable names
//! link, remove    -> unsynced names, in order
//! power loss      -> durable + of each unsynced change all, nothing or (of a write) some sectors
//! ```
//!
//! Where real file systems differ, the model gives the weakest guarantee. A new file's name is durable only after an fsync of its
//! directory. Changes to the names of different files in one directory survive or are lost independently of their order.

mod bad_sectors;
mod content;
mod dirty_pages;
mod power_loss;

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::io;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use rustc_hash::FxHashMap;

use bad_sectors::BadSectors;
use content::{Change, Content};

pub use power_loss::PowerLoss;

/// Identifies a file or a directory, independently of its names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Inode(u64);

const ROOT: Inode = Inode(1);

type Names = BTreeMap<OsString, Inode>;

#[derive(Clone, Debug)]
struct Node {
    body: Body,
    link_count: u64,
    /// The number of handles that the running process has open.
    open_count: usize,
    /// The modification time, by the node's wall clock.
    modified_ms: i64,
}

impl Node {
    fn allocated_bytes(&self) -> u64 {
        match &self.body {
            Body::File(file) => file.now.allocated_bytes(),
            Body::Directory { .. } => 0,
        }
    }
}

#[derive(Clone, Debug)]
enum Body {
    File(FileBody),
    Directory { now: Names, durable: Names },
}

#[derive(Clone, Debug, Default)]
struct FileBody {
    now: Content,
    durable: Content,
    unsynced: Vec<Unsynced>,
    /// The number of the next change.
    change_count: u64,
    /// Some of the earlier contents of the file, which a power loss may restore. `None` unless a memory mapping has unsynced writes.
    earlier_states: Option<Vec<Content>>,
    bad_sectors: BadSectors,
}

impl FileBody {
    /// Updates the abandoned writes (those whose sync failed) for a new change. A write dirties whole pages, so the next sync also covers
    /// abandoned writes to those pages. A truncation discards the abandoned writes beyond the new end.
    fn redirty_abandoned(&mut self, change: &Change, number: u64) {
        if let Change::Resize { size_bytes } = change {
            self.unsynced
                .retain(|it| it.number != ABANDONED || !it.change.begins_at_or_after(*size_bytes));
        }
        for unsynced in &mut self.unsynced {
            if unsynced.number == ABANDONED && unsynced.change.shares_page(change) {
                unsynced.number = number;
            }
        }
    }
}

/// The change number of a write whose sync failed. No later sync covers such a write.
const ABANDONED: u64 = u64::MAX;

#[derive(Clone, Debug)]
struct Unsynced {
    number: u64,
    change: Change,
}

/// One change to directory entries, such as a rename. A power loss keeps or loses it as a whole.
#[derive(Clone, Debug)]
struct NameChange {
    sets: Vec<(Inode, OsString, Option<Inode>)>,
}

/// A position in a file's sequence of changes. A sync covers the changes before its mark.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ChangeMark(u64);

/// The metadata of a simulated file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stat {
    pub size_bytes: u64,
    pub is_directory: bool,
    pub link_count: u64,
    pub modified_ms: i64,
    pub device: u64,
}

#[derive(Clone, Debug)]
pub(super) struct Disk {
    /// All files and directories. The map's order is arbitrary, so where the order matters, iterate with [`Self::inodes`].
    nodes: FxHashMap<Inode, Node>,
    /// Every directory that was created, including removed ones.
    directories: Vec<Inode>,
    /// The sum of [`Node::allocated_bytes`].
    used_bytes: u64,
    next: u64,
    unsynced_names: Vec<NameChange>,
    capacity_bytes: u64,
    pub device: u64,
    /// The path at which the disk is mounted. `None` for a node's root disk, and for a disk that is not mounted.
    pub mount_point: Option<PathBuf>,
    /// A test has changed, removed or replaced files, or has dropped writes without a trace.
    pub is_tampered: bool,
}

fn os_error(number: i32) -> io::Error {
    io::Error::from_raw_os_error(number)
}

impl Disk {
    pub fn new(capacity_bytes: u64) -> Self {
        let root = Node {
            body: Body::Directory {
                now: Names::new(),
                durable: Names::new(),
            },
            link_count: 1,
            open_count: 0,
            modified_ms: 0,
        };
        Self {
            nodes: FxHashMap::from_iter([(ROOT, root)]),
            directories: vec![ROOT],
            used_bytes: 0,
            next: ROOT.0 + 1,
            unsynced_names: Vec::new(),
            is_tampered: false,
            capacity_bytes,
            device: 0,
            mount_point: None,
        }
    }

    pub fn capacity_bytes(&self) -> u64 {
        self.capacity_bytes
    }

    pub fn set_capacity_bytes(&mut self, capacity_bytes: u64) {
        self.capacity_bytes = capacity_bytes;
    }

    pub fn used_bytes(&self) -> u64 {
        self.used_bytes
    }

    fn count_used_bytes(&self) -> u64 {
        self.nodes.values().map(Node::allocated_bytes).sum()
    }

    /// All inodes, in the order of their creation.
    fn inodes(&self) -> Vec<Inode> {
        let mut inodes: Vec<Inode> = self.nodes.keys().copied().collect();
        inodes.sort_unstable();
        inodes
    }

    pub fn find(&self, path: &Path) -> io::Result<Inode> {
        let mut at = ROOT;
        let depth = (self.mount_point.as_ref()).map_or(0, |at| at.components().count());
        for component in path.components().skip(depth) {
            if let Component::Normal(name) = component {
                let names = self.names(at)?;
                at = *names.get(name).ok_or_else(|| os_error(libc::ENOENT))?;
            }
        }
        Ok(at)
    }

    pub fn stat(&self, inode: Inode) -> Stat {
        let node = self.node(inode);
        let (size_bytes, is_directory) = match &node.body {
            Body::File(file) => (file.now.size_bytes(), false),
            Body::Directory { .. } => (0, true),
        };
        Stat {
            size_bytes,
            is_directory,
            link_count: node.link_count,
            modified_ms: node.modified_ms,
            device: self.device,
        }
    }

    pub fn list(&self, path: &Path) -> io::Result<Vec<OsString>> {
        Ok(self.names(self.find(path)?)?.keys().cloned().collect())
    }

    pub fn create_file(&mut self, path: &Path, now_ms: i64) -> io::Result<Inode> {
        self.create(path, Body::File(FileBody::default()), now_ms)
    }

    pub fn create_directory(&mut self, path: &Path, now_ms: i64) -> io::Result<Inode> {
        let body = Body::Directory {
            now: Names::new(),
            durable: Names::new(),
        };
        self.create(path, body, now_ms)
    }

    fn create(&mut self, path: &Path, body: Body, now_ms: i64) -> io::Result<Inode> {
        let (directory, name) = self.place(path)?;
        if self.names(directory)?.contains_key(&name) {
            return Err(os_error(libc::EEXIST));
        }
        // Unlike an empty file, a new directory needs a disk block immediately, so creating one fails on a full disk.
        if matches!(body, Body::Directory { .. }) && self.used_bytes() >= self.capacity_bytes {
            return Err(os_error(libc::ENOSPC));
        }
        let inode = Inode(self.next);
        self.next += 1;
        if matches!(body, Body::Directory { .. }) {
            self.directories.push(inode);
        }
        let node = Node {
            body,
            link_count: 0,
            open_count: 0,
            modified_ms: now_ms,
        };
        self.nodes.insert(inode, node);
        self.change_names(vec![(directory, name, Some(inode))]);
        Ok(inode)
    }

    pub fn link(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        let inode = self.find(from)?;
        let (directory, name) = self.place(to)?;
        if self.names(directory)?.contains_key(&name) {
            return Err(os_error(libc::EEXIST));
        }
        self.change_names(vec![(directory, name, Some(inode))]);
        Ok(())
    }

    pub fn rename(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        let inode = self.find(from)?;
        let (from_directory, from_name) = self.place(from)?;
        let (to_directory, to_name) = self.place(to)?;
        if let Some(&there) = self.names(to_directory)?.get(&to_name) {
            if there == inode {
                return Ok(());
            }
            match (&self.node(inode).body, &self.node(there).body) {
                (Body::File(_), Body::File(_)) => {}
                (Body::Directory { .. }, Body::Directory { now, .. }) if now.is_empty() => {}
                (Body::Directory { .. }, Body::Directory { .. }) => {
                    return Err(os_error(libc::ENOTEMPTY));
                }
                (Body::File(_), Body::Directory { .. }) => return Err(os_error(libc::EISDIR)),
                (Body::Directory { .. }, Body::File(_)) => return Err(os_error(libc::ENOTDIR)),
            }
        }
        self.change_names(vec![
            (from_directory, from_name, None),
            (to_directory, to_name, Some(inode)),
        ]);
        Ok(())
    }

    pub fn remove_file(&mut self, path: &Path) -> io::Result<()> {
        if self.stat(self.find(path)?).is_directory {
            return Err(os_error(libc::EISDIR));
        }
        let (directory, name) = self.place(path)?;
        self.change_names(vec![(directory, name, None)]);
        Ok(())
    }

    pub fn remove_directory(&mut self, path: &Path) -> io::Result<()> {
        if !self.names(self.find(path)?)?.is_empty() {
            return Err(os_error(libc::ENOTEMPTY));
        }
        let (directory, name) = self.place(path)?;
        self.change_names(vec![(directory, name, None)]);
        Ok(())
    }

    pub fn note_opened(&mut self, inode: Inode) {
        self.node_mut(inode).open_count += 1;
    }

    pub fn note_closed(&mut self, inode: Inode) {
        // A power loss may have removed the inode.
        if let Some(node) = self.nodes.get_mut(&inode) {
            node.open_count = node.open_count.saturating_sub(1);
        }
        self.forget_if_unused(inode);
    }

    /// Closes all files, because the process has exited.
    pub fn close_all(&mut self) {
        for inode in self.inodes() {
            self.node_mut(inode).open_count = 0;
            self.forget_if_unused(inode);
        }
        assert_eq!(self.used_bytes, self.count_used_bytes());
    }

    pub fn read(&self, inode: Inode, position: u64, out: &mut [u8]) -> io::Result<usize> {
        let read_bytes = self.peek(inode, position, out)?;
        (self.file(inode)?.bad_sectors).check_read(position, read_bytes)?;
        Ok(read_bytes)
    }

    /// Like `read`, but also returns what was written to bad sectors.
    pub fn peek(&self, inode: Inode, position: u64, out: &mut [u8]) -> io::Result<usize> {
        Ok(self.file(inode)?.now.read(position, out))
    }

    pub fn break_sector(&mut self, inode: Inode, position: u64) -> io::Result<()> {
        self.file_mut(inode)?.bad_sectors.add(position);
        Ok(())
    }

    pub fn write(
        &mut self,
        inode: Inode,
        position: u64,
        bytes: &[u8],
        now_ms: i64,
    ) -> io::Result<()> {
        let bytes = Arc::from(bytes);
        self.change(inode, Change::Write { position, bytes }, now_ms)
    }

    /// Applies a torn write: only the sectors that `is_kept` selects are written.
    pub fn write_torn(
        &mut self,
        inode: Inode,
        position: u64,
        bytes: &[u8],
        is_kept: impl FnMut() -> bool,
    ) {
        let change = Change::Write {
            position,
            bytes: Arc::from(bytes),
        };
        if let Ok(file) = self.file_mut(inode) {
            // Record the range's resulting bytes as one unsynced write, not one per sector. A power loss can still lose that write or tear it.
            let before = file.now.allocated_bytes();
            file.now.apply_torn(&change, is_kept);
            let mut now = vec![0; bytes.len()];
            let len = file.now.read(position, &mut now);
            now.truncate(len);
            let added_bytes = file.now.allocated_bytes() - before;
            let number = file.change_count;
            file.change_count += 1;
            file.unsynced.push(Unsynced {
                number,
                change: Change::Write {
                    position,
                    bytes: now.into(),
                },
            });
            self.used_bytes += added_bytes;
        }
    }

    pub fn resize(&mut self, inode: Inode, size_bytes: u64, now_ms: i64) -> io::Result<()> {
        self.change(inode, Change::Resize { size_bytes }, now_ms)
    }

    pub fn allocate(&mut self, inode: Inode, size_bytes: u64, now_ms: i64) -> io::Result<()> {
        self.change(inode, Change::Allocate { size_bytes }, now_ms)
    }

    fn change(&mut self, inode: Inode, change: Change, now_ms: i64) -> io::Result<()> {
        let file = self.file(inode)?;
        let before = file.now.allocated_bytes();
        let after = file.now.allocated_after(&change);
        if after > before && self.used_bytes() + (after - before) > self.capacity_bytes {
            return Err(os_error(libc::ENOSPC));
        }
        let file = self.file_mut(inode)?;
        file.bad_sectors.apply(&change, file.now.size_bytes())?;
        file.now.apply(&change);
        let number = file.change_count;
        file.change_count += 1;
        file.redirty_abandoned(&change, number);
        file.unsynced.push(Unsynced { number, change });
        self.used_bytes = self.used_bytes - before + after;
        self.node_mut(inode).modified_ms = now_ms;
        Ok(())
    }

    /// Returns a mark that covers all changes to the file so far.
    pub fn mark(&self, inode: Inode) -> ChangeMark {
        let count = self.file(inode).map_or(0, |file| file.change_count);
        ChangeMark(count)
    }

    /// Makes the changes before `mark` survive a power loss.
    pub fn sync_file(&mut self, inode: Inode, mark: ChangeMark) {
        let Ok(file) = self.file_mut(inode) else {
            return;
        };
        let synced: Vec<Unsynced> = file
            .unsynced
            .extract_if(.., |it| it.number < mark.0)
            .collect();
        for unsynced in synced {
            file.durable.apply(&unsynced.change);
        }
        if file.unsynced.is_empty() {
            file.sync_stores();
        }
    }

    /// Simulates a failed fsync. As in Linux, later syncs do not retry the writes before `mark`.
    pub fn abandon(&mut self, inode: Inode, mark: ChangeMark) {
        if let Ok(file) = self.file_mut(inode) {
            for unsynced in &mut file.unsynced {
                // Only writes are abandoned. Changes of the length are in the file system's journal, which a later sync still commits.
                let is_write = matches!(unsynced.change, Change::Write { .. });
                if is_write && unsynced.number < mark.0 {
                    unsynced.number = ABANDONED;
                }
            }
        }
    }

    pub fn sync_directory(&mut self, directory: Inode) {
        let synced: Vec<NameChange> = self
            .unsynced_names
            .extract_if(.., |it| it.sets.iter().any(|(at, _, _)| *at == directory))
            .collect();
        for change in synced {
            self.keep(&change);
        }
    }

    /// Syncs all files and directories.
    pub fn sync_all(&mut self) {
        for inode in self.inodes() {
            match self.is_directory(inode) {
                true => self.sync_directory(inode),
                false => self.sync_file(inode, self.mark(inode)),
            }
        }
    }

    pub fn is_directory(&self, inode: Inode) -> bool {
        matches!(self.node(inode).body, Body::Directory { .. })
    }

    fn change_names(&mut self, sets: Vec<(Inode, OsString, Option<Inode>)>) {
        let mut dropped = Vec::new();
        for (directory, name, inode) in &sets {
            if let Some(inode) = inode {
                self.node_mut(*inode).link_count += 1;
            }
            let Body::Directory { now, .. } = &mut self.node_mut(*directory).body else {
                unreachable!("names stand in directories");
            };
            let before = match inode {
                Some(inode) => now.insert(name.clone(), *inode),
                None => now.remove(name),
            };
            dropped.extend(before);
        }
        for inode in dropped {
            self.node_mut(inode).link_count -= 1;
            self.forget_if_unused(inode);
        }
        self.unsynced_names.push(NameChange { sets });
    }

    fn keep(&mut self, change: &NameChange) {
        for (directory, name, inode) in &change.sets {
            let Some(node) = self.nodes.get_mut(directory) else {
                continue;
            };
            let Body::Directory { durable, .. } = &mut node.body else {
                unreachable!("names stand in directories");
            };
            match inode {
                Some(inode) => durable.insert(name.clone(), *inode),
                None => durable.remove(name),
            };
        }
    }

    /// Frees the space of a file that has no name and is not open. Keeps its durable content if a power loss could restore its name.
    fn forget_if_unused(&mut self, inode: Inode) {
        let Some(node) = self.nodes.get(&inode) else {
            return;
        };
        if node.link_count > 0 || node.open_count > 0 || inode == ROOT {
            return;
        }
        self.used_bytes -= node.allocated_bytes();
        let is_named = |names: &Names| names.values().any(|&it| it == inode);
        let mut directories = self
            .directories
            .iter()
            .filter_map(|directory| self.nodes.get(directory));
        let may_come_back = directories
            .any(|node| matches!(&node.body, Body::Directory { durable, .. } if is_named(durable)))
            || self
                .unsynced_names
                .iter()
                .any(|change| change.sets.iter().any(|(_, _, set)| *set == Some(inode)));
        if !may_come_back {
            self.nodes.remove(&inode);
        } else if let Body::File(file) = &mut self.node_mut(inode).body {
            // Free the space for other files. If a power loss restores this file, it has only its durable content.
            file.now = Content::default();
        }
    }

    fn place(&self, path: &Path) -> io::Result<(Inode, OsString)> {
        let parent = (path.parent())
            .filter(|_| self.mount_point.as_deref() != Some(path))
            .ok_or_else(|| os_error(libc::EEXIST))?;
        let name = path.file_name().ok_or_else(|| os_error(libc::EINVAL))?;
        let directory = self.find(parent)?;
        self.names(directory)?;
        Ok((directory, OsStr::to_owned(name)))
    }

    fn names(&self, inode: Inode) -> io::Result<&Names> {
        match &self.node(inode).body {
            Body::Directory { now, .. } => Ok(now),
            Body::File(_) => Err(os_error(libc::ENOTDIR)),
        }
    }

    fn file(&self, inode: Inode) -> io::Result<&FileBody> {
        match &self.node(inode).body {
            Body::File(file) => Ok(file),
            Body::Directory { .. } => Err(os_error(libc::EISDIR)),
        }
    }

    fn file_mut(&mut self, inode: Inode) -> io::Result<&mut FileBody> {
        match &mut self.node_mut(inode).body {
            Body::File(file) => Ok(file),
            Body::Directory { .. } => Err(os_error(libc::EISDIR)),
        }
    }

    fn node(&self, inode: Inode) -> &Node {
        self.nodes.get(&inode).expect("a file that is held exists")
    }

    fn node_mut(&mut self, inode: Inode) -> &mut Node {
        self.nodes
            .get_mut(&inode)
            .expect("a file that is held exists")
    }
}
