//! Compares a log with the partition's bounds: the log start offset, the compacted end, and the end of the remote log.

use super::facts::{Disk, Facts, Metadata};
use corelog_base::model::{LeaderEpoch, Offset};
use corelog_io::planted::Planted;
use corelog_metadata::lowered_bounds::{deleted_ends, has_deleted_all_before};
use corelog_metadata::{LogEnd, Partition, RequestedChange};

/// The log start offset that a replica of a replicated partition adopts now.
///
/// After an unclean election, a follower first waits until the leader has checked its log: even
/// records below its high watermark may differ from the leader's, and must then be set aside. A
/// damaged replica, or one that is short of space, does not wait, because the deletion may be what
/// lets it replicate again.
pub fn start_to_adopt(facts: &Facts<'_>, metadata: Metadata<'_>) -> Option<Offset> {
    let awaits_check = metadata.is_after_unclean_election(&facts.log)
        && facts.leads_in.is_none()
        && !facts.stream.is_accepted
        && facts.damage.is_none()
        && facts.disk == Disk::Free;
    (!awaits_check).then_some(metadata.state.log_start)
}

/// The deletions that a new leader applies to its log, in case its checkpoint is out of date.
pub fn deletions_to_restore(state: &Partition) -> impl Iterator<Item = LogEnd> + use<> {
    // In metadata of 0.1.2 or earlier, nothing else records a deletion from before the partition shrank to one replica.
    let epoch = state
        .last_removal_epoch()
        .filter(|_| !state.is_replicated());
    let offset = state.log_start;
    let at_shrink = epoch.map(|epoch| LogEnd { epoch, offset });
    at_shrink.into_iter().chain(deleted_ends(&state.bounds))
}

/// The offset from which a log that starts at `start` has lost its first segments. `epoch` is its
/// first record's, and `raised_to` a start that this broker has set itself.
pub fn missing_from(
    state: &Partition,
    start: Offset,
    epoch: Option<LeaderEpoch>,
    raised_to: Offset,
) -> Option<Offset> {
    let expected = state.log_start.max(raised_to);
    let is_deleted = epoch.is_some_and(|epoch| has_deleted_all_before(&state.bounds, start, epoch));
    (state.is_replicated() && state.has_log_start() && expected < start && !is_deleted)
        .then_some(expected)
}

/// The offset below which damage no longer matters. A log that starts above the log start offset
/// lacks its first segments, and that damage stays.
pub fn damage_deleted_below(facts: &Facts<'_>, metadata: Metadata<'_>) -> Option<Offset> {
    (facts.log.start <= metadata.state.log_start).then_some(facts.log.local_start())
}

/// Whether a leader has lost its first segments, and so cannot supply the records from `from` on.
pub fn has_lost_start(facts: &Facts<'_>, metadata: Metadata<'_>, from: Offset) -> bool {
    facts.damage.is_some() && from.max(metadata.state.log_start) < facts.log.start
}

/// The leader's request to raise the log start offset. `wanted` is what its deletions ask for.
pub fn start_request(
    facts: &Facts<'_>,
    metadata: Metadata<'_>,
    wanted: Offset,
) -> Option<RequestedChange> {
    let state = metadata.state;
    // An intact log may start above the stored offset. Every replica would then appear damaged at its next start.
    let own = facts.damage.is_none().then_some(facts.log.start);
    let start = own
        .max(Some(wanted))
        .filter(|start| *start > state.log_start);
    // Releases up to 0.1.2 stored the offset without the deleted end.
    let is_unrecorded = state.log_start > Offset::ZERO && state.bounds.deleted_end().is_none();
    start
        .or(is_unrecorded.then_some(state.log_start))
        .map(RequestedChange::RaiseStart)
}

/// The request of an only replica that leads in `epoch`, and has deleted the records below `start`.
pub fn start_request_of_only_replica(
    metadata: Metadata<'_>,
    start: Offset,
    epoch: LeaderEpoch,
) -> Option<RequestedChange> {
    let is_due = metadata.state.bounds.lacks_start(start, epoch);
    is_due.then_some(RequestedChange::RaiseStart(start))
}

/// The leader's request once all replicas have compacted their logs up to `end`.
pub fn compacted_end_request(metadata: Metadata<'_>, end: Offset) -> Option<RequestedChange> {
    let is_due = end > metadata.state.bounds.compacted_end();
    is_due.then_some(RequestedChange::RaiseCompactedEnd(end))
}

/// Whether any replica may have been compacted.
pub fn was_compacted(state: &Partition) -> bool {
    state.bounds.compacted_end() > Offset::ZERO
}

/// The offset below which a replica that is compacted up to `first_dirty` may remove tombstones and markers.
///
/// A tombstone may be removed only after every replica has compacted away the records that it
/// deletes. Otherwise a follower could copy such a record from one leader and miss the tombstone on
/// the next. This replica counts too, because its old segments are readable during the pass. Nothing
/// is removed while a replica is out of sync, because it may have copied a transaction's batches and not yet the marker.
pub fn tombstones_removable_below(state: &Partition, first_dirty: Offset) -> Offset {
    if state.isr.len() < state.replicas.len() {
        Offset::ZERO
    } else if state.is_replicated() && !Planted::LaggingCleanerIgnored.is_here() {
        first_dirty.min(state.bounds.compacted_end())
    } else {
        first_dirty
    }
}

/// Whether the local log cannot continue the remote log: it ends before the remote log does, has a
/// different record at the remote log's last offset, or has lost the records that follow that offset.
pub fn lacks_remote_end(facts: &Facts<'_>, metadata: Metadata<'_>) -> bool {
    let (log, state) = (&facts.log, metadata.state);
    let Some(pointer) = metadata.remote else {
        return false;
    };
    if pointer.is_empty() {
        return log.end.offset < pointer.start;
    }
    if log.end.offset < pointer.end {
        return true;
    }
    // An only replica cannot diverge, and its epochs may be wrong: a salvage guesses those of lost batches.
    if !state.is_replicated() {
        return false;
    }
    if log.start < pointer.end {
        let last_epoch = log.epochs.epoch_of(pointer.end.plus(-1));
        return last_epoch.is_some_and(|epoch| epoch != pointer.last_epoch);
    }
    state.log_start < pointer.end
        && pointer.end < log.start
        && (facts.damage).is_some_and(|damage| damage.from <= pointer.end)
}
