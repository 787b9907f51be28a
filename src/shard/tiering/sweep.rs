//! The sweep: lists a partition's objects in the remote store, and deletes those that no manifest (segment list) refers to or ever will.

use crate::tiering::garbage::READERS_GRACE;
use crate::tiering::led_log::LedLog;
use crate::tiering::manifests::ManifestLoader;
use crate::tiering::store_access::StoreAccess;
use corelog_base::model::LeaderEpoch;
use corelog_io::executor;
use corelog_io::planted::Planted;
use corelog_metadata::RemotePointer;
use corelog_tiering::{Object, ObjectId, StoreError};

/// Sweeps one partition, based on a single metadata image. That is safe however old the image becomes: an unreferenced object stays garbage.
pub async fn sweep(access: &StoreAccess, log: &LedLog) {
    log.postpone_sweep();
    let (pointer, image) = (log.pointer(), access.context.newest_image());
    let Some(state) = image.partition(log.partition.id()) else {
        return;
    };
    let next = NextCommit {
        sequence: image.next_remote_sequence(log.partition.id()),
        epoch: state.leader_epoch,
    };
    drop(image);
    match delete_garbage(access, log, pointer, next).await {
        Ok(()) => return,
        // Not an error: a newer manifest was committed meanwhile, and the old one or one of its pages was deleted.
        Err(error) if error.is_not_found() && log.pointer() != pointer => {}
        Err(error) => access.report_delete_failure(&error),
    }
    log.request_sweep();
}

#[derive(Clone, Copy)]
struct NextCommit {
    sequence: u64,
    epoch: LeaderEpoch,
}

impl NextCommit {
    /// Whether this or a later commit may add the object to the remote log.
    fn may_add(self, object: ObjectId) -> bool {
        object.sequence >= self.sequence && object.epoch >= self.epoch
    }
}

async fn delete_garbage(
    access: &StoreAccess,
    log: &LedLog,
    pointer: Option<RemotePointer>,
    next: NextCommit,
) -> Result<(), StoreError> {
    let loader = ManifestLoader::new(access, log.location);
    let manifest = match pointer {
        Some(pointer) => Some(loader.mirrored_manifest(pointer).await?),
        None => None,
    };
    let (folder, mut after, mut has_waited) = (log.location.folder(), None, false);
    let mut result = Ok(());
    while log.is_led() {
        let listing = access.store.list(&folder, after.as_ref()).await?;
        let mut garbage = Vec::new();
        for listed in listing.objects {
            executor::yield_if_needed().await;
            let Some(found) = listed.key.parse() else {
                continue;
            };
            // Stop if the store has a manifest that is newer than this broker's metadata, because live objects could then look unreferenced.
            // Manifests are listed first, so nothing is deleted yet.
            if let Object::Manifest(id) = found.object
                && id.sequence
                    > access
                        .context
                        .newest_image()
                        .next_remote_sequence(log.partition.id())
            {
                access.store.standing().raise_suspicion(log.partition.id());
                log.request_sweep();
                return result;
            }
            if next.may_add(found.object.id()) {
                if !log.is_uploader_running() {
                    log.request_commit(next.sequence);
                }
                continue;
            }
            let is_referenced = match manifest.as_ref().filter(|_| !found.is_unfinished) {
                Some(manifest) => {
                    manifest
                        .references(found.object, async |entry| loader.page(entry).await)
                        .await?
                }
                None => false,
            };
            if !is_referenced && !Planted::SweepKeepsGarbage.is_here() {
                garbage.push(listed.key);
            }
        }
        if !garbage.is_empty() && !std::mem::replace(&mut has_waited, true) {
            executor::sleep(READERS_GRACE).await;
            access.verify_identity().await?;
        }
        result = result.and(access.delete(&garbage).await);
        after = listing.next;
        if after.is_none() {
            break;
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_objects_of_the_next_commits_and_of_no_deposed_leader_are_spared() {
        let next = NextCommit {
            sequence: 5,
            epoch: LeaderEpoch(2),
        };
        let is_spared = |(sequence, epoch)| {
            next.may_add(ObjectId {
                epoch: LeaderEpoch(epoch),
                sequence,
                nonce: 0,
            })
        };
        assert_eq!([(5, 2), (6, 2), (5, 3)].map(is_spared), [true; 3]);
        assert_eq!([(4, 2), (5, 1), (4, 3)].map(is_spared), [false; 3]);
    }
}
