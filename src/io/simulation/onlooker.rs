//! Gives a test direct access to a simulated node's files, bypassing the node's process.

use std::path::{Path, PathBuf};

use super::disk::Disk;

pub struct Files<'a>(&'a mut Disk);

impl<'a> Files<'a> {
    pub(super) fn of(disk: &'a mut Disk) -> Self {
        Self(disk)
    }

    /// In the order of their names; none where there is no such directory.
    pub fn list(&self, directory: &Path) -> Vec<PathBuf> {
        self.0
            .list(directory)
            .unwrap_or_default()
            .iter()
            .map(|it| directory.join(it))
            .collect()
    }

    /// `None` if there is no such file.
    pub fn size_bytes(&self, path: &Path) -> Option<u64> {
        Some(self.0.stat(self.0.find(path).ok()?).size_bytes)
    }

    /// `None` if there is no such file.
    pub fn read_all(&self, path: &Path) -> Option<Vec<u8>> {
        self.read(path, 0, self.size_bytes(path)? as usize)
    }

    /// `None` unless the file has all of it.
    pub fn read(&self, path: &Path, position: u64, size_bytes: usize) -> Option<Vec<u8>> {
        let file = self
            .0
            .find(path)
            .ok()
            .filter(|it| position + size_bytes as u64 <= self.0.stat(*it).size_bytes)?;
        let mut bytes = vec![0; size_bytes];
        self.0.read(file, position, &mut bytes).ok().map(|_| bytes)
    }

    /// For good, and a directory with all that is in it. Does nothing where there is no such name.
    pub fn remove(&mut self, path: &Path) {
        let Ok(found) = self.0.find(path) else {
            return;
        };
        if self.0.is_directory(found) {
            self.list(path).iter().for_each(|it| self.remove(it));
            self.0.remove_directory(path).expect("it is empty");
        } else {
            self.0.remove_file(path).expect("it was found");
        }
        let parent = self.0.find(path.parent().expect("the root stays"));
        self.0.sync_directory(parent.expect("it had that name"));
    }

    /// For good. Panics unless the file has that byte.
    pub fn flip_bit(&mut self, path: &Path, position: u64) {
        let byte = self.read(path, position, 1).expect("it is there")[0] ^ 1;
        self.overwrite(path, position, &[byte]);
    }

    /// Writes and syncs `bytes`. Panics unless the file exists and the disk has room.
    pub fn overwrite(&mut self, path: &Path, position: u64, bytes: &[u8]) {
        let file = self.0.find(path).expect("the file exists");
        self.0
            .write(file, position, bytes, self.0.stat(file).modified_ms)
            .expect("it has its space");
        self.0.sync_file(file, self.0.mark(file));
    }
}
