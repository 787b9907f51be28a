//! Checks that the remote store really has a segment, before a replica deletes its local copy of those records.

use corelog_tiering::{Damage, Location, SegmentEntry, Store, StoreError};

/// Succeeds if the segment's data object has at least the expected size. Its contents are not read: the store has verified them at the upload.
pub async fn find_data(
    store: &Store,
    location: Location,
    segment: &SegmentEntry,
) -> Result<(), StoreError> {
    let (key, expected_bytes) = (location.key(segment.data()), segment.span.size_bytes);
    if store.size_of(&key).await? < expected_bytes {
        return Err(store.error("read", &key, Damage::TooShort { expected_bytes }.into()));
    }
    Ok(())
}
