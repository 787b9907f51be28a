//! Simulates blocking file calls. Each call is one disk operation. The operation may fail, and the process may be killed just before or
//! just after it.

use std::ffi::OsString;
use std::fmt;
use std::io::{self, SeekFrom};
use std::path::{Path, PathBuf};

use rand::RngExt;

use super::context::{Here, here, world, world_if_any};
use super::disk::{Disk, Inode, Stat};
use super::disks::DiskId;
use super::node::{Node, ProcessState};
use super::world::State;
use crate::clock::Clock;

impl super::World {
    /// Creates an empty, synced file, like an operator's `touch`: its modification time is that of the node's clock.
    pub fn touch(&self, node: super::NodeId, path: &Path) {
        let now_ms = self.clock(node).now().0;
        self.with_files(node, |mut files| files.create_file(path));
        let mut state = self.shared.state.borrow_mut();
        let disk = state.node_mut(node).disks.of_mut(path);
        let inode = disk.find(path).expect("it was created");
        disk.resize(inode, 0, now_ms).expect("it needs no space");
    }
}

/// The kind of a file operation, which decides the faults that can affect it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    Look,
    Open,
    Create,
    Read,
    Write,
    Allocate,
    Resize,
    Sync,
    Link,
    Rename,
    Remove,
    /// A write through a memory mapping.
    Store,
}

impl Operation {
    /// Whether the operation may need more disk space.
    fn grows(self) -> bool {
        matches!(self, Self::Create | Self::Write | Self::Allocate)
    }

    fn changes(self) -> bool {
        !matches!(self, Self::Look | Self::Open | Self::Read)
    }
}

/// Builds the description of an operation, which the trace shows and `kill_in` matches.
fn describe(operation: Operation, what: &dyn fmt::Display) -> String {
    format!("{operation:?} of {what}")
}

fn os_error(number: i32) -> io::Error {
    io::Error::from_raw_os_error(number)
}

/// The error for every operation that a killed process still attempts.
fn dead() -> io::Error {
    io::Error::other("the process was killed")
}

/// The simulated outcome of an operation.
pub(super) enum Fate {
    Happens,
    /// The operation returns an error and has no effect.
    Fails(io::Error),
    /// The operation returns an error and takes effect partly.
    FailsHalf(io::Error),
    /// The operation returns an error but takes effect fully.
    FailsAfter(io::Error),
    /// The operation transfers fewer bytes than requested, without an error.
    Short,
}

impl State {
    /// Notes that the running blocking call uses `disk`. If that disk is hung, the call does not complete until the hang ends.
    pub(super) fn note_use(&mut self, here: Here, disk: DiskId) {
        if self.is_in_call && self.node(here.node).faults_of(disk).hangs {
            self.hung_on = Some(disk);
        }
    }

    /// Decides the outcome of one operation.
    pub(super) fn fate(
        &mut self,
        here: Here,
        disk: DiskId,
        operation: Operation,
        what: &dyn fmt::Display,
    ) -> Fate {
        self.count_io_call();
        self.note_use(here, disk);
        let number = self.node(here.node).disk_operations;
        self.trace.note((here.node.0, number, operation as u8));
        let rng = &mut self.rng;
        let node = &mut self.nodes[here.node.index()];
        if node.incarnation != here.incarnation {
            return Fate::Fails(dead());
        }
        match node.process {
            ProcessState::Off => return Fate::Fails(dead()),
            ProcessState::Running => {}
            ProcessState::Dying => match node.operations_left {
                Some(left) if left > 0 => node.operations_left = Some(left - 1),
                _ => return Fate::Fails(dead()),
            },
        }
        node.disk_operations += 1;
        let is_struck = |node: &Node| {
            let is_selected =
                |word: &str| operation.changes() && describe(operation, what).contains(word);
            node.process == ProcessState::Running
                && node.killed_at.is_some_and(|at| number >= at)
                && node.killed_at_word.is_none_or(is_selected)
        };
        if is_struck(node) {
            node.killed_at = None;
            node.process = ProcessState::Dying;
            node.operations_left = Some(0);
            node.killed_in = Some(describe(operation, what));
            return match rng.random_range(0..3) {
                0 => Fate::Fails(dead()),
                1 => Fate::FailsHalf(dead()),
                _ => Fate::FailsAfter(dead()),
            };
        }
        let faults = node.faults_of(disk);
        let is_failing_sync = operation == Operation::Sync && rng.random_bool(faults.sync_fails);
        let is_aimed_at = operation.changes()
            && faults.fails_in.is_some_and(|(words, share)| {
                describe(operation, what).contains(words) && rng.random_bool(share)
            });
        let fate = if is_failing_sync || is_aimed_at || rng.random_bool(faults.fails) {
            let error = os_error(libc::EIO);
            match rng.random_range(0..3) {
                0 => Fate::Fails(error),
                1 => Fate::FailsHalf(error),
                _ => Fate::FailsAfter(error),
            }
        } else if operation.grows() && rng.random_bool(faults.no_space) {
            Fate::Fails(os_error(libc::ENOSPC))
        } else if matches!(operation, Operation::Open | Operation::Create)
            && (rng.random_bool(faults.no_descriptor)
                || faults
                    .no_descriptor_in
                    .is_some_and(|words| what.to_string().contains(words)))
        {
            Fate::Fails(os_error(libc::EMFILE))
        } else if matches!(operation, Operation::Read | Operation::Write)
            && rng.random_bool(faults.short)
        {
            Fate::Short
        } else {
            Fate::Happens
        };
        if rng.random_bool(faults.stalls) {
            self.stalled_ns += u64::try_from(faults.stall.as_nanos()).unwrap_or(u64::MAX / 4);
        }
        match &fate {
            Fate::Happens if operation.changes() => {
                self.trace_line(format_args!("node {}: {operation:?} {what}", here.node.0));
            }
            Fate::Happens => {}
            Fate::Fails(error) | Fate::FailsHalf(error) | Fate::FailsAfter(error) => {
                let error = error.to_string();
                self.trace_line(format_args!(
                    "node {}: {operation:?} {what} FAILS: {error}",
                    here.node.0
                ));
            }
            Fate::Short => self.trace_line(format_args!(
                "node {}: {operation:?} {what} is SHORT",
                here.node.0
            )),
        }
        fate
    }
}

