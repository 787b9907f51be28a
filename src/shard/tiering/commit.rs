//! Commits a change to a partition's remote log: writes the next manifest (the list of its remote segments), and has the controller store a
//! pointer to that manifest in the metadata.

use std::time::Duration;

use futures_lite::future::zip;

use crate::tiering::attempt::{Attempt, UploadError};
use crate::tiering::garbage::{Garbage, objects_of};
use crate::tiering::manifests::{ManifestLoader, is_lost};
use crate::tiering::segment_upload::Uploaded;
use corelog_base::metrics::Counter;
use corelog_controller::ControllerCommand;
use corelog_io::executor;
use corelog_metadata::{ManifestId, RemotePointer, RemoteRequest};
use corelog_tiering::{Manifest, Object, Page, StoreError, TopicDescription};

/// After the controller's reply, the shard checks its metadata image for the outcome after each of these waits. Then it repeats the request.
const IMAGE_WAITS_MS: [u64; 7] = [1, 4, 15, 30, 150, 300, 500];

/// Loads the manifest that `attempt` builds on. `None` if there is none, or if it is lost and all of its records are deleted anyway.
pub async fn load_previous(
    attempt: &Attempt,
    loader: &ManifestLoader<'_>,
) -> Result<Option<Manifest>, StoreError> {
    let Some(previous) = attempt.previous else {
        return Ok(None);
    };
    match loader.manifest(previous).await {
        Err(error) if is_lost(&error) && attempt.log.remote_end(attempt.previous).is_none() => {
            attempt.log.request_sweep();
            Ok(None)
        }
        loaded => loaded.map(Some),
    }
}

/// Writes and commits a new manifest: the previous one, minus the segments below the log start offset, plus `uploaded`. `written` is called
/// with the new manifest before the controller is asked to point to it.
pub async fn commit(
    attempt: &Attempt,
    topic: TopicDescription,
    uploaded: &[Uploaded],
    written: impl FnOnce(&Manifest),
) -> Result<(), UploadError> {
    let (access, log) = (&attempt.access, &attempt.log);
    if !uploaded.is_empty() {
        attempt
            .persist(async || access.store.await_schemas().await)
            .await?;
    }
    let load = async || {
        let slot = access.manifests.acquire(1).await;
        Ok((slot, trimmed(attempt, &topic).await?))
    };
    let (slot, (mut manifest, mut garbage)) = attempt.persist(load).await?;
    let (expired, kept) = uploaded
        .split_at(uploaded.partition_point(|segment| segment.entry.span.end <= manifest.log_start));
    let expired: Vec<_> = expired.iter().map(|segment| segment.entry).collect();
    garbage.objects.extend(objects_of(&expired));
    // Each retry writes the same bytes, so a failed write that takes effect late does no harm.
    for page in extend(&mut manifest, kept, access.store.page_segments_max()) {
        let key = attempt.begin_object(Object::Page(page.id()));
        attempt
            .persist(async || access.put(&key, page.encode()).await)
            .await?;
    }
    manifest.assert_invariants(attempt.previous);
    write_manifest(attempt, &manifest).await?;
    attempt
        .persist(async || access.verify_identity().await)
        .await?;
    let kept: Vec<_> = kept.iter().map(|segment| segment.entry).collect();
    attempt.find_objects(&objects_of(&kept)).await?;
    let pointer = manifest.pointer();
    written(&manifest);
    drop((manifest, slot));

    // From here on the objects may be referenced by a committed manifest, so they must not be deleted unless the commit is known to be refused.
    let objects = attempt.take_written();
    match propose(attempt, pointer).await {
        Outcome::Committed => {
            access
                .context
                .metrics()
                .count(Counter::RemoteSegmentsUploaded, kept.len() as u64);
            garbage.delete_later(access, log);
            Ok(())
        }
        Outcome::Refused => {
            Garbage {
                objects,
                ..Garbage::default()
            }
            .delete_later(access, log);
            Err(UploadError::Stale)
        }
        Outcome::Unknown => Err(UploadError::Stale),
    }
}

async fn write_manifest(attempt: &Attempt, manifest: &Manifest) -> Result<(), UploadError> {
    let write = async |object| {
        let key = attempt.begin_object(object);
        attempt
            .persist(async || attempt.access.put(&key, manifest.encode()).await)
            .await
    };
    let original = write(Object::Manifest(manifest.id));
    let (original, mirror) = zip(original, write(Object::Mirror(manifest.id))).await;
    original.and(mirror)
}

/// Builds the next manifest from the previous one, without the segments below the log start offset. Also returns the objects that it drops.
async fn trimmed(
    attempt: &Attempt,
    topic: &TopicDescription,
) -> Result<(Manifest, Garbage), StoreError> {
    let loader = ManifestLoader::new(&attempt.access, attempt.log.location);
    let previous = load_previous(attempt, &loader).await?;
    let (id, start) = (attempt.fresh_id(), attempt.log.start());
    let (mut manifest, mut garbage) = (Manifest::new(id, topic.clone(), start), Garbage::default());
    if let Some(mut previous) = previous {
        garbage.objects.push(Object::Manifest(previous.id));
        garbage.objects.push(Object::Mirror(previous.id));
        garbage.dropped = previous
            .drop_below(start, async |entry| loader.page(entry).await)
            .await?;
        if previous.last_segment().is_some() {
            (previous.id, previous.topic) = (id, topic.clone());
            manifest = previous;
        }
    }
    manifest.written_at = attempt.access.context.stamping_time();
    Ok((manifest, garbage))
}

