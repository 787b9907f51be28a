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
    CommitRequest, GroupError, GroupId, GroupRequest, LossReports, OffsetToCommit,
};
use corelog_io::executor;

/// The most requests of one group that queue up after a waiting commit. Further ones get a retriable error.
const QUEUED_REQUESTS_MAX: usize = 10_000;

pub(super) struct Commit {
    pub request: CommitRequest,
    pub producer: Option<VerifiedProducer>,
    pub slot: ReplySlot<GroupReply>,
}

pub(super) enum Queued {
    Commit(Commit),
    Other(GroupRequest, ReplySlot<GroupReply>),
}

/// A group has an entry exactly while a task asks for it. Its later requests wait here, so that a LeaveGroup cannot overtake a commit.
pub(super) type QueuedRequests = BTreeMap<GroupId, Vec<Queued>>;

#[derive(Default)]
struct Questions {
    losses: BTreeMap<TopicPartition, LeaderEpoch>,
    high_watermarks: BTreeSet<TopicPartition>,
}

impl Queued {
    /// `None` if the request's order against a commit does not matter.
    fn group(&self) -> Option<&GroupId> {
        match self {
            Self::Commit(commit) => Some(&commit.request.group),
            Self::Other(request, _) => match request {
                GroupRequest::Join(request) => Some(&request.group),
                GroupRequest::Leave(request) => Some(&request.group),
                GroupRequest::FetchOffsets(request) => Some(&request.group),
                GroupRequest::DeleteOffsets(request) => Some(&request.group),
                GroupRequest::DeleteGroup(group) => Some(group),
                GroupRequest::ConsumerHeartbeat(request) => Some(&request.group),
                _ => None,
            },
        }
    }

    fn as_commit(&self) -> Option<&Commit> {
        match self {
            Self::Commit(commit) => Some(commit),
            Self::Other(..) => None,
        }
    }

    fn into_slot(self) -> ReplySlot<GroupReply> {
        match self {
            Self::Commit(Commit { slot, .. }) | Self::Other(_, slot) => slot,
        }
    }
}

impl HostedGroups {
    pub(super) fn commit(self: &Rc<Self>, commit: Commit) {
        let Some(Queued::Commit(commit)) = self.queue_after_commit(Queued::Commit(commit)) else {
            return;
        };
        let questions = self.questions([&commit]);
        if questions.losses.is_empty() && questions.high_watermarks.is_empty() {
            return self.execute_commit(commit);
        }
        let group = commit.request.group.clone();
        (self.queued_requests.borrow_mut()).insert(group.clone(), vec![Queued::Commit(commit)]);
        executor::spawn_local(self.clone().commit_after_asking(group)).detach();
    }

    /// Returns the request, unless a commit of its group is waiting.
    pub(super) fn queue_after_commit(&self, request: Queued) -> Option<Queued> {
        let mut queues = self.queued_requests.borrow_mut();
        let Some(queue) = request.group().and_then(|group| queues.get_mut(group)) else {
            return Some(request);
        };
        if queue.len() < QUEUED_REQUESTS_MAX {
            queue.push(request);
        } else {
            (self.context.router()).fill(request.into_slot(), Err(GroupError::CoordinatorLoading));
        }
        None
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
        while let Some(requests) = self.take_queued(&group) {
            let questions = || self.questions(requests.iter().filter_map(Queued::as_commit));
            known.ask(questions().losses.into_iter().collect()).await;
            let found = known.ask_high_watermarks(questions().high_watermarks).await;
            known.with_high_watermarks(found, || {
                for request in requests {
                    match request {
                        _ if !self.is_coordinating() || self.context.is_stopping() => {
                            (self.context.router())
                                .fill(request.into_slot(), Err(GroupError::NotCoordinator))
                        }
                        Queued::Commit(commit) => self.execute_commit(commit),
                        Queued::Other(request, slot) => self.execute_other(request, slot),
                    }
                }
            });
        }
    }

    /// Removes the group's entry if no request is left.
    fn take_queued(&self, group: &GroupId) -> Option<Vec<Queued>> {
        let mut queued = self.queued_requests.borrow_mut();
        let requests = queued
            .remove(group)
            .filter(|requests| !requests.is_empty())?;
        queued.insert(group.clone(), Vec::new());
        Some(requests)
    }

    fn execute_commit(&self, commit: Commit) {
        self.execute_for(
            commit.producer,
            GroupRequest::Commit(commit.request),
            commit.slot,
        );
    }
}