/// The current node, and its disk that holds `path`.
fn locate(path: &Path) -> (Here, DiskId) {
    let here = here().expect("files are used by a node");
    (
        here,
        world().state.borrow().node(here.node).disks.id_of(path),
    )
}

/// Performs one operation on a path of the current node. With an injected fault, `effect` is applied either fully or not at all.
fn perform<T>(
    operation: Operation,
    path: &Path,
    effect: impl FnOnce(&mut Disk, i64) -> io::Result<T>,
) -> io::Result<T> {
    perform_as(locate(path), operation, &path.display(), effect)
}

/// Like `locate`, for the two paths of a rename or hard link. Fails with EXDEV if they are on different disks.
fn locate_both(from: &Path, to: &Path) -> io::Result<(Here, DiskId)> {
    let place = locate(from);
    (place.1 == locate(to).1)
        .then_some(place)
        .ok_or_else(|| os_error(libc::EXDEV))
}

fn perform_as<T>(
    (here, disk): (Here, DiskId),
    operation: Operation,
    what: &dyn fmt::Display,
    effect: impl FnOnce(&mut Disk, i64) -> io::Result<T>,
) -> io::Result<T> {
    let world = world();
    world.interrupt_call();
    let mut state = world.state.borrow_mut();
    let fate = state.fate(here, disk, operation, what);
    let node = state.node_mut(here.node);
    let now_ms = node.clock.now().0;
    match fate {
        Fate::Happens | Fate::Short => effect(&mut node.disks[disk], now_ms),
        Fate::Fails(error) | Fate::FailsHalf(error) => Err(error),
        Fate::FailsAfter(error) => effect(&mut node.disks[disk], now_ms).and(Err(error)),
    }
}

/// The clock of the current node.
pub(crate) fn clock() -> Option<Clock> {
    let here = here()?;
    Some(world().state.borrow().node(here.node).clock.clone())
}

/// Returns a number from the world's seeded generator, for ids and hash map seeds.
pub(crate) fn random_u64() -> u64 {
    world().state.borrow_mut().rng.random()
}

/// The used and free bytes of the current node's disk that holds `path`.
pub(crate) fn space(path: &Path) -> io::Result<(u64, u64)> {
    perform(Operation::Look, path, |disk, _| {
        disk.find(path)?;
        let used = disk.used_bytes();
        Ok((used, disk.capacity_bytes().saturating_sub(used)))
    })
}

pub(crate) fn stat(path: &Path) -> io::Result<Stat> {
    perform(Operation::Look, path, |disk, _| {
        Ok(disk.stat(disk.find(path)?))
    })
}

/// Lists a directory, in an order that depends on the seed.
pub(crate) fn list(path: &Path) -> io::Result<Vec<OsString>> {
    use rand::seq::SliceRandom;
    let mut names = perform(Operation::Open, path, |disk, _| disk.list(path))?;
    names.shuffle(&mut world().state.borrow_mut().rng);
    Ok(names)
}

