//! The response to each request that can be denied as a whole. Where a response has error codes for its items, every item gets the code,
//! as in Kafka. A denial only echoes data from the request, so it reveals nothing about the cluster.

use std::collections::BTreeSet;

use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Request, StrBytes};

use super::DENIED;
use crate::cluster::alter_replica_log_dirs;
use crate::security::client_quotas;

pub trait Deniable: Request {
    fn denied(self, code: i16, version: i16) -> Self::Response;
}

const MESSAGE: Option<StrBytes> = Some(StrBytes::from_static_str(DENIED));

/// Implements `Deniable` for requests whose denial sets only the response's top-level error code and any fields listed in the macro call.
macro_rules! deny_at_top_level {
    ($($request:ty $(: $($with:ident($value:expr)),+)?;)*) => {$(
        impl Deniable for $request {
            fn denied(self, code: i16, _version: i16) -> Self::Response {
                Self::Response::default().with_error_code(code)$($(.$with($value))+)?
            }
        }
    )*};
}

deny_at_top_level! {
    AddOffsetsToTxnRequest;
    AddRaftVoterRequest: with_error_message(MESSAGE);
    ConsumerGroupHeartbeatRequest: with_error_message(MESSAGE);
    DescribeAclsRequest: with_error_message(MESSAGE);
    DescribeClientQuotasRequest: with_error_message(MESSAGE), with_entries(None);
    DescribeLogDirsRequest;
    DescribeQuorumRequest: with_error_message(MESSAGE);
    EndTxnRequest;
    HeartbeatRequest;
    InitProducerIdRequest: with_producer_id(ProducerId(-1)), with_producer_epoch(-1);
    JoinGroupRequest: with_generation_id(-1);
    LeaveGroupRequest;
    ListConfigResourcesRequest;
    ListPartitionReassignmentsRequest: with_error_message(MESSAGE);
    OffsetDeleteRequest;
    RemoveRaftVoterRequest: with_error_message(MESSAGE);
    SyncGroupRequest;
    UnregisterBrokerRequest: with_error_message(MESSAGE);
    UpdateFeaturesRequest: with_error_message(MESSAGE);
}

impl Deniable for OffsetCommitRequest {
    fn denied(self, code: i16, _version: i16) -> OffsetCommitResponse {
        use offset_commit_response::*;
        let topics = self.topics.into_iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|partition| {
                OffsetCommitResponsePartition::default()
                    .with_partition_index(partition.partition_index)
                    .with_error_code(code)
            });
            OffsetCommitResponseTopic::default()
                .with_partitions(partitions.collect())
                .with_name(topic.name)
        });
        OffsetCommitResponse::default().with_topics(topics.collect())
    }
}

impl Deniable for TxnOffsetCommitRequest {
    fn denied(self, code: i16, _version: i16) -> TxnOffsetCommitResponse {
        use txn_offset_commit_response::*;
        let topics = self.topics.into_iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|partition| {
                TxnOffsetCommitResponsePartition::default()
                    .with_partition_index(partition.partition_index)
                    .with_error_code(code)
            });
            TxnOffsetCommitResponseTopic::default()
                .with_partitions(partitions.collect())
                .with_name(topic.name)
        });
        TxnOffsetCommitResponse::default().with_topics(topics.collect())
    }
}

impl Deniable for AddPartitionsToTxnRequest {
    fn denied(self, code: i16, _version: i16) -> AddPartitionsToTxnResponse {
        use add_partitions_to_txn_response::*;
        let topics = self.v3_and_below_topics.into_iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|index| {
                AddPartitionsToTxnPartitionResult::default()
                    .with_partition_index(*index)
                    .with_partition_error_code(code)
            });
            AddPartitionsToTxnTopicResult::default()
                .with_results_by_partition(partitions.collect())
                .with_name(topic.name)
        });
        AddPartitionsToTxnResponse::default().with_results_by_topic_v3_and_below(topics.collect())
    }
}

