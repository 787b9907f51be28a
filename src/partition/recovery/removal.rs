//! Decides what remains of a log that must lose records, and what happens to those records.
//!
//! The cause determines what remains. A removed record is deleted only if a [`Proof`] covers its
//! offset. From the first record without one, the removed records are kept in `__set_aside/`.
//!
//! | Cause | What remains | Proofs, besides the log's own start offset |
//! |---|---|---|
//! | The logs diverge | The common prefix | Uncommitted |
//! | A repair | The segments before the damage | Deleted, read by the leader |
//! | The leader's log starts later, or cannot be matched | Nothing | Deleted |
//! | A reset | The state in the remote store | Deleted, in the store, uncommitted, read by the leader |
//! | An elected log ends below the log start offset | Nothing | Deleted |

use std::ops::Range;

use super::divergence;
use super::facts::{Facts, LogFacts, Metadata};
use corelog_base::model::{LeaderEpoch, Offset, TopicPartition};
use corelog_metadata::LogEnd;
use corelog_storage::local_start::LocalStart;

const ALL_LATER: Offset = Offset(i64::MAX);

#[derive(Clone, Debug)]
pub enum Cause {
    /// The leader's last epoch that is not after the follower's, and its end in the leader's log.
    Diverged(LogEnd),
    /// The leader has read its own log from this offset on.
    Repair(Offset),
    /// The leader's log starts at this offset, and does not continue the follower's.
    LeaderStartsAt(Offset),
    /// The leader's local log starts at this offset, and the remote store lacks the earlier records.
    PrefixUnavailable(TopicPartition, Offset),
    /// The log continues from `start`, the state at the end of a remote segment. `is_found` says
    /// that this broker has found the objects of its local records in the store.
    Reset {
        start: Box<LocalStart>,
        is_found: bool,
    },
    /// [`Skip::Restart`](super::action::Skip::Restart)
    AllDeletedBelow(Offset),
}

/// Why records may be deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Proof {
    /// Retention or DeleteRecords has passed them.
    Deleted,
    /// They lie above the high watermark, and a log that has all committed records lacks them.
    Uncommitted,
    InRemoteStore,
    /// The leader has the same records, and has just read them.
    ReadByLeader,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Remainder {
    /// The records below `to`. A truncation that would have to remove records below `floor` fails.
    Below { to: Offset, floor: Option<Offset> },
    /// No records. The log restarts at this offset.
    NothingAt(Offset),
    /// No local records. The log keeps what it knows of its evicted records.
    Evicted,
    /// No local records. The log continues with this state.
    Reset(Box<LocalStart>),
}

/// Only [`plan`] creates one.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Removal {
    pub remainder: Remainder,
    /// The first removed record without a proof.
    pub set_aside_from: Option<Offset>,
    /// The proofs for the removed records before that one, in the order of their offsets.
    pub proofs: Vec<Proof>,
}

pub fn plan(cause: Cause, facts: &Facts<'_>, metadata: Metadata<'_>) -> Removal {
    let (log, mut proven) = (&facts.log, proven_ranges(&cause, facts, metadata));
    let remainder = remainder(cause, facts, metadata);
    let mut next = match remainder {
        Remainder::Below { to, .. } => to.max(log.local_start()),
        _ => log.local_start(),
    };
    let mut proofs = Vec::new();
    while next < log.end.offset
        && let Some(index) = proven.iter().position(|(_, range)| range.contains(&next))
    {
        let (proof, range) = proven.remove(index);
        proofs.push(proof);
        next = range.end;
    }
    Removal {
        remainder,
        set_aside_from: (next < log.end.offset).then_some(next),
        proofs,
    }
}

fn remainder(cause: Cause, facts: &Facts<'_>, metadata: Metadata<'_>) -> Remainder {
    let log = &facts.log;
    match cause {
        // A log without local records starts over too, which drops its last epoch.
        Cause::Diverged(common) => {
            let local = log.local_start()..log.end.offset;
            match divergence::truncation_offset(log.epochs, local, common) {
                Some(to) => Remainder::Below { to, floor: None },
                None => Remainder::NothingAt(Offset::ZERO),
            }
        }
        Cause::Repair(read_from) => match log.damaged_segment.unwrap_or(read_from).max(read_from) {
            to if to > log.local_start() => Remainder::Below {
                to,
                floor: Some(read_from),
            },
            _ if log.has_evicted() && !facts.stream.wants_evicted_records => Remainder::Evicted,
            _ => Remainder::NothingAt(Offset::ZERO),
        },
        Cause::LeaderStartsAt(at) | Cause::AllDeletedBelow(at) => {
            Remainder::NothingAt(at.max(Offset::ZERO))
        }
        // The log start offset stays, because a replica that is down may have the earlier records.
        Cause::PrefixUnavailable(id, local_start) => {
            let evicted = metadata.state.log_start.min(local_start)..local_start;
            Remainder::Reset(Box::new(LocalStart::without_state(id, evicted)))
        }
        Cause::Reset { start, .. } => Remainder::Reset(start),
    }
}

