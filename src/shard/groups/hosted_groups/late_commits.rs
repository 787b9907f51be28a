//! Finds the offset commits that arrive after the loss of their records. A group's first commit in a leader epoch waits while the
//! partition's leader reports its losses, and its high watermark if the offset lies beyond a loss.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use super::HostedGroups;
use crate::command::GroupReply;
use crate::coordinators::batches::VerifiedProducer;
use crate::reply_group::ReplySlot;
use corelog_base::model::{LeaderEpoch, TopicPartition};
use corelog_coordinator::group::{
    CommitRequest, GroupError, GroupId, GroupRequest, LossReports, OffsetToCommit, RewindsOffsets,
};
use corelog_io::executor;

/// The most commits of one group that queue up after a waiting one. Further ones get a retriable error.
const QUEUED_COMMITS_MAX: usize = 10_000;

pub(super) struct Commit {
    pub request: CommitRequest,
    pub producer: Option<VerifiedProducer>,
    pub slot: ReplySlot<GroupReply>,
}

/// A group has an entry exactly while a task asks for it. Its later commits wait here, so that they keep their order.
pub(super) type QueuedCommits = BTreeMap<GroupId, Vec<Commit>>;

#[derive(Default)]
struct Questions {
    losses: BTreeMap<TopicPartition, LeaderEpoch>,
    high_watermarks: BTreeSet<TopicPartition>,
}

impl HostedGroups {
    pub(super) fn commit(self: &Rc<Self>, commit: Commit) {
        if let Some(queue) = (self.queued_commits.borrow_mut()).get_mut(&commit.request.group) {
            if queue.len() < QUEUED_COMMITS_MAX {
                return queue.push(commit);
            }
            return (self.context.router()).fill(commit.slot, Err(GroupError::CoordinatorLoading));
        }
        let questions = self.questions([&commit]);
        if questions.losses.is_empty() && questions.high_watermarks.is_empty() {
            return self.execute_commit(commit);
        }
        let group = commit.request.group.clone();
        (self.queued_commits.borrow_mut()).insert(group.clone(), vec![commit]);
        executor::spawn_local(self.clone().commit_after_asking(group)).detach();
    }

    fn questions<'a>(&self, commits: impl IntoIterator<Item = &'a Commit>) -> Questions {
        let (known, mut questions) = (self.cluster.known_losses(), Questions::default());
        for commit in commits {
            let possibly_late = self.coordinator().possibly_late(&commit.request);
            for &OffsetToCommit {
                topic_id: topic,
                partition,
                offset,
                leader_epoch,
                ..
            } in possibly_late
            {
                let id = TopicPartition { topic, partition };
                if let Some(epoch) = known.unasked_epoch(id) {
                    questions.losses.insert(id, epoch);
                } else if (known.losses(id))
                    .is_some_and(|losses| losses.lost_epoch(offset, leader_epoch).is_some())
                {
                    questions.high_watermarks.insert(id);
                }
            }
        }
        questions
    }

    async fn commit_after_asking(self: Rc<Self>, group: GroupId) {
        let known = self.cluster.known_losses();
        while let Some(commits) = self.take_queued(&group) {
            known
                .ask(self.questions(&commits).losses.into_iter().collect())
                .await;
            let found = known
                .ask_high_watermarks(self.questions(&commits).high_watermarks)
                .await;
            known.with_high_watermarks(found, || {
                for commit in commits {
                    if self.is_coordinating() && !self.context.is_stopping() {
                        self.execute_commit(commit);
                    } else {
                        (self.context.router()).fill(commit.slot, Err(GroupError::NotCoordinator));
                    }
                }
            });
        }
    }

    /// Removes the group's entry if no commit is left.
    fn take_queued(&self, group: &GroupId) -> Option<Vec<Commit>> {
        let mut queued = self.queued_commits.borrow_mut();
        let commits = queued.remove(group).filter(|commits| !commits.is_empty())?;
        queued.insert(group.clone(), Vec::new());
        Some(commits)
    }

    fn execute_commit(&self, commit: Commit) {
        self.execute_for(
            commit.producer,
            GroupRequest::Commit(commit.request),
            commit.slot,
        );
    }
}
