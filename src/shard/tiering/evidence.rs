//! Before a replica evicts segments, it looks for their records in its own store. A pointer only proves that the leader's store had them.

use std::ops::Range;

use crate::tiering::manifests::ManifestLoader;
use crate::tiering::store_access::StoreAccess;
use corelog_base::metrics::Counter;
use corelog_base::model::Offset;
use corelog_metadata::RemotePointer;
use corelog_tiering::{Damage, Location, StoreError};

/// Advances `offsets.start` past the remote segments whose index verifies and whose data object has the right size. The store has verified
/// the data at the upload.
pub async fn find_copies(
    access: &StoreAccess,
    location: Location,
    pointer: RemotePointer,
    offsets: &mut Range<Offset>,
) -> Result<(), StoreError> {
    let (store, loader) = (&access.store, ManifestLoader::new(access, location));
    let manifest = loader.manifest(pointer).await?;
    let load = async |entry| loader.page(entry).await;
    while !offsets.is_empty()
        && let Some(segment) = manifest.segment_at(offsets.start, load).await?
    {
        access
            .context
            .metrics()
            .count(Counter::RemoteDownloadRequests, 1);
        let (key, expected_bytes) = (location.key(segment.data()), segment.span.size_bytes);
        if store.size_of(&key).await? < expected_bytes {
            return Err(store.error("read", &key, Damage::TooShort { expected_bytes }.into()));
        }
        loader.index(&segment).await?;
        offsets.start = segment.span.end;
    }
    Ok(())
}
