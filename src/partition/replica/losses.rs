//! Tells the coordinators what the log has lost in crashes.

use super::Replica;
use crate::fetch_waiters::WaitsForBytes;
use corelog_base::model::losses::{Losses, LostTail};
use corelog_base::model::{LeaderEpoch, Offset};
use corelog_storage::loss_marks::LossMark;

/// Extends the released `Replica`.
pub trait KeepsLossMarks {
    fn set_loss_marks(&mut self, marks: Vec<LossMark>);

    /// Adopts the lost tails that a leader reports, and with `takes_damage` its damage too. Returns the new marks, which the caller must store.
    fn inherit_losses(&mut self, losses: &Losses, takes_damage: bool) -> Vec<LossMark>;

    /// The losses, which do not change while this replica leads in the epoch `current`. A lost tail ends where its epoch ends now, so records
    /// that the replica has fetched again from a leader do not count as lost.
    fn losses(&self, current: LeaderEpoch) -> Losses;
}

impl<A, W: WaitsForBytes> KeepsLossMarks for Replica<A, W> {
    fn set_loss_marks(&mut self, marks: Vec<LossMark>) {
        self.loss_marks = marks;
    }

    fn inherit_losses(&mut self, losses: &Losses, takes_damage: bool) -> Vec<LossMark> {
        let has_tail = |epoch| {
            let mut own = self.loss_marks.iter();
            own.any(|mark| matches!(mark, LossMark::Tail(_, own) if *own == epoch))
        };
        let tails = losses.tails.iter().filter(|tail| !has_tail(tail.epoch));
        let damage = losses.damaged_at.filter(|_| takes_damage);
        let mut new: Vec<_> = (tails.map(|tail| LossMark::Tail(tail.found_at, tail.epoch)))
            .chain(damage.map(LossMark::Damage))
            .filter(|mark| !self.loss_marks.contains(mark))
            .collect();
        self.loss_marks.extend(&new);
        let outdated = LossMark::take_outdated(&mut self.loss_marks);
        new.retain(|mark| !outdated.contains(mark));
        new
    }

    fn losses(&self, current: LeaderEpoch) -> Losses {
        let mut losses = Losses::default();
        for &mark in &self.loss_marks {
            match mark {
                LossMark::Damage(at) => losses.damaged_at = losses.damaged_at.max(Some(at)),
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
