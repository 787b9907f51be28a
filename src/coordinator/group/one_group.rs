//! One group: its committed offsets, and its members under one of the membership protocols.

mod conversion;
mod ending;
mod offsets;
mod outcome;

use super::answer::{DescribedGroup, GroupAnswer, GroupError, ListedGroup};
use super::call_context::CallContext;
use super::classic::Membership;
use super::consumer::{ConsumerGroup, Entry};
use super::group_offsets::GroupOffsets;
use super::id::GroupId;
use super::open_transactions::OpenTransactions;
use super::protocol::Protocol;
use super::request::GroupRequest;
use super::share::{ShareEntry, ShareGroup};
use super::timers::Alarm;
use conversion::Conversion;
use corelog_base::metrics::{GroupOffset, GroupSample};
use corelog_base::model::TopicPartition;
#[cfg(test)]
pub use offsets::{OFFSETS_PER_GROUP_MAX, PENDING_OFFSETS_PER_PARTITION_MAX};

/// One group of any type. Its invariants, besides those of its offsets and its membership protocol:
/// - A group without any state is removed.
/// - While the group is being deleted or converted to another protocol, it has a write in flight. That write's outcome ends the operation.
#[derive(Debug)]
pub struct Group<T> {
    id: GroupId,
    protocol: Protocol<T>,
    conversion: Option<Box<Conversion<T>>>,
    offsets: GroupOffsets,
    /// The number of this group's writes to `__consumer_offsets` that are in flight.
    writing: usize,
    /// The log has a classic group record, so deleting the group needs a tombstone for that record.
    is_logged: bool,
    /// The group's tombstones are being written.
    is_deleting: bool,
    /// The timer for retrying a classic group metadata write that the log refused.
    rewrite: Alarm,
}

impl<T> Group<T> {
    pub fn new(id: GroupId) -> Self {
        Self {
            protocol: Protocol::Classic(Box::new(Membership::new(id.clone()))),
            id,
            conversion: None,
            offsets: GroupOffsets::default(),
            writing: 0,
            is_logged: false,
            is_deleting: false,
            rewrite: Alarm::default(),
        }
    }

    pub fn id(&self) -> &GroupId {
        &self.id
    }

    pub fn member_count(&self) -> usize {
        self.protocol.member_count()
    }

    pub fn sample(&self) -> GroupSample {
        let offsets = self.offsets.iter().filter_map(|(_, partition, stored)| {
            let (topic, offset) = (stored?.topic_id, stored?.offset);
            let committed = GroupOffset {
                offset,
                finished_count: 0,
            };
            Some((TopicPartition { topic, partition }, committed))
        });
        let mut offsets: Vec<_> = offsets.collect();
        if let Protocol::Share(share) = &self.protocol {
            offsets.extend(share.offsets().map(|stored| {
                let start = GroupOffset {
                    offset: stored.start,
                    finished_count: stored.progress.since(stored.start),
                };
                (stored.partition, start)
            }));
        }
        GroupSample {
            id: self.id.shared(),
            member_count: self.member_count(),
            is_share_group: matches!(self.protocol, Protocol::Share(_)),
            subscribed: self.protocol.subscribed_topics(),
            offsets,
            blocking_members: self.protocol.blocking_members(),
        }
    }

    /// The group's entry in a ListGroups response. A group that is being deleted is listed as `Empty` until its tombstones are committed.
    pub fn listed(&self) -> ListedGroup {
        ListedGroup {
            group: self.id.clone(),
            protocol_type: self.protocol.protocol_type(),
            state: self.protocol.state(),
            is_classic: self.protocol.is_classic(),
        }
    }

    /// The group's entry in a DescribeGroups response. That API supports only classic groups.
    pub fn describe(&self) -> Result<DescribedGroup, GroupError> {
        match &self.protocol {
            Protocol::Classic(classic) => Ok(classic.describe()),
            Protocol::Consumer(_) | Protocol::Share(_) => Err(GroupError::GroupNotFound),
        }
    }

