//! The follower's rows of `next_step`. The first row that matches applies:
//!
//! | The follower | Action |
//! |---|---|
//! | needs records that only the remote store has | reset |
//! | is damaged, and could still be elected | wait |
//! | has a full disk, and replicating would free nothing | wait |
//! | has work in flight | wait |
//! | is damaged, or may be an older copy of a compacted log | compare the logs, and ask for a repair |
//! | | subscribe |

use super::action::{Action, Subscribe, WantedReset};
use super::facts::{Disk, Facts, Metadata};
use super::removal::shared_end;
use super::standing::is_relied_on;
use super::wait::Wait;
use corelog_base::model::Offset;
use corelog_io::planted::Planted;
use corelog_metadata::Loss;
use corelog_peer::replication_message::Span;

pub(super) fn action(facts: &Facts<'_>, metadata: Metadata<'_>) -> Action {
    let (state, log) = (metadata.state, &facts.log);
    if let Some(reset) = wanted_reset(facts, metadata) {
        Action::Reset(reset)
    } else if (facts.damage).is_some_and(|damage| is_relied_on(damage, state, facts.me)) {
        Action::Wait(Wait::ForWithdrawal)
    } else if facts.disk == Disk::Full && !could_free_space(facts, metadata) {
        Action::Wait(Wait::ForDiskSpace)
    } else if facts.stream.is_busy || log.has_writes_in_flight {
        // Otherwise each subscription would send a stalled disk another flow-control window of batches.
        Action::Wait(Wait::ForOwnWork)
    } else if let Some(segment) = log.damaged_segment {
        repair_from(first_to_repair(facts, segment), facts)
    } else if !may_miss_tombstone_or_marker(facts, metadata) {
        Action::Subscribe(Subscribe::Records)
    } else if state.counts_on(facts.me, Loss::Everything) {
        Action::Subscribe(Subscribe::CheckThenWithdraw)
    } else {
        repair_from(log.base, facts)
    }
}

fn wanted_reset(facts: &Facts<'_>, metadata: Metadata<'_>) -> Option<WantedReset> {
    let (pointer, from) = (*metadata.remote?, facts.stream.leader_local_start?);
    let is_in_store = !pointer.is_empty()
        && pointer.start.max(metadata.state.log_start) < from
        && from <= pointer.end;
    is_in_store.then_some(WantedReset { pointer, from })
}

/// The leader's read proves only that it has some records at those offsets. So the follower first
/// finds out how far they are the same records.
fn repair_from(from: Offset, facts: &Facts<'_>) -> Action {
    let end = facts.log.end.offset;
    Action::Subscribe(match shared_end(facts) {
        Ok(_) => Subscribe::Repair(Span { from, end }),
        Err(epoch) => Subscribe::EpochEnd(epoch),
    })
}

/// The first offset that a repair of `segment` may remove. In a compacted log with transactions that
/// is the whole log, because the truncation continues to a point where no transaction is open. If
/// the truncation needs more, as in a formerly compacted log, it fails, and the next repair covers the whole log.
fn first_to_repair(facts: &Facts<'_>, segment: Offset) -> Offset {
    let log = &facts.log;
    if facts.stream.wants_evicted_records {
        log.start.min(log.base)
    } else if facts.configs.is_compacted && log.has_transactions {
        log.base
    } else {
        segment
    }
}

fn could_free_space(facts: &Facts<'_>, metadata: Metadata<'_>) -> bool {
    let (log, log_start) = (&facts.log, metadata.state.log_start);
    let (high_watermark, end) = (log.high_watermark, log.end.offset);
    // Retention stops at the follower's own high watermark, which advances only while it is subscribed.
    let can_delete_more = high_watermark < log_start && log.start < end;
    // The leader may let it truncate uncommitted records that keep a segment of deleted records on disk.
    let is_pinned =
        high_watermark == log_start && log.base < high_watermark && high_watermark < end;
    // A leader deletes nothing above its own high watermark, and learns of a higher one only from a subscription.
    let may_know_more =
        log.base < high_watermark && facts.stream.leader_high_watermark < Some(high_watermark);
    can_delete_more || is_pinned || may_know_more
}

/// Whether the leader may have compacted away a tombstone or a transaction marker that this log's
/// records need. That can happen only if the log ends below the compacted end: it is being rebuilt
/// or added, or its disk is back at an earlier state. There are two cases:
///
/// - It has half of a transaction from another leader. That leader was less compacted, and this one may have removed the marker.
/// - It has records from before this broker's start. They may come from a restored snapshot, and so lack any number of tombstones.
fn may_miss_tombstone_or_marker(facts: &Facts<'_>, metadata: Metadata<'_>) -> bool {
    let (log, state) = (&facts.log, metadata.state);
    let last_epoch = facts.stream.last_subscribed_epoch;
    let has_earlier_records = last_epoch.is_none()
        && log.base < log.end.offset
        && !Planted::RestoredReplicaContinues.is_here();
    let has_half_transaction = log.has_open_transaction && last_epoch != Some(state.leader_epoch);
    (has_earlier_records || has_half_transaction) && log.end.offset < state.bounds.compacted_end()
}
