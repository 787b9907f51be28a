//! Keeps the remote log of one partition that this broker leads up to date. Each round applies retention, uploads the next segments, and
//! commits one new manifest (the list of the partition's remote segments).

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use crate::command::DeleteBefore;
use crate::replication::backlog;
use crate::tiering::attempt::{Attempt, UploadError};
use crate::tiering::commit::{commit, load_previous};
use crate::tiering::garbage::Garbage;
use crate::tiering::led_log::LedLog;
use crate::tiering::manifests::{ManifestLoader, is_lost};
use crate::tiering::segment_upload::{Uploaded, upload};
use crate::tiering::store_access::StoreAccess;
use crate::upkeep::retention::{Retention, topic_rules};
use crate::upkeep::sealed_state;
use corelog_base::model::Offset;
use corelog_io::clock::Monotonic;
use corelog_io::executor::{self, Task};
use corelog_metadata::ManifestId;
use corelog_storage::retention::SegmentAge;
use corelog_tiering::{Manifest, Span, TopicDescription};

/// The most segments for each manifest commit. Small segments are uploaded together, so that a partition's rate does not depend on store latency.
const COMMIT_SEGMENTS_MAX: usize = 32;

/// No further segment joins a manifest commit that already has this many bytes.
const COMMIT_BYTES_MAX: u64 = 64 << 20;

pub struct Uploader {
    access: Rc<StoreAccess>,
    retention: Rc<Retention>,
    log: Rc<LedLog>,
    known: RefCell<Option<KnownManifest>>,
    /// The number of consecutive upload rounds that have failed.
    failure_count: Cell<u32>,
    retry_at: Cell<Monotonic>,
    /// Since when a segment has been ready for upload without any segment being committed to the remote log.
    waiting_since: Cell<Option<Monotonic>>,
}

/// A summary of the current manifest, enough to see that no work is due without loading it. Its size does not depend on the number of segments.
struct KnownManifest {
    id: ManifestId,
    topic: TopicDescription,
    oldest: Oldest,
}

#[derive(Clone, Copy)]
enum Oldest {
    Segment(Span),
    /// The oldest remote segment is in a manifest page that has not been loaded.
    Unknown,
    None,
}

impl Uploader {
    pub fn new(access: &Rc<StoreAccess>, retention: &Rc<Retention>, log: Rc<LedLog>) -> Rc<Self> {
        Rc::new(Self {
            access: access.clone(),
            retention: retention.clone(),
            log,
            known: RefCell::default(),
            failure_count: Cell::new(0),
            retry_at: Cell::default(),
            waiting_since: Cell::new(None),
        })
    }

    pub fn log(&self) -> &Rc<LedLog> {
        &self.log
    }

    /// Starts an upload round if segments, retention or the manifest need one. Returns the upload lag in bytes, and how long uploads have stalled.
    pub fn start_due_work(self: &Rc<Self>) -> (u64, Duration) {
        let (backlog, now) = (self.log.backlog(1), self.access.context.clock().monotonic());
        let since = self.waiting_since.get().unwrap_or(now);
        self.waiting_since
            .set((!backlog.ready.is_empty()).then_some(since));
        if !self.access.store.standing().may_write() {
            self.log.partition.uploads().on_failure();
        } else if !self.log.is_uploader_running() && now >= self.retry_at.get() {
            let attempt = Attempt::new(&self.access, &self.log);
            if !backlog.ready.is_empty()
                || self.needs_manifest(&attempt)
                || self.is_outdated(&attempt)
            {
                self.log.set_uploader_running(true);
                // Do not use the background task queue, where a saturated shard would let the upload lag grow without bound.
                executor::spawn_local(self.clone().run()).detach();
            }
        }
        let stall = self.waiting_since.get().map(|since| now.since(since));
        (backlog.size_bytes, stall.unwrap_or_default())
    }

    async fn run(self: Rc<Self>) {
        loop {
            let attempt = Attempt::new(&self.access, &self.log);
            let result = self.round(&attempt).await;
            // Delete the written objects that are left over. `commit` has already taken those that a manifest may refer to.
            let objects = attempt.take_written();
            Garbage {
                objects,
                ..Garbage::default()
            }
            .delete_later(&self.access, &self.log);
            if let Err(error) = result {
                attempt.report(&error);
                if !error.is_stale() {
                    self.log.request_sweep();
                }
                self.failure_count.update(|count| count.saturating_add(1));
                let now = self.access.context.clock().monotonic();
                self.retry_at
                    .set(now + self.access.backoff(self.failure_count.get()));
                break;
            }
            self.failure_count.set(0);
            if self.log.backlog(1).ready.is_empty() {
                break;
            }
            executor::yield_if_needed().await;
        }
        self.log.set_uploader_running(false);
    }

