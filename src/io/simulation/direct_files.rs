//! Gives a test direct access to a simulated node's files, bypassing the node's process.

use std::path::{Path, PathBuf};

use super::disks::Disks;

pub struct Files<'a>(&'a mut Disks);

impl<'a> Files<'a> {
    pub(super) fn of(disks: &'a mut Disks) -> Self {
        Self(disks)
    }

    /// Lists a directory, sorted by name. A missing directory gives an empty list.
    pub fn list(&self, directory: &Path) -> Vec<PathBuf> {
        self.0
            .of(directory)
            .list(directory)
            .unwrap_or_default()
            .iter()
            .map(|it| directory.join(it))
            .collect()
    }

    /// The size of the file, or `None` if it does not exist.
    pub fn size_bytes(&self, path: &Path) -> Option<u64> {
        let disk = self.0.of(path);
        Some(disk.stat(disk.find(path).ok()?).size_bytes)
    }

    /// The whole content of the file, or `None` if it does not exist.
    pub fn read_all(&self, path: &Path) -> Option<Vec<u8>> {
        self.read(path, 0, self.size_bytes(path)? as usize)
    }

    /// Reads `size_bytes` at `position`. Returns `None` unless the file contains that whole range.
    pub fn read(&self, path: &Path, position: u64, size_bytes: usize) -> Option<Vec<u8>> {
        let disk = self.0.of(path);
        let file = disk
            .find(path)
            .ok()
            .filter(|it| position + size_bytes as u64 <= disk.stat(*it).size_bytes)?;
        let mut bytes = vec![0; size_bytes];
        disk.peek(file, position, &mut bytes).ok().map(|_| bytes)
    }

    /// Durably removes a file, or a directory with its contents. Does nothing if the path does not exist.
    pub fn remove(&mut self, path: &Path) {
        let Ok(found) = self.0.of(path).find(path) else {
            return;
        };
        self.list(path).iter().for_each(|it| self.remove(it));
        let disk = self.0.of_mut(path);
        disk.is_tampered = true;
        if disk.is_directory(found) {
            disk.remove_directory(path).expect("it is empty");
        } else {
            disk.remove_file(path).expect("it was found");
        }
        self.sync_parent(path);
    }

    /// Durably creates an empty directory. Panics unless the name is free and the disk has room.
    pub fn create_directory(&mut self, path: &Path) {
        let created = self.0.of_mut(path).create_directory(path, 0);
        created.expect("the directory can be created");
        self.sync_parent(path);
    }

    /// Durably creates an empty file. Panics unless the name is free.
    pub fn create_file(&mut self, path: &Path) {
        let created = self.0.of_mut(path).create_file(path, 0);
        created.expect("the file can be created");
        self.sync_parent(path);
    }

    fn sync_parent(&mut self, path: &Path) {
        let disk = self.0.of_mut(path);
        let parent = disk.find(path.parent().expect("the root stays"));
        disk.sync_directory(parent.expect("the parent exists"));
    }

    /// Durably flips one bit of the byte at `position`. Panics unless the file has that byte.
    pub fn flip_bit(&mut self, path: &Path, position: u64) {
        let byte = self.read(path, position, 1).expect("it is there")[0] ^ 1;
        self.overwrite(path, position, &[byte]);
    }

    /// Writes and syncs `bytes`. Panics unless the file exists and the disk has room.
    pub fn overwrite(&mut self, path: &Path, position: u64, bytes: &[u8]) {
        let disk = self.0.of_mut(path);
        disk.is_tampered = true;
        let file = disk.find(path).expect("the file exists");
        disk.write(file, position, bytes, disk.stat(file).modified_ms)
            .expect("it has its space");
        disk.sync_file(file, disk.mark(file));
    }
}

/// Makes the sector around `position` unreadable for the node, until it is written again.
/// Panics unless the file exists.
pub fn break_sector(files: &mut Files<'_>, path: &Path, position: u64) {
    let disk = files.0.of_mut(path);
    disk.is_tampered = true;
    let broken = disk
        .find(path)
        .and_then(|file| disk.break_sector(file, position));
    broken.expect("the file exists");
}
