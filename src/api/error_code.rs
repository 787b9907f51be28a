//! Maps Corelog's errors to Kafka error codes. Every match is exhaustive, so a new error does not compile until it has a code.

use std::slice;

use kafka_protocol::ResponseError;

use corelog_base::config::ConfigError;
use corelog_base::record::InvalidBatch;
use corelog_controller::{
    AlterConfigError, CreatePartitionsError, CreateTopicError, DeleteTopicError, ElectionError,
    LayoutError, LevelError, MemberChange, MemberError, NotFollowed, NotStored, ProducerIdError,
    ReassignmentError, SecurityChangeError,
};
use corelog_coordinator::group::GroupError;
use corelog_coordinator::transaction::TransactionError;
use corelog_partition::producer_refusal::ProducerRefusal;
use corelog_shard::partition_error::PartitionError;
use corelog_shard::share_command::{AcknowledgeError, ShareError};
use corelog_shard::share_sessions::SessionError;
use corelog_shard::verification::VerifyRefusal;

/// The error for a command that the controller dropped because this node is stopping. NOT_CONTROLLER makes the client retry at another node.
pub const CONTROLLER_GONE: ResponseError = ResponseError::NotController;

pub fn of_create_topic(error: &CreateTopicError) -> ResponseError {
    match error {
        CreateTopicError::Name(_) | CreateTopicError::Collides { .. } => {
            ResponseError::InvalidTopicException
        }
        // Kafka returns this code to every client, regardless of its ACLs.
        CreateTopicError::ClusterMetadata => ResponseError::InvalidRequest,
        CreateTopicError::Exists(_) => ResponseError::TopicAlreadyExists,
        CreateTopicError::CoordinatorAway { .. } => ResponseError::CoordinatorNotAvailable,
        CreateTopicError::Twice(_) => ResponseError::InvalidRequest,
        CreateTopicError::Layout(error) => of_layout(error),
        // CreateTopics rejects a config without a value with INVALID_CONFIG, whereas the AlterConfigs APIs use INVALID_REQUEST.
        CreateTopicError::Config(ConfigError::NoValue(_)) => ResponseError::InvalidConfig,
        CreateTopicError::Config(error) => of_config(error),
        CreateTopicError::NotStored(error) => of_not_stored(error),
        CreateTopicError::NotFollowed(error) => of_not_followed(error),
    }
}

/// Maps a DeleteTopics error. Before version 3, clients do not know TOPIC_DELETION_DISABLED, so they get INVALID_REQUEST instead.
pub fn of_delete_topic(error: &DeleteTopicError, version: i16) -> ResponseError {
    match error {
        DeleteTopicError::UnknownName(_) => ResponseError::UnknownTopicOrPartition,
        DeleteTopicError::UnknownId(_) => ResponseError::UnknownTopicId,
        DeleteTopicError::Internal(_) => ResponseError::InvalidTopicException,
        DeleteTopicError::Twice => ResponseError::InvalidRequest,
        DeleteTopicError::Disabled if version >= 3 => ResponseError::TopicDeletionDisabled,
        DeleteTopicError::Disabled => ResponseError::InvalidRequest,
        DeleteTopicError::NotStored(error) => of_not_stored(error),
        DeleteTopicError::NotFollowed(error) => of_not_followed(error),
    }
}

pub fn of_create_partitions(error: &CreatePartitionsError) -> ResponseError {
    match error {
        CreatePartitionsError::UnknownTopic(_) => ResponseError::UnknownTopicOrPartition,
        CreatePartitionsError::Internal(_) => ResponseError::InvalidTopicException,
        CreatePartitionsError::Twice(_) => ResponseError::InvalidRequest,
        CreatePartitionsError::NoIncrease { .. } => ResponseError::InvalidPartitions,
        CreatePartitionsError::Layout(error) => of_layout(error),
        CreatePartitionsError::NotStored(error) => of_not_stored(error),
        CreatePartitionsError::NotFollowed(error) => of_not_followed(error),
    }
}

pub fn of_alter_config(error: &AlterConfigError) -> ResponseError {
    match error {
        AlterConfigError::UnknownTopic(_) => ResponseError::UnknownTopicOrPartition,
        AlterConfigError::UnknownBroker(_) | AlterConfigError::Twice => {
            ResponseError::InvalidRequest
        }
        AlterConfigError::Config(error) => of_config(error),
        AlterConfigError::NotStored(error) => of_not_stored(error),
    }
}

