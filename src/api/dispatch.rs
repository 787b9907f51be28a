//! Dispatches each request to the handler for its API key.

use bytes::Bytes;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::protocol::{Decodable, Encodable};

use crate::cluster::{
    alter_replica_log_dirs, api_versions, describe_cluster, describe_log_dirs, describe_quorum,
    find_coordinator, member_changes, metadata, update_features,
};
use crate::configs::{
    alter_configs, describe_configs, incremental_alter_configs, list_config_resources,
};
use crate::context::ApiContext;
use crate::gate::{self, Verdict};
use crate::groups::{
    consumer_group_describe, consumer_group_heartbeat, delete_groups, describe_groups, heartbeat,
    join_group, leave_group, list_groups, offset_commit, offset_delete, offset_fetch, sync_group,
};
use crate::records::produce_request::Produce;
use crate::records::{delete_records, fetch, list_offsets, offset_for_leader_epoch, produce};
use crate::reply::{PendingReply, Reply, RequestId};
use crate::reply_budget::{REPLY_GRANT_BYTES_MIN, ReplyBudget, ReplySize};
use crate::security::acls;
use crate::security::client_quotas;
use crate::security::{sasl_session, scram_credentials};
use crate::share;
use crate::topics::mutation_quota::MutationQuota;
use crate::topics::{
    alter_partition_reassignments, create_partitions, create_topics, delete_topics,
    describe_topic_partitions, elect_leaders, list_partition_reassignments,
};
use crate::transactions::producer_client::ProducerClient;
use crate::transactions::{
    add_offsets_to_txn, add_partitions_to_txn, describe_transactions, end_txn, list_transactions,
};
use crate::transactions::{
    describe_producers, init_producer_id, txn_offset_commit, write_txn_markers,
};
use corelog_base::protocol::request::Request;

/// A request whose handler has been called. From then on, later requests of the same connection cannot overtake it.
pub struct Dispatch {
    pub reply: PendingReply,
    /// The connection must not dispatch its next request until this request has completed.
    pub is_exclusive: bool,
    /// Whether the request's size counts against the limit on in-flight request bytes until the response is ready. False for a request that may
    /// wait for other clients, because counting it could stop the broker from reading their requests. Its handler keeps none of the request's bytes.
    pub holds_bytes: bool,
}

/// The `kafka-protocol` crate could not decode a request body that passed the bounds check, or the API has no authorization rule.
/// The broker closes the connection.
#[derive(Debug, thiserror::Error)]
#[error("{key:?} version {version}: {reason}")]
pub struct DecodeError {
    key: ApiKey,
    version: i16,
    reason: String,
}

/// Classifies an API by what determines the size of its response.
pub fn reply_size(key: ApiKey) -> ReplySize {
    match key {
        ApiKey::Fetch | ApiKey::ShareFetch => ReplySize::OfGrant,
        ApiKey::Metadata
        | ApiKey::ConsumerGroupDescribe
        | ApiKey::DeleteAcls
        | ApiKey::DescribeAcls
        | ApiKey::DescribeClientQuotas
        | ApiKey::DescribeConfigs
        | ApiKey::DescribeLogDirs
        | ApiKey::DescribeProducers
        | ApiKey::DescribeTopicPartitions
        | ApiKey::DescribeUserScramCredentials
        | ApiKey::DescribeGroups
        | ApiKey::ListConfigResources
        | ApiKey::ListGroups
        | ApiKey::DescribeTransactions
        | ApiKey::ListTransactions
        | ApiKey::ListPartitionReassignments
        | ApiKey::ShareGroupDescribe
        | ApiKey::DescribeShareGroupOffsets
        | ApiKey::OffsetFetch => ReplySize::OfState,
        // JoinGroup counts as `OfRequest`, although the group leader's response carries all members' metadata. A connection may have only one
        // `OfState` request in flight, and two group members that share a connection must be able to join at the same time.
        _ => ReplySize::OfRequest,
    }
}