/// Appends `segments` and their leader epochs to the manifest. Returns the manifest pages that have filled up and must be uploaded.
fn extend(manifest: &mut Manifest, segments: &[Uploaded], page_segments_max: usize) -> Vec<Page> {
    let mut pages = Vec::new();
    for Uploaded { entry, epochs } in segments {
        let (start, end) = (entry.span.start, entry.span.end);
        if let Some(first) = epochs.epoch_of(start) {
            manifest.epochs.assign(first, start);
        }
        for later in epochs.entries() {
            if start < later.start_offset && later.start_offset < end {
                manifest.epochs.assign(later.epoch, later.start_offset);
            }
        }
        pages.extend(manifest.append(*entry, page_segments_max));
    }
    pages
}

#[derive(Debug, PartialEq, Eq)]
enum Outcome {
    Committed,
    /// No manifest refers to the attempt's objects, and none will.
    Refused,
    Unknown,
}

/// Asks the controller to store `pointer`, and repeats that until the metadata shows the outcome. The request is granted at most once.
async fn propose(attempt: &Attempt, pointer: RemotePointer) -> Outcome {
    let context = &attempt.access.context;
    let (partition, from) = (attempt.log.partition.id(), context.me());
    while !context.is_stopping() {
        let broker_epoch = context.newest_image().nodes().serving_epoch(from);
        if let Some(broker_epoch) = broker_epoch {
            let requests = vec![RemoteRequest::Commit {
                partition,
                from,
                broker_epoch,
                pointer,
            }];
            let asked = context
                .controller()
                .ask(|reply| ControllerCommand::ChangeRemoteLogs { requests, reply });
            if asked.await.is_err() {
                break;
            }
        }
        for wait_ms in IMAGE_WAITS_MS {
            executor::sleep(Duration::from_millis(wait_ms)).await;
            if !attempt.is_allowed() {
                let current = attempt.log.pointer().map(|current| current.manifest);
                return outcome(pointer.manifest, current);
            }
        }
    }
    Outcome::Unknown
}

/// Decides whether the `proposed` manifest was committed, once it is too late for that to happen. `current` is the manifest in the metadata.
fn outcome(proposed: ManifestId, current: Option<ManifestId>) -> Outcome {
    match current {
        Some(current) if current == proposed => Outcome::Committed,
        // The outcome cannot be known: a later leader may have built its manifest on the proposed one.
        Some(current) if current.sequence > proposed.sequence => Outcome::Unknown,
        Some(_) | None => Outcome::Refused,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::model::{LeaderEpoch, Offset, TimestampMs, TopicName};
    use corelog_storage::leader_epochs::LeaderEpochs;
    use corelog_tiering::{ObjectId, SegmentEntry, Span};

    #[test]
    fn a_commit_counts_as_refused_only_if_no_manifest_can_build_on_it() {
        let id = |sequence, nonce| ManifestId {
            sequence,
            epoch: LeaderEpoch(1),
            nonce,
        };
        assert_eq!(outcome(id(5, 1), Some(id(5, 1))), Outcome::Committed);
        assert_eq!(outcome(id(5, 1), Some(id(6, 2))), Outcome::Unknown);
        for current in [None, Some(id(4, 2)), Some(id(5, 2))] {
            assert_eq!(outcome(id(5, 1), current), Outcome::Refused);
        }
    }

    #[test]
    fn a_manifest_keeps_the_epochs_that_a_later_leader_has_forgotten() {
        let id = ObjectId {
            epoch: LeaderEpoch(9),
            sequence: 1,
            nonce: 0,
        };
        let segment = |start, end, history: &[(i32, i64)]| {
            let mut epochs = LeaderEpochs::default();
            for &(epoch, offset) in history {
                epochs.assign(LeaderEpoch(epoch), Offset(offset));
            }
            let span = Span {
                start: Offset(start),
                end: Offset(end),
                size_bytes: 100,
                max_timestamp: TimestampMs(end),
                newest: TimestampMs(end),
            };
            let entry = SegmentEntry {
                id,
                span,
                index_bytes: 1,
                producers_bytes: 0,
            };
            Uploaded { entry, epochs }
        };
        let topic = TopicDescription {
            name: TopicName::new("t").unwrap(),
            partition_count: 1,
            replication_factor: 1,
            configs: Default::default(),
        };
        let mut manifest = Manifest::new(id, topic, Offset(12));
        let segments = [
            segment(10, 20, &[(0, 0), (1, 5), (2, 15)]),
            segment(20, 30, &[(3, 20), (4, 25), (5, 30)]),
        ];
        assert_eq!(extend(&mut manifest, &segments, 1).len(), 1);
        let history = manifest
            .epochs
            .entries()
            .iter()
            .map(|entry| (entry.epoch.0, entry.start_offset.0));
        assert!(history.eq([(1, 10), (2, 15), (3, 20), (4, 25)]));
        let pointer = manifest.pointer();
        assert_eq!(
            (pointer.start, pointer.end, pointer.last_epoch),
            (Offset(12), Offset(30), LeaderEpoch(4))
        );
        assert_eq!((pointer.segment_count, pointer.size_bytes), (2, 200));
    }
}
