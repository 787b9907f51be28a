//! Finds the offset where a follower's log diverges from its leader's log (KIP-101, KIP-279). A single leader wrote all batches of an
//! epoch, so two logs that have the same epoch at an offset are identical up to that offset.

use std::ops::Range;

use corelog_base::model::{LeaderEpoch, Offset};
use corelog_io::planted::Planted;
use corelog_metadata::LogEnd;
use corelog_peer::replication_message::{Position, Truncation};
use corelog_storage::leader_epochs::LeaderEpochs;

/// The result of comparing a follower's log with the leader's, when the follower starts to replicate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Prefix,
    /// The follower must truncate its log.
    Truncate(Truncation),
    /// The follower has committed records from this offset on, and the leader lacks them. The leader's log is the wrong one.
    LeaderLacks(Offset),
}

/// Compares the follower's position with the leader's log. `epochs` are the leader's epochs, and `held` is the offset range in its
/// segments. `is_eligible` says that the follower has all committed records.
pub fn judge(
    epochs: &LeaderEpochs,
    held: Range<Offset>,
    follower: Position,
    is_eligible: bool,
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
    if is_eligible && follower.high_watermark > common.offset {
        return Verdict::LeaderLacks(common.offset);
    }
    if theirs.epoch.is_known() && theirs > common {
        return Verdict::Truncate(Truncation::Diverged(common));
    }
    let has_matching_epoch = match theirs.epoch.is_known() {
        true => epochs
            .entries()
            .binary_search_by_key(&theirs.epoch, |it| it.epoch)
            // The follower's last epoch matches only if the leader's entry for it starts at or before the follower's log end. An entry that was
            // rebuilt from a compacted log can start too late. The leader would then fill the compaction gap with empty batches of the previous
            // epoch, which the follower rejects. The first entry is exempt, because only its start moves with the log start offset.
            .is_ok_and(|at| at == 0 || epochs.entries()[at].start_offset <= theirs.offset),
        false => theirs.offset == held.start,
    };
    match (is_eligible || has_matching_epoch) && (held.start..=held.end).contains(&theirs.offset) {
        true => Verdict::Prefix,
        false => Verdict::Truncate(Truncation::StartOver(held.start)),
    }
}

/// The offset to which a follower truncates its `log` when the leader reports `common` as the end of their common prefix. `epochs` are the
/// follower's epochs. `None` if the follower must discard its whole log.
pub fn truncation_offset(
    epochs: &LeaderEpochs,
    log: Range<Offset>,
    common: LogEnd,
) -> Option<Offset> {
    Some(own_end_of(epochs, log.end, common)).filter(|offset| log.contains(offset))
}

/// The offset from which a follower's log, which ends at `end`, is known to differ from the leader's.
pub(super) fn own_end_of(epochs: &LeaderEpochs, end: Offset, common: LogEnd) -> Offset {
    let own = epochs.end_offset_for(common.epoch, end).end_offset;
    own.min(common.offset)
}

/// A position that asks a leader where `epoch` ends in its log. No log reaches that offset, so
/// [`judge`] answers with `Truncation::Diverged` and that end, in every release.
pub fn past_end_of(epoch: LeaderEpoch) -> Position {
    Position {
        end: LogEnd {
            epoch,
            offset: Offset(i64::MAX),
        },
        high_watermark: Offset::ZERO,
    }
}

/// Whether `log`, whose epochs are `epochs`, has every record of another log that ends at `other`, except for records that were deleted.
pub fn contains(epochs: &LeaderEpochs, log: Range<Offset>, other: LogEnd) -> bool {
    other.offset <= log.start
        || other.offset <= log.end
            && (!other.epoch.is_known()
                || epochs.epoch_of(other.offset.plus(-1)) == Some(other.epoch))
}

#[cfg(test)]
mod tests {
    use super::*;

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

    fn verdict(end: LogEnd, high_watermark: i64, is_eligible: bool) -> Verdict {
        judge(
            &epochs(&[(1, 5), (3, 20)]),
            Offset(5)..Offset(30),
            Position {
                end,
                high_watermark: Offset(high_watermark),
            },
            is_eligible,
        )
    }

    #[test]
    fn follower_truncates_to_leader_epoch_end_or_to_its_own_if_that_is_earlier() {
        assert_eq!(verdict(end(1, 20), 0, true), Verdict::Prefix);
        for (own, last, truncated_to) in [
            (&[(1, 5)][..], end(1, 25), 20),
            (&[(1, 5), (2, 12)], end(2, 15), 12),
        ] {
            assert_eq!(
                verdict(last, 8, true),
                Verdict::Truncate(Truncation::Diverged(end(1, 20)))
            );
            assert_eq!(
                truncation_offset(&epochs(own), Offset(5)..last.offset, end(1, 20)),
                Some(Offset(truncated_to))
            );
        }
    }

    #[test]
    fn a_log_with_a_later_epoch_contains_only_the_logs_that_it_continues() {
        let has = |other| contains(&epochs(&[(1, 5), (3, 20)]), Offset(5)..Offset(30), other);
        for other in [end(-1, 0), end(0, 5), end(1, 9), end(1, 20), end(3, 30)] {
            assert!(has(other), "{other:?}");
        }
        for other in [end(1, 21), end(2, 15), end(3, 31)] {
            assert!(!has(other), "{other:?}");
        }
    }

    #[test]
    fn a_follower_that_retention_has_left_behind_starts_over() {
        assert_eq!(
            verdict(end(1, 4), 4, false),
            Verdict::Truncate(Truncation::StartOver(Offset(5)))
        );
    }

    #[test]
    fn a_follower_that_ends_before_the_leaders_start_of_its_epoch_starts_over() {
        assert_eq!(
            verdict(end(3, 19), 19, false),
            Verdict::Truncate(Truncation::StartOver(Offset(5)))
        );
        assert_eq!(verdict(end(3, 20), 19, false), Verdict::Prefix);
    }

    #[test]
    fn a_leader_that_lacks_committed_records_truncates_no_eligible_replica() {
        assert_eq!(
            verdict(end(3, 40), 35, true),
            Verdict::LeaderLacks(Offset(30))
        );
        assert_eq!(
            verdict(end(3, 40), 35, false),
            Verdict::Truncate(Truncation::Diverged(end(3, 30)))
        );
    }
}
