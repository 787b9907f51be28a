//! Compares the objects of partitions with the metadata. That is the only evidence while a store has no claim.

use corelog_base::model::TopicPartition;
use corelog_metadata::MetadataImage;

use super::Broker;
use super::obstacle::Obstacle;
use crate::{Key, Location, Object, ObjectId, Store};

/// What the store has of a partition's remote log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Holding {
    /// The metadata expects no records in the store.
    NothingExpected,
    Nothing,
    /// Some objects, but not the committed manifest.
    Part,
    Manifest,
}

/// The tiered partitions, first those with remote records.
pub(super) fn candidates(image: &MetadataImage) -> Vec<TopicPartition> {
    let mut partitions: Vec<_> = image.tiered_partitions().collect();
    partitions.sort_by_key(|id| {
        image
            .remote_pointer(*id)
            .is_none_or(|pointer| pointer.is_empty())
    });
    partitions
}

/// Fails if the partition has a commit that this cluster has not made. `has_claim`: the store has the cluster's claim.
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
        // A manifest under the next number is normally an attempt of this cluster. But only a commit deletes the manifest before it.
        // A broker that may write could be replacing a lost manifest.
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

/// For a takeover: deletes what another copy of the cluster has uploaded beyond this cluster's last commit.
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
    // This image is newer than the listing, so the cluster itself has written no listed object above its next commit.
    let image = broker.update(None).await.ok_or(Obstacle::Undecided)?;
    if image.partition(partition).is_none() {
        return Ok(());
    }
    let next = image.next_remote_sequence(partition);
    // The manifests go last, so that an interrupted takeover finds the partition again. A sweep deletes the rest of the next number.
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