/// Maps a failure to allocate a producer id. COORDINATOR_LOAD_IN_PROGRESS is one of the few codes that make producers retry. Kafka also
/// returns it when it has no producer ids left.
pub fn of_producer_id(error: &ProducerIdError) -> ResponseError {
    match error {
        ProducerIdError::NotStored(_) | ProducerIdError::Exhausted => {
            ResponseError::CoordinatorLoadInProgress
        }
    }
}

fn of_layout(error: &LayoutError) -> ResponseError {
    match error {
        LayoutError::PartitionCount | LayoutError::TooManyPartitions => {
            ResponseError::InvalidPartitions
        }
        LayoutError::ReplicationFactor
        | LayoutError::AllFenced
        | LayoutError::TooManyDraining { .. }
        | LayoutError::TooFewBrokers { .. } => ResponseError::InvalidReplicationFactor,
        LayoutError::AssignmentGap(_)
        | LayoutError::AssignmentIndex(_)
        | LayoutError::UnknownBroker(_)
        | LayoutError::BrokerTwice(_)
        | LayoutError::NoBroker
        | LayoutError::Draining(_)
        | LayoutError::AssignedFenced
        | LayoutError::UnequalReplicas
        | LayoutError::AssignmentCount { .. } => ResponseError::InvalidReplicaAssignment,
    }
}

fn of_config(error: &ConfigError) -> ResponseError {
    match error {
        ConfigError::Twice(_) | ConfigError::NoValue(_) => ResponseError::InvalidRequest,
        ConfigError::Unknown { .. }
        | ConfigError::Invalid { .. }
        | ConfigError::Listener { .. }
        | ConfigError::ReadOnly(_)
        | ConfigError::DynamicPassword(_)
        | ConfigError::NotAList(_)
        | ConfigError::Syntax(_)
        | ConfigError::Unreadable(_)
        | ConfigError::NotAnAssignment(_) => ResponseError::InvalidConfig,
    }
}

pub fn of_member(error: &MemberError, change: MemberChange) -> ResponseError {
    match (error, change) {
        (MemberError::Unknown(_), MemberChange::Unregister) => ResponseError::BrokerIdNotRegistered,
        (MemberError::Voter(_), MemberChange::AddVoter(_)) => ResponseError::DuplicateVoter,
        (
            MemberError::Unknown(_) | MemberError::OtherDirectory(..) | MemberError::NoVoter(_),
            _,
        ) => ResponseError::VoterNotFound,
        (
            MemberError::Voter(_)
            | MemberError::NoController(_)
            | MemberError::Needed(_)
            | MemberError::InUse(_),
            _,
        ) => ResponseError::InvalidRequest,
        (MemberError::Behind(_), _) => ResponseError::RequestTimedOut,
        (MemberError::NotStored(error), _) => of_not_stored(error),
    }
}

pub fn of_election(error: &ElectionError) -> ResponseError {
    match error {
        ElectionError::UnknownPartition(_) => ResponseError::UnknownTopicOrPartition,
        ElectionError::NotNeeded => ResponseError::ElectionNotNeeded,
        ElectionError::PreferredNotInSync => ResponseError::PreferredLeaderNotAvailable,
        ElectionError::NoCandidate => ResponseError::EligibleLeadersNotAvailable,
        ElectionError::NotStored(error) => of_not_stored(error),
    }
}

pub fn of_level(error: &LevelError) -> ResponseError {
    match error {
        LevelError::Downgrade(_)
        | LevelError::Unknown
        | LevelError::Unsupported(..)
        | LevelError::Absent(_)
        | LevelError::Pinned(..)
        | LevelError::Starting(_) => ResponseError::InvalidUpdateVersion,
        LevelError::NotStored(error) => of_not_stored(error),
    }
}

pub fn of_reassignment(error: &ReassignmentError) -> ResponseError {
    match error {
        ReassignmentError::UnknownTopic | ReassignmentError::UnknownPartition(_) => {
            ResponseError::UnknownTopicOrPartition
        }
        ReassignmentError::Layout(error) => of_layout(error),
        ReassignmentError::ReplicationFactorChanged { .. } => {
            ResponseError::InvalidReplicationFactor
        }
        ReassignmentError::NotInProgress => ResponseError::NoReassignmentInProgress,
        ReassignmentError::Conflict(_) => ResponseError::ReassignmentInProgress,
        ReassignmentError::UncleanCancellation => ResponseError::InvalidReplicaAssignment,
        ReassignmentError::Config(error) => of_config(error),
        ReassignmentError::NotStored(error) => of_not_stored(error),
    }
}

