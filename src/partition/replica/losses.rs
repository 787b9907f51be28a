//! Tells the coordinators what the log has lost in crashes.

use super::Replica;
use crate::fetch_waiters::WaitsForBytes;
use corelog_base::model::losses::{Losses, LostTail};
use corelog_base::model::{ImageVersion, LeaderEpoch, Offset, TimestampMs};
use corelog_storage::loss_marks::LossMark;

/// Extends the released `Replica`.
pub trait KeepsLossMarks {
    fn set_loss_marks(&mut self, marks: Vec<LossMark>);

    fn loss_marks(&self) -> &[LossMark];

    /// Adds the losses that a leader reports. Returns whether the marks have changed.
    fn inherit_losses(&mut self, losses: &Losses) -> bool;

    /// Replaces the marks that fail commits. Returns whether the marks have changed.
    fn replace_damage(
        &mut self,
        found_at: Option<TimestampMs>,
        unsynced_before: Option<ImageVersion>,
    ) -> bool;

    /// The losses, which do not change while this replica leads in the epoch `current`. A lost tail ends where its epoch ends now, so records
    /// that the replica has fetched again from a leader do not count as lost.
    fn losses(&self, current: LeaderEpoch) -> Losses;
}

impl<A, W: WaitsForBytes> KeepsLossMarks for Replica<A, W> {
    fn set_loss_marks(&mut self, marks: Vec<LossMark>) {
        self.loss_marks = marks;
    }

    fn loss_marks(&self) -> &[LossMark] {
        &self.loss_marks
    }

    fn inherit_losses(&mut self, losses: &Losses) -> bool {
        let own = self.loss_marks.clone();
        let has_tail = |tail: &LostTail| {
            (own.iter())
                .any(|mark| matches!(*mark, LossMark::Tail(_, epoch) if epoch == tail.epoch))
        };
        let tails = losses.tails.iter().filter(|tail| !has_tail(tail));
        let marks = &mut self.loss_marks;
        marks.extend(tails.map(|tail| LossMark::Tail(tail.found_at, tail.epoch)));
        marks.extend(losses.damaged_at.map(LossMark::Damage));
        marks.extend(losses.damaged_at.map(LossMark::Ordered));
        marks.extend(losses.unsynced_before.map(LossMark::Unsynced));
        LossMark::take_outdated(marks);
        marks.iter().any(|mark| !own.contains(mark))
    }

    fn replace_damage(
        &mut self,
        found_at: Option<TimestampMs>,
        unsynced_before: Option<ImageVersion>,
    ) -> bool {
        let fails_commits = |mark: &mut _| {
            matches!(
                mark,
                LossMark::Damage(_) | LossMark::Unsynced(_) | LossMark::Ordered(_)
            )
        };
        let mut own: Vec<_> = self.loss_marks.extract_if(.., fails_commits).collect();
        own.sort_unstable();
        let new = [
            found_at.map(LossMark::Damage),
            unsynced_before.map(LossMark::Unsynced),
            found_at.map(LossMark::Ordered),
        ];
        self.loss_marks.extend(new.iter().flatten());
        own.iter().ne(new.iter().flatten())
    }

    fn losses(&self, current: LeaderEpoch) -> Losses {
        let mut losses = Losses::default();
        for &mark in &self.loss_marks {
            match mark {
                LossMark::Damage(at) => losses.damaged_at = losses.damaged_at.max(Some(at)),
                LossMark::Unsynced(before) => {
                    losses.unsynced_before = losses.unsynced_before.max(Some(before));
                }
                LossMark::DefersSyncs(_) | LossMark::Ordered(_) => {}
                LossMark::Tail(found_at, epoch) => {
                    let end = self.end_of_epoch(epoch, current).map(|end| end.offset);
                    let end = end.filter(|end| epoch < current && *end >= Offset::ZERO);
                    losses.tails.extend(end.map(|end| LostTail {
                        found_at,
                        epoch,
                        end,
                    }));
                }
            }
        }
        losses
    }
}
