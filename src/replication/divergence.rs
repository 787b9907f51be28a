//! Where a follower's log parts from its leader's (KIP-101, KIP-279). One leader wrote all batches of an epoch, so two logs that have the
//! same epoch at an offset are equal up to there.

use std::ops::Range;

use crate::io::planted::Planted;
use crate::metadata::LogEnd;
use crate::model::Offset;
use crate::peer::copy_message::{Cut, Position};
use crate::storage::leader_epochs::LeaderEpochs;

/// What a leader makes of a subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Prefix,
    Cut(Cut),
    /// The follower has records from here on that were confirmed: it is the leader's log that is wrong.
    LeaderLacks(Offset),
}

/// The leader has these `epochs`, and `held` in its segments. `is_electable`: the follower has all that was confirmed.
pub fn judge(
    epochs: &LeaderEpochs,
    held: Range<Offset>,
    follower: Position,
    is_electable: bool,
) -> Verdict {
    let theirs = follower.end;
    let common = match epochs.latest() {
        Some(latest) if theirs.epoch.is_known() => {
            let end = epochs.end_offset_for(theirs.epoch.min(latest.epoch), held.end);
            LogEnd {
                epoch: end.epoch,
                offset: end.end_offset,
            }
        }
        _ => LogEnd {
            offset: held.end,
            ..theirs
        },
    };
    if Planted::TruncationSkipped.is_here() && (held.start..=held.end).contains(&theirs.offset) {
        return Verdict::Prefix;
    }
    if is_electable && follower.high_watermark > common.offset {
        return Verdict::LeaderLacks(common.offset);
    }
    if theirs.epoch.is_known() && theirs > common {
        return Verdict::Cut(Cut::Diverged(common));
    }
    let is_vouched_for = match theirs.epoch.is_known() {
        true => epochs
            .entries()
            .binary_search_by_key(&theirs.epoch, |it| it.epoch)
            .is_ok(),
        false => theirs.offset == held.start,
    };
    match (is_electable || is_vouched_for) && (held.start..=held.end).contains(&theirs.offset) {
        true => Verdict::Prefix,
        false => Verdict::Cut(Cut::StartOver(held.start)),
    }
}

/// Where a follower with these `epochs` cuts its `log` when told of `common`. `None`: nothing of it can stay.
pub fn cut_at(epochs: &LeaderEpochs, log: Range<Offset>, common: LogEnd) -> Option<Offset> {
    let own = epochs.end_offset_for(common.epoch, log.end).end_offset;
    Some(own.min(common.offset)).filter(|it| log.contains(it))
}