    pub fn uses_regex(&self, regex: &str) -> bool {
        matches!(&self.protocol, Protocol::Consumer(consumer) if consumer.uses_regex(regex))
    }

    pub fn is_deleting(&self) -> bool {
        self.is_deleting
    }

    /// Whether the group has no state, so that the coordinator can remove it.
    pub fn has_no_state(&self) -> bool {
        self.protocol.is_classic()
            && self.protocol.is_deserted()
            && self.offsets.is_empty()
            && self.writing == 0
            && !self.is_logged
    }

    pub fn bytes(&self) -> usize {
        const FIXED_BYTES: usize = 768;
        FIXED_BYTES + 3 * self.id.as_str().len() + self.protocol.bytes() + self.offsets.bytes()
    }

    /// Counts `count` more writes to `__consumer_offsets` as in flight. `is_logged` is true if one of them has a classic group's metadata record.
    pub fn count_writes(&mut self, count: usize, is_logged: bool) {
        self.writing += count;
        self.is_logged |= is_logged;
    }

    pub fn write_count(&self) -> usize {
        self.writing
    }

    pub fn assert_invariants(&self, open: &OpenTransactions) {
        let (id, is_converting) = (&self.id, self.conversion.is_some());
        assert!(
            !self.has_no_state(),
            "a group without state is removed: {id:?}"
        );
        assert!(
            self.writing > 0 || !(self.is_deleting || is_converting),
            "a deletion or a conversion has a write in flight: {id:?}"
        );
        self.offsets
            .assert_invariants(|producer, topic, partition| {
                open.contains(producer, id, topic, partition)
            });
        match &self.protocol {
            Protocol::Classic(classic) => classic.assert_invariants(is_converting),
            Protocol::Consumer(consumer) => consumer.assert_invariants(),
            Protocol::Share(share) => share.assert_invariants(),
        }
    }

    /// Estimates the additional memory that the request needs. Includes the parts of the request that will fail.
    pub fn growth(&self, request: &GroupRequest) -> usize {
        match request {
            GroupRequest::Commit(request) => self.commit_growth(request),
            other => self.protocol.growth(other),
        }
    }

    pub fn execute(&mut self, context: &mut CallContext<'_, T>, request: GroupRequest, token: T) {
        match request {
            // Do not flush queued membership changes here: the shard makes every record that a TxnOffsetCommit writes part of the transaction.
            GroupRequest::Commit(request) => self.commit(context, request, token),
            GroupRequest::DeleteOffsets(request) => self.delete_offsets(context, request, token),
            GroupRequest::FetchOffsets(_) | GroupRequest::Describe(_) | GroupRequest::List(_) => {
                unreachable!("the coordinator answers these directly")
            }
            request => {
                self.execute_on_members(context, request, token);
                self.settle(context);
            }
        }
    }

    fn execute_on_members(
        &mut self,
        context: &mut CallContext<'_, T>,
        request: GroupRequest,
        token: T,
    ) {
        if matches!(request, GroupRequest::Share(..))
            && !matches!(self.protocol, Protocol::Share(_))
        {
            if !self.has_no_state() {
                return context.answer(token, request.refused(GroupError::NotShareGroup));
            }
            self.protocol = Protocol::Share(Box::new(ShareGroup::new(self.id.clone())));
        }
        if self.conversion.is_none()
            && let Err(error) = self.convert_for(context, &request)
        {
            return context.answer(token, request.refused(error));
        }
        if let Some(conversion) = &mut self.conversion {
            return conversion.park(context, request, token);
        }
        match (&mut self.protocol, request) {
            (_, GroupRequest::DeleteGroup(_)) => self.delete(context, token),
            (Protocol::Classic(classic), request) => classic.execute(context, request, token),
            (Protocol::Consumer(consumer), request) => consumer.execute(context, request, token),
            (Protocol::Share(share), request) => share.execute(context, request, token),
        }
    }

