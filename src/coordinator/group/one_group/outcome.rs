//! Handles the outcome of a group's write: committed, timed out or refused.
//!
//! Offset commits and deletions are applied in memory only after their write is committed. Membership changes in memory first, and is
//! written to the log afterwards. The outcome of a classic group's write is ignored once a conversion has answered its members.

use std::time::Duration;

use super::Group;
use crate::group::answer::GroupAnswer;
use crate::group::consumer::ConsumerGroup;
use crate::group::pending_writes::Awaited;
use crate::group::timers::TimerKey;
use crate::group::turn::Turn;
use crate::group::write::WriteRefused;

/// How long after the log refused a group's metadata it is written again.
const REWRITE_BACKOFF: Duration = Duration::from_secs(1);

impl<T> Group<T> {
    pub fn on_confirmed(&mut self, turn: &mut Turn<'_, T>, awaited: Awaited<T>) {
        self.writing -= 1;
        match awaited {
            Awaited::Commit {
                offsets,
                producer,
                answer,
            } => {
                for offset in offsets {
                    self.offsets
                        .confirm(&offset.topic, offset.partition, offset.stored, producer);
                }
                if let Some((token, results)) = answer {
                    turn.answer(token, GroupAnswer::Commit(results));
                }
            }
            Awaited::Assignment {
                generation,
                assignments,
            } => {
                if let Some(classic) = self.classic() {
                    classic.on_assignment_confirmed(turn, generation, assignments);
                }
            }
            Awaited::Takeover(takeover) => {
                if let Some(classic) = self.classic() {
                    classic.on_takeover_confirmed(turn, takeover);
                }
            }
            Awaited::Metadata => {}
            Awaited::Share { change, token } => {
                self.on_share(turn, |share, turn| share.on_confirmed(turn, *change, token))
            }
            Awaited::ConsumerChanges => self.on_consumer(turn, ConsumerGroup::on_confirmed),
            Awaited::Conversion => {
                self.on_conversion_confirmed(turn);
                self.settle(turn);
            }
            Awaited::OffsetsGone { offsets, answer } => {
                for (topic, partition) in offsets {
                    self.offsets.remove(&topic, partition);
                }
                if let Some((token, results)) = answer {
                    turn.answer(token, GroupAnswer::DeleteOffsets(Ok(results)));
                }
            }
            Awaited::GroupGone { token } => {
                self.is_ending = false;
                self.offsets.remove_all();
                self.forget_protocol(turn);
                let key = self.rewrite_key();
                turn.timers.cancel(&mut self.rewrite, || key);
                if let Some(token) = token {
                    turn.answer(token, GroupAnswer::DeleteGroup(Ok(())));
                }
            }
        }
    }

    /// Fails the clients that wait. Returns what is left to do when the write is committed after all.
    pub fn on_timed_out(
        &mut self,
        turn: &mut Turn<'_, T>,
        mut awaited: Awaited<T>,
        why: WriteRefused,
    ) -> Awaited<T> {
        fail_client(turn, &mut awaited, why);
        match awaited {
            Awaited::Assignment { generation, .. } => {
                if let Some(classic) = self.classic() {
                    classic.on_assignment_refused(turn, generation, why);
                }
                Awaited::Metadata
            }
            Awaited::Takeover(takeover) => {
                if let Some(classic) = self.classic() {
                    classic.on_takeover_timed_out(turn, &takeover, why);
                }
                Awaited::Metadata
            }
            Awaited::ConsumerChanges => {
                self.on_consumer(turn, |consumer, turn| consumer.on_timed_out(turn, why));
                awaited
            }
            Awaited::Conversion => {
                if let Some(conversion) = &mut self.conversion {
                    conversion.on_timed_out(turn, why);
                }
                awaited
            }
            Awaited::Commit { .. }
            | Awaited::Metadata
            | Awaited::OffsetsGone { .. }
            | Awaited::Share { .. }
            | Awaited::GroupGone { .. } => awaited,
        }
    }

    pub fn on_refused(
        &mut self,
        turn: &mut Turn<'_, T>,
        mut awaited: Awaited<T>,
        why: WriteRefused,
    ) {
        self.writing -= 1;
        fail_client(turn, &mut awaited, why);
        // Otherwise the next coordinator would load members that have left, or ids that were taken back.
        if awaited.is_of_group() && why == WriteRefused::Unavailable {
            self.rewrite_later(turn);
        }
        match awaited {
            Awaited::Commit {
                offsets, producer, ..
            } => {
                for offset in offsets {
                    self.offsets
                        .refuse(&offset.topic, offset.partition, producer);
                }
            }
            Awaited::Assignment { generation, .. } => {
                if let Some(classic) = self.classic() {
                    classic.on_assignment_refused(turn, generation, why);
                }
            }
            Awaited::Takeover(takeover) => {
                if let Some(classic) = self.classic() {
                    classic.on_takeover_refused(turn, takeover, why);
                }
            }
            Awaited::Metadata | Awaited::OffsetsGone { .. } => {}
            Awaited::GroupGone { .. } => self.is_ending = false,
            Awaited::ConsumerChanges => {
                self.on_consumer(turn, |consumer, turn| consumer.on_refused(turn, why));
            }
            Awaited::Share { change, .. } => {
                self.on_share(turn, |share, turn| share.on_refused(turn, &change))
            }
            Awaited::Conversion => self.on_conversion_refused(turn, why),
        }
    }

    pub fn on_rewrite_alarm(&mut self, turn: &mut Turn<'_, T>) {
        let key = self.rewrite_key();
        if !turn.timers.came(&mut self.rewrite, turn.now, key) {
            return;
        }
        if self.is_ending || self.conversion.is_some() {
            // A record after the tombstone would revive the group, but the tombstone may yet be refused.
            self.rewrite_later(turn);
        } else if let Some(classic) = self.classic() {
            classic.write_metadata(turn);
        }
    }

    fn rewrite_later(&mut self, turn: &mut Turn<'_, T>) {
        let key = self.rewrite_key();
        turn.timers
            .set(&mut self.rewrite, turn.now + REWRITE_BACKOFF, || key);
    }

    fn rewrite_key(&self) -> TimerKey {
        TimerKey::Rewrite(self.id().clone())
    }
}

/// Answers the client that waits in `awaited` with an error. Members wait in the membership instead.
fn fail_client<T>(turn: &mut Turn<'_, T>, awaited: &mut Awaited<T>, why: WriteRefused) {
    match awaited {
        Awaited::Commit {
            offsets, answer, ..
        } => {
            if let Some((token, mut results)) = answer.take() {
                for offset in offsets {
                    results[offset.index] = Err(why.commit_error());
                }
                turn.answer(token, GroupAnswer::Commit(results));
            }
        }
        Awaited::OffsetsGone { answer, .. } => {
            if let Some((token, _)) = answer.take() {
                turn.answer(token, GroupAnswer::DeleteOffsets(Err(why.commit_error())));
            }
        }
        Awaited::GroupGone { token } => {
            if let Some(token) = token.take() {
                turn.answer(token, GroupAnswer::DeleteGroup(Err(why.error())));
            }
        }
        Awaited::Share { token, .. } => {
            if let Some(token) = token.take() {
                turn.answer(token, GroupAnswer::Share(Err(why.error())));
            }
        }
        Awaited::Assignment { .. }
        | Awaited::Takeover(_)
        | Awaited::Metadata
        | Awaited::ConsumerChanges
        | Awaited::Conversion => {}
    }
}