    async fn round(&self, attempt: &Rc<Attempt>) -> Result<(), UploadError> {
        attempt.check()?;
        if self.needs_manifest(attempt) {
            self.expire(attempt).await?;
        }
        let (uploaded, result) = self.upload_next(attempt).await;
        // Commit even after a failed upload, because a full store gets free space only from the deletions that follow a commit.
        if !uploaded.is_empty() || self.is_outdated(attempt) {
            let topic = self.description().ok_or(UploadError::Stale)?;
            let remember = |manifest: &Manifest| self.remember(manifest);
            commit(attempt, topic, &uploaded, remember).await?;
            // After this commit, the leftovers of failed uploads count as garbage, so a sweep can delete them.
            if result.is_err() || self.log.is_commit_requested(attempt.sequence) {
                self.log.request_sweep();
            }
        }
        if !uploaded.is_empty() {
            self.waiting_since.set(None);
        }
        result
    }

    /// Uploads the next segments. Returns those that were uploaded before the first failure, and that failure.
    async fn upload_next(&self, attempt: &Rc<Attempt>) -> (Vec<Uploaded>, Result<(), UploadError>) {
        let (mut uploads, mut uploaded) = (Vec::new(), Vec::new());
        let started = self.start_uploads(attempt, &mut uploads).await;
        for upload in uploads {
            match upload.await {
                Ok(segment) => uploaded.push(segment),
                Err(error) => return (uploaded, Err(error)),
            }
            attempt.on_segment_ready();
        }
        (uploaded, started)
    }

    async fn start_uploads(
        &self,
        attempt: &Rc<Attempt>,
        uploads: &mut Vec<Task<Result<Uploaded, UploadError>>>,
    ) -> Result<(), UploadError> {
        let count_max = if self.failure_count.get() == 0 {
            COMMIT_SEGMENTS_MAX
        } else {
            1
        };
        let ready = self.log.backlog(count_max).ready;
        let mut next = match self.log.remote_end(attempt.previous) {
            _ if ready.is_empty() => return Ok(()),
            Some(end) => end,
            None => self.first_batch().await?,
        };
        let mut size_bytes = 0;
        for segment in ready {
            // Give up if `next` is not in this segment: retention has passed it, or neither this replica's disk nor the store has it any more.
            if !(segment.base_offset()..segment.next_offset()).contains(&next) {
                return Err(UploadError::Stale);
            }
            let slot = self.access.uploads.acquire(1).await;
            attempt.check()?;
            // Stop after a failed upload: the remote log has no gaps, so the segments after the failed one could not be committed.
            if attempt.has_failed_upload() {
                break;
            }
            let (offsets, written_at) = (next..segment.next_offset(), segment.newest());
            // Get the producer state for one segment at a time, because a missing producer snapshot is rebuilt from the previous one.
            let state =
                sealed_state::of(&self.access.context, &self.log.partition, offsets.clone())
                    .await?;
            let attempt = attempt.clone();
            uploads.push(executor::spawn_local(async move {
                let _slot = slot;
                let uploaded = upload(&attempt, offsets, state, written_at).await;
                uploaded.inspect_err(|_| attempt.on_failed_upload())
            }));
            (next, size_bytes) = (segment.next_offset(), size_bytes + segment.size().0);
            if size_bytes >= COMMIT_BYTES_MAX {
                break;
            }
        }
        Ok(())
    }

    /// Where a new remote log begins: at the batch that holds the log start offset.
    async fn first_batch(&self) -> Result<Offset, UploadError> {
        let (context, partition) = (&self.access.context, &self.log.partition);
        let batch = backlog::batch_of(context, partition, self.log.start()).await;
        batch.map_err(|_| UploadError::Stale)
    }

