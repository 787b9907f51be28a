//! The released paths below `corelog::model`.

pub use corelog_base::model::{
    AssignmentEpoch, BrokerEpoch, ClientAuth, CoordinatorEpoch, FilePosition, IsolationLevel,
    KeyStore, LeaderEpoch, LogMark, Marker, NodeId, Offset, PartitionIndex, Principal,
    ProducerEpoch, ProducerId, ScramCredential, ScramMechanism, Secret, SecurityProtocol, Sequence,
    ShardId, TimestampMs, TlsSettings, TopicId, TopicName, TopicNameError, TopicPartition,
    TransactionFlow, TransactionOutcome, TransactionalId, TrustStore, counted,
};

pub mod api_key {
    pub use corelog_base::model::api_key::{FETCH, PRODUCE};
}

pub mod internal_topic {
    pub use corelog_base::model::internal_topic::{
        CLUSTER_METADATA_TOPIC, OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC, is_internal,
        offsets_partition_of,
    };
}

pub mod limits {
    pub use corelog_base::model::limits::{
        ADMIN_CONNECTIONS_MAX, BLOCKING_THREADS_PER_EXECUTOR, CHECK_STEP_BYTES, CHUNK_BYTES_MAX,
        CLEANED_BATCH_WINDOWS, DECOMPRESS_BUFFER_BYTES as INFLATE_BUFFER_BYTES,
        DECOMPRESS_READ_WORK_BYTES as INFLATE_READ_WORK_BYTES,
        DECOMPRESS_WINDOWS_PER_SHARD as INFLATE_WINDOWS_PER_SHARD,
        DECOMPRESSED_BATCH_BYTES_MAX as INFLATED_BATCH_BYTES_MAX, DRAIN_MS,
        FETCH_SESSION_BYTES_PER_SHARD_MAX, GROUP_BYTES_PER_PARTITION_MAX, INDEX_FILE_BYTES_MAX,
        MEMBERS_MAX, MESH_QUEUE_MESSAGES_MAX, METADATA_UPDATES_IN_FLIGHT_MAX, PAGE_BYTES,
        PARTITIONS_PER_CLUSTER_MAX, PARTITIONS_PER_TOPIC_MAX,
        PENDING_MEMBER_IDS_PER_GROUP_MAX as GIVEN_MEMBER_IDS_PER_GROUP_MAX,
        PREFAULT_BYTES_MAX as TOUCHED_AHEAD_BYTES_MAX,
        PREFAULT_BYTES_MIN as TOUCHED_AHEAD_BYTES_MIN, PREPARE_STEP_BYTES_MAX,
        PREPARE_STEP_BYTES_MIN, READ_BLOCK_BYTES, READ_MEMORY_BYTES_PER_EXECUTOR,
        RECORD_BATCH_HEADER_BYTES, RECV_BUF_BYTES_MIN, REPLY_BYTES_PER_CONNECTION_MAX,
        REPLY_BYTES_PER_SHARD_MAX, REQUEST_BYTES_IN_FLIGHT_PER_CONNECTION_MAX,
        REQUEST_BYTES_IN_FLIGHT_PER_SHARD_MAX, SCAN_BUFFER_BYTES, SECTOR_BYTES, SHORTAGE_RETRY_MS,
        SLOW_CHECKS_PER_SHARD_MAX, TICK_MS, TOPIC_NAME_BYTES_MAX,
    };
}

pub mod placement {
    pub use corelog_base::model::placement::owner_of;
}
