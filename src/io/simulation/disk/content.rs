//! The contents of a simulated file.

use std::collections::BTreeMap;
use std::sync::Arc;

use corelog_base::model::limits::{PAGE_BYTES, SECTOR_BYTES};

const PAGE: u64 = PAGE_BYTES as u64;

static ZERO_PAGE: [u8; PAGE_BYTES] = [0; PAGE_BYTES];

/// A sparse file: a page that is missing reads as zeros. A clone shares the pages.
#[derive(Clone, Debug, Default)]
pub(super) struct Content {
    pages: BTreeMap<u64, Arc<[u8; PAGE_BYTES]>>,
    size_bytes: u64,
    allocated_bytes: u64,
}

/// A change of a file's bytes.
#[derive(Clone, Debug)]
pub(super) enum Change {
    Write {
        position: u64,
        bytes: Arc<[u8]>,
    },
    Resize {
        size_bytes: u64,
    },
    /// Extends the file to at least `size_bytes`, and allocates disk space for all of it.
    Allocate {
        size_bytes: u64,
    },
}

impl Change {
    /// Whether this change is a write that starts at or after `at`.
    pub fn begins_at_or_after(&self, at: u64) -> bool {
        matches!(self, Self::Write { position, .. } if *position >= at)
    }

    /// Whether both changes are writes that touch a common page.
    pub fn shares_page(&self, other: &Self) -> bool {
        let pages = |it: &Self| match it {
            Self::Write { position, bytes } if !bytes.is_empty() => {
                Some((position / PAGE, (position + bytes.len() as u64 - 1) / PAGE))
            }
            Self::Write { .. } | Self::Resize { .. } | Self::Allocate { .. } => None,
        };
        match (pages(self), pages(other)) {
            (Some(one), Some(other)) => one.0 <= other.1 && other.0 <= one.1,
            _ => false,
        }
    }
}

impl Content {
    pub fn size_bytes(&self) -> u64 {
        self.size_bytes
    }

    /// The disk space that the file occupies.
    pub fn allocated_bytes(&self) -> u64 {
        self.allocated_bytes
    }

    /// The disk space that the file would occupy after `change`.
    pub fn allocated_after(&self, change: &Change) -> u64 {
        match change {
            Change::Write { position, bytes } => self
                .allocated_bytes
                .max((position + bytes.len() as u64).next_multiple_of(PAGE)),
            Change::Resize { size_bytes } => {
                self.allocated_bytes.min(size_bytes.next_multiple_of(PAGE))
            }
            Change::Allocate { size_bytes } => {
                self.allocated_bytes.max(size_bytes.next_multiple_of(PAGE))
            }
        }
    }

    pub fn read(&self, position: u64, out: &mut [u8]) -> usize {
        let left = self.size_bytes.saturating_sub(position);
        let len = out.len().min(usize::try_from(left).unwrap_or(usize::MAX));
        let mut done = 0;
        while done < len {
            let at = position + done as u64;
            let in_page = (at % PAGE) as usize;
            let part = (PAGE_BYTES - in_page).min(len - done);
            let out = &mut out[done..done + part];
            match self.pages.get(&(at / PAGE)) {
                Some(page) => out.copy_from_slice(&page[in_page..in_page + part]),
                None => out.fill(0),
            }
            done += part;
        }
        len
    }

    pub fn apply(&mut self, change: &Change) {
        self.allocated_bytes = self.allocated_after(change);
        match change {
            Change::Write { position, bytes } => {
                self.write(*position, bytes);
                self.size_bytes = self.size_bytes.max(position + bytes.len() as u64);
            }
            Change::Resize { size_bytes } => {
                if *size_bytes < self.size_bytes {
                    self.truncate(*size_bytes);
                }
                self.size_bytes = *size_bytes;
            }
            Change::Allocate { size_bytes } => {
                self.size_bytes = self.size_bytes.max(*size_bytes);
            }
        }
    }

