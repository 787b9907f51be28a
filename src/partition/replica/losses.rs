//! Tells the coordinators what the log has lost in crashes.

use super::Replica;
use crate::fetch_waiters::WaitsForBytes;
use corelog_base::model::losses::{Losses, LostTail, ReplicaLosses};
use corelog_base::model::{ImageVersion, LeaderEpoch, Offset, ProducerId};
use corelog_storage::loss_marks::LossMark;

impl<A, W: WaitsForBytes> Replica<A, W> {
    pub fn set_loss_marks(&mut self, marks: Vec<LossMark>) {
        self.loss_marks = marks;
    }

    pub fn loss_marks(&self) -> &[LossMark] {
        &self.loss_marks
    }

    /// Adds the losses that a leader reports. Returns whether the marks have changed.
    pub fn inherit_losses(&mut self, losses: &ReplicaLosses) -> bool {
        let own = self.loss_marks.clone();
        let has_tail = |tail: &LostTail| {
            (own.iter())
                .any(|mark| matches!(*mark, LossMark::Tail(_, epoch) if epoch == tail.epoch))
        };
        let tails = losses.of_log.tails.iter().filter(|tail| !has_tail(tail));
        let marks = &mut self.loss_marks;
        marks.extend(tails.map(|tail| LossMark::Tail(tail.found_at, tail.epoch)));
        marks.extend(commit_marks(losses));
        LossMark::take_outdated(marks);
        marks.iter().any(|mark| !own.contains(mark))
    }

    /// Replaces the marks that fail commits with those of `losses`. Returns whether the marks have changed.
    pub fn replace_damage(&mut self, losses: &ReplicaLosses) -> bool {
        let fails_commits =
            |mark: &mut _| !matches!(mark, LossMark::Tail(..) | LossMark::DefersSyncs(..));
        let mut own: Vec<_> = self.loss_marks.extract_if(.., fails_commits).collect();
        let mut new: Vec<_> = commit_marks(losses).collect();
        own.sort_unstable();
        new.sort_unstable();
        self.loss_marks.extend(&new);
        own != new
    }

    /// Whether the log may lack a batch of the producer's transaction that began in `started_in`.
    pub fn may_lack_batches(&self, producer: ProducerId, started_in: ImageVersion) -> bool {
        // A batch after the crash has passed the sequence check, so none before it is missing.
        let last_epoch = || {
            let last_offset = self.producers.last_offsets().remove(&producer)?;
            self.log.epochs().epoch_of(last_offset)
        };
        self.loss_marks.iter().any(|mark| match *mark {
            LossMark::Unsynced(before) => started_in < before,
            LossMark::Batches(lost) => {
                lost.producer == producer
                    && started_in < lost.before
                    && last_epoch() <= Some(lost.epoch)
            }
            _ => false,
        })
    }

    /// The losses, which do not change while this replica leads in the epoch `current`. A lost tail ends where its epoch ends now, so records
    /// that the replica has fetched again from a leader do not count as lost.
    pub fn losses(&self, current: LeaderEpoch) -> ReplicaLosses {
        let mut losses = Losses::default();
        for &mark in &self.loss_marks {
            match mark {
                LossMark::Damage(at) => losses.damaged_at = losses.damaged_at.max(Some(at)),
                LossMark::Unsynced(before) => {
                    losses.unsynced_before = losses.unsynced_before.max(Some(before));
                }
                LossMark::DefersSyncs(..) | LossMark::Ordered(_) | LossMark::Batches(_) => {}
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
        ReplicaLosses {
            of_log: losses,
            of_producers: self
                .loss_marks
                .iter()
                .filter_map(LossMark::lost_batches)
                .collect(),
        }
    }
}

/// The marks of `losses` that fail commits.
fn commit_marks(losses: &ReplicaLosses) -> impl Iterator<Item = LossMark> {
    let of_log = [
        losses.of_log.damaged_at.map(LossMark::Damage),
        losses.of_log.damaged_at.map(LossMark::Ordered),
        losses.of_log.unsynced_before.map(LossMark::Unsynced),
    ];
    let of_producers = losses.of_producers.iter().copied().map(LossMark::Batches);
    of_log.into_iter().flatten().chain(of_producers)
}
