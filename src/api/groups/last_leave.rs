//! Recognizes the incomplete join that librdkafka can send after it has left a consumer group.
//!
//! librdkafka 2.12 resets its member epoch to 0 when the response to its leave arrives. Depending on its state at that moment, its next
//! heartbeat has epoch 0 (a join) but only the changed fields. Kafka answers such a join with INVALID_REQUEST, which is fatal to the consumer.
//! Corelog answers UNKNOWN_MEMBER_ID instead, which makes the consumer give up any partitions and join again with all fields.

use std::cell::Cell;
use std::hash::BuildHasher;

use kafka_protocol::messages::ConsumerGroupHeartbeatRequest;
use rustc_hash::FxBuildHasher;

use corelog_coordinator::group::MemberEpoch;

/// In a heartbeat, this rebalance timeout means no change.
pub(super) const UNCHANGED_TIMEOUT: i32 = -1;

/// Remembers which consumer last left its group over a connection, as a hash of group id and member id. A collision only changes an error code.
#[derive(Clone, Default)]
pub struct LastLeave(Cell<Option<u64>>);

impl LastLeave {
    /// Remembers `request` if it is a leave. It counts even if the coordinator rejects it, because librdkafka resets its epoch after any response.
    pub(super) fn note(&self, request: &ConsumerGroupHeartbeatRequest) {
        let epoch = MemberEpoch(request.member_epoch);
        if matches!(epoch, MemberEpoch::LEAVE | MemberEpoch::STATIC_LEAVE) {
            self.0.set(Some(hash_of(request)));
        }
    }

    /// Whether `request` is librdkafka's incomplete join: the member that last left sends epoch 0, but omits fields that a join must have.
    pub(super) fn is_incomplete_rejoin(&self, request: &ConsumerGroupHeartbeatRequest) -> bool {
        MemberEpoch(request.member_epoch) == MemberEpoch::JOIN
            && request.rebalance_timeout_ms == UNCHANGED_TIMEOUT
            && request.topic_partitions.is_none()
            && self.0.get() == Some(hash_of(request))
    }
}

fn hash_of(request: &ConsumerGroupHeartbeatRequest) -> u64 {
    FxBuildHasher.hash_one((request.group_id.as_str(), request.member_id.as_str()))
}
