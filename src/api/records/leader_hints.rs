//! Adds the current leader to an error response, so that the client needs no Metadata request to find it (KIP-951).

use kafka_protocol::ResponseError;

use crate::admin_context::AdminContext;
use crate::context::ApiContext;
use crate::text::text;
use corelog_base::model::TopicPartition;
use corelog_base::protocol::fetch_response::{CurrentLeader, NodeEndpoint};

/// Collects the leader hints of one response.
pub struct LeaderHints<'a> {
    context: &'a ApiContext,
    endpoints: Vec<NodeEndpoint>,
}

impl<'a> LeaderHints<'a> {
    pub fn new(context: &'a ApiContext) -> Self {
        Self {
            context,
            endpoints: Vec::new(),
        }
    }

    /// Returns the partition's current leader, if `error_code` is NOT_LEADER_OR_FOLLOWER or FENCED_LEADER_EPOCH.
    pub fn of(&mut self, id: TopicPartition, error_code: i16) -> Option<CurrentLeader> {
        if ![
            ResponseError::NotLeaderOrFollower.code(),
            ResponseError::FencedLeaderEpoch.code(),
        ]
        .contains(&error_code)
        {
            return None;
        }
        let image = self.context.image();
        let state = image.partition(id)?;
        let broker = image.nodes().broker(state.leader?)?;
        // A client retries at the hinted leader without a back-off, so this broker names itself only if it will accept the retry. The error must
        // be a stale leader epoch, which the hint corrects. For a replicated partition, the broker must also hold its lease (the controller's
        // promise not to fence it yet).
        if broker.node == self.context.shard.config().node_id
            && (error_code != ResponseError::FencedLeaderEpoch.code()
                || state.is_replicated() && !self.context.shard.holds_lease())
        {
            return None;
        }
        let (node, address) = (broker.node, broker.listener(&self.context.listener)?);
        if self.endpoints.iter().all(|it| it.node != node) {
            self.endpoints.push(NodeEndpoint {
                node,
                host: text(address.host.clone()),
                port: address.port.into(),
                rack: broker.rack.clone().map(text),
            });
        }
        Some(CurrentLeader {
            node,
            epoch: state.leader_epoch,
        })
    }

    /// The endpoints of the leaders that the hints have named.
    pub fn into_endpoints(self) -> Vec<NodeEndpoint> {
        self.endpoints
    }
}