pub fn of_security_change(error: &SecurityChangeError) -> ResponseError {
    match error {
        SecurityChangeError::OverLimit { .. } => ResponseError::PolicyViolation,
        SecurityChangeError::NoCredential => ResponseError::ResourceNotFound,
        SecurityChangeError::NotStored(error) => of_not_stored(error),
    }
}

fn of_not_stored(error: &NotStored) -> ResponseError {
    match error {
        NotStored::TooLarge(_) | NotStored::TooMany(_) => ResponseError::PolicyViolation,
        NotStored::Disk(_) => ResponseError::KafkaStorageError,
        NotStored::Level(_) => ResponseError::UnsupportedVersion,
        NotStored::Unconfirmed => ResponseError::RequestTimedOut,
    }
}

/// The error code for a metadata change that is committed, but that this broker's shards have not fully applied. A client that retries finds
/// the topic already created or deleted.
fn of_not_followed(error: &NotFollowed) -> ResponseError {
    match error {
        NotFollowed::Unopened { .. } => ResponseError::KafkaStorageError,
        NotFollowed::Late => ResponseError::RequestTimedOut,
    }
}

/// Before this version of Produce, clients treat KAFKA_STORAGE_ERROR as fatal.
const STORAGE_ERROR_FROM_PRODUCE: i16 = 4;

/// The first version of Produce whose clients know TRANSACTION_ABORTABLE.
const ABORTABLE_FROM_PRODUCE: i16 = 11;

/// Before this version of Produce a client does not retry after CONCURRENT_TRANSACTIONS.
const CONCURRENT_FROM_PRODUCE: i16 = 12;

/// The error code for a partition in a Produce response of this version.
pub fn of_append(error: &PartitionError, version: i16) -> ResponseError {
    match of_partition(error) {
        ResponseError::KafkaStorageError if version < STORAGE_ERROR_FROM_PRODUCE => {
            ResponseError::NotLeaderOrFollower
        }
        ResponseError::TransactionAbortable if version < ABORTABLE_FROM_PRODUCE => {
            ResponseError::InvalidTxnState
        }
        ResponseError::ConcurrentTransactions if version < CONCURRENT_FROM_PRODUCE => {
            ResponseError::NotEnoughReplicas
        }
        code => code,
    }
}

pub fn of_partition(error: &PartitionError) -> ResponseError {
    match error {
        PartitionError::Unknown(_) => ResponseError::UnknownTopicOrPartition,
        PartitionError::NotLeader => ResponseError::NotLeaderOrFollower,
        PartitionError::FencedLeaderEpoch { .. } => ResponseError::FencedLeaderEpoch,
        PartitionError::UnknownLeaderEpoch { .. } => ResponseError::UnknownLeaderEpoch,
        PartitionError::OffsetOutOfRange { .. } => ResponseError::OffsetOutOfRange,
        PartitionError::InvalidBatch(invalid) => of_batch(invalid),
        PartitionError::InvalidTimestamps { .. } => ResponseError::InvalidTimestamp,
        PartitionError::Producer(refusal) => of_producer(refusal),
        PartitionError::Unverified(refusal) => of_unverified(*refusal),
        PartitionError::NotEnoughReplicas { .. } => ResponseError::NotEnoughReplicas,
        PartitionError::NotEnoughReplicasAfterAppend => ResponseError::NotEnoughReplicasAfterAppend,
        PartitionError::TimedOut => ResponseError::RequestTimedOut,
        PartitionError::OffsetNotAvailable => ResponseError::OffsetNotAvailable,
        PartitionError::OnlyCompacted | PartitionError::MirrorReadOnly => {
            ResponseError::PolicyViolation
        }
        PartitionError::MirrorMismatch => ResponseError::InvalidConfig,
        PartitionError::NotOpened(_)
        | PartitionError::NoRoom(_)
        | PartitionError::DiskFull(_)
        | PartitionError::Shortage(_)
        | PartitionError::LogDirOffline(_)
        | PartitionError::Read(_)
        | PartitionError::Remote(_)
        | PartitionError::Checkpoint(_) => ResponseError::KafkaStorageError,
        // The broker is shutting down. This code makes the client look for another leader, or find this broker again once it is back.
        PartitionError::Stopping => ResponseError::NotLeaderOrFollower,
    }
}