pub(crate) fn create_dir(path: &Path) -> io::Result<()> {
    perform(Operation::Create, path, |disk, now_ms| {
        disk.create_directory(path, now_ms).map(drop)
    })
}

/// Creates a directory and its missing ancestors, with one operation for each.
pub(crate) fn create_dir_all(path: &Path) -> io::Result<()> {
    if stat(path).is_ok_and(|it| it.is_directory) {
        return Ok(());
    }
    if let Some(above) = path.parent() {
        create_dir_all(above)?;
    }
    create_dir(path)
}

/// Removes a directory and its contents, with one operation for each entry.
pub(crate) fn remove_dir_all(path: &Path) -> io::Result<()> {
    for name in list(path)? {
        let path = path.join(name);
        match stat(&path)?.is_directory {
            true => remove_dir_all(&path)?,
            false => remove_file(&path)?,
        }
    }
    remove_dir(path)
}

/// Reads a whole file.
pub(crate) fn read(path: &Path) -> io::Result<Vec<u8>> {
    let file = SimulatedOpen::default().open(path)?;
    let size_bytes = file.stat()?.size_bytes;
    let mut bytes = vec![0; usize::try_from(size_bytes).expect("a small file")];
    let mut done = 0;
    while done < bytes.len() {
        match file.read_at(&mut bytes[done..], done as u64)? {
            0 => break,
            read_bytes => done += read_bytes,
        }
    }
    bytes.truncate(done);
    Ok(bytes)
}

pub(crate) fn remove_dir(path: &Path) -> io::Result<()> {
    perform(Operation::Remove, path, |disk, _| {
        disk.remove_directory(path)
    })
}

pub(crate) fn remove_file(path: &Path) -> io::Result<()> {
    perform(Operation::Remove, path, |disk, _| disk.remove_file(path))
}

pub(crate) fn rename(from: &Path, to: &Path) -> io::Result<()> {
    let what = format!("{} to {}", from.display(), to.display());
    perform_as(
        locate_both(from, to)?,
        Operation::Rename,
        &what,
        |disk, _| disk.rename(from, to),
    )
}

pub(crate) fn hard_link(from: &Path, to: &Path) -> io::Result<()> {
    let what = format!("{} as {}", from.display(), to.display());
    perform_as(locate_both(from, to)?, Operation::Link, &what, |disk, _| {
        disk.link(from, to)
    })
}

/// The options for opening a simulated file.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SimulatedOpen {
    pub write: bool,
    pub create: bool,
    pub create_new: bool,
    pub truncate: bool,
}

/// An open file of a process.
#[derive(Debug)]
pub(crate) struct SimulatedFile {
    here: Here,
    disk: DiskId,
    inode: Inode,
    path: PathBuf,
    position: u64,
}

impl SimulatedOpen {
    pub fn open(self, path: &Path) -> io::Result<SimulatedFile> {
        let creates = self.create || self.create_new;
        let operation = match creates {
            true => Operation::Create,
            false => Operation::Open,
        };
        let (here, disk) = locate(path);
        let inode = perform_as((here, disk), operation, &path.display(), |disk, now_ms| {
            let inode = match disk.find(path) {
                Ok(_) if self.create_new => return Err(os_error(libc::EEXIST)),
                Ok(inode) => inode,
                Err(error) if error.raw_os_error() == Some(libc::ENOENT) && creates => {
                    disk.create_file(path, now_ms)?
                }
                Err(error) => return Err(error),
            };
            if self.write && disk.is_directory(inode) {
                return Err(os_error(libc::EISDIR));
            }
            if self.truncate {
                disk.resize(inode, 0, now_ms)?;
            }
            disk.note_opened(inode);
            Ok(inode)
        })?;
        Ok(SimulatedFile {
            here,
            disk,
            inode,
            path: path.to_owned(),
            position: 0,
        })
    }
}

impl SimulatedFile {
    pub fn disk(&self) -> DiskId {
        self.disk
    }

