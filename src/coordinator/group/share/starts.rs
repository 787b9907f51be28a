//! Decides where a share group starts in a partition for which it has no state.
//!
//! When the group first meets a topic, each partition gets a state without a start offset, and its
//! leader later applies `share.auto.offset.reset`. A partition without a state in a known topic was
//! therefore added later. It starts at offset 0, because producers find it before the members do.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::states::STATE_BYTES;
use super::{PartitionState, ShareEntry, ShareGroup, Then};
use crate::group::answer::GroupError;
use crate::group::call_context::CallContext;
use corelog_base::model::share_state::ShareSnapshot;
use corelog_base::model::{Offset, PartitionIndex, TopicId, TopicName, TopicPartition};

/// A write is one batch, so the states of a topic with many partitions take several writes.
const WRITE_BYTES_MAX: usize = 128 * 1024;

/// The size of a new state's record, without the group id.
const RECORD_BYTES_MAX: usize = 160;

impl ShareGroup {
    pub fn subscribed_topics(&self) -> BTreeSet<&TopicName> {
        let members = self.members.values();
        members
            .flat_map(|member| member.profile.topics.iter())
            .collect()
    }

    /// Gives a state to each partition of these topics that has none. A topic without room is
    /// skipped, so that members can still join. Its first load tries again.
    pub(super) fn add_subscribed<T>(
        &mut self,
        context: &mut CallContext<'_, T>,
        names: &BTreeSet<TopicName>,
    ) {
        let topics = context.cluster().topics();
        for (topic, partition_count) in names.iter().filter_map(|name| topics.find(name.as_str())) {
            let _repeated_at_load = self.add_partitions(context, topic, partition_count);
        }
    }

    /// Gives a state to each partition of the topic that has none, or to none of them.
    pub(super) fn add_partitions<T>(
        &mut self,
        context: &mut CallContext<'_, T>,
        topic: TopicId,
        partition_count: usize,
    ) -> Result<(), GroupError> {
        let known_count = self.states.count_of(topic);
        let new_count = partition_count.saturating_sub(known_count);
        self.check_room(new_count)?;
        context.room_bytes = (context.room_bytes)
            .checked_sub(new_count * STATE_BYTES)
            .ok_or(GroupError::GroupFull)?;
        let snapshot = (known_count > 0).then(|| ShareSnapshot::starting_at(Offset::ZERO));
        let state = Arc::new(PartitionState::unloaded(snapshot));
        let entries: Vec<_> = (0..partition_count as i32)
            .map(PartitionIndex)
            .map(|partition| TopicPartition { topic, partition })
            .filter(|id| self.states.latest(*id).is_none())
            .map(|id| ShareEntry::State(id, Some(state.clone())))
            .collect();
        let per_write = WRITE_BYTES_MAX.div_ceil(RECORD_BYTES_MAX + self.id.as_str().len());
        for entries in entries.chunks(per_write) {
            self.write(context, entries.to_vec(), Then::Nothing, None);
        }
        Ok(())
    }
}