/// Maps a share group error. Java's share consumer fails on a fetch error that it does not expect, so this picks codes after which it retries.
pub(crate) fn of_share(error: &ShareError) -> ResponseError {
    match error {
        ShareError::Partition(
            PartitionError::FencedLeaderEpoch { .. } | PartitionError::OffsetOutOfRange { .. },
        )
        | ShareError::Fenced => ResponseError::NotLeaderOrFollower,
        ShareError::Partition(error) => of_partition(error),
        ShareError::Acknowledge(AcknowledgeError::NotHeld(_)) | ShareError::RenewalDisabled => {
            ResponseError::InvalidRecordState
        }
        ShareError::Acknowledge(AcknowledgeError::NotDelivered(_)) => ResponseError::InvalidRequest,
        ShareError::UnknownGroup => ResponseError::UnknownTopicOrPartition,
        ShareError::NotStored => ResponseError::RequestTimedOut,
        ShareError::TooManyPartitions => ResponseError::UnknownServerError,
    }
}

pub(crate) fn of_share_session(error: SessionError) -> ResponseError {
    match error {
        SessionError::NotFound => ResponseError::ShareSessionNotFound,
        SessionError::WrongEpoch(_) => ResponseError::InvalidShareSessionEpoch,
        SessionError::LimitReached => ResponseError::ShareSessionLimitReached,
    }
}

pub fn of_group(error: GroupError) -> ResponseError {
    match error {
        GroupError::InvalidGroupId => ResponseError::InvalidGroupId,
        GroupError::UnknownMember => ResponseError::UnknownMemberId,
        GroupError::MemberIdRequired => ResponseError::MemberIdRequired,
        GroupError::FencedInstance => ResponseError::FencedInstanceId,
        GroupError::IllegalGeneration => ResponseError::IllegalGeneration,
        GroupError::RebalanceInProgress => ResponseError::RebalanceInProgress,
        GroupError::InconsistentProtocol => ResponseError::InconsistentGroupProtocol,
        GroupError::InvalidSessionTimeout => ResponseError::InvalidSessionTimeout,
        GroupError::GroupFull => ResponseError::GroupMaxSizeReached,
        GroupError::TooLong => ResponseError::InvalidRequest,
        GroupError::OffsetMetadataTooLarge => ResponseError::OffsetMetadataTooLarge,
        GroupError::CommitTooLarge => ResponseError::InvalidCommitOffsetSize,
        GroupError::GroupNotFound => ResponseError::GroupIdNotFound,
        GroupError::NonEmptyGroup => ResponseError::NonEmptyGroup,
        GroupError::SubscribedToTopic => ResponseError::GroupSubscribedToTopic,
        GroupError::CoordinatorLoading => ResponseError::CoordinatorLoadInProgress,
        GroupError::CoordinatorNotAvailable => ResponseError::CoordinatorNotAvailable,
        GroupError::NotCoordinator => ResponseError::NotCoordinator,
        GroupError::GroupTooLarge => ResponseError::UnknownServerError,
        GroupError::ProducerFenced => ResponseError::InvalidProducerEpoch,
        GroupError::WrongProducerId => ResponseError::InvalidProducerIdMapping,
        GroupError::NotInTransaction => ResponseError::InvalidTxnState,
        GroupError::FencedMemberEpoch => ResponseError::FencedMemberEpoch,
        GroupError::StaleMemberEpoch => ResponseError::StaleMemberEpoch,
        GroupError::UnreleasedInstance => ResponseError::UnreleasedInstanceId,
        GroupError::CommitVersionTooOld => ResponseError::UnsupportedVersion,
        GroupError::InvalidRegex(_) => ResponseError::InvalidRegularExpression,
        GroupError::UpgradeRefused(_) | GroupError::NotShareGroup => ResponseError::GroupIdNotFound,
    }
}

pub fn of_transaction(error: TransactionError) -> ResponseError {
    match error {
        TransactionError::NotCoordinator => ResponseError::NotCoordinator,
        // `UnknownTopic` means that the topic was deleted after the request arrived. A retriable code makes the client resend, with a new lookup.
        TransactionError::Loading | TransactionError::UnknownTopic => {
            ResponseError::CoordinatorLoadInProgress
        }
        TransactionError::Unavailable => ResponseError::CoordinatorNotAvailable,
        TransactionError::Concurrent => ResponseError::ConcurrentTransactions,
        TransactionError::Fenced => ResponseError::ProducerFenced,
        TransactionError::WrongProducerId => ResponseError::InvalidProducerIdMapping,
        TransactionError::NotInTransaction | TransactionError::InvalidState => {
            ResponseError::InvalidTxnState
        }
        TransactionError::InvalidTimeout => ResponseError::InvalidTransactionTimeout,
        TransactionError::InvalidId => ResponseError::InvalidRequest,
        TransactionError::NotFound => ResponseError::TransactionalIdNotFound,
        TransactionError::Limit(_) => ResponseError::PolicyViolation,
    }
}