    /// Applies only those sectors of a write that `is_kept` selects. The file grows to the end of the last kept sector.
    pub fn apply_torn(&mut self, change: &Change, mut is_kept: impl FnMut() -> bool) {
        let Change::Write { position, bytes } = change else {
            return self.apply(change);
        };
        let end = position + bytes.len() as u64;
        let mut at = *position;
        while at < end {
            let next = (at / SECTOR_BYTES + 1) * SECTOR_BYTES;
            let next = next.min(end);
            if is_kept() {
                let part = (at - position) as usize..(next - position) as usize;
                self.apply(&Change::Write {
                    position: at,
                    bytes: bytes[part].into(),
                });
            }
            at = next;
        }
    }

    fn write(&mut self, position: u64, bytes: &[u8]) {
        let mut done = 0;
        while done < bytes.len() {
            let at = position + done as u64;
            let in_page = (at % PAGE) as usize;
            let part = (PAGE_BYTES - in_page).min(bytes.len() - done);
            let written = &bytes[done..done + part];
            // Store a page of zeros as a hole to save memory, because preallocation writes many of them.
            if written == ZERO_PAGE {
                self.pages.remove(&(at / PAGE));
            } else {
                let page = self
                    .pages
                    .entry(at / PAGE)
                    .or_insert_with(|| Arc::new([0; PAGE_BYTES]));
                Arc::make_mut(page)[in_page..in_page + part].copy_from_slice(written);
            }
            done += part;
        }
    }

    fn truncate(&mut self, size_bytes: u64) {
        let first_gone = size_bytes.div_ceil(PAGE);
        self.pages.split_off(&first_gone);
        let in_page = (size_bytes % PAGE) as usize;
        if in_page > 0
            && let Some(page) = self.pages.get_mut(&(size_bytes / PAGE))
        {
            Arc::make_mut(page)[in_page..].fill(0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(position: u64, bytes: &[u8]) -> Change {
        Change::Write {
            position,
            bytes: bytes.into(),
        }
    }

    fn all_of(content: &Content) -> Vec<u8> {
        let mut bytes = vec![0xee; content.size_bytes() as usize];
        assert_eq!(content.read(0, &mut bytes), bytes.len());
        bytes
    }

    #[test]
    fn written_bytes_read_back_and_holes_are_zeros() {
        let mut content = Content::default();
        content.apply(&write(4094, b"abcd"));
        let bytes = all_of(&content);
        assert_eq!(bytes.len(), 4098);
        assert!(bytes[..4094].iter().all(|&byte| byte == 0));
        assert_eq!(&bytes[4094..], b"abcd");
        assert_eq!(content.allocated_bytes(), 8192);
    }

    #[test]
    fn a_truncated_and_extended_file_reads_as_zeros_after_the_truncation_point() {
        let mut content = Content::default();
        content.apply(&write(0, &[7; 5000]));
        content.apply(&Change::Resize { size_bytes: 10 });
        content.apply(&Change::Resize { size_bytes: 6000 });
        let bytes = all_of(&content);
        assert_eq!(bytes[..10], [7; 10]);
        assert!(bytes[10..].iter().all(|&byte| byte == 0));
    }

    #[test]
    fn a_page_of_zeros_replaces_data_and_takes_space() {
        let mut content = Content::default();
        content.apply(&write(0, &[7; 4097]));
        content.apply(&write(0, &[0; 4096]));
        assert_eq!(all_of(&content), [&[0; 4096][..], &[7]].concat());
        assert_eq!(content.allocated_bytes(), 8192);
    }

    #[test]
    fn a_torn_write_keeps_whole_sectors() {
        let mut content = Content::default();
        content.apply(&Change::Resize { size_bytes: 4096 });
        let mut sector = 0;
        content.apply_torn(&write(100, &[9; 2000]), || {
            sector += 1;
            sector == 2
        });
        let bytes = all_of(&content);
        assert!(bytes[512..1024].iter().all(|&byte| byte == 9));
        assert!(bytes[..512].iter().all(|&byte| byte == 0));
        assert!(bytes[1024..].iter().all(|&byte| byte == 0));
    }
}
