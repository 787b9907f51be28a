//! Handles the outcome of a group's write: committed, timed out or refused.
//!
//! Offset commits and deletions are applied in memory only after their write is committed. Membership changes are applied in memory first, and
//! written to the log afterwards. A protocol conversion answers a classic group's waiting members when it starts, so the outcome of an earlier
//! write of that group's membership is then ignored.

use std::time::Duration;

use super::Group;
use crate::group::answer::GroupAnswer;
use crate::group::call_context::CallContext;
use crate::group::consumer::ConsumerGroup;
use crate::group::pending_writes::Awaited;
use crate::group::timers::TimerKey;
use crate::group::write::WriteRefused;

/// The delay before retrying a group metadata write that the log refused.
const REWRITE_BACKOFF: Duration = Duration::from_secs(1);

impl<T> Group<T> {
    pub fn on_committed(&mut self, context: &mut CallContext<'_, T>, awaited: Awaited<T>) {
        self.writing -= 1;
        match awaited {
            Awaited::Commit {
                offsets,
                producer,
                answer,
            } => {
                for offset in offsets {
                    self.offsets.on_write_committed(
                        &offset.topic,
                        offset.partition,
                        offset.stored,
                        producer,
                    );
                }
                if let Some((token, results)) = answer {
                    context.answer(token, GroupAnswer::Commit(results));
                }
            }
            Awaited::Assignment {
                generation,
                assignments,
            } => {
                if let Some(classic) = self.classic() {
                    classic.on_assignment_committed(context, generation, assignments);
                }
            }
            Awaited::Takeover(takeover) => {
                if let Some(classic) = self.classic() {
                    classic.on_takeover_committed(context, takeover);
                }
            }
            Awaited::Metadata => {}
            Awaited::Share { change, token } => self.on_share(context, |share, context| {
                share.on_committed(context, *change, token)
            }),
            Awaited::ConsumerChanges => self.on_consumer(context, ConsumerGroup::on_committed),
            Awaited::Conversion => {
                self.on_conversion_committed(context);
                self.settle(context);
            }
            Awaited::OffsetDeletion { offsets, answer } => {
                for (topic, partition) in offsets {
                    self.offsets.remove(&topic, partition);
                }
                if let Some((token, results)) = answer {
                    context.answer(token, GroupAnswer::DeleteOffsets(Ok(results)));
                }
            }
            Awaited::GroupDeletion { token } => {
                self.is_deleting = false;
                self.offsets.remove_all();
                self.forget_protocol(context);
                let key = self.rewrite_key();
                context.timers.cancel(&mut self.rewrite, || key);
                if let Some(token) = token {
                    context.answer(token, GroupAnswer::DeleteGroup(Ok(())));
                }
            }
        }
    }

    /// Fails the waiting requests. Returns the change that must still be applied if the write is committed later.
    pub fn on_timed_out(
        &mut self,
        context: &mut CallContext<'_, T>,
        mut awaited: Awaited<T>,
        why: WriteRefused,
    ) -> Awaited<T> {
        fail_client(context, &mut awaited, why);
        match awaited {
            Awaited::Assignment { generation, .. } => {
                if let Some(classic) = self.classic() {
                    classic.on_assignment_refused(context, generation, why);
                }
                Awaited::Metadata
            }
            Awaited::Takeover(takeover) => {
                if let Some(classic) = self.classic() {
                    classic.on_takeover_timed_out(context, &takeover, why);
                }
                Awaited::Metadata
            }
            Awaited::ConsumerChanges => {
                self.on_consumer(context, |consumer, context| {
                    consumer.on_timed_out(context, why)
                });
                awaited
            }
            Awaited::Conversion => {
                if let Some(conversion) = &mut self.conversion {
                    conversion.on_timed_out(context, why);
                }
                awaited
            }
            Awaited::Commit { .. }
            | Awaited::Metadata
            | Awaited::OffsetDeletion { .. }
            | Awaited::Share { .. }
            | Awaited::GroupDeletion { .. } => awaited,
        }
    }

    pub fn on_refused(
        &mut self,
        context: &mut CallContext<'_, T>,
        mut awaited: Awaited<T>,
        why: WriteRefused,
    ) {
        self.writing -= 1;
        fail_client(context, &mut awaited, why);
        // Retry the write. Otherwise the next coordinator would load members that have left, or member ids that were rolled back.
        if awaited.has_group_record() && why == WriteRefused::Unavailable {
            self.rewrite_later(context);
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
                    classic.on_assignment_refused(context, generation, why);
                }
            }
            Awaited::Takeover(takeover) => {
                if let Some(classic) = self.classic() {
                    classic.on_takeover_refused(context, takeover, why);
                }
            }
            Awaited::Metadata | Awaited::OffsetDeletion { .. } => {}
            Awaited::GroupDeletion { .. } => self.is_deleting = false,
            Awaited::ConsumerChanges => {
                self.on_consumer(context, |consumer, context| {
                    consumer.on_refused(context, why)
                });
            }
            Awaited::Share { change, .. } => {
                self.on_share(context, |share, context| share.on_refused(context, &change))
            }
            Awaited::Conversion => self.on_conversion_refused(context, why),
        }
    }

    pub fn on_rewrite_alarm(&mut self, context: &mut CallContext<'_, T>) {
        let key = self.rewrite_key();
        if !context
            .timers
            .take_if_due(&mut self.rewrite, context.now, key)
        {
            return;
        }
        if self.is_deleting || self.conversion.is_some() {
            // Postpone the retry of the group metadata write. A tombstone for that record is in flight, and a later write would revive the classic
            // group. Do not drop the retry, because the log may still refuse the tombstone.
            self.rewrite_later(context);
        } else if let Some(classic) = self.classic() {
            classic.write_metadata(context);
        }
    }

    fn rewrite_later(&mut self, context: &mut CallContext<'_, T>) {
        let key = self.rewrite_key();
        context
            .timers
            .set(&mut self.rewrite, context.now + REWRITE_BACKOFF, || key);
    }

    fn rewrite_key(&self) -> TimerKey {
        TimerKey::Rewrite(self.id().clone())
    }
}

/// Fails the client request that waits for the write `awaited`. Waiting JoinGroup and SyncGroup requests are failed by `Membership` instead.
fn fail_client<T>(context: &mut CallContext<'_, T>, awaited: &mut Awaited<T>, why: WriteRefused) {
    match awaited {
        Awaited::Commit {
            offsets, answer, ..
        } => {
            if let Some((token, mut results)) = answer.take() {
                for offset in offsets {
                    results[offset.index] = Err(why.commit_error());
                }
                context.answer(token, GroupAnswer::Commit(results));
            }
        }
        Awaited::OffsetDeletion { answer, .. } => {
            if let Some((token, _)) = answer.take() {
                context.answer(token, GroupAnswer::DeleteOffsets(Err(why.commit_error())));
            }
        }
        Awaited::GroupDeletion { token } => {
            if let Some(token) = token.take() {
                context.answer(token, GroupAnswer::DeleteGroup(Err(why.error())));
            }
        }
        Awaited::Share { token, .. } => {
            if let Some(token) = token.take() {
                context.answer(token, GroupAnswer::Share(Err(why.error())));
            }
        }
        Awaited::Assignment { .. }
        | Awaited::Takeover(_)
        | Awaited::Metadata
        | Awaited::ConsumerChanges
        | Awaited::Conversion => {}
    }
}