/// The indexes of the records that caused the batch to be rejected. Empty if the error concerns the whole batch.
pub fn record_indexes(error: &PartitionError) -> &[i32] {
    match error {
        PartitionError::InvalidBatch(InvalidBatch::NullKeys { indexes })
        | PartitionError::InvalidTimestamps { indexes, .. } => indexes,
        PartitionError::InvalidBatch(InvalidBatch::Record { index, .. }) => slice::from_ref(index),
        PartitionError::InvalidBatch(InvalidBatch::Timestamp { index, .. }) => index.as_slice(),
        _ => &[],
    }
}

fn of_batch(invalid: &InvalidBatch) -> ResponseError {
    match invalid {
        InvalidBatch::TooShort { .. }
        | InvalidBatch::UnknownMagic { .. }
        | InvalidBatch::Length { .. }
        | InvalidBatch::Crc { .. }
        | InvalidBatch::Decompress(_)
        | InvalidBatch::BytesBehindStream { .. } => ResponseError::CorruptMessage,
        InvalidBatch::Recompress(_) => ResponseError::UnknownServerError,
        InvalidBatch::TooLarge { .. }
        | InvalidBatch::TooLargeRecompressed { .. }
        | InvalidBatch::DecompressedTooLarge { .. }
        | InvalidBatch::WindowTooLarge { .. } => ResponseError::MessageTooLarge,
        InvalidBatch::Codec(_) => ResponseError::UnsupportedCompressionType,
        InvalidBatch::Transactional => ResponseError::InvalidTxnState,
        InvalidBatch::Timestamp { .. } | InvalidBatch::LogAppendTimeFromClient => {
            ResponseError::InvalidTimestamp
        }
        InvalidBatch::Empty
        | InvalidBatch::OldMagic { .. }
        | InvalidBatch::BytesBehindBatch { .. }
        | InvalidBatch::Control
        | InvalidBatch::DeleteHorizon
        | InvalidBatch::Count { .. }
        | InvalidBatch::Producer { .. }
        | InvalidBatch::Record { .. }
        | InvalidBatch::BytesBehindRecords { .. }
        | InvalidBatch::NullKeys { .. }
        | InvalidBatch::RecordsBehindLast { .. } => ResponseError::InvalidRecord,
    }
}

fn of_producer(refusal: &ProducerRefusal) -> ResponseError {
    match refusal {
        ProducerRefusal::DuplicateForgotten(_) => ResponseError::DuplicateSequenceNumber,
        ProducerRefusal::OutOfOrder { .. } => ResponseError::OutOfOrderSequenceNumber,
        ProducerRefusal::SequenceLost(_) => ResponseError::UnknownProducerId,
        ProducerRefusal::MustRepeat(_) | ProducerRefusal::TooManyProducers => {
            ResponseError::NotEnoughReplicas
        }
        ProducerRefusal::Fenced { .. } => ResponseError::InvalidProducerEpoch,
        ProducerRefusal::CoordinatorFenced { .. } => ResponseError::TransactionCoordinatorFenced,
        ProducerRefusal::NotInTransaction | ProducerRefusal::PlainInTransaction => {
            ResponseError::InvalidTxnState
        }
        ProducerRefusal::NoTransactionalId => ResponseError::TransactionalIdAuthorizationFailed,
        ProducerRefusal::TooManyTransactions => ResponseError::PolicyViolation,
    }
}

fn of_unverified(refusal: VerifyRefusal) -> ResponseError {
    match refusal {
        VerifyRefusal::NotInTransaction => ResponseError::TransactionAbortable,
        VerifyRefusal::Fenced => ResponseError::InvalidProducerEpoch,
        VerifyRefusal::WrongProducerId => ResponseError::InvalidProducerIdMapping,
        VerifyRefusal::Concurrent => ResponseError::ConcurrentTransactions,
        // Producers do not expect coordinator errors from Produce, and they retry after NOT_ENOUGH_REPLICAS.
        VerifyRefusal::CoordinatorUnavailable => ResponseError::NotEnoughReplicas,
        VerifyRefusal::TooManyPartitions => ResponseError::PolicyViolation,
    }
}
