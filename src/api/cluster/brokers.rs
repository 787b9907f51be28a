//! Lists the broker addresses for a client. Each address belongs to the listener with the same name as the one the client connected to.

use std::sync::Arc;

use kafka_protocol::messages::BrokerId;

use crate::admin_context::AdminContext;
use corelog_base::config::HostPort;
use corelog_base::model::{NodeId, TopicPartition};
use corelog_metadata::{MetadataImage, Nodes, Partition, Registration};

pub struct Brokers<'a> {
    image: Arc<MetadataImage>,
    listener: &'a str,
    me: NodeId,
}

impl<'a> Brokers<'a> {
    pub fn of(context: &'a impl AdminContext) -> Self {
        Self {
            image: context.image(),
            listener: context.listener(),
            me: context.config().node_id,
        }
    }

    /// Whether responses list `broker`. A fenced broker normally lists itself, because a client needs at least one broker to ask again.
    pub fn is_listed(&self, broker: &Registration) -> bool {
        if broker.is_fenced && self.image.nodes().keeps_single_replicas(broker.node) {
            // A broker that is fenced for a hung disk still leads its single-replica partitions. List it only if it leads one, or if all are fenced.
            let mut partitions = self.image.topics().flat_map(|topic| &topic.partitions);
            return partitions.any(|partition| partition.leader == Some(broker.node))
                || self.image.nodes().brokers().all(|other| other.is_fenced);
        }
        !broker.is_fenced || broker.node == self.me
    }

    pub fn all(&self, with_fenced: bool) -> impl Iterator<Item = (&Registration, &HostPort)> {
        let listed = self
            .image
            .nodes()
            .brokers()
            .filter(move |it| with_fenced || self.is_listed(it));
        listed.filter_map(|it| Some((it, it.listener(self.listener)?)))
    }

    pub fn address_of(&self, node: NodeId) -> Option<&HostPort> {
        self.all(false)
            .find(|(it, _)| it.node == node)
            .map(|(_, address)| address)
    }

    /// The controller id to report: the active controller if clients can reach it, otherwise the first unfenced broker, otherwise this node.
    /// Any of them will do, because every broker accepts admin requests.
    pub fn controller(&self) -> BrokerId {
        let controller = self
            .image
            .nodes()
            .controller()
            .filter(|it| self.address_of(*it).is_some());
        BrokerId(
            controller
                .or_else(|| {
                    Some(
                        self.all(false)
                            .find(|(broker, _)| !broker.is_fenced)?
                            .0
                            .node,
                    )
                })
                .unwrap_or(self.me)
                .0,
        )
    }
}

/// The replicas on fenced brokers and in offline log directories.
pub fn offline_replicas(nodes: &Nodes, id: TopicPartition, partition: &Partition) -> Vec<BrokerId> {
    partition
        .replicas
        .iter()
        .filter(|node| !nodes.serves(**node) || nodes.is_replica_offline(**node, id))
        .map(|it| BrokerId(it.0))
        .collect()
}
