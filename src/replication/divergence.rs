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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::LeaderEpoch;

    fn epochs(starts: &[(i32, i64)]) -> LeaderEpochs {
        let mut epochs = LeaderEpochs::default();
        for &(epoch, start) in starts {
            epochs.assign(LeaderEpoch(epoch), Offset(start));
        }
        epochs
    }

    fn end(epoch: i32, offset: i64) -> LogEnd {
        LogEnd {
            epoch: LeaderEpoch(epoch),
            offset: Offset(offset),
        }
    }

    fn verdict(end: LogEnd, high_watermark: i64, is_electable: bool) -> Verdict {
        judge(
            &epochs(&[(1, 5), (3, 20)]),
            Offset(5)..Offset(30),
            Position {
                end,
                high_watermark: Offset(high_watermark),
            },
            is_electable,
        )
    }

    #[test]
    fn follower_truncates_to_leader_epoch_end_or_to_its_own_if_that_is_earlier() {
        assert_eq!(verdict(end(1, 20), 0, true), Verdict::Prefix);
        for (own, last, cut) in [
            (&[(1, 5)][..], end(1, 25), 20),
            (&[(1, 5), (2, 12)], end(2, 15), 12),
        ] {
            assert_eq!(
                verdict(last, 8, true),
                Verdict::Cut(Cut::Diverged(end(1, 20)))
            );
            assert_eq!(
                cut_at(&epochs(own), Offset(5)..last.offset, end(1, 20)),
                Some(Offset(cut))
            );
        }
    }

    #[test]
    fn a_follower_that_retention_has_left_behind_starts_over() {
        assert_eq!(
            verdict(end(1, 4), 4, false),
            Verdict::Cut(Cut::StartOver(Offset(5)))
        );
    }

    #[test]
    fn a_leader_that_lacks_confirmed_records_truncates_no_electable_copy() {
        assert_eq!(
            verdict(end(3, 40), 35, true),
            Verdict::LeaderLacks(Offset(30))
        );
        assert_eq!(
            verdict(end(3, 40), 35, false),
            Verdict::Cut(Cut::Diverged(end(3, 30)))
        );
    }
}
