//! The schema of the response that describes groups of the consumer protocol (KIP-848).

use corelog_base::protocol::field::{Field, INT8, INT16, INT32, Kind, UUID, array, field, one};

pub(super) const DESCRIBE: &[Field] = &[
    field("ThrottleTimeMs", INT32),
    array(
        "Groups",
        &Kind::Struct(&[
            field("ErrorCode", INT16),
            field("ErrorMessage", Kind::String).nullable(),
            field("GroupId", Kind::String),
            field("GroupState", Kind::String),
            field("GroupEpoch", INT32),
            field("AssignmentEpoch", INT32),
            field("AssignorName", Kind::String),
            array(
                "Members",
                &Kind::Struct(&[
                    field("MemberId", Kind::String),
                    field("InstanceId", Kind::String).nullable(),
                    field("RackId", Kind::String).nullable(),
                    field("MemberEpoch", INT32),
                    field("ClientId", Kind::String),
                    field("ClientHost", Kind::String),
                    array("SubscribedTopicNames", &Kind::String),
                    field("SubscribedTopicRegex", Kind::String).nullable(),
                    one(
                        "Assignment",
                        &[array(
                            "TopicPartitions",
                            &Kind::Struct(&[
                                field("TopicId", UUID),
                                field("TopicName", Kind::String),
                                array("Partitions", &INT32),
                            ]),
                        )],
                    ),
                    one(
                        "TargetAssignment",
                        &[array(
                            "TopicPartitions",
                            &Kind::Struct(&[
                                field("TopicId", UUID),
                                field("TopicName", Kind::String),
                                array("Partitions", &INT32),
                            ]),
                        )],
                    ),
                    field("MemberType", INT8).since(1),
                ]),
            ),
            field("AuthorizedOperations", INT32),
        ]),
    ),
];
