//! The members of a group of the consumer protocol (KIP-848). `src/coordinator/README.md` describes the protocol.
//!
//! `roster` holds the replicated state, and `change_queue` replicates each change or rolls it back. `heartbeat` and `classic_members` handle
//! requests: they update the member (`members`), renew the target assignment if it is due (`target`, `regexes`), and move the member towards
//! its target (`reconcile`). `migration` converts between this state and a classic group.

mod assign_job;
mod change_queue;
mod classic_members;
mod describe;
mod entry;
mod heartbeat;
mod members;
mod migration;
mod offset_checks;
mod pace;
mod reconcile;
mod regexes;
mod roster;
mod sessions;
mod target;

pub use assign_job::{AssignJob, Assigned};
pub use entry::{
    ClassicProfile, Current, Entry, GroupEpoch, Holding, Profile, Progress, ResolvedRegex,
    TargetEpoch, sorted,
};
pub use regexes::{MatchJob, SUBSCRIPTION_BYTES_MAX, subscription_bytes};
pub use sessions::Timeout;

use std::collections::BTreeSet;

use super::answer::{GroupAnswer, GroupError};
use super::call_context::CallContext;
use super::consumer_messages::ConsumerHeartbeatRequest;
use super::id::{GroupId, MemberId};
use super::member::Protocols;
use super::record::encode_entry;
use super::request::GroupRequest;
use super::state::GroupState;
use super::write::WriteRefused;
use change_queue::ChangeQueue;
use corelog_base::model::{TimestampMs, TopicName};
use corelog_io::clock::Monotonic;
use regexes::RegexSchedule;
use roster::{MEMBER_BYTES, Roster, names_bytes};
use sessions::Sessions;
use target::TargetSchedule;

/// A group of the consumer protocol (KIP-848). Its invariants:
/// - The lookup indexes in `roster` match its entries. Each indexed instance id maps to a member with that instance id.
/// - Only members have timers.
/// - The write in flight contains the oldest queued changes. All later changes still hold their unwritten records.
///
/// One owner per partition is not an invariant: the leader of a converted classic group may have assigned a partition twice, or
/// `__consumer_offsets` may have lost a batch.
#[derive(Debug)]
pub struct ConsumerGroup<T> {
    id: GroupId,
    roster: Roster,
    changes: ChangeQueue<T>,
    sessions: Sessions,
    target_schedule: TargetSchedule,
    regex_schedule: RegexSchedule,
    /// The earliest time to retry a failed downgrade to a classic group.
    next_downgrade: Monotonic,
}

impl<T> ConsumerGroup<T> {
    pub fn new(id: GroupId) -> Self {
        Self {
            sessions: Sessions::new(id.clone()),
            id,
            roster: Roster::default(),
            changes: ChangeQueue::default(),
            target_schedule: TargetSchedule::default(),
            regex_schedule: RegexSchedule::default(),
            next_downgrade: Monotonic::ZERO,
        }
    }

    pub fn state(&self) -> GroupState {
        self.roster.state()
    }

    pub fn member_count(&self) -> usize {
        self.roster.member_count()
    }

    /// Whether all changes are replicated.
    pub fn is_idle(&self) -> bool {
        self.changes.is_idle()
    }

    /// Whether the group has no records, neither in the log nor waiting to be written.
    pub fn is_blank(&self) -> bool {
        self.roster.is_blank() && self.is_idle()
    }

    pub fn is_subscribed(&self, topic: &TopicName) -> bool {
        self.roster.is_subscribed(topic)
    }

    pub fn subscribed_topics(&self) -> impl Iterator<Item = &TopicName> {
        self.roster.topic_lists().flat_map(|list| list.iter())
    }

    pub fn uses_regex(&self, regex: &str) -> bool {
        self.roster.uses_regex(regex)
    }

    /// When the group became empty. `NONE` while it has members.
    pub fn empty_since(&self) -> TimestampMs {
        if self.member_count() > 0 {
            return TimestampMs::NONE;
        }
        self.roster.assignment_time()
    }

    pub fn bytes(&self) -> usize {
        const FIXED_BYTES: usize = 1_024;
        FIXED_BYTES + self.roster.bytes() + self.changes.bytes()
    }

    /// Estimates the additional memory that the request needs.
    pub fn growth(&self, request: &GroupRequest) -> usize {
        match request {
            GroupRequest::ConsumerHeartbeat(request) => self.heartbeat_growth(request),
            GroupRequest::Join(request) => {
                let wanted = Protocols::bytes_wanted(&request.protocols);
                let profile = self.roster.profile(&request.member);
                match profile.and_then(|profile| profile.classic.as_ref()) {
                    Some(classic) => wanted.saturating_sub(classic.protocols.bytes()),
                    None => wanted + MEMBER_BYTES,
                }
            }
            _ => 0,
        }
    }

    fn heartbeat_growth(&self, request: &ConsumerHeartbeatRequest) -> usize {
        let instance = request.instance.as_ref();
        let is_known = self.roster.contains(&request.member)
            || instance.is_some_and(|instance| self.roster.with_instance(instance).is_some());
        let is_new = request.epoch.0 == 0 && !is_known;
        let topics = request.topics.as_ref();
        let topics = topics.filter(|topics| !self.roster.has_topic_list(topics));
        usize::from(is_new) * MEMBER_BYTES + topics.map_or(0, |topics| names_bytes(topics))
    }

