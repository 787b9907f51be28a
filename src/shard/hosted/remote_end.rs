//! Compares a replica's log with the partition's remote log. The remote log is authoritative: a replica that lacks its last record must not
//! lead, and may replace its own log with the state in the store, which is called a *reset*.

use std::cell::Cell;
use std::ops::Range;
use std::time::Duration;

use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use corelog_base::model::{LeaderEpoch, NodeId, Offset, TopicPartition};
use corelog_io::clock::Monotonic;
use corelog_metadata::{MetadataImage, Partition, RemotePointer};

/// How long a leader keeps its segments for a follower that resets. Otherwise frequent uploads could outrun every reset.
const EVICTION_HELD: Duration = Duration::from_secs(5);

/// The partition's pointer, if the store has any of its records.
pub fn remote_log(image: &MetadataImage, id: TopicPartition) -> Option<RemotePointer> {
    let pointer = image.remote_pointer(id).copied();
    pointer.filter(|pointer| !pointer.is_empty())
}

/// The partition's pointer, if the store has `offset`.
pub fn remote_log_with(
    image: &MetadataImage,
    id: TopicPartition,
    offset: Offset,
) -> Option<RemotePointer> {
    remote_log(image, id).filter(|pointer| (pointer.start..pointer.end).contains(&offset))
}

/// A reset that a replica wants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WantedReset {
    pub pointer: RemotePointer,
    /// The log continues at the end of a remote segment, at or above this offset.
    pub from: Offset,
}

#[derive(Debug, Default)]
pub struct ResetState {
    /// The leader of this epoch has answered that it has evicted the records below this offset, or cannot read them.
    leader_local_start: Cell<Option<(LeaderEpoch, Offset)>>,
    /// The next repair also copies the evicted records.
    wants_recopy: Cell<bool>,
    has_failed: Cell<bool>,
    /// On a leader: nothing from this offset on is evicted before this time.
    held: Cell<(Offset, Monotonic)>,
}

impl ResetState {
    pub fn on_leader_evicted(&self, epoch: LeaderEpoch, local_start: Offset) {
        self.leader_local_start.set(Some((epoch, local_start)));
    }

    /// The answer to a new subscription replaces the last one.
    pub fn on_subscribing(&self) {
        self.leader_local_start.take();
    }

    pub fn request_recopy(&self) {
        self.wants_recopy.set(true);
    }

    pub fn wants_recopy(&self) -> bool {
        self.wants_recopy.get()
    }

    /// Records a failed download.
    pub fn is_first_failure(&self) -> bool {
        !self.has_failed.replace(true)
    }

    /// Neither extends nor repeats an earlier hold, so that a follower that cannot reset does not fill the leader's disk.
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
    /// Whether the log's first records are not on this broker.
    pub fn has_evicted(&self) -> bool {
        let replica = self.replica();
        replica.log().start() < replica.log().base()
    }

    /// The part of `offsets` that is on this broker's disk.
    pub fn local_offsets_in(&self, offsets: Range<Offset>) -> Range<Offset> {
        let replica = self.replica();
        offsets.start.max(replica.log().local_start())..offsets.end.min(replica.log().end().offset)
    }

    /// For a read that began at the start of `read` and found damage at its end. Returns whether the client's retry can get the records,
    /// from another replica or from the remote store.
    pub fn report_read_damage(&self, read: Range<Offset>, context: &ShardContext) -> bool {
        self.report_damage(read.end, context)
            || self.fall_back_to_store(read, &context.newest_image())
    }

    /// Sends such reads to the store, up to the end of the damaged segment. Returns false unless the store has the damaged offset.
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

    /// If a read of `offset` needs the store: the offset at which the local log serves again.
    #[inline]
    pub fn remote_until(&self, offset: Offset, context: &ShardContext) -> Option<Offset> {
        let local = offset.max(self.replica().log().local_start());
        let damage_end = self.uploads().end_of_damage_at(local);
        let until = damage_end
            .filter(|end| self.is_in_store(local..*end, context))
            .unwrap_or(local);
        (offset < until).then_some(until)
    }

    /// The offsets that a lookup by time searches in the store: the evicted ones, and all others up to the last known damage.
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

    fn is_in_store(&self, offsets: Range<Offset>, context: &ShardContext) -> bool {
        remote_log_with(&context.newest_image(), self.id(), offsets.start)
            .is_some_and(|pointer| offsets.end <= pointer.end)
    }

    /// For a leader: whether every in-sync follower has `offset` in one of the tiers. After tiered storage is switched off, a follower
    /// may lack any record that was in the store.
    pub fn is_on_all_followers(&self, offset: Offset, image: &MetadataImage) -> bool {
        let Some(discard) = image.last_remote_discard(self.id().topic) else {
            return true;
        };
        let log_end = self.replica().log().end().offset;
        offset >= self.uploads().end_at_discard(discard, log_end)
            || remote_log(image, self.id()).is_some_and(|pointer| offset < pointer.end)
    }

    /// Whether the log cannot continue the remote log: it is shorter, has other records at its end, or has lost those that follow it.
    pub fn lacks_remote_end(&self, pointer: &RemotePointer, state: &Partition) -> bool {
        let replica = self.replica();
        let log = replica.log();
        if pointer.is_empty() {
            return log.end().offset < pointer.start;
        }
        if log.end().offset < pointer.end {
            return true;
        }
        // An only replica cannot diverge, but a salvage has to guess the epochs of lost batches.
        if !state.is_replicated() {
            return false;
        }
        if log.start() < pointer.end {
            let last_epoch = log.epochs().epoch_of(pointer.end.plus(-1));
            return last_epoch.is_some_and(|epoch| epoch != pointer.last_epoch);
        }
        let damage = self.health().damage();
        state.log_start < pointer.end
            && pointer.end < log.start()
            && damage.is_some_and(|damage| damage.from <= pointer.end)
    }

    /// The reset that the replica on `me` needs. A follower resets only if its leader cannot send the next records.
    pub fn wanted_reset(&self, image: &MetadataImage, me: NodeId) -> Option<WantedReset> {
        let pointer = *image.remote_pointer(self.id())?;
        let state = image.partition(self.id())?;
        self.check_usable().ok()?;
        if state.leader == Some(me) {
            let must_reset = self.leader_epoch().is_err() && self.lacks_remote_end(&pointer, state);
            let from = pointer.end;
            return must_reset.then_some(WantedReset { pointer, from });
        }
        let (epoch, from) = self.reset().leader_local_start.get()?;
        let is_wanted = self.follower()?.epoch() == epoch
            && !pointer.is_empty()
            && pointer.start.max(state.log_start) < from
            && from <= pointer.end;
        is_wanted.then_some(WantedReset { pointer, from })
    }
}