    /// Whether the manifest must be loaded: its oldest segment is not known yet, or is due for deletion.
    fn needs_manifest(&self, attempt: &Attempt) -> bool {
        let Some(pointer) = attempt.previous else {
            return false;
        };
        let known = self.known.borrow();
        let known = known.as_ref().filter(|known| known.id == pointer.manifest);
        match known.map(|known| known.oldest) {
            None | Some(Oldest::Unknown) => true,
            Some(Oldest::None) => false,
            Some(Oldest::Segment(oldest)) => {
                let age = SegmentAge {
                    next_offset: oldest.end,
                    newest: oldest.newest,
                    left_bytes: pointer.size_bytes - oldest.size_bytes
                        + self.log.bytes_above(pointer.end),
                };
                let (start, now) = (self.log.start(), self.access.context.judging_time());
                start < pointer.start
                    || topic_rules(&self.log.partition)
                        .judge(age, start, now)
                        .is_some()
            }
        }
    }

    /// Applies retention to the remote log: loads the manifest, and raises the log start offset past the remote segments that have expired.
    async fn expire(&self, attempt: &Attempt) -> Result<(), UploadError> {
        let slot = self.access.manifests.acquire(1).await;
        attempt.check()?;
        let loader = ManifestLoader::new(&self.access, self.log.location);
        let (Some(manifest), Some(pointer)) =
            (load_previous(attempt, &loader).await?, attempt.previous)
        else {
            self.log.request_commit(attempt.sequence);
            return Ok(());
        };
        let load = async |entry| loader.page(entry).await;
        // If the first manifest page is lost, let its segments expire together, so that it blocks neither uploads nor retention for ever.
        let (oldest, is_readable) = match manifest.segment_at(manifest.start(), load).await {
            Err(error) if is_lost(&error) => {
                (manifest.pages().first().map(|page| page.span), false)
            }
            found => (found?.map(|segment| segment.span), true),
        };
        self.known.replace(Some(KnownManifest {
            id: pointer.manifest,
            topic: manifest.topic.clone(),
            oldest: oldest.map_or(Oldest::None, Oldest::Segment),
        }));
        if pointer.is_empty() || !is_readable && !self.needs_manifest(attempt) {
            return Ok(());
        }
        let (rules, now) = (
            topic_rules(&self.log.partition),
            self.access.context.judging_time(),
        );
        let log = (
            self.log.start().max(pointer.start),
            self.log.bytes_above(pointer.end),
        );
        let start = match manifest.retained_start(rules, log, now, load).await {
            Err(error) if is_lost(&error) && self.needs_manifest(attempt) => {
                oldest.map_or(log.0, |oldest| oldest.end)
            }
            start => start?,
        };
        drop((manifest, slot));
        attempt.check()?;
        if start > self.log.start() {
            // If raising the log start offset fails, the next round tries again.
            let deletion = (self.log.partition.id(), DeleteBefore::Offset(start));
            self.retention.delete_each_before(vec![deletion]).await;
        }
        Ok(())
    }

    /// Whether a new manifest is needed even without new segments: a restore from the current one would bring deleted records back or miss a
    /// change to the topic, or the sweep for unreferenced objects has asked for a commit.
    fn is_outdated(&self, attempt: &Attempt) -> bool {
        let stored_start = attempt
            .previous
            .map_or(Offset::ZERO, |pointer| pointer.start);
        let is_described_otherwise = |known: &KnownManifest| {
            attempt
                .previous
                .is_some_and(|pointer| pointer.manifest == known.id)
                && self.description().is_some_and(|topic| topic != known.topic)
        };
        self.log.start() > stored_start
            || self.log.is_commit_requested(attempt.sequence)
            || self
                .known
                .borrow()
                .as_ref()
                .is_some_and(is_described_otherwise)
    }

    fn description(&self) -> Option<TopicDescription> {
        let image = self.access.context.newest_image();
        let topic = image.topic_by_id(self.log.partition.id().topic)?;
        let (mut description, config) = (TopicDescription::of(topic), self.log.partition.config());
        description.inherit_retention(
            config.cleanup_policy.delete,
            config.retention_ms,
            config.retention_bytes,
        );
        Some(description)
    }

    fn remember(&self, manifest: &Manifest) {
        let before = self.known.take().map(|known| known.oldest);
        let oldest = match (before, manifest.pages(), manifest.recent_segments()) {
            (_, [], []) => Oldest::None,
            (_, [], [first, ..]) => Oldest::Segment(first.span),
            (Some(Oldest::Segment(span)), ..) if span.start == manifest.start() => {
                Oldest::Segment(span)
            }
            _ => Oldest::Unknown,
        };
        let (id, topic) = (manifest.id, manifest.topic.clone());
        self.known
            .replace(Some(KnownManifest { id, topic, oldest }));
    }
}
