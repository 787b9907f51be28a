//! Shares the bytes of a disk read with readers on any core, without copying them.

use std::fmt;
use std::ops::{Deref, Range};

use bytes::Bytes;

/// Immutable bytes that were read from a file. Clones and slices share the memory. The type is `Send` and `Sync`.
#[derive(Clone)]
pub struct ReadBytes(pub(super) Bytes);

impl ReadBytes {
    /// Panics if `range` is out of bounds.
    pub fn slice(&self, range: Range<usize>) -> ReadBytes {
        assert!(
            range.start <= range.end && range.end <= self.len(),
            "{range:?} of {} bytes",
            self.len()
        );
        Self(self.0.slice(range))
    }
}

impl Deref for ReadBytes {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}

impl AsRef<[u8]> for ReadBytes {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

/// Does not copy: the `Bytes` take ownership of the read buffer.
impl From<ReadBytes> for Bytes {
    fn from(bytes: ReadBytes) -> Self {
        bytes.0
    }
}

impl fmt::Debug for ReadBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ReadBytes({} bytes)", self.len())
    }
}
