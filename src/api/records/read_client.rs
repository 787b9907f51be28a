//! Decides from a request which replicas may answer it (KIP-392).

use kafka_protocol::messages::fetch_request::FetchRequest;

use crate::context::ApiContext;
use corelog_base::model::{IsolationLevel, NodeId};
use corelog_shard::read_item::ReadClient;

/// The replica id with which tools such as `kafka-replica-verification` read from any replica.
const DEBUGGING_REPLICA_ID: i32 = -2;

/// From this version on, a consumer may fetch from a follower and sends its rack.
const FOLLOWER_FETCH_FROM: i16 = 11;

pub fn of_fetch(context: &ApiContext, version: i16, request: &FetchRequest) -> ReadClient {
    if [request.replica_id.0, request.replica_state.replica_id.0].contains(&DEBUGGING_REPLICA_ID) {
        ReadClient::Debugging
    } else if version < FOLLOWER_FETCH_FROM {
        ReadClient::LeaderOnly
    } else {
        broker_in_other_rack(context, &request.rack_id)
            .map_or(ReadClient::AnyReplica, ReadClient::InRackOf)
    }
}

/// Parses the `isolation_level` of Fetch and ListOffsets. An unknown level is treated as `read_committed`, the stricter level.
pub fn isolation(level: i8) -> IsolationLevel {
    match level {
        0 => IsolationLevel::ReadUncommitted,
        _ => IsolationLevel::ReadCommitted,
    }
}

pub fn of_list_offsets(replica_id: i32) -> ReadClient {
    if replica_id == DEBUGGING_REPLICA_ID {
        ReadClient::Debugging
    } else {
        ReadClient::LeaderOnly
    }
}

/// Returns a broker in the client's `rack`, if the rack-aware replica selector is configured and this broker is in another rack. Returns
/// `None` unless every broker of that rack has the client's listener: the client could otherwise be redirected to a broker that it cannot
/// find, and would never get records.
fn broker_in_other_rack(context: &ApiContext, rack: &str) -> Option<NodeId> {
    if rack.is_empty() {
        return None;
    }
    let config = context.shard.config();
    if !config.replication.selects_replicas_by_rack || config.rack.as_deref() == Some(rack) {
        return None;
    }
    let image = context.shard.newest_image();
    let brokers = image.nodes().brokers();
    let mut found = None;
    for broker in brokers.filter(|broker| broker.rack.as_deref() == Some(rack)) {
        broker.listener(&context.listener)?;
        found = Some(broker.node);
    }
    found
}
