//! The sectors of a simulated file that cannot be read. As on a real disk, writing such a sector in
//! full replaces it. A change of a part of it fails, because that has to read the sector first, and
//! so does extending a file that ends inside it.

use std::collections::BTreeSet;
use std::io;

use super::content::Change;
use super::os_error;
use corelog_base::model::limits::SECTOR_BYTES;

/// The sectors' numbers within the file.
#[derive(Clone, Debug, Default)]
pub(super) struct BadSectors(BTreeSet<u64>);

impl BadSectors {
    pub fn add(&mut self, position: u64) {
        self.0.insert(position / SECTOR_BYTES);
    }

    pub fn check_read(&self, position: u64, len_bytes: usize) -> io::Result<()> {
        let sectors = position / SECTOR_BYTES..(position + len_bytes as u64).div_ceil(SECTOR_BYTES);
        if len_bytes > 0 && self.0.range(sectors).next().is_some() {
            return Err(os_error(libc::EIO));
        }
        Ok(())
    }

    pub fn apply(&mut self, change: &Change, file_bytes: u64) -> io::Result<()> {
        let (start, end) = match *change {
            Change::Write {
                position,
                ref bytes,
            } => (position.min(file_bytes), position + bytes.len() as u64),
            Change::Resize { size_bytes } if size_bytes < file_bytes => (size_bytes, u64::MAX),
            Change::Resize { size_bytes } | Change::Allocate { size_bytes }
                if size_bytes > file_bytes =>
            {
                (file_bytes, size_bytes)
            }
            Change::Resize { .. } | Change::Allocate { .. } => return Ok(()),
        };
        for edge in [start, end] {
            if !edge.is_multiple_of(SECTOR_BYTES) && self.0.contains(&(edge / SECTOR_BYTES)) {
                return Err(os_error(libc::EIO));
            }
        }
        self.0
            .retain(|sector| !(start..end).contains(&(sector * SECTOR_BYTES)));
        Ok(())
    }
}