    /// Handles a membership request, such as a heartbeat, join or leave. Offset requests are handled by `Group` and never arrive here.
    pub fn execute(&mut self, context: &mut CallContext<'_, T>, request: GroupRequest, token: T) {
        let rules = context.cluster().rules(&self.id);
        if self.changes.is_stalled() {
            if let Some(member) = sender_of(&request) {
                self.touch(context, &rules, member);
            }
            return context.answer(token, request.refused(GroupError::CoordinatorNotAvailable));
        }
        let answer = match &request {
            GroupRequest::ConsumerHeartbeat(request) => {
                GroupAnswer::ConsumerHeartbeat(self.heartbeat(context, &rules, request))
            }
            GroupRequest::ConsumerDescribe(_) => {
                GroupAnswer::ConsumerDescribe(Ok(self.describe(&rules)))
            }
            GroupRequest::Join(request) => {
                GroupAnswer::Join(self.classic_join(context, &rules, request))
            }
            GroupRequest::Sync(request) => {
                GroupAnswer::Sync(self.classic_sync(context, &rules, request))
            }
            GroupRequest::Heartbeat(request) => {
                GroupAnswer::Heartbeat(self.classic_heartbeat(context, &rules, request))
            }
            GroupRequest::Leave(request) => {
                GroupAnswer::Leave(Ok(self.leave_group(context, &request.members)))
            }
            other => other.refused(GroupError::GroupNotFound),
        };
        self.changes.respond(context, token, answer);
    }

    /// Applies `entry` to the group in memory, and queues its record for `__consumer_offsets`.
    fn set(&mut self, entry: Entry) {
        let record = encode_entry(&self.id, &entry);
        self.changes.push(record, self.roster.apply(entry));
    }

    fn bump_epoch(&mut self) {
        self.set(Entry::GroupEpoch(Some(GroupEpoch {
            epoch: self.roster.epoch().next(),
            topics_hash: self.roster.topics_hash(),
        })));
    }

    /// Starts writing the queued changes. Call this after every call that may have changed the group.
    pub fn flush(&mut self, context: &mut CallContext<'_, T>) {
        self.changes.flush(context, &self.id);
    }

    pub fn assert_invariants(&self) {
        self.roster.assert_invariants();
        self.changes.assert_invariants();
        assert!(
            self.sessions.members().all(|id| self.roster.contains(id)),
            "only members have timers: {:?}",
            self.id
        );
    }

    pub fn on_committed(&mut self, context: &mut CallContext<'_, T>) {
        self.changes.on_committed(context);
    }

    pub fn on_timed_out(&mut self, context: &mut CallContext<'_, T>, why: WriteRefused) {
        self.changes.on_timed_out(context, why);
    }

    /// Rolls the group back to its replicated state, after the log has refused a write.
    pub fn on_refused(&mut self, context: &mut CallContext<'_, T>, why: WriteRefused) {
        let mut members = BTreeSet::new();
        for undo in self.changes.on_refused(context, why) {
            if let Entry::Profile(id, _) | Entry::Current(id, _) = &undo {
                members.insert(id.clone());
            }
            self.roster.apply(undo);
        }
        let rules = context.cluster().rules(&self.id);
        for id in &members {
            self.align_timers(context, &rules, id);
        }
        self.target_schedule.invalidate();
        self.regex_schedule.invalidate();
    }

    /// Applies an entry without writing a record, for example while `__consumer_offsets` is being loaded.
    pub fn restore(&mut self, entry: Entry) {
        self.roster.apply(entry);
    }

    /// Starts the timers after the group was loaded or converted. Each member gets a full session timeout to send a heartbeat.
    pub fn resume(&mut self, context: &mut CallContext<'_, T>) {
        for orphan in self.roster.orphans() {
            self.set(orphan);
        }
        let rules = context.cluster().rules(&self.id);
        let members: Vec<MemberId> = self.roster.members().map(|(id, _)| id.clone()).collect();
        let mut newest = self.roster.assignment_epoch();
        for id in &members {
            self.align_timers(context, &rules, id);
            newest = newest.max(self.roster.current(id).epoch);
        }
        // The group epoch can be too low if loading skipped a damaged batch. Raise it, because clients reject a member epoch that decreases.
        if newest > self.roster.epoch() {
            self.set(Entry::GroupEpoch(Some(GroupEpoch {
                epoch: newest.next(),
                topics_hash: 0,
            })));
        }
    }

    /// Stops the members' timers, and discards the result of any target assignment that is still being computed.
    pub fn suspend(&mut self, context: &mut CallContext<'_, T>) {
        self.sessions.end_all(context.timers);
        self.target_schedule.invalidate();
    }

    /// The records that delete the group.
    pub fn tombstones(&self) -> Vec<super::write::GroupRecord> {
        let entries = self.roster.tombstones().into_iter();
        entries
            .map(|entry| encode_entry(&self.id, &entry))
            .collect()
    }

    /// Fails all pending requests with NOT_COORDINATOR.
    pub fn stop(&mut self) -> Vec<(T, GroupAnswer)> {
        self.changes.fail_responses(GroupError::NotCoordinator)
    }
}

fn sender_of(request: &GroupRequest) -> Option<&MemberId> {
    match request {
        GroupRequest::ConsumerHeartbeat(request) => Some(&request.member),
        GroupRequest::Join(request) => Some(&request.member),
        GroupRequest::Sync(request) => Some(&request.member),
        GroupRequest::Heartbeat(request) => Some(&request.member),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group::timers::Timers;

    #[test]
    #[should_panic(expected = "have timers")]
    fn a_session_ends_with_its_member() {
        let mut group = ConsumerGroup::<()>::new(GroupId::new("g"));
        let (mut timers, id) = (Timers::default(), MemberId::new("gone"));
        group
            .sessions
            .set(&mut timers, &id, Timeout::Session, Monotonic::ZERO);
        group.assert_invariants();
    }
}
