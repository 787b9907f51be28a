//! Client errors, with the broker address and the API for which they occurred.

use std::io;
use std::time::Duration;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::ApiKey;

use corelog_base::model::NodeId;
use corelog_base::protocol::shape::ShapeError;

use super::security::SecurityFailure;

#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    #[error("{}{source}", connect_prefix(address, self.security_failure()))]
    Connect { address: String, source: io::Error },
    #[error("'{address}' is not a host and port, such as 127.0.0.1:9092")]
    Address { address: String },
    #[error("cannot reach any broker: {}", reasons.join("; "))]
    NoBroker { reasons: Vec<String> },
    #[error("the connection to {address} failed during {during}: {source}")]
    Io {
        address: String,
        during: &'static str,
        source: io::Error,
    },
    #[error("{address} closed the connection instead of answering {api:?}")]
    Closed { address: String, api: ApiKey },
    #[error("{address} did not answer {api:?} within {} ms", waited.as_millis())]
    Silent {
        address: String,
        api: ApiKey,
        waited: Duration,
    },
    #[error("{address} sent an invalid Kafka response: {reason}")]
    Protocol { address: String, reason: String },
    #[error("{address} sent a {api:?} response that cannot be decoded: {source}")]
    Shape {
        address: String,
        api: ApiKey,
        source: ShapeError,
    },
    #[error("{address} supports none of this client's versions of {api:?} ({min} to {max})")]
    Version {
        address: String,
        api: ApiKey,
        min: i16,
        max: i16,
    },
    #[error(
        "{address} supports {api:?} version {version}, which cannot express this request: {reason}"
    )]
    Inexpressible {
        address: String,
        api: ApiKey,
        version: i16,
        reason: String,
    },
    #[error("{address} rejected {api:?} for {about}: {code}: {}", message.as_deref().or(code.explanation()).unwrap_or("no reason given"))]
    Refused {
        address: String,
        api: ApiKey,
        about: String,
        code: ErrorCode,
        message: Option<String>,
    },
    #[error("cannot decode the records of {partition}: {reason}")]
    Records { partition: String, reason: String },
    #[error("the cluster has no broker {node}; it has {}", known.iter().map(|node| node.to_string()).collect::<Vec<_>>().join(", "))]
    UnknownNode { node: NodeId, known: Vec<NodeId> },
    #[error("the topic '{topic}' {reason}")]
    Topic { topic: String, reason: String },
    #[error("the group '{group}' {reason}")]
    Group { group: String, reason: String },
}

impl ClientError {
    /// The Kafka error code, if the error came from a broker's response.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Refused { code, .. } => Some(*code),
            _ => None,
        }
    }

    /// Why TLS or the login failed, if that is the cause.
    pub fn security_failure(&self) -> Option<&SecurityFailure> {
        match self {
            Self::Connect { source, .. } => source.get_ref()?.downcast_ref(),
            _ => None,
        }
    }

    /// Whether a retry may succeed shortly, for example after a leader election or a coordinator change.
    pub fn is_transient(&self) -> bool {
        self.code().is_some_and(|code| {
            code.is_retriable()
                && code != ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
                && code != ErrorCode::KAFKA_STORAGE_ERROR
                && code != ErrorCode::CORRUPT_MESSAGE
        })
    }

    /// Whether a broker is unreachable or has stopped responding, as during a restart. The request may or may not have taken effect.
    pub fn is_outage(&self) -> bool {
        self.security_failure().is_none()
            && matches!(
                self,
                Self::Connect { .. }
                    | Self::NoBroker { .. }
                    | Self::Io { .. }
                    | Self::Closed { .. }
                    | Self::Silent { .. }
            )
    }

    /// Whether a retry would not help.
    pub fn is_final(&self) -> bool {
        !self.is_outage()
            && !self.is_transient()
            && self.code() != Some(ErrorCode::REBALANCE_IN_PROGRESS)
    }

    /// Whether the connection is unusable after this error.
    pub fn breaks_connection(&self) -> bool {
        match self {
            Self::Connect { .. }
            | Self::Address { .. }
            | Self::NoBroker { .. }
            | Self::Io { .. }
            | Self::Closed { .. }
            | Self::Silent { .. }
            | Self::Protocol { .. }
            | Self::Shape { .. } => true,
            Self::Version { .. }
            | Self::Inexpressible { .. }
            | Self::Refused { .. }
            | Self::Records { .. }
            | Self::UnknownNode { .. }
            | Self::Group { .. }
            | Self::Topic { .. } => false,
        }
    }
}

