//! Restores a topic from a store alone. A tool copies the topic's objects under the new cluster's id and a new topic id, and then asks a
//! broker to create the topic with the copied manifests. The source's objects are only read.

mod catalogue;
mod copy;
mod lost_manifest;
mod marker;
mod partition;
mod request;
#[cfg(test)]
mod tests;

pub use catalogue::{StoredTopic, TopicFolder, topic_folders};
pub use copy::Stores;
pub use marker::Marker;
pub use partition::{Missing, PartitionRestore, Remark};
pub use request::RestoreRequest;

use crate::error::StoreError;
use crate::key::Key;
use crate::store::{Listed, Store};

/// Visits all objects in `folder`.
async fn for_each_listed(
    store: &Store,
    folder: &Key,
    mut visit: impl FnMut(Listed),
) -> Result<(), StoreError> {
    let mut after = None;
    loop {
        let listing = store.list(folder, after.as_ref()).await?;
        listing.objects.into_iter().for_each(&mut visit);
        after = listing.next;
        if after.is_none() {
            return Ok(());
        }
    }
}
