//! Deletes a group, and expires its offsets.

use std::time::Duration;

use super::Group;
use crate::group::answer::{GroupAnswer, GroupError};
use crate::group::call_context::CallContext;
use crate::group::group_offsets::StoredOffset;
use crate::group::pending_writes::Awaited;
use crate::group::protocol::Protocol;
use crate::group::record::encode_group_key;
use crate::group::rules::GroupRules;
use crate::group::state::GroupState;
use crate::group::write::GroupRecord;
use corelog_base::model::TimestampMs;

impl<T> Group<T> {
    pub(super) fn delete(&mut self, context: &mut CallContext<'_, T>, token: T) {
        let error = match &self.protocol {
            protocol if protocol.state() != GroupState::Empty => GroupError::NonEmptyGroup,
            // Make the client retry: the removal of the last member may not be replicated yet, and a rollback would bring that member back.
            Protocol::Consumer(consumer) if !consumer.is_idle() => GroupError::CoordinatorLoading,
            Protocol::Consumer(_) | Protocol::Classic(_) | Protocol::Share(_) => {
                return self.end(context, Some(token));
            }
        };
        context.answer(token, GroupAnswer::DeleteGroup(Err(error)));
    }

    fn end(&mut self, context: &mut CallContext<'_, T>, token: Option<T>) {
        let offsets = self.offsets.iter();
        let mut records: Vec<GroupRecord> = offsets
            .map(|(topic, partition, _)| self.offset_tombstone(topic, partition))
            .collect();
        records.extend(self.protocol_tombstones());
        if records.is_empty() {
            // The group has no records, so no tombstone is needed. Its only state is member ids that MEMBER_ID_REQUIRED responses handed out.
            if let Some(token) = token {
                context.answer(token, GroupAnswer::DeleteGroup(Ok(())));
            }
            return self.forget_protocol(context);
        }
        self.is_deleting = true;
        context.write(&self.id, records, Awaited::GroupDeletion { token });
    }

    /// The tombstones for the group's membership records. Tombstones for its offsets are not included.
    pub(super) fn protocol_tombstones(&self) -> Vec<GroupRecord> {
        match &self.protocol {
            Protocol::Classic(_) => Vec::from_iter(self.is_logged.then(|| GroupRecord {
                key: encode_group_key(&self.id),
                value: None,
                topic_id: None,
            })),
            Protocol::Consumer(consumer) => consumer.tombstones(),
            Protocol::Share(share) => share.tombstones(),
        }
    }

    /// Clears the protocol's state after its records have been deleted from the log.
    pub(super) fn forget_protocol(&mut self, context: &mut CallContext<'_, T>) {
        self.is_logged = false;
        match &mut self.protocol {
            Protocol::Classic(classic) => classic.clear_pending_member_ids(context),
            Protocol::Consumer(_) | Protocol::Share(_) => self.clear_protocol(),
        }
    }

    /// Deletes the expired offsets (KIP-211). `judging` is the current time, ignoring forward jumps of the wall clock. An offset expires if the group
    /// is empty or no member subscribes to its topic, and the retention time has passed since both the commit and the group's last use. A partition
    /// with a pending transactional offset does not expire. An empty group is deleted together with its last offset.
    pub fn expire(&mut self, context: &mut CallContext<'_, T>, judging: TimestampMs) {
        if self.writing > 0 || self.is_deleting {
            return;
        }
        let mut gone = Vec::new();
        let (mut last_topic, mut unused_since) = (None, None);
        for (topic, partition, stored) in self.offsets.iter() {
            if last_topic.replace(topic) != Some(topic) {
                unused_since = self.protocol.unused_since(topic);
            }
            if let Some((stored, since)) = stored.zip(unused_since)
                && is_expired(context.rules, judging, since, stored)
                && self.offsets.transaction_count(topic, partition) == 0
            {
                gone.push((topic.clone(), partition));
            }
        }
        if gone.len() == self.offsets.len() && self.protocol.is_deserted() {
            return self.end(context, None);
        }
        if !gone.is_empty() {
            self.write_offset_tombstones(context, gone, None);
        }
    }
}

fn is_expired(
    rules: &GroupRules,
    judging: TimestampMs,
    unused_since: TimestampMs,
    stored: &StoredOffset,
) -> bool {
    if stored.expire_time != TimestampMs::NONE {
        return judging >= stored.expire_time;
    }
    // Count from the commit time if that is later than `unused_since`: a tool may have set the offset after the group became empty.
    let age_ms = judging
        .0
        .saturating_sub(unused_since.max(stored.commit_time).0);
    u64::try_from(age_ms)
        .is_ok_and(|age_ms| Duration::from_millis(age_ms) >= rules.offsets_retention)
}