fn proven_ranges(
    cause: &Cause,
    facts: &Facts<'_>,
    metadata: Metadata<'_>,
) -> Vec<(Proof, Range<Offset>)> {
    let (log, state) = (&facts.log, metadata.state);
    let deleted_below = |end| Some((Proof::Deleted, Offset::ZERO..end));
    // The stored log start offset of an only replica may be from before it lost its log.
    let deleted = deleted_below(state.log_start).filter(|_| state.is_replicated());
    // The high watermark lags, so records above it may be committed. An intact replica takes part
    // in elections, and only an unclean one passes over such records.
    let uncommitted_from = |differing: Offset| {
        let is_known = !metadata.is_after_unclean_election(log) && facts.damage.is_none();
        let range = differing.max(log.high_watermark)..ALL_LATER;
        is_known.then_some((Proof::Uncommitted, range))
    };
    let read_by_leader_from =
        |from: Offset| Some((Proof::ReadByLeader, from..shared_end(facts).ok()?));
    let ranges = match *cause {
        // The leader's deletions did not cover these records, because it never had them.
        Cause::Diverged(common) => {
            vec![uncommitted_from(divergence::own_end_of(
                log.epochs,
                log.end.offset,
                common,
            ))]
        }
        Cause::Repair(read_from) => vec![deleted, read_by_leader_from(read_from)],
        // The leader may know of a deletion before this broker does. But after an unclean election
        // it may also have lost its first segments.
        Cause::LeaderStartsAt(at) => vec![
            deleted,
            deleted_below(at).filter(|_| state.unclean_election_epoch().is_none()),
        ],
        Cause::PrefixUnavailable(..) => vec![deleted],
        Cause::Reset {
            ref start,
            is_found,
        } => {
            let stored_end = stored_end(log, start);
            vec![
                deleted,
                deleted_below(start.log_start),
                is_found.then_some((Proof::InRemoteStore, Offset::ZERO..stored_end)),
                uncommitted_from(stored_end).filter(|_| stored_end < start.offset),
                read_by_leader_from(start.offset),
            ]
        }
        Cause::AllDeletedBelow(at) => vec![deleted_below(at)],
    };
    ranges.into_iter().flatten().collect()
}

/// The offset below which the leader's log has the same records as this one. The error is the epoch
/// for whose end the follower must ask first. Each response leads to an earlier epoch (KIP-279).
pub(super) fn shared_end(facts: &Facts<'_>) -> Result<Offset, LeaderEpoch> {
    let log = &facts.log;
    if !log.end.epoch.is_known() {
        return Ok(log.start);
    }
    let leaders = facts.stream.leader_epoch_end.ok_or(log.end.epoch)?;
    let own = log.epochs.end_offset_for(leaders.epoch, log.end.offset);
    if own.epoch.is_known() && own.epoch < leaders.epoch {
        return Err(own.epoch);
    }
    Ok(own.end_offset.min(leaders.offset))
}

/// The offset below which the remote log, up to `remote`, has the same records as `log`.
fn stored_end(log: &LogFacts<'_>, remote: &LocalStart) -> Offset {
    let is_stored_up_to = |&offset: &Offset| {
        let epoch = log.epochs.epoch_of(offset.plus(-1));
        let end = LogEnd {
            epoch: epoch.unwrap_or(LeaderEpoch::UNKNOWN),
            offset,
        };
        divergence::contains(&remote.epochs, remote.log_start..remote.offset, end)
    };
    // Two logs can only begin to differ where one of them ends or starts an epoch.
    let entries = log.epochs.entries().iter().chain(remote.epochs.entries());
    let ends = entries.map(|entry| entry.start_offset);
    ends.chain([remote.offset, log.end.offset])
        .filter(|end| *end <= log.end.offset)
        .filter(is_stored_up_to)
        .fold(remote.log_start, Offset::max)
}