fn connect_prefix(address: &str, failure: Option<&SecurityFailure>) -> String {
    match failure {
        None => format!("cannot reach a broker at {address}: "),
        // Name no address, because invalid security settings are detected before any address is tried.
        Some(SecurityFailure::Settings(_)) => String::new(),
        Some(_) => format!("cannot connect to {address}: "),
    }
}

/// A Kafka error code. It displays as Kafka's name for the code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ErrorCode(pub i16);

impl ErrorCode {
    pub const NONE: Self = Self(0);
    pub const UNKNOWN_SERVER_ERROR: Self = Self(-1);
    pub const OFFSET_OUT_OF_RANGE: Self = Self(1);
    pub const CORRUPT_MESSAGE: Self = Self(2);
    pub const UNKNOWN_TOPIC_OR_PARTITION: Self = Self(3);
    pub const LEADER_NOT_AVAILABLE: Self = Self(5);
    pub const REQUEST_TIMED_OUT: Self = Self(7);
    pub const NETWORK_EXCEPTION: Self = Self(13);
    pub const COORDINATOR_NOT_AVAILABLE: Self = Self(15);
    pub const NOT_ENOUGH_REPLICAS_AFTER_APPEND: Self = Self(20);
    pub const ILLEGAL_GENERATION: Self = Self(22);
    pub const UNKNOWN_MEMBER_ID: Self = Self(25);
    pub const REBALANCE_IN_PROGRESS: Self = Self(27);
    pub const UNSUPPORTED_SASL_MECHANISM: Self = Self(33);
    pub const ILLEGAL_SASL_STATE: Self = Self(34);
    pub const UNSUPPORTED_VERSION: Self = Self(35);
    pub const TOPIC_ALREADY_EXISTS: Self = Self(36);
    pub const INVALID_REQUEST: Self = Self(42);
    pub const OUT_OF_ORDER_SEQUENCE_NUMBER: Self = Self(45);
    pub const DUPLICATE_SEQUENCE_NUMBER: Self = Self(46);
    pub const CONCURRENT_TRANSACTIONS: Self = Self(51);
    pub const KAFKA_STORAGE_ERROR: Self = Self(56);
    pub const REASSIGNMENT_IN_PROGRESS: Self = Self(60);
    pub const GROUP_ID_NOT_FOUND: Self = Self(69);
    pub const MEMBER_ID_REQUIRED: Self = Self(79);
    pub const NO_REASSIGNMENT_IN_PROGRESS: Self = Self(85);
    pub const TRANSACTIONAL_ID_NOT_FOUND: Self = Self(105);

    pub fn is_ok(self) -> bool {
        self == Self::NONE
    }

    /// Whether the records may be in the log although the broker answered with this error.
    pub fn leaves_open_whether_written(self) -> bool {
        matches!(
            self,
            Self::UNKNOWN_SERVER_ERROR
                | Self::REQUEST_TIMED_OUT
                | Self::NETWORK_EXCEPTION
                | Self::NOT_ENOUGH_REPLICAS_AFTER_APPEND
                | Self::KAFKA_STORAGE_ERROR
        )
    }

    /// Whether Kafka classes this code as retriable. OUT_OF_ORDER_SEQUENCE_NUMBER also counts, because an idempotent producer with several batches
    /// in flight gets it for the batches after a failed one, and resends those.
    pub fn is_retriable(self) -> bool {
        self == Self::OUT_OF_ORDER_SEQUENCE_NUMBER
            || ResponseError::try_from_code(self.0).is_some_and(|error| error.is_retriable())
    }

