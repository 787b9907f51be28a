//! The tagged fields (KIP-482) that Corelog adds to Kafka's messages. Other brokers and clients ignore them. The numbers are far above Kafka's own.

/// An empty tagged field of an AlterPartitionReassignments request, which forbids replacing a reassignment in progress. If one of the request's
/// partitions is already being reassigned to different replicas, all its partitions are rejected with REASSIGNMENT_IN_PROGRESS.
pub const KEEP_REASSIGNMENTS_IN_PROGRESS: i32 = 10_000;

/// An empty tagged field of a Metadata request. After an unclean shutdown, a partition's leader may stay read-only until it can compare log
/// ends with a second replica. In the response, each such partition has a field with this tag: the node ids of the replicas that it waits
/// for, each as a big-endian 32-bit integer.
pub const AWAITED_REPLICAS: i32 = 10_001;

/// A field of a DescribeQuorum response that lists the nodes with a hung or offline disk, the offline log directories, and the brokers in a crash loop.
pub const NODE_FAULTS: i32 = 10_002;

/// An empty field of a DescribeLogDirs request. In the response, each directory then has a field with this tag. Its value is the number of
/// free bytes that the file system reserves, as a big-endian 64-bit integer. Kafka's total includes them, and `df`'s percentage does not.
pub const RESERVED_BYTES: i32 = 10_010;

/// An empty field of a DescribeLogDirs request. In the response, each replica of a topic with remote storage then has a field with this tag.
/// Its value is four big-endian 64-bit integers: the bytes in the remote store, the bytes of sealed segments that are not there yet, the
/// replica's local start offset, and the seconds for which its uploads have been stalled.
pub const REMOTE_BYTES: i32 = 10_011;

/// An empty field of a DescribeLogDirs request. In the response, each online directory then has a field with this tag. Its value is a
/// big-endian 64-bit integer that is equal for the directories of this broker that share a file system, and therefore their space.
pub const FILE_SYSTEM: i32 = 10_012;

/// An empty field of a DescribeLogDirs request. In the response, the directory that holds the metadata log then has an empty field with this tag.
pub const HOME_DIRECTORY: i32 = 10_013;

/// An empty field of a DescribeLogDirs request. In the response, each online directory then has a
/// field with this tag: the bytes that still await removal, as a big-endian 64-bit integer.
pub const DELETING_BYTES: i32 = 10_014;

/// An empty field of a DescribeLogDirs request. If the cluster needs a remote store, the response then has a field with this tag. Its value
/// is empty, or says why this broker cannot use the store.
pub const STORE_FAULT: i32 = 10_015;

/// An empty field of a DescribeLogDirs request. The response then has a field with this tag, which
/// lists the broker's damaged records: one line `TOPIC PARTITION FIRST END STATE` for each range.
pub const DAMAGED_RECORDS: i32 = 10_016;

/// A field of the response to a request with `DAMAGED_RECORDS`, which lists the broker's replicas
/// that cannot serve requests: one line `TOPIC PARTITION REASON DETAIL` for each.
pub const UNAVAILABLE_REPLICAS: i32 = 10_017;

/// An empty field of a DescribeLogDirs request. The response then has a field with this tag: a line with the broker's shard count, and
/// one line `TOPIC PARTITION:SHARD ...` for each topic. It says which shard owns each replica, and may also list other partitions.
pub const REPLICA_SHARDS: i32 = 10_018;

/// An empty field of each member that holds up a rebalance, in a ConsumerGroupDescribe response and from version 5 of DescribeGroups.
pub const HOLDS_UP_REBALANCE: i32 = 10_020;

/// A field of the response to a request with `DAMAGED_RECORDS`, if the broker does not trust its
/// wall clock: `ahead`, `behind` or `unconfirmed`, and the difference in seconds.
pub const WRONG_CLOCK: i32 = 10_021;

/// A field of the response to a request with `DAMAGED_RECORDS`, if the broker keeps logs that the
/// metadata does not know: their number, and the path of the first.
pub const UNKNOWN_LOGS: i32 = 10_022;

/// A field of the response to a request with `DAMAGED_RECORDS`, if the broker's authorizer configs
/// differ from the cluster's: the name of the first that differs.
pub const AUTHORIZER_MISMATCH: i32 = 10_023;

/// A field of a partition in a Produce request: an offset, as a big-endian 64-bit integer. The batch is appended only if that offset is the
/// log end offset, and otherwise refused with OFFSET_OUT_OF_RANGE.
pub const EXPECTED_LOG_END: i32 = 10_030;

/// A field of each topic in a Produce request of `corelog mirror`: the topic's `corelog.mirror`
/// config. A partition's records are then any number of batches that keep their base offsets, and
/// the response has the offset after them. Without records it has the log end offset.
pub const MIRROR_COPY: i32 = 10_031;

/// A field of a topic in a CreateTopics request, for `corelog topic restore`. Its value names the new topic's id and the partitions' manifests
/// (lists of tiered segments) that are already in the remote store under that id.
pub const RESTORED_MANIFESTS: i32 = 10_040;

/// A field of a partition in a DescribeShareGroupOffsets response. Its value is two big-endian 64-bit integers: the number of redeliveries,
/// and the number of records that were rejected or have reached the delivery limit.
pub const SHARE_TOTALS: i32 = 10_050;
