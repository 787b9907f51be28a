//! Reads an O_DIRECT file by the rules of [`crate::bad_sectors`].

use bytes::Bytes;

use super::{DiskError, LogFile};
use crate::bad_sectors::BadSectors;
use crate::os_error::OsErrorKind;
use crate::threads::blocking;
use corelog_base::model::FilePosition;

/// Like [`LogFile::read`], but a bad sector reads as damaged bytes. After a failed read it opens
/// the file's path again, so the caller must discard the result if the file was replaced meanwhile.
pub async fn read_marking_bad_sectors(
    file: &LogFile,
    position: FilePosition,
    len_bytes: usize,
) -> Result<Bytes, DiskError> {
    let error = match file.read(position, len_bytes).await {
        Err(error) if error.kind() == OsErrorKind::Device => error,
        read => return read.map(Bytes::from),
    };
    let bad_sectors = BadSectors::of(&file.path());
    let again = blocking::run(move || {
        let mut bytes = vec![0; len_bytes];
        let read_bytes = bad_sectors.read_again(&mut bytes, position.0).ok()?;
        bytes.truncate(read_bytes);
        Some(bytes)
    });
    again.await.map(Bytes::from).ok_or(error)
}
