//! The authorization rule of each API. `src/api/README.md` lists the same rules as a table.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::*;

use super::denials::Deniable;
use super::{Gate, Operation, Resource};
use crate::dispatch::{Body, DecodeError};
use crate::reply::Reply;
use corelog_base::protocol::response;

pub enum Verdict {
    /// The handler may run.
    Admitted,
    /// The response to a request that is denied as a whole.
    Denied(Result<Reply, response::ResponseError>),
    /// The API has no authorization rule, so the request must not be handled.
    NoRule,
}

pub fn judge(gate: &impl Gate, body: &Body) -> Result<Verdict, DecodeError> {
    use Operation::*;
    let on_cluster = |operation| gate.authorize(operation, Resource::Cluster);
    let on_group = |operation, group: &str| gate.authorize(operation, Resource::Group(group));
    let in_transaction = |id: &str| gate.authorize(Write, Resource::TransactionalId(id));
    match body.id.key {
        // These APIs need no ACL. DescribeCluster reveals no more than a Metadata request without topics.
        ApiKey::ApiVersions
        | ApiKey::SaslHandshake
        | ApiKey::SaslAuthenticate
        | ApiKey::DescribeCluster => Ok(Verdict::Admitted),

        // These APIs' handlers authorize each topic, group, transactional id or config resource themselves.
        ApiKey::Produce
        | ApiKey::Fetch
        | ApiKey::ListOffsets
        | ApiKey::OffsetForLeaderEpoch
        | ApiKey::DeleteRecords
        | ApiKey::DescribeProducers
        | ApiKey::Metadata
        | ApiKey::DescribeTopicPartitions
        | ApiKey::CreateTopics
        | ApiKey::DeleteTopics
        | ApiKey::CreatePartitions
        | ApiKey::DescribeConfigs
        | ApiKey::AlterConfigs
        | ApiKey::IncrementalAlterConfigs
        | ApiKey::FindCoordinator
        | ApiKey::OffsetFetch
        | ApiKey::DescribeGroups
        | ApiKey::ConsumerGroupDescribe
        | ApiKey::ListGroups
        | ApiKey::DescribeTransactions
        | ApiKey::ListTransactions
        | ApiKey::ShareGroupHeartbeat
        | ApiKey::ShareGroupDescribe
        | ApiKey::ShareFetch
        | ApiKey::ShareAcknowledge
        | ApiKey::DescribeShareGroupOffsets
        | ApiKey::AlterShareGroupOffsets
        | ApiKey::DeleteShareGroupOffsets
        | ApiKey::DeleteGroups => Ok(Verdict::Admitted),

        // These APIs' handlers also authorize each topic.
        ApiKey::OffsetCommit => require(body, |request: &OffsetCommitRequest| {
            on_group(Read, &request.group_id)
        }),
        ApiKey::ConsumerGroupHeartbeat => {
            require(body, |request: &ConsumerGroupHeartbeatRequest| {
                on_group(Read, &request.group_id)
            })
        }
        ApiKey::AddPartitionsToTxn => require(body, |request: &AddPartitionsToTxnRequest| {
            in_transaction(&request.v3_and_below_transactional_id)
        }),
        ApiKey::TxnOffsetCommit => require(body, |request: &TxnOffsetCommitRequest| {
            in_transaction(&request.transactional_id)?;
            on_group(Read, &request.group_id)
        }),
        ApiKey::OffsetDelete => require(body, |request: &OffsetDeleteRequest| {
            on_group(Delete, &request.group_id)
        }),

        ApiKey::JoinGroup => require(body, |request: &JoinGroupRequest| {
            on_group(Read, &request.group_id)
        }),
        ApiKey::SyncGroup => require(body, |request: &SyncGroupRequest| {
            on_group(Read, &request.group_id)
        }),
        ApiKey::Heartbeat => require(body, |request: &HeartbeatRequest| {
            on_group(Read, &request.group_id)
        }),
        ApiKey::LeaveGroup => require(body, |request: &LeaveGroupRequest| {
            on_group(Read, &request.group_id)
        }),

        ApiKey::InitProducerId => require(body, |request: &InitProducerIdRequest| {
            match &request.transactional_id {
                Some(id) => in_transaction(id),
                None if gate.may_quietly(IdempotentWrite, Resource::Cluster)
                    || gate.may_write_some_topic() =>
                {
                    Ok(())
                }
                None => Err(gate.deny(IdempotentWrite, Resource::Cluster)),
            }
        }),
        ApiKey::EndTxn => require(body, |request: &EndTxnRequest| {
            in_transaction(&request.transactional_id)
        }),
        ApiKey::AddOffsetsToTxn => require(body, |request: &AddOffsetsToTxnRequest| {
            in_transaction(&request.transactional_id)?;
            on_group(Read, &request.group_id)
        }),
        ApiKey::WriteTxnMarkers => require(body, |_: &WriteTxnMarkersRequest| {
            if gate.may_quietly(ClusterAction, Resource::Cluster) {
                return Ok(());
            }
            on_cluster(Alter)
        }),

        ApiKey::DescribeAcls => require(body, |_: &DescribeAclsRequest| on_cluster(Describe)),
        ApiKey::DescribeLogDirs => require(body, |_: &DescribeLogDirsRequest| on_cluster(Describe)),
        ApiKey::DescribeQuorum => require(body, |_: &DescribeQuorumRequest| on_cluster(Describe)),
        ApiKey::DescribeUserScramCredentials => {
            require(body, |_: &DescribeUserScramCredentialsRequest| {
                on_cluster(Describe)
            })
        }
        ApiKey::ListPartitionReassignments => {
            require(body, |_: &ListPartitionReassignmentsRequest| {
                on_cluster(Describe)
            })
        }

        ApiKey::CreateAcls => require(body, |_: &CreateAclsRequest| on_cluster(Alter)),
        ApiKey::DeleteAcls => require(body, |_: &DeleteAclsRequest| on_cluster(Alter)),
        ApiKey::AlterUserScramCredentials => {
            require(body, |_: &AlterUserScramCredentialsRequest| {
                on_cluster(Alter)
            })
        }
        ApiKey::AlterPartitionReassignments => {
            require(body, |_: &AlterPartitionReassignmentsRequest| {
                on_cluster(Alter)
            })
        }
        ApiKey::AlterReplicaLogDirs => {
            require(body, |_: &AlterReplicaLogDirsRequest| on_cluster(Alter))
        }
        ApiKey::ElectLeaders => require(body, |_: &ElectLeadersRequest| on_cluster(Alter)),
        ApiKey::UpdateFeatures => require(body, |_: &UpdateFeaturesRequest| on_cluster(Alter)),
        ApiKey::AddRaftVoter => require(body, |_: &AddRaftVoterRequest| on_cluster(Alter)),
        ApiKey::RemoveRaftVoter => require(body, |_: &RemoveRaftVoterRequest| on_cluster(Alter)),
        ApiKey::UnregisterBroker => require(body, |_: &UnregisterBrokerRequest| on_cluster(Alter)),

        ApiKey::ListConfigResources => require(body, |_: &ListConfigResourcesRequest| {
            on_cluster(DescribeConfigs)
        }),
        ApiKey::DescribeClientQuotas => require(body, |_: &DescribeClientQuotasRequest| {
            on_cluster(DescribeConfigs)
        }),
        ApiKey::AlterClientQuotas => require(body, |_: &AlterClientQuotasRequest| {
            on_cluster(AlterConfigs)
        }),

        _ => Ok(Verdict::NoRule),
    }
}

