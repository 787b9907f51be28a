//! A node's files as a test sees them, past its process.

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

    /// For good. Panics unless the file has that byte.
    pub fn flip_bit(&mut self, path: &Path, position: u64) {
        let byte = self.read(path, position, 1).expect("it is there")[0] ^ 1;
        let file = self.0.find(path).expect("it was read");
        self.0
            .write(file, position, &[byte], self.0.stat(file).modified_ms)
            .expect("it has its space");
        self.0.sync_file(file, self.0.mark(file));
    }
}
