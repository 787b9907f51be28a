//! Decides who may commit and fetch the offsets of a consumer group.

use super::ConsumerGroup;
use crate::group::answer::GroupError;
use crate::group::id::{MemberEpoch, MemberId};
use crate::group::request::{CommitRequest, OffsetToCommit};
use corelog_base::model::TopicPartition;

impl<T> ConsumerGroup<T> {
    /// Validates the member and epoch of an offset commit. An older member epoch is accepted for partitions that the member has held ever since
    /// that epoch (KIP-1251). This is common: every change in the group bumps the member epoch, and a heartbeat often overtakes a commit.
    pub fn check_commit(&self, request: &CommitRequest) -> Result<(), GroupError> {
        let epoch = MemberEpoch(request.generation.0);
        let is_transactional = request.transaction.is_some();
        let names_no_member = request.member.is_unknown() && request.instance.is_none();
        if epoch.0 < 0 && (self.member_count() == 0 || (is_transactional && names_no_member)) {
            return Ok(());
        }
        let profile = self.roster.check(&request.member, None)?;
        if profile.classic.is_none() && !request.supports_member_epoch {
            return Err(GroupError::CommitVersionTooOld);
        }
        let current = self.roster.current(&request.member);
        let is_held = |offset: &OffsetToCommit| {
            let since = current.held_since(&TopicPartition {
                topic: offset.topic_id,
                partition: offset.partition,
            });
            since.is_some_and(|since| since <= epoch)
        };
        let is_overtaken = || {
            profile.classic.is_none()
                && epoch < current.epoch
                && request.offsets.iter().all(is_held)
        };
        if epoch == current.epoch || is_overtaken() {
            Ok(())
        } else if is_transactional || profile.classic.is_some() {
            Err(GroupError::IllegalGeneration)
        } else {
            Err(GroupError::StaleMemberEpoch)
        }
    }

    pub fn check_fetch(&self, id: &MemberId, epoch: MemberEpoch) -> Result<(), GroupError> {
        let profile = self.roster.check(id, None)?;
        if epoch == self.roster.current(id).epoch {
            Ok(())
        } else if profile.classic.is_some() {
            Err(GroupError::IllegalGeneration)
        } else {
            Err(GroupError::StaleMemberEpoch)
        }
    }
}