/// The most bytes that a request of this API collects from the shards before it builds its response. `None` if the default memory
/// reservation for a response, `REPLY_GRANT_BYTES_MIN`, already covers that amount.
pub fn collected_bytes(context: &ApiContext, key: ApiKey) -> Option<usize> {
    let bytes = match key {
        ApiKey::ConsumerGroupDescribe
        | ApiKey::DescribeGroups
        | ApiKey::ListGroups
        | ApiKey::ShareGroupDescribe
        | ApiKey::DescribeShareGroupOffsets
        | ApiKey::OffsetFetch => context.shard.budgets().group_bytes(),
        ApiKey::DescribeTransactions | ApiKey::ListTransactions => {
            context.shard.budgets().transaction_bytes()
        }
        ApiKey::DescribeProducers => usize::MAX,
        _ => 0,
    };
    (bytes > REPLY_GRANT_BYTES_MIN).then_some(bytes)
}

/// Authorizes the request, decodes the body and calls the API's handler. The fetch handlers reserve memory for their responses in `replies`.
pub fn dispatch(
    context: &ApiContext,
    replies: &ReplyBudget,
    request: Request,
) -> Result<Dispatch, DecodeError> {
    let id = RequestId::from(&request);
    let client_id = request.client_id;
    let body = Body {
        id,
        bytes: request.body,
    };
    let shared = |reply: PendingReply| {
        Ok(Dispatch {
            reply,
            is_exclusive: false,
            holds_bytes: true,
        })
    };
    let waiting = |reply| {
        Ok(Dispatch {
            reply,
            is_exclusive: false,
            holds_bytes: false,
        })
    };
    if context.has_authorizer() {
        match gate::judge(context, &body)? {
            Verdict::Admitted => {}
            Verdict::Denied(reply) => return shared(Box::pin(std::future::ready(reply))),
            Verdict::NoRule => {
                return Err(DecodeError {
                    key: id.key,
                    version: id.version,
                    reason: "the API has no authorization rule".into(),
                });
            }
        }
    }
    let producer_client = || ProducerClient::of(&client_id);
    match id.key {
        ApiKey::Produce => {
            let request = Produce::decode(&body.bytes, id.version).ok_or_else(|| DecodeError {
                key: id.key,
                version: id.version,
                reason: "a field is incomplete, or a string is not UTF-8".into(),
            })?;
            let client =
                (request.transactional_id).map_or(ProducerClient::Other, |_| producer_client());
            shared(produce::start(context, id, client, request))
        }
        ApiKey::Fetch => Ok(Dispatch {
            reply: fetch::dispatch(context, replies, id, body.decode()?),
            is_exclusive: context.throttle.fetch_bytes_max(&context.shard).is_some(),
            holds_bytes: true,
        }),
        ApiKey::ShareFetch => shared(share::fetch::fetch(context, replies, body)?),
        ApiKey::ShareAcknowledge => shared(share::fetch::acknowledge(context, replies, body)?),
        ApiKey::ShareGroupHeartbeat => shared(share::heartbeat::dispatch(
            context,
            id,
            &client_id,
            &body.decode()?,
        )),
        ApiKey::ShareGroupDescribe => body.answer(context, share::describe::handle),
        ApiKey::DescribeShareGroupOffsets => shared(share::describe_offsets::dispatch(
            context,
            id,
            body.decode()?,
        )),
        ApiKey::AlterShareGroupOffsets => body.answer(context, share::alter_offsets::handle),
        ApiKey::DeleteShareGroupOffsets => body.answer(context, share::delete_offsets::handle),
        ApiKey::ListOffsets => shared(list_offsets::dispatch(context, id, body.decode()?)),
        ApiKey::OffsetForLeaderEpoch => shared(offset_for_leader_epoch::dispatch(
            context,
            id,
            body.decode()?,
        )),
        ApiKey::DeleteRecords => shared(delete_records::dispatch(context, id, body.decode()?)),
        ApiKey::DescribeLogDirs => shared(describe_log_dirs::dispatch(context, id, body.decode()?)),
        ApiKey::DescribeProducers => {
            shared(describe_producers::dispatch(context, id, body.decode()?))
        }
        ApiKey::WriteTxnMarkers => shared(write_txn_markers::dispatch(context, id, body.decode()?)),
        ApiKey::OffsetCommit => shared(offset_commit::dispatch(context, id, body.decode()?)),
        ApiKey::TxnOffsetCommit => shared(txn_offset_commit::dispatch(
            context,
            id,
            producer_client(),
            body.decode()?,
        )),
        ApiKey::OffsetFetch => shared(offset_fetch::dispatch(context, id, body.decode()?)),
        ApiKey::OffsetDelete => shared(offset_delete::dispatch(context, id, body.decode()?)),
        ApiKey::JoinGroup => waiting(join_group::dispatch(
            context,
            id,
            &client_id,
            body.decode()?,
        )),
        ApiKey::SyncGroup => waiting(sync_group::dispatch(context, id, body.decode()?)),
        ApiKey::Heartbeat => shared(heartbeat::dispatch(context, id, body.decode()?)),
        ApiKey::LeaveGroup => {
            let request = body.decode()?;
            Ok(Dispatch {
                is_exclusive: leave_group::takes_several_steps(&request),
                reply: leave_group::dispatch(context, id, request),
                holds_bytes: true,
            })
        }
        ApiKey::DescribeGroups => shared(describe_groups::dispatch(context, id, body.decode()?)),
        ApiKey::ConsumerGroupHeartbeat => shared(consumer_group_heartbeat::dispatch(
            context,
            id,
            &client_id,
            body.decode()?,
        )),
        ApiKey::ConsumerGroupDescribe => shared(consumer_group_describe::dispatch(
            context,
            id,
            body.decode()?,
        )),
        ApiKey::ListGroups => shared(list_groups::dispatch(context, id, body.decode()?)),
        ApiKey::DeleteGroups => shared(delete_groups::dispatch(context, id, body.decode()?)),
        ApiKey::AddPartitionsToTxn => shared(add_partitions_to_txn::dispatch(
            context,
            id,
            producer_client(),
            body.decode()?,
        )),
        ApiKey::AddOffsetsToTxn => body.answer(context, |context, request, version| {
            add_offsets_to_txn::handle(context, producer_client(), request, version)
        }),
        ApiKey::EndTxn => shared(end_txn::dispatch(
            context,
            id,
            producer_client(),
            body.decode()?,
        )),
        ApiKey::DescribeTransactions => {
            shared(describe_transactions::dispatch(context, id, body.decode()?))
        }
        ApiKey::ListTransactions => {
            shared(list_transactions::dispatch(context, id, body.decode()?))
        }
        ApiKey::ApiVersions => body.answer(context, api_versions::handle_on_connection),
        ApiKey::Metadata => body.mutate(context, metadata::handle_within),
        ApiKey::FindCoordinator => body.answer(context, find_coordinator::handle),
        ApiKey::InitProducerId => body.answer(context, init_producer_id::handle),
        ApiKey::CreateTopics => body.mutate(context, create_topics::handle_within),
        ApiKey::DeleteTopics => body.mutate(context, delete_topics::handle_within),
        ApiKey::CreatePartitions => body.mutate(context, create_partitions::handle_within),
        ApiKey::DescribeAcls => body.answer(context, acls::describe),
        ApiKey::CreateAcls => body.answer(context, acls::create),
        ApiKey::DeleteAcls => body.answer(context, acls::delete),
        ApiKey::DescribeConfigs => body.answer(context, describe_configs::handle),
        ApiKey::AlterConfigs => body.answer(context, alter_configs::handle),
        ApiKey::IncrementalAlterConfigs => body.answer(context, incremental_alter_configs::handle),
        ApiKey::SaslHandshake => body.answer(context, sasl_session::refuse_handshake),
        ApiKey::SaslAuthenticate => body.answer(context, sasl_session::refuse_authenticate),
        ApiKey::DescribeUserScramCredentials => body.answer(context, scram_credentials::describe),
        ApiKey::AlterUserScramCredentials => body.answer(context, scram_credentials::alter),
        ApiKey::DescribeCluster => body.answer(context, describe_cluster::handle),
        ApiKey::DescribeTopicPartitions => body.answer(context, describe_topic_partitions::handle),
        ApiKey::ListConfigResources => body.answer(context, list_config_resources::handle),
        ApiKey::ElectLeaders => body.answer(context, elect_leaders::handle),
        ApiKey::AlterPartitionReassignments => {
            body.answer(context, alter_partition_reassignments::handle)
        }
        ApiKey::ListPartitionReassignments => {
            body.answer(context, list_partition_reassignments::handle)
        }
        ApiKey::AlterReplicaLogDirs => body.answer(context, alter_replica_log_dirs::handle),
        ApiKey::DescribeClientQuotas => body.answer(context, client_quotas::describe),
        ApiKey::AlterClientQuotas => body.answer(context, client_quotas::alter),
        ApiKey::DescribeQuorum => body.answer(context, describe_quorum::handle),
        ApiKey::UpdateFeatures => body.answer(context, update_features::handle),
        ApiKey::AddRaftVoter => body.answer(context, member_changes::add_voter),
        ApiKey::RemoveRaftVoter => body.answer(context, member_changes::remove_voter),
        ApiKey::UnregisterBroker => body.answer(context, member_changes::unregister),
        key => unreachable!("{key:?} is in the table of supported APIs but has no handler"),
    }
}