    /// Writes a consumer group's queued changes. Must follow every call that may have changed a consumer group.
    fn settle(&mut self, context: &mut CallContext<'_, T>) {
        if self.conversion.is_some() || self.is_deleting {
            return;
        }
        if let Protocol::Consumer(consumer) = &mut self.protocol {
            consumer.flush(context);
            if consumer.is_blank() {
                self.clear_protocol();
            }
            self.downgrade_if_wanted(context);
        }
        self.clear_blank_share_group();
    }

    fn clear_blank_share_group(&mut self) {
        if matches!(&self.protocol, Protocol::Share(share) if share.is_blank()) {
            self.clear_protocol();
        }
    }

    /// Runs `call` if this group is a share group.
    pub fn on_share(
        &mut self,
        context: &mut CallContext<'_, T>,
        call: impl FnOnce(&mut ShareGroup, &mut CallContext<'_, T>),
    ) {
        if let Protocol::Share(share) = &mut self.protocol {
            call(share, context);
            self.settle(context);
        }
    }

    fn clear_protocol(&mut self) {
        self.protocol = Protocol::Classic(Box::new(Membership::new(self.id.clone())));
    }

    /// The group's classic membership state. `None` if the group uses another protocol, or is being converted to one.
    pub fn classic(&mut self) -> Option<&mut Membership<T>> {
        match &mut self.protocol {
            Protocol::Classic(classic) if self.conversion.is_none() => Some(classic),
            Protocol::Classic(_) | Protocol::Consumer(_) | Protocol::Share(_) => None,
        }
    }

    /// Runs `call` if this group uses the consumer protocol (KIP-848). That is safe even while the group is being converted or deleted: it then has
    /// no timers, no regexes and no valid assignment job, so the call changes nothing.
    pub fn on_consumer(
        &mut self,
        context: &mut CallContext<'_, T>,
        call: impl FnOnce(&mut ConsumerGroup<T>, &mut CallContext<'_, T>),
    ) {
        if let Protocol::Consumer(consumer) = &mut self.protocol {
            call(consumer, context);
            self.settle(context);
        }
    }

    /// Gives each member a full session timeout to send a heartbeat. Called after the log is loaded.
    pub fn begin_sessions(&mut self, context: &mut CallContext<'_, T>) {
        self.protocol.resume(context);
        self.settle(context);
    }

    /// Fails the pending membership requests, including those that wait for a protocol conversion, because this broker is no longer the coordinator.
    pub fn stop(&mut self) -> Vec<(T, GroupAnswer)> {
        let mut answers = self.protocol.stop();
        if let Some(conversion) = &mut self.conversion {
            answers.extend(conversion.fail_parked(GroupError::NotCoordinator));
        }
        answers
    }

    // ---- Log replay. The newest record with a value decides the group's protocol. A tombstone affects only the protocol of its record type.

    pub fn restore_classic(&mut self, membership: Option<Membership<T>>) {
        self.is_logged = membership.is_some();
        match membership {
            Some(membership) => self.protocol = Protocol::Classic(Box::new(membership)),
            None if self.protocol.is_classic() => self.clear_protocol(),
            None => {}
        }
    }

    pub fn restore_share(&mut self, entry: ShareEntry) {
        if !matches!(self.protocol, Protocol::Share(_)) && !entry.is_tombstone() {
            self.protocol = Protocol::Share(Box::new(ShareGroup::new(self.id.clone())));
            self.is_logged = false;
        }
        if let Protocol::Share(share) = &mut self.protocol {
            share.apply(entry);
        }
        self.clear_blank_share_group();
    }

    pub fn restore_consumer(&mut self, entry: Entry) {
        if self.protocol.is_classic() && !entry.is_tombstone() {
            self.protocol = Protocol::Consumer(Box::new(ConsumerGroup::new(self.id.clone())));
            self.is_logged = false;
        }
        if let Protocol::Consumer(consumer) = &mut self.protocol {
            consumer.restore(entry);
            if consumer.is_blank() {
                self.clear_protocol();
            }
        }
    }
}
