//! A blocking Kafka client with TLS and SASL. It works with any broker that speaks the Kafka protocol.
//!
//! Start with [`cluster::Cluster`]. It finds partition leaders, the controller and coordinators, and has a method for each request.
//! For TLS or SASL, pass a [`security::Security`] to [`cluster::Cluster::connect_secured`].
//!
//! # Example
//!
//! This program creates a topic, produces two records and fetches them. It needs a broker on `localhost:9092`.
//!
//! ```no_run
#![doc = include_str!("client_example.rs")]
//! ```

pub use corelog_base::model::{NodeId, Offset, TimestampMs};
pub use corelog_base::record::encode::BatchBuilder;
pub use corelog_base::record::records::Record;
/// The version of this crate whose requests and responses [`connection::Connection`] takes.
pub use kafka_protocol;

/// Creates, lists and deletes ACLs.
pub mod acls {
    pub use corelog_client::acls::{
        Acl, AclFilter, Operation, PatternFilter, PatternType, Permission, ResourceType,
    };
}

/// Adds the default port to a bootstrap server address that has none.
pub mod bootstrap {
    pub use corelog_client::bootstrap::with_default_port;
}

/// Tracks the brokers of a cluster, and chooses the broker for each request.
pub mod cluster {
    pub use corelog_client::cluster::{Cluster, Topics};
}

/// Describes and alters the configs of topics, brokers and groups.
pub mod configs {
    pub use corelog_client::configs::{
        ConfigChange, ConfigEntry, ConfigSource, OwnConfigs, Resource, ResourceChanges,
    };
}

/// A connection to one broker. It negotiates API versions once, then sends and receives size-prefixed frames.
pub mod connection {
    pub use corelog_client::connection::{
        ClientOptions, Connection, NonblockingConnection, Sent, SupportedVersions,
        SupportedVersions as ServedVersions, Traffic, frame_size,
    };
}

/// Encodes and decodes the subscriptions and assignments that members of a consumer group exchange. The coordinator relays them as opaque
/// bytes.
pub mod consumer_protocol {
    pub use corelog_client::consumer_protocol::{
        CutShort, PROTOCOL_TYPE, decode_assignment, decode_subscription, encode_assignment,
        encode_subscription,
    };
}

/// Requests partition leader elections.
pub mod elections {
    pub use corelog_client::elections::ElectionType;
}

/// Client errors, with the broker address and the API for which they occurred.
pub mod error {
    pub use corelog_client::error::{ClientError, ErrorCode};
}

/// Fetches records from partition leaders.
pub mod fetch {
    pub use corelog_client::fetch::{Fetched, is_out_of_range};
}

/// Admin requests to group coordinators about consumer groups, their members and their committed offsets.
pub mod groups {
    pub use corelog_client::groups::{
        Committer, DeletedOffset, Group, GroupMember, GroupType, ListedGroup,
    };
}

/// The client's part of `read_committed`. A broker sends aborted records along with a list of their transactions, and the client drops them.
pub mod isolation {
    pub use corelog_client::isolation::{TransactionFilter, wire_code};
}

/// Requests the sizes of a broker's replicas and the usage of its disks.
pub mod log_dirs {
    pub use corelog_client::log_dirs::{DiskSpace, LogDirs};
}

/// Consumer group membership with the classic protocol and the range assignor: join, receive an assignment, heartbeat, commit, leave.
pub mod membership {
    pub use corelog_client::membership::{
        AssignmentStatus, AssignmentStatus as Standing, Membership, REBALANCE_TIMEOUT,
    };
}

/// Requests cluster metadata: brokers, topics and partition leaders.
pub mod metadata {
    pub use corelog_client::metadata::{
        Broker, ClusterMetadata, PartitionMetadata, TopicMetadata, TopicPartition,
    };
}

/// The murmur2 hash, which Kafka's default partitioner uses to map a key to a partition.
pub mod murmur2 {
    pub use corelog_client::murmur2::{murmur2, partition_of};
}

/// Describes the brokers and voters of a cluster, adds or removes voters, and unregisters nodes.
pub mod nodes {
    pub use corelog_client::nodes::{DescribedCluster, DescribedNode};
}

/// Looks up a partition's earliest offset, its latest offset, or the offset for a timestamp.
pub mod offsets {
    pub use corelog_client::offsets::OffsetAt;
}

/// Open transactions as partition leaders see them. Finds and aborts *hanging* transactions: those that are open in a partition although no
/// coordinator will send that partition a marker.
pub mod open_transactions {
    pub use corelog_client::open_transactions::OpenTransaction;
}

/// Retries for a limited time while a cluster is unavailable, for example during a broker restart.
pub mod outage {
    pub use corelog_client::outage::Outage;
}

/// Sends record batches to partition leaders.
pub mod produce {
    pub use corelog_client::produce::{Acks, Delivery};
}

/// Describes and alters client quotas.
pub mod quotas {
    pub use corelog_client::quotas::{QuotaEntity, QuotaValues};
}

/// Kafka's range assignor. For each topic, every subscribed member gets a contiguous range of partitions. If the partitions do not divide
/// evenly, the first members get one more.
pub mod range_assignor {
    pub use corelog_client::range_assignor::{Subscriber, assign};
}

/// Starts, lists and cancels partition reassignments (KIP-455).
pub mod reassignments {
    pub use corelog_client::reassignments::{Reassignment, ReassignmentChange};
}

/// Lists the APIs that the client supports, with the version range and response schema of each.
pub mod response_shapes {
    pub use corelog_client::response_shapes::{
        SUPPORTED_APIS, SUPPORTED_APIS as SPOKEN, SupportedApi, SupportedApi as SpokenApi,
        supported_api, supported_api as spoken,
    };
}

/// How a client secures its connections: TLS, a SASL login, or both, configured by Kafka's client properties.
pub mod security {
    pub use corelog_client::security::{
        Security, SecurityArguments, SecurityConfigError, SecurityFailure, is_security_property,
    };
}

/// Finds the hottest partitions, shards and keys of a topic, for `corelog topic hot` and the console.
pub mod skew {
    pub use corelog_client::skew::{
        HotKey, KEYS_VISIBLE_CONFIG, Load, Options, PartitionLoad, Period, ShardLoad, Skew, measure,
    };
}

/// Creates and deletes topics, and adds partitions to them.
pub mod topics {
    pub use corelog_client::topics::NewTopic;
}

/// Admin requests to transaction coordinators.
pub mod transactions {
    pub use corelog_client::transactions::{OPEN_STATES, Transaction};
}

/// Lists, sets and deletes the SCRAM credentials of users (KIP-554).
pub mod users {
    pub use corelog_client::users::UserCredential;
}

/// One time limit over everything that a step of a command waits for: name resolution, connections, responses and retries.
pub mod wait {
    pub use corelog_client::wait::Wait;
}