/// Builds the response to an ApiVersions request of an unsupported version.
pub fn unsupported_api_versions(correlation_id: i32) -> (RequestId, Dispatch) {
    let reply = corelog_base::protocol::api_versions::unsupported(correlation_id);
    let reply = reply.map(|bytes| Reply {
        pieces: vec![bytes],
        ..Reply::default()
    });
    let id = RequestId {
        key: ApiKey::ApiVersions,
        version: 0,
        correlation_id,
    };
    let dispatch = Dispatch {
        reply: Box::pin(std::future::ready(reply)),
        is_exclusive: false,
        holds_bytes: true,
    };
    (id, dispatch)
}

#[derive(Clone)]
pub(super) struct Body {
    pub id: RequestId,
    pub bytes: Bytes,
}

impl Body {
    pub fn decode<T: Decodable>(mut self) -> Result<T, DecodeError> {
        let RequestId { key, version, .. } = self.id;
        T::decode(&mut self.bytes, version).map_err(|error| DecodeError {
            key,
            version,
            reason: format!("{error:#}"),
        })
    }

    /// Dispatches to an async handler that returns the whole response. The handler starts once all earlier requests have completed.
    fn answer<Q, R, F>(
        self,
        context: &ApiContext,
        handle: impl FnOnce(ApiContext, Q, i16) -> F,
    ) -> Result<Dispatch, DecodeError>
    where
        Q: Decodable,
        R: Encodable,
        F: Future<Output = R> + 'static,
    {
        let id = self.id;
        let response = handle(context.clone(), self.decode()?, id.version);
        Ok(Dispatch {
            reply: Box::pin(async move { Reply::of(&id, &response.await) }),
            is_exclusive: true,
            holds_bytes: true,
        })
    }

    /// Like `answer`, for a handler that may create or delete partitions.
    fn mutate<Q, R, F>(
        self,
        context: &ApiContext,
        handle: impl FnOnce(ApiContext, MutationQuota, Q, i16) -> F,
    ) -> Result<Dispatch, DecodeError>
    where
        Q: Decodable,
        R: Encodable,
        F: Future<Output = R> + 'static,
    {
        let quota = MutationQuota::of(context, self.id);
        self.answer(context, |context, request, version| {
            let response = handle(context.clone(), quota.clone(), request, version);
            async move {
                let response = response.await;
                quota.mute_if_throttled(&context);
                response
            }
        })
    }
}
