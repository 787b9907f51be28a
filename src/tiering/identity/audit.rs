//! Compares a partition's objects in the store with the cluster metadata. While the store has no claim (an object that marks it as this
//! cluster's), only this audit can show whose store it is.

use corelog_base::model::TopicPartition;
use corelog_metadata::MetadataImage;

use super::Broker;
use super::obstacle::Obstacle;
use crate::{Key, Location, Object, ObjectId, Store};

/// How much of a partition's remote log is in the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Holding {
    /// The metadata expects no records in the store.
    NothingExpected,
    Nothing,
    /// Some objects, but not the committed manifest.
    Part,
    Manifest,
}

/// The tiered partitions to audit. Those with remote records come first.
pub(super) fn candidates(image: &MetadataImage) -> Vec<TopicPartition> {
    let mut partitions: Vec<_> = image.tiered_partitions().collect();
    partitions.sort_by_key(|id| {
        image
            .remote_pointer(*id)
            .is_none_or(|pointer| pointer.is_empty())
    });
    partitions
}

/// Fails if the store has a manifest of the partition that another copy of the cluster has committed. `has_claim` says whether the store has
/// this cluster's claim.
pub(super) async fn audit(
    store: &Store,
    broker: &impl Broker,
    partition: TopicPartition,
    has_claim: bool,
) -> Result<Holding, Obstacle> {
    let before = broker.image();
    let cluster = before.cluster_id();
    let location = Location { cluster, partition };
    let manifests = list(store, &location.manifests_folder()).await?;
    let pointer = before.remote_pointer(partition);
    let has = |wanted: ObjectId| manifests.iter().any(|(id, _)| *id == wanted);
    let is_manifest_gone = pointer.is_some_and(|pointer| !has(pointer.manifest));
    let unaccounted = |image: &MetadataImage| {
        image.partition(partition)?;
        let next = image.next_remote_sequence(partition);
        // A manifest with the next sequence number is normally this cluster's uncommitted attempt. But if the committed manifest is gone, another
        // cluster has committed, because only a commit deletes its predecessor. That does not follow if this broker has write access, because it
        // may be replacing a lost manifest.
        let is_overtaken = is_manifest_gone
            && !has_claim
            && !store.standing().may_write()
            && image.remote_pointer(partition) == pointer;
        manifests
            .iter()
            .rfind(|(id, _)| id.sequence > next || id.sequence == next && is_overtaken)
    };
    if is_manifest_gone || unaccounted(&before).is_some() {
        let current = broker.update(None).await.ok_or(Obstacle::Undecided)?;
        if let Some((_, key)) = unaccounted(&current) {
            return Err(Obstacle::Unaccounted(store.url_of(key)));
        }
    }
    if pointer.is_none_or(|pointer| pointer.is_empty()) {
        Ok(Holding::NothingExpected)
    } else if !is_manifest_gone {
        Ok(Holding::Manifest)
    } else if store
        .list(&location.folder(), None)
        .await?
        .objects
        .is_empty()
    {
        Ok(Holding::Nothing)
    } else {
        Ok(Holding::Part)
    }
}

/// Deletes what another copy of the cluster has uploaded after this cluster's last commit of the partition. Used by `remote.storage.takeover`.
pub(super) async fn delete_unaccounted(
    store: &Store,
    broker: &impl Broker,
    partition: TopicPartition,
) -> Result<(), Obstacle> {
    match audit(store, broker, partition, false).await {
        Err(Obstacle::Unaccounted(_)) => {}
        audited => return audited.map(drop),
    }
    let cluster = broker.image().cluster_id();
    let location = Location { cluster, partition };
    let objects = list(store, &location.folder()).await?;
    // Get metadata that is newer than the listing. No listed object above its next sequence number can then be this cluster's own.
    let image = broker.update(None).await.ok_or(Obstacle::Undecided)?;
    if image.partition(partition).is_none() {
        return Ok(());
    }
    let next = image.next_remote_sequence(partition);
    // Delete the manifests last, so that an interrupted takeover detects the conflict again. Other objects with the next sequence number are left
    // to the periodic sweep of unreferenced objects.
    for (id, key) in objects.iter().rev() {
        if id.sequence > next || id.sequence == next && *key == location.key(Object::Manifest(*id))
        {
            store.delete(key).await?;
        }
    }
    Ok(())
}

async fn list(store: &Store, folder: &Key) -> Result<Vec<(ObjectId, Key)>, Obstacle> {
    let (mut objects, mut after) = (Vec::new(), None);
    loop {
        let listing = store.list(folder, after.as_ref()).await?;
        let keys = listing.objects.into_iter().map(|listed| listed.key);
        objects.extend(keys.filter_map(|key| Some((key.parse()?.object.id(), key))));
        after = listing.next;
        if after.is_none() {
            return Ok(objects);
        }
    }
}