    /// A description of the code, for responses that have no error message.
    pub fn explanation(self) -> Option<&'static str> {
        Some(match self.0 {
            -1 => "the broker had an unexpected error; see its log",
            1 => "the offset is outside the partition's range",
            2 => "the record batch failed its checksum or is malformed",
            3 => "the topic or partition does not exist",
            5 => "the partition currently has no leader",
            6 => "the broker is not the leader of the partition",
            7 => "the request timed out on the broker",
            8 => "the broker is not available",
            10 => "a record batch is larger than the topic's max.message.bytes",
            12 => "the metadata of a committed offset is too large",
            14 => "the coordinator is still loading the group",
            15 => {
                "the group has no coordinator, or its partition of __consumer_offsets has fewer in-sync replicas than min.insync.replicas"
            }
            16 => "the broker is not the group's coordinator",
            17 => "the topic name is invalid, or the topic is internal",
            18 => "the record batch is larger than the topic's segment size",
            19 => "fewer replicas are in sync than min.insync.replicas requires",
            20 => {
                "the records were written, but to fewer replicas than min.insync.replicas requires"
            }
            22 => "the group has rebalanced since this generation",
            23 => "the members of the group have no assignor in common",
            24 => "the group id is invalid",
            25 => {
                "the group has no such member, or it has members and accepts changes only from \
                 them"
            }
            26 => "the session timeout is outside the range that the broker allows",
            27 => "the group is rebalancing",
            29 => "not authorized for this topic",
            30 => "not authorized for this group",
            31 => "not authorized for this cluster",
            32 => "a timestamp is outside the range that the topic allows",
            35 => "the broker does not support this API version",
            36 => "the topic already exists",
            37 => "the number of partitions is invalid",
            38 => "the replication factor is larger than the number of brokers",
            40 => "the config does not exist, or its value is invalid",
            41 => "the broker is not the controller",
            42 => "the broker rejected the request as invalid; see its log",
            44 => "the request violates a cluster policy",
            47 => "the producer has a newer epoch",
            51 => "the previous transaction is still being completed",
            52 => "a newer coordinator has written a marker for this producer",
            53 => "not authorized for this transactional id",
            56 => "the broker's disk failed or is full",
            57 => "the broker has no such log directory",
            68 => "the group still has members",
            69 => "the group does not exist",
            73 => "topic deletion is disabled (delete.topic.enable)",
            81 => "the group has reached its maximum size",
            86 => "a member of the group is subscribed to the topic",
            87 => "the topic rejected a record as invalid",
            88 => "an open transaction has committed an offset for this partition",
            105 => "the transactional id does not exist",
            _ => return None,
        })
    }
}

impl std::fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let name = match ResponseError::try_from_code(self.0) {
            None => return f.write_str("NONE"),
            Some(ResponseError::Unknown(code)) => return write!(f, "error code {code}"),
            Some(error) => format!("{error:?}"),
        };
        // The `kafka-protocol` crate names errors in CamelCase. Convert that to Kafka's SCREAMING_SNAKE_CASE.
        for (index, letter) in name.chars().enumerate() {
            if letter.is_ascii_uppercase() && index > 0 {
                f.write_str("_")?;
            }
            write!(f, "{}", letter.to_ascii_uppercase())?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_code_shows_kafkas_name() {
        assert_eq!(ErrorCode(6).to_string(), "NOT_LEADER_OR_FOLLOWER");
        assert_eq!(ErrorCode(56).to_string(), "KAFKA_STORAGE_ERROR");
        assert_eq!(ErrorCode(0).to_string(), "NONE");
        assert_eq!(ErrorCode(9_999).to_string(), "error code 9999");
    }

    #[test]
    fn a_timeout_leaves_open_whether_the_records_were_written_and_a_refusal_does_not() {
        assert!(ErrorCode(7).leaves_open_whether_written());
        assert!(!ErrorCode(10).leaves_open_whether_written());
    }

    #[test]
    fn a_refusal_names_the_broker_the_api_the_code_and_a_reason() {
        let refused = |message: Option<&str>| {
            ClientError::Refused {
                address: "a:1".to_owned(),
                api: ApiKey::DeleteTopics,
                about: "topic 'x'".to_owned(),
                code: ErrorCode(3),
                message: message.map(str::to_owned),
            }
            .to_string()
        };
        let start = "a:1 rejected DeleteTopics for topic 'x': UNKNOWN_TOPIC_OR_PARTITION: ";
        assert_eq!(
            refused(None),
            format!("{start}the topic or partition does not exist")
        );
        assert_eq!(refused(Some("gone")), format!("{start}gone"));
    }
}