impl Deniable for WriteTxnMarkersRequest {
    fn denied(self, code: i16, _version: i16) -> WriteTxnMarkersResponse {
        use write_txn_markers_response::*;
        let markers = self.markers.into_iter().map(|marker| {
            let topics = marker.topics.into_iter().map(|topic| {
                let partitions = topic.partition_indexes.iter().map(|index| {
                    WritableTxnMarkerPartitionResult::default()
                        .with_partition_index(*index)
                        .with_error_code(code)
                });
                WritableTxnMarkerTopicResult::default()
                    .with_partitions(partitions.collect())
                    .with_name(topic.name)
            });
            WritableTxnMarkerResult::default()
                .with_producer_id(marker.producer_id)
                .with_topics(topics.collect())
        });
        WriteTxnMarkersResponse::default().with_markers(markers.collect())
    }
}

impl Deniable for CreateAclsRequest {
    fn denied(self, code: i16, _version: i16) -> CreateAclsResponse {
        let result = create_acls_response::AclCreationResult::default()
            .with_error_code(code)
            .with_error_message(MESSAGE);
        CreateAclsResponse::default().with_results(vec![result; self.creations.len()])
    }
}

impl Deniable for DeleteAclsRequest {
    fn denied(self, code: i16, _version: i16) -> DeleteAclsResponse {
        let result = delete_acls_response::DeleteAclsFilterResult::default()
            .with_error_code(code)
            .with_error_message(MESSAGE);
        DeleteAclsResponse::default().with_filter_results(vec![result; self.filters.len()])
    }
}

impl Deniable for DescribeUserScramCredentialsRequest {
    fn denied(self, code: i16, _version: i16) -> DescribeUserScramCredentialsResponse {
        let results = self.users.into_iter().flatten().map(|user| {
            describe_user_scram_credentials_response::DescribeUserScramCredentialsResult::default()
                .with_user(user.name)
                .with_error_code(code)
                .with_error_message(MESSAGE)
        });
        DescribeUserScramCredentialsResponse::default()
            .with_error_code(code)
            .with_error_message(MESSAGE)
            .with_results(results.collect())
    }
}

impl Deniable for AlterUserScramCredentialsRequest {
    fn denied(self, code: i16, _version: i16) -> AlterUserScramCredentialsResponse {
        let deleted = self.deletions.into_iter().map(|deletion| deletion.name);
        let set = self.upsertions.into_iter().map(|upsertion| upsertion.name);
        let users: BTreeSet<_> = deleted.chain(set).collect();
        let results = users.into_iter().map(|user| {
            alter_user_scram_credentials_response::AlterUserScramCredentialsResult::default()
                .with_user(user)
                .with_error_code(code)
                .with_error_message(MESSAGE)
        });
        AlterUserScramCredentialsResponse::default().with_results(results.collect())
    }
}

impl Deniable for AlterClientQuotasRequest {
    fn denied(self, code: i16, _version: i16) -> AlterClientQuotasResponse {
        client_quotas::alter_response(self, std::iter::repeat((code, MESSAGE)))
    }
}

impl Deniable for AlterPartitionReassignmentsRequest {
    fn denied(self, code: i16, _version: i16) -> AlterPartitionReassignmentsResponse {
        use alter_partition_reassignments_response::*;
        let topics = self.topics.into_iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|partition| {
                ReassignablePartitionResponse::default()
                    .with_partition_index(partition.partition_index)
                    .with_error_code(code)
            });
            ReassignableTopicResponse::default()
                .with_partitions(partitions.collect())
                .with_name(topic.name)
        });
        AlterPartitionReassignmentsResponse::default()
            .with_error_code(code)
            .with_error_message(MESSAGE)
            .with_responses(topics.collect())
    }
}

impl Deniable for AlterReplicaLogDirsRequest {
    fn denied(self, code: i16, _version: i16) -> AlterReplicaLogDirsResponse {
        alter_replica_log_dirs::refused(&self, code)
    }
}

impl Deniable for ElectLeadersRequest {
    fn denied(self, code: i16, version: i16) -> ElectLeadersResponse {
        use elect_leaders_response::*;
        const TOP_LEVEL_ERROR_FROM: i16 = 1;
        let topics = self.topic_partitions.into_iter().flatten().map(|topic| {
            let partitions = topic.partitions.iter().map(|index| {
                PartitionResult::default()
                    .with_partition_id(*index)
                    .with_error_code(code)
            });
            ReplicaElectionResult::default()
                .with_partition_result(partitions.collect())
                .with_topic(topic.topic)
        });
        ElectLeadersResponse::default()
            .with_error_code(if version >= TOP_LEVEL_ERROR_FROM {
                code
            } else {
                0
            })
            .with_replica_election_results(topics.collect())
    }
}