/// Decodes the request and applies the authorization `rule`. The handler decodes the request again, so that it need not know about this
/// check. The second decoding is cheap, because none of these APIs carries records.
fn require<R: Deniable>(
    body: &Body,
    rule: impl FnOnce(&R) -> Result<(), ResponseError>,
) -> Result<Verdict, DecodeError> {
    let request: R = body.clone().decode()?;
    let Err(error) = rule(&request) else {
        return Ok(Verdict::Admitted);
    };
    let reply = Reply::of(&body.id, &request.denied(error.code(), body.id.version));
    Ok(Verdict::Denied(
        reply.map(|reply| reply.with_error_codes([error.code()])),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reply::RequestId;
    use crate::test_context::TestContext;
    use corelog_base::protocol::versions::SERVED;

    #[test]
    fn every_supported_api_has_a_rule() {
        let lacks_rule = |key| {
            let id = RequestId {
                key,
                version: 0,
                correlation_id: 0,
            };
            let bytes = bytes::Bytes::new();
            matches!(
                judge(&TestContext::new(), &Body { id, bytes }),
                Ok(Verdict::NoRule)
            )
        };
        assert!(lacks_rule(ApiKey::Vote));
        for api in SERVED {
            assert!(!lacks_rule(api.key), "{:?} has no rule", api.key);
        }
    }
}
