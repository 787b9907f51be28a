//! Converts a group between the classic protocol and the consumer protocol. Its committed offsets are not affected.
//!
//! One write holds the old protocol's tombstones and the new protocol's records. The new protocol takes over only when that write is
//! committed. Meanwhile the old protocol is suspended, and requests about members wait.

use super::Group;
use crate::group::answer::{GroupAnswer, GroupError};
use crate::group::call_context::CallContext;
use crate::group::classic::Membership;
use crate::group::consumer::ConsumerGroup;
use crate::group::id::MemberEpoch;
use crate::group::pending_writes::Awaited;
use crate::group::protocol::Protocol;
use crate::group::request::GroupRequest;
use crate::group::write::{GroupRecord, WriteRefused};

#[derive(Debug)]
pub struct Conversion<T> {
    next: Protocol<T>,
    /// The membership requests that wait for the conversion. Their number is bounded by the requests that clients have in flight.
    parked: Vec<(GroupRequest, T)>,
    has_timed_out: bool,
}

impl<T> Conversion<T> {
    pub fn park(&mut self, context: &mut CallContext<'_, T>, request: GroupRequest, token: T) {
        if self.has_timed_out {
            return context.answer(token, request.refused(GroupError::CoordinatorNotAvailable));
        }
        self.parked.push((request, token));
    }

    pub fn fail_parked(&mut self, error: GroupError) -> Vec<(T, GroupAnswer)> {
        let parked = self.parked.drain(..);
        parked
            .map(|(request, token)| (token, request.refused(error)))
            .collect()
    }

    pub fn on_timed_out(&mut self, context: &mut CallContext<'_, T>, why: WriteRefused) {
        self.has_timed_out = true;
        context
            .effects
            .answers
            .extend(self.fail_parked(why.error()));
    }
}

impl<T> Group<T> {
    /// Starts converting the group if the request joins it with the other protocol: a ConsumerGroupHeartbeat for a classic group, or a
    /// JoinGroup for an empty consumer group.
    pub(super) fn convert_for(
        &mut self,
        context: &mut CallContext<'_, T>,
        request: &GroupRequest,
    ) -> Result<(), GroupError> {
        match (&self.protocol, request) {
            (Protocol::Classic(classic), GroupRequest::ConsumerHeartbeat(request)) => {
                if request.epoch != MemberEpoch::JOIN {
                    return Err(GroupError::GroupNotFound);
                }
                let (consumer, created) = ConsumerGroup::upgraded(context, classic, request)?;
                let mut records = self.protocol_tombstones();
                records.extend(created);
                self.convert(context, Protocol::Consumer(Box::new(consumer)), records);
            }
            (Protocol::Consumer(consumer), GroupRequest::Join(request))
                if consumer.member_count() == 0 =>
            {
                if !consumer.is_idle() {
                    return Err(GroupError::CoordinatorLoading);
                }
                if !request.member.is_unknown() {
                    return Err(GroupError::UnknownMember);
                }
                let classic = Box::new(Membership::new(self.id.clone()));
                self.convert(
                    context,
                    Protocol::Classic(classic),
                    self.protocol_tombstones(),
                );
            }
            _ => {}
        }
        Ok(())
    }

    pub(super) fn downgrade_if_wanted(&mut self, context: &mut CallContext<'_, T>) {
        if let Protocol::Consumer(consumer) = &mut self.protocol
            && consumer.is_idle()
            && consumer.wants_downgrade(context)
            && let Some((classic, record)) = consumer.downgraded(context)
        {
            let mut records = consumer.tombstones();
            records.push(record);
            self.convert(context, Protocol::Classic(Box::new(classic)), records);
        }
    }

    fn convert(
        &mut self,
        context: &mut CallContext<'_, T>,
        next: Protocol<T>,
        records: Vec<GroupRecord>,
    ) {
        self.protocol.suspend(context);
        if records.is_empty() {
            self.protocol = next;
            return;
        }
        context.write(&self.id, records, Awaited::Conversion);
        self.conversion = Some(Box::new(Conversion {
            next,
            parked: Vec::new(),
            has_timed_out: false,
        }));
    }

    pub(super) fn on_conversion_committed(&mut self, context: &mut CallContext<'_, T>) {
        let Conversion { next, parked, .. } = self.end_conversion(context);
        self.is_logged = next.is_classic() && next.member_count() > 0;
        self.protocol = next;
        self.protocol.resume(context);
        for (request, token) in parked {
            if self.is_deleting {
                context.answer(token, request.refused(GroupError::CoordinatorLoading));
            } else {
                self.execute(context, request, token);
            }
        }
    }

    pub(super) fn on_conversion_refused(
        &mut self,
        context: &mut CallContext<'_, T>,
        why: WriteRefused,
    ) {
        let mut conversion = self.end_conversion(context);
        if why == WriteRefused::TooLarge
            && self.protocol.is_classic()
            && !conversion.parked.is_empty()
        {
            // The first waiting request is the join that started the conversion to a consumer group. Only it gets the non-retriable error.
            let (request, token) = conversion.parked.remove(0);
            let error = GroupError::UpgradeRefused("its records do not fit in one batch");
            context.answer(token, request.refused(error));
        }
        let error = match why {
            WriteRefused::TooLarge => GroupError::CoordinatorNotAvailable,
            WriteRefused::Unavailable | WriteRefused::NotCoordinator => why.error(),
        };
        context
            .effects
            .answers
            .extend(conversion.fail_parked(error));
        self.protocol.resume(context);
    }

    fn end_conversion(&mut self, context: &mut CallContext<'_, T>) -> Conversion<T> {
        // Stop the timers again: an offset commit during the conversion may have restarted a classic member's session timer.
        self.protocol.suspend(context);
        *self
            .conversion
            .take()
            .expect("the write belongs to a conversion")
    }
}