    pub fn inode(&self) -> Inode {
        self.inode
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn stat(&self) -> io::Result<Stat> {
        self.perform(Operation::Look, |disk, _| Ok(disk.stat(self.inode)))
    }

    pub fn set_len(&self, size_bytes: u64) -> io::Result<()> {
        self.perform(Operation::Resize, |disk, now_ms| {
            disk.resize(self.inode, size_bytes, now_ms)
        })
    }

    pub fn allocate(&self, size_bytes: u64) -> io::Result<()> {
        self.perform(Operation::Allocate, |disk, now_ms| {
            disk.allocate(self.inode, size_bytes, now_ms)
        })
    }

    pub fn sync(&self) -> io::Result<()> {
        let world = world();
        world.interrupt_call();
        let mut state = world.state.borrow_mut();
        let fate = state.fate(self.here, self.disk, Operation::Sync, &self.path.display());
        let disk = &mut state.node_mut(self.here.node).disks[self.disk];
        match fate {
            Fate::Happens | Fate::Short => {
                sync(disk, self.inode);
                Ok(())
            }
            Fate::FailsAfter(error) => {
                sync(disk, self.inode);
                Err(error)
            }
            Fate::Fails(error) | Fate::FailsHalf(error) => {
                if error.raw_os_error() == Some(libc::EIO) && !disk.is_directory(self.inode) {
                    disk.abandon(self.inode, disk.mark(self.inode));
                }
                Err(error)
            }
        }
    }

    pub fn sync_file_system(&self) -> io::Result<()> {
        self.perform(Operation::Sync, |disk, _| {
            disk.sync_all();
            Ok(())
        })
    }

    pub fn read_at(&self, out: &mut [u8], position: u64) -> io::Result<usize> {
        let world = world();
        world.interrupt_call();
        let mut state = world.state.borrow_mut();
        let len = match state.fate(self.here, self.disk, Operation::Read, &self.path.display()) {
            Fate::Happens => out.len(),
            Fate::Short => out.len().div_ceil(2),
            Fate::Fails(error) | Fate::FailsHalf(error) | Fate::FailsAfter(error) => {
                return Err(error);
            }
        };
        state.node(self.here.node).disks[self.disk].read(self.inode, position, &mut out[..len])
    }

    pub fn write_at(&self, bytes: &[u8], position: u64) -> io::Result<usize> {
        let world = world();
        world.interrupt_call();
        let state = &mut *world.state.borrow_mut();
        let what = format!(
            "{} bytes at {position} of {}",
            bytes.len(),
            self.path.display()
        );
        let fate = state.fate(self.here, self.disk, Operation::Write, &what);
        state.trace.note(crc32fast::hash(bytes));
        let short = bytes.len() / 2;
        let State { nodes, rng, .. } = state;
        let node = &mut nodes[self.here.node.index()];
        let now_ms = node.clock.now().0;
        let disk = &mut node.disks[self.disk];
        match fate {
            Fate::Happens => disk
                .write(self.inode, position, bytes, now_ms)
                .map(|()| bytes.len()),
            Fate::Short if short > 0 => disk
                .write(self.inode, position, &bytes[..short], now_ms)
                .map(|()| short),
            Fate::Short => disk
                .write(self.inode, position, bytes, now_ms)
                .map(|()| bytes.len()),
            Fate::Fails(error) => Err(error),
            Fate::FailsHalf(error) => {
                disk.write_torn(self.inode, position, bytes, || rng.random_bool(0.5));
                Err(error)
            }
            Fate::FailsAfter(error) => disk
                .write(self.inode, position, bytes, now_ms)
                .and(Err(error)),
        }
    }

    pub fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let read_bytes = self.read_at(out, self.position)?;
        self.position += read_bytes as u64;
        Ok(read_bytes)
    }

    pub fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written_bytes = self.write_at(bytes, self.position)?;
        self.position += written_bytes as u64;
        Ok(written_bytes)
    }

    pub fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let (base, by) = match to {
            SeekFrom::Start(position) => (position, 0),
            SeekFrom::Current(by) => (self.position, by),
            SeekFrom::End(by) => (self.stat()?.size_bytes, by),
        };
        self.position = base
            .checked_add_signed(by)
            .ok_or_else(|| os_error(libc::EINVAL))?;
        Ok(self.position)
    }

    pub(super) fn perform<T>(
        &self,
        operation: Operation,
        effect: impl FnOnce(&mut Disk, i64) -> io::Result<T>,
    ) -> io::Result<T> {
        perform_as(
            (self.here, self.disk),
            operation,
            &self.path.display(),
            effect,
        )
    }
}

fn sync(disk: &mut Disk, inode: Inode) {
    match disk.is_directory(inode) {
        true => disk.sync_directory(inode),
        false => disk.sync_file(inode, disk.mark(inode)),
    }
}

impl Drop for SimulatedFile {
    fn drop(&mut self) {
        close(self.here, self.disk, self.inode);
    }
}

fn close(here: Here, disk: DiskId, inode: Inode) {
    if let Some(world) = world_if_any()
        && let Ok(mut state) = world.state.try_borrow_mut()
    {
        let node = state.node_mut(here.node);
        if node.incarnation == here.incarnation && node.process != ProcessState::Off {
            node.disks[disk].note_closed(inode);
        }
    }
}
