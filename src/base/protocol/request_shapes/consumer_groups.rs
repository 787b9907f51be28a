//! The shapes of ConsumerGroupHeartbeat and ConsumerGroupDescribe.

use crate::protocol::field::{BOOL, Field, INT32, Kind, UUID, array, field};

pub(super) const HEARTBEAT: &[Field] = &[
    field("GroupId", Kind::String),
    field("MemberId", Kind::String),
    field("MemberEpoch", INT32),
    field("InstanceId", Kind::String).nullable(),
    field("RackId", Kind::String).nullable(),
    field("RebalanceTimeoutMs", INT32),
    array("SubscribedTopicNames", &Kind::String).nullable(),
    field("SubscribedTopicRegex", Kind::String)
        .since(1)
        .nullable_since(1),
    field("ServerAssignor", Kind::String).nullable(),
    array(
        "TopicPartitions",
        &Kind::Struct(&[field("TopicId", UUID), array("Partitions", &INT32)]),
    )
    .nullable(),
];

pub(super) const DESCRIBE: &[Field] = &[
    array("GroupIds", &Kind::String),
    field("IncludeAuthorizedOperations", BOOL),
];
