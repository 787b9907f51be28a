//! Before a replica deletes uploaded segments from its disk, it checks that the remote store, as this broker sees it, has their records. The
//! cluster metadata only proves that the store that the leader sees had them.

use std::ops::Range;

use crate::remote::evidence::find_data;
use crate::tiering::manifests::ManifestLoader;
use crate::tiering::store_access::StoreAccess;
use corelog_base::metrics::Counter;
use corelog_base::model::Offset;
use corelog_metadata::RemotePointer;
use corelog_tiering::{Location, StoreError};

/// Advances `offsets.start` past the remote segments whose index is intact and whose data object has the right size. The data itself is not
/// read, because the store verified it during the upload.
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
        find_data(store, location, &segment).await?;
        loader.index(&segment).await?;
        offsets.start = segment.span.end;
    }
    Ok(())
}
