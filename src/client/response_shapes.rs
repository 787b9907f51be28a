//! Lists the APIs that the client supports, with the version range and response schema of each.
//!
//! The `kafka-protocol` crate allocates as many elements as an array declares. So the client validates a response against its schema (its
//! "shape") before decoding it, as the broker does with requests. Each version range ends before the first version whose request has a different
//! structure, such as topic ids or batched groups.

use kafka_protocol::messages::ApiKey;

use corelog_base::protocol::field::*;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SupportedApi {
    pub key: ApiKey,
    pub min: i16,
    pub max: i16,
    /// The first version whose response is flexible.
    pub flexible_since: i16,
    pub fields: &'static [Field],
}

/// The APIs and version ranges that the client supports, sorted by API key. After a change, run `scripts/generate-message-shapes`.
pub const SUPPORTED_APIS: &[SupportedApi] = &[
    api(ApiKey::Produce, 3, 12),
    api(ApiKey::Fetch, 4, 12),
    api(ApiKey::ListOffsets, 1, 10),
    api(ApiKey::Metadata, 1, 12),
    api(ApiKey::OffsetCommit, 2, 9),
    api(ApiKey::OffsetFetch, 1, 7),
    api(ApiKey::FindCoordinator, 0, 3),
    api(ApiKey::JoinGroup, 2, 9),
    api(ApiKey::Heartbeat, 0, 4),
    api(ApiKey::LeaveGroup, 0, 5),
    api(ApiKey::SyncGroup, 0, 5),
    api(ApiKey::DescribeGroups, 0, 6),
    api(ApiKey::ListGroups, 0, 5),
    api(ApiKey::SaslHandshake, 1, 1),
    api(ApiKey::ApiVersions, 0, 2),
    api(ApiKey::CreateTopics, 2, 7),
    api(ApiKey::DeleteTopics, 1, 5),
    api(ApiKey::DeleteRecords, 0, 2),
    api(ApiKey::InitProducerId, 0, 5),
    api(ApiKey::WriteTxnMarkers, 1, 1),
    api(ApiKey::DescribeAcls, 1, 3),
    api(ApiKey::CreateAcls, 1, 3),
    api(ApiKey::DeleteAcls, 1, 3),
    api(ApiKey::DescribeConfigs, 1, 4),
    api(ApiKey::AlterReplicaLogDirs, 1, 2),
    api(ApiKey::DescribeLogDirs, 1, 4),
    api(ApiKey::SaslAuthenticate, 0, 2),
    api(ApiKey::CreatePartitions, 0, 3),
    api(ApiKey::DeleteGroups, 0, 2),
    api(ApiKey::ElectLeaders, 2, 2),
    api(ApiKey::IncrementalAlterConfigs, 0, 1),
    api(ApiKey::AlterPartitionReassignments, 0, 0),
    api(ApiKey::ListPartitionReassignments, 0, 0),
    api(ApiKey::OffsetDelete, 0, 0),
    api(ApiKey::DescribeClientQuotas, 0, 1),
    api(ApiKey::AlterClientQuotas, 0, 1),
    api(ApiKey::DescribeUserScramCredentials, 0, 0),
    api(ApiKey::AlterUserScramCredentials, 0, 0),
    api(ApiKey::DescribeQuorum, 2, 2),
    api(ApiKey::DescribeCluster, 2, 2),
    api(ApiKey::DescribeProducers, 0, 0),
    api(ApiKey::UnregisterBroker, 0, 0),
    api(ApiKey::DescribeTransactions, 0, 0),
    api(ApiKey::ListTransactions, 0, 2),
    api(ApiKey::ConsumerGroupHeartbeat, 0, 1),
    api(ApiKey::ConsumerGroupDescribe, 0, 1),
    // Version 0 cannot list groups.
    api(ApiKey::ListConfigResources, 1, 1),
    api(ApiKey::ShareGroupHeartbeat, 1, 1),
    api(ApiKey::ShareGroupDescribe, 1, 1),
    api(ApiKey::ShareFetch, 1, 1),
    api(ApiKey::ShareAcknowledge, 1, 1),
    api(ApiKey::AddRaftVoter, 0, 0),
    api(ApiKey::RemoveRaftVoter, 0, 0),
    api(ApiKey::DescribeShareGroupOffsets, 0, 1),
    api(ApiKey::AlterShareGroupOffsets, 0, 0),
    api(ApiKey::DeleteShareGroupOffsets, 0, 0),
];

const RESPONSE_SHAPES: &[SupportedApi] = include!("response_shapes.in");

/// Builds one entry of the generated file `response_shapes.in`. It covers all versions, and `api` narrows it to those that the client supports.
const fn shape(key: ApiKey, flexible_since: i16, fields: &'static [Field]) -> SupportedApi {
    SupportedApi {
        key,
        min: 0,
        max: i16::MAX,
        flexible_since,
        fields,
    }
}

const fn api(key: ApiKey, min: i16, max: i16) -> SupportedApi {
    let mut index = 0;
    while RESPONSE_SHAPES[index].key as i16 != key as i16 {
        index += 1;
        assert!(
            index < RESPONSE_SHAPES.len(),
            "run scripts/generate-message-shapes"
        );
    }
    SupportedApi {
        min,
        max,
        ..RESPONSE_SHAPES[index]
    }
}

/// Panics if the client does not support the API.
pub fn supported_api(key: ApiKey) -> &'static SupportedApi {
    SUPPORTED_APIS
        .iter()
        .find(|api| api.key == key)
        .unwrap_or_else(|| panic!("the client sends {key:?} but has no response shape for it"))
}
