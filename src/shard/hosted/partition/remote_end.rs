//! Relates a replica's local log to the partition's remote log: which reads go to the remote store, and the state of a *reset*, which empties
//! the local log and continues it after a remote segment.

use std::cell::Cell;
use std::ops::Range;
use std::time::Duration;

use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use crate::hosted::remote_log::{remote_log, remote_log_with};
use corelog_base::model::{LeaderEpoch, Offset};
use corelog_io::clock::Monotonic;
use corelog_metadata::MetadataImage;

/// How long a leader delays deleting uploaded local segments while a follower rebuilds its log from the remote store (a reset). Otherwise
/// the leader's local log start offset could move past the follower again before each reset completes.
const EVICTION_HELD: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub struct ResetState {
    /// A leader epoch, and the offset from which that leader can send records. It has deleted earlier ones locally, or cannot read them.
    leader_local_start: Cell<Option<(LeaderEpoch, Offset)>>,
    /// Set if the next repair of this replica must also fetch again the uploaded records that it has deleted from its disk.
    wants_recopy: Cell<bool>,
    has_failed: Cell<bool>,
    /// On a leader: local segments from this offset on are kept until this time, so that a follower can rebuild its log from the remote store.
    held: Cell<(Offset, Monotonic)>,
}

impl ResetState {
    pub fn on_leader_evicted(&self, epoch: LeaderEpoch, local_start: Offset) {
        self.leader_local_start.set(Some((epoch, local_start)));
    }

    /// The offset from which the leader of `epoch` can send records, if it has refused to send earlier ones.
    pub fn leader_local_start(&self, epoch: LeaderEpoch) -> Option<Offset> {
        let (sender, local_start) = self.leader_local_start.get()?;
        (sender == epoch).then_some(local_start)
    }

    /// Forgets the local start offset that the leader last sent, because the follower subscribes again and will get a new answer.
    pub fn on_subscribing(&self) {
        self.leader_local_start.take();
    }

    pub fn request_recopy(&self) {
        self.wants_recopy.set(true);
    }

    pub fn wants_recopy(&self) -> bool {
        self.wants_recopy.get()
    }

    /// Records that the download for a reset has failed. Returns true only for the first failure.
    pub fn is_first_failure(&self) -> bool {
        !self.has_failed.replace(true)
    }

    /// Keeps the local segments from offset `from` on for `EVICTION_HELD`, while a follower resets its log. An earlier hold is neither extended
    /// nor repeated, so that a follower that cannot reset does not fill the leader's disk.
    pub fn hold_eviction(&self, from: Offset, now: Monotonic) {
        if self.held_from(now).is_none() && from > self.held.get().0 {
            self.held.set((from, now + EVICTION_HELD));
        }
    }

    pub fn held_from(&self, now: Monotonic) -> Option<Offset> {
        let (from, until) = self.held.get();
        (now < until).then_some(from)
    }
}

impl HostedPartition {
    /// Whether tiered storage has evicted the log's first records from this broker's disk.
    pub fn has_evicted(&self) -> bool {
        let replica = self.replica();
        replica.log().start() < replica.log().base()
    }

    /// The part of `offsets` that is on this broker's disk.
    pub fn local_offsets_in(&self, offsets: Range<Offset>) -> Range<Offset> {
        let replica = self.replica();
        offsets.start.max(replica.log().local_start())..offsets.end.min(replica.log().end().offset)
    }

    /// Reports that a read began at `read.start` and found damage at `read.end`. Returns whether the client's retry can get the records, from
    /// another replica or from the remote store.
    pub fn report_read_damage(&self, read: Range<Offset>, context: &ShardContext) -> bool {
        let is_elsewhere = self.report_unreadable(read.end, context);
        if is_elsewhere && self.repair_state(read.end).is_some() {
            // Without the store, the client waits for the repair. It never skips the records.
            self.fall_back_to_store(read, &context.newest_image());
            return true;
        }
        is_elsewhere || self.fall_back_to_store(read, &context.newest_image())
    }

    /// Redirects later reads to the remote store, from `read.start` to the end of the damaged segment. Returns false unless the store has the
    /// damaged offset, `read.end`.
    fn fall_back_to_store(&self, read: Range<Offset>, image: &MetadataImage) -> bool {
        let (offset, replica) = (read.end, self.replica());
        let (Some(pointer), Some(segment)) = (
            remote_log_with(image, self.id(), offset),
            replica.log().sealed().find(offset),
        ) else {
            return false;
        };
        let damaged = read.start.max(pointer.start)..segment.next_offset().min(pointer.end);
        if self.uploads().on_damage(damaged) {
            let path = replica.log().segment_path(segment.base_offset());
            tracing::error!(path = %path.display(), %offset, "an uploaded segment is damaged; consumers get the rest of it from the remote store");
        }
        true
    }

    /// The offset up to which a read that starts at `offset` must use the remote store. `None` if the local log can serve `offset`.
    #[inline]
    pub fn remote_until(&self, offset: Offset, context: &ShardContext) -> Option<Offset> {
        let local = offset.max(self.replica().log().local_start());
        let damage_end = self.uploads().end_of_damage_at(local);
        let until = damage_end
            .filter(|end| self.is_in_store(local..*end, context))
            .unwrap_or(local);
        (offset < until).then_some(until)
    }

    /// The offsets that a lookup by timestamp searches in the remote store: those that are no longer on the local disk, and all others up to the
    /// last known damage in the local log.
    pub fn offsets_to_search_remotely(&self, context: &ShardContext) -> Range<Offset> {
        let replica = self.replica();
        let (start, local_start) = (replica.log().start(), replica.log().local_start());
        if self.is_prefix_unavailable(context) {
            return local_start..local_start;
        }
        let damage_end = self.uploads().end_of_last_damage();
        start
            ..damage_end
                .filter(|end| local_start < *end && self.is_in_store(start..*end, context))
                .unwrap_or(local_start)
    }

    pub(in crate::hosted) fn is_in_store(
        &self,
        offsets: Range<Offset>,
        context: &ShardContext,
    ) -> bool {
        remote_log_with(&context.newest_image(), self.id(), offsets.start)
            .is_some_and(|pointer| offsets.end <= pointer.end)
    }

    /// For a leader: whether every in-sync follower can serve `offset`, from its disk or from the remote store. After tiered storage is switched
    /// off, a follower may lack any record that was in the store.
    pub fn is_on_all_followers(&self, offset: Offset, image: &MetadataImage) -> bool {
        let Some(discard) = image.last_remote_discard(self.id().topic) else {
            return true;
        };
        let log_end = self.replica().log().end().offset;
        offset >= self.uploads().end_at_discard(discard, log_end)
            || remote_log(image, self.id()).is_some_and(|pointer| offset < pointer.end)
    }
}
