//! The membership protocols that a group can have. The code for offsets, offset expiry and group deletion uses a protocol only through this file.

use std::sync::Arc;

use super::answer::{GroupAnswer, GroupError};
use super::call_context::CallContext;
use super::classic::Membership;
use super::consumer::ConsumerGroup;
use super::embedded_protocol::CONSUMER;
use super::request::{CommitRequest, FetchOffsetsRequest, GroupRequest};
use super::share::{SHARE, ShareGroup};
use super::state::GroupState;
use corelog_base::model::{TimestampMs, TopicName};

/// For each group, the metrics name at most this many members that block a rebalance.
const BLOCKING_MEMBERS_MAX: usize = 5;

/// A group's membership state, by protocol. A group that only stores offsets is a classic group without members.
#[derive(Debug)]
pub enum Protocol<T> {
    Classic(Box<Membership<T>>),
    Consumer(Box<ConsumerGroup<T>>),
    /// A share group has no committed offsets.
    Share(Box<ShareGroup>),
}

impl<T> Protocol<T> {
    pub fn is_classic(&self) -> bool {
        matches!(self, Self::Classic(_))
    }

    pub fn state(&self) -> GroupState {
        match self {
            Self::Classic(classic) => classic.state(),
            Self::Consumer(consumer) => consumer.state(),
            Self::Share(share) => share.state(),
        }
    }

    pub fn protocol_type(&self) -> Arc<str> {
        match self {
            Self::Classic(classic) => classic.protocol_type(),
            Self::Consumer(_) => CONSUMER.into(),
            Self::Share(_) => SHARE.into(),
        }
    }

    pub fn member_count(&self) -> usize {
        match self {
            Self::Classic(classic) => classic.member_count(),
            Self::Consumer(consumer) => consumer.member_count(),
            Self::Share(share) => share.member_count(),
        }
    }

    pub fn blocking_members(&self) -> Vec<String> {
        fn first<'a>(names: impl Iterator<Item = &'a str>) -> Vec<String> {
            names
                .take(BLOCKING_MEMBERS_MAX)
                .map(str::to_owned)
                .collect()
        }
        match self {
            Self::Classic(classic) => first(classic.blocking_members()),
            Self::Consumer(consumer) => first(consumer.blocking_members()),
            Self::Share(_) => Vec::new(),
        }
    }

    /// Whether the group has no members, and no client is about to become one.
    pub fn is_deserted(&self) -> bool {
        match self {
            Self::Classic(classic) => classic.is_deserted(),
            Self::Consumer(consumer) => consumer.member_count() == 0,
            Self::Share(share) => share.is_unused(),
        }
    }

    pub fn bytes(&self) -> usize {
        match self {
            Self::Classic(classic) => classic.bytes(),
            Self::Consumer(consumer) => consumer.bytes(),
            Self::Share(share) => share.bytes(),
        }
    }

    /// Estimates the additional memory that a membership request needs.
    pub fn growth(&self, request: &GroupRequest) -> usize {
        match (self, request) {
            (Self::Consumer(consumer), _) => consumer.growth(request),
            (Self::Classic(classic), GroupRequest::Join(request)) => classic.join_growth(request),
            (Self::Classic(classic), GroupRequest::Sync(request)) => classic.sync_growth(request),
            (Self::Classic(classic), GroupRequest::ConsumerHeartbeat(_)) => {
                ConsumerGroup::<T>::new(classic.group().clone()).growth(request)
            }
            (Self::Share(share), GroupRequest::Share(_, request)) => share.growth(request),
            (Self::Classic(classic), GroupRequest::Share(_, request)) => {
                ShareGroup::new(classic.group().clone()).growth(request)
            }
            (Self::Classic(_) | Self::Share(_), _) => 0,
        }
    }

    pub fn check_commit(
        &mut self,
        context: &mut CallContext<'_, T>,
        request: &CommitRequest,
    ) -> Result<(), GroupError> {
        let (generation, member) = (request.generation, &request.member);
        let instance = request.instance.as_ref();
        match self {
            Self::Classic(classic) if request.transaction.is_some() => {
                classic.check_transactional_commit(generation, member, instance)
            }
            Self::Classic(classic) => classic.check_commit(context, generation, member, instance),
            Self::Consumer(consumer) => consumer.check_commit(request),
            Self::Share(_) => Err(GroupError::GroupNotFound),
        }
    }

    pub fn check_fetch(&self, request: &FetchOffsetsRequest) -> Result<(), GroupError> {
        match (self, &request.member) {
            (Self::Consumer(consumer), Some((id, epoch))) => consumer.check_fetch(id, *epoch),
            (Self::Consumer(_), None) | (Self::Classic(_) | Self::Share(_), _) => Ok(()),
        }
    }

    /// Whether the group has members whose subscribed topics are unknown, because its protocol type is not `consumer` (Kafka Connect, for example).
    pub fn has_opaque_members(&self) -> bool {
        match self {
            Self::Classic(classic) => {
                classic.state() != GroupState::Empty && !classic.is_consumer_type()
            }
            Self::Consumer(_) | Self::Share(_) => false,
        }
    }

    pub fn is_subscribed(&self, topic: &TopicName) -> bool {
        match self {
            Self::Classic(classic) => classic.is_subscribed(topic),
            Self::Consumer(consumer) => consumer.is_subscribed(topic),
            Self::Share(_) => false,
        }
    }

    /// The topics that members are known to subscribe to. A topic may repeat.
    pub fn subscribed_topics(&self) -> Vec<TopicName> {
        match self {
            Self::Classic(classic) => classic.subscribed_topics().cloned().collect(),
            Self::Consumer(consumer) => consumer.subscribed_topics().cloned().collect(),
            Self::Share(share) => share.subscribed_topics().into_iter().cloned().collect(),
        }
    }

    /// Since when no member has needed the topic's offsets, or `None` if members may still need them. An offset's retention counts from this time
    /// or from its commit, whichever is later.
    pub fn unused_since(&self, topic: &TopicName) -> Option<TimestampMs> {
        match self {
            Self::Classic(classic) if classic.is_simple() => Some(TimestampMs::NONE),
            Self::Classic(classic) => match classic.state() {
                GroupState::Empty => Some(classic.state_time()),
                GroupState::Stable
                    if classic.knows_subscriptions() && !classic.is_subscribed(topic) =>
                {
                    Some(TimestampMs::NONE)
                }
                _ => None,
            },
            Self::Consumer(consumer) => {
                (!consumer.is_subscribed(topic)).then(|| consumer.empty_since())
            }
            Self::Share(_) => None,
        }
    }

    /// Stops the timers and answers the requests that wait, before another protocol takes over.
    pub fn suspend(&mut self, context: &mut CallContext<'_, T>) {
        match self {
            Self::Classic(classic) => classic.suspend(context),
            Self::Consumer(consumer) => consumer.suspend(context),
            Self::Share(_) => unreachable!("a share group keeps its type"),
        }
    }

    /// Starts the members' timers, after log replay, a protocol conversion or `suspend`.
    pub fn resume(&mut self, context: &mut CallContext<'_, T>) {
        match self {
            Self::Classic(classic) => classic.resume(context),
            Self::Consumer(consumer) => consumer.resume(context),
            Self::Share(share) => share.resume(context),
        }
    }

    /// Fails all pending requests with NOT_COORDINATOR.
    pub fn stop(&mut self) -> Vec<(T, GroupAnswer)> {
        match self {
            Self::Classic(classic) => classic.stop(),
            Self::Consumer(consumer) => consumer.stop(),
            Self::Share(_) => Vec::new(),
        }
    }
}
