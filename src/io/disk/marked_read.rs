//! Reads an O_DIRECT file by the rules of [`crate::bad_sectors`].

use bytes::Bytes;

use super::{DiskError, LogFile};
use crate::bad_sectors::BadSectors;
use crate::os_error::OsErrorKind;
use crate::threads::blocking;
use corelog_base::model::FilePosition;

pub struct MarkedBytes {
    pub bytes: Bytes,
    /// Whether the read met a bad sector. The bytes may then differ from the stored ones.
    pub has_marks: bool,
}

/// Like [`LogFile::read`], but a bad sector reads as damaged bytes. After a failed read it opens
/// the file's path again, so the caller must discard the result if the file was replaced meanwhile.
pub async fn read_marking_bad_sectors(
    file: &LogFile,
    position: FilePosition,
    len_bytes: usize,
) -> Result<Bytes, DiskError> {
    Ok(read_marked(file, position, len_bytes).await?.bytes)
}

/// Like [`read_marking_bad_sectors`], and also returns whether it has marked any.
pub async fn read_marked(
    file: &LogFile,
    position: FilePosition,
    len_bytes: usize,
) -> Result<MarkedBytes, DiskError> {
    let error = match file.read(position, len_bytes).await {
        Err(error) if error.kind() == OsErrorKind::Device => error,
        read => {
            return read.map(|bytes| MarkedBytes {
                bytes: bytes.into(),
                has_marks: false,
            });
        }
    };
    let bad_sectors = BadSectors::of(&file.path());
    let again = blocking::run(move || {
        let mut bytes = vec![0; len_bytes];
        let read_bytes = bad_sectors.read_again(&mut bytes, position.0).ok()?;
        bytes.truncate(read_bytes);
        Some(MarkedBytes {
            bytes: bytes.into(),
            has_marks: bad_sectors.has_any(),
        })
    });
    again.await.ok_or(error)
}
