//! Kafka's `RackAwareReplicaSelector` (KIP-392), for a consumer in another rack than the leader.

use corelog_base::model::{NodeId, Offset};
use corelog_metadata::MetadataImage;
use corelog_partition::followers::Followers;

/// The most caught-up follower that is in the rack of the broker `rack_of` and can serve `offset`. `None` if the leader must serve it.
pub fn preferred_replica(
    followers: &Followers,
    image: &MetadataImage,
    rack_of: NodeId,
    offset: Offset,
) -> Option<NodeId> {
    let rack = |node| image.nodes().broker(node)?.rack.as_deref();
    let client_rack = rack(rack_of)?;
    followers
        .readable_at(offset)
        .filter(|(node, _)| rack(*node) == Some(client_rack))
        .max_by_key(|(node, durable)| (*durable, *node))
        .map(|(node, _)| node)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_shard::TestShard;
    use corelog_base::model::BrokerEpoch;
    use corelog_io::clock::Monotonic;
    use corelog_metadata::{NodeRecord, Registration};
    use corelog_partition::followers::SubscriptionId;

    const ID: SubscriptionId = SubscriptionId {
        broker_epoch: BrokerEpoch(1),
        number: 0,
    };

    #[test]
    fn the_most_caught_up_in_sync_follower_in_the_rack_is_preferred() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            for (node, rack) in [(2, "a"), (3, "a"), (4, "a"), (5, "b")] {
                let broker = Registration::example(NodeId(node), Some(rack.into()));
                shard
                    .apply(NodeRecord::BrokerRegistered(broker).into())
                    .await;
            }
            shard
                .change_partition(&partition, |state| {
                    state.replicas = [1, 2, 3, 4].map(NodeId).into();
                    state.isr = [1, 2, 3].map(NodeId).into();
                })
                .await;
            let image = shard.parts.context.newest_image();
            let mut replica = partition.replica_mut();
            let followers = replica.leader_mut().unwrap().followers_mut();
            for (node, durable) in [(2, 8), (3, 6), (4, 9)] {
                followers.on_report(
                    NodeId(node),
                    ID,
                    Offset(durable),
                    Offset(9),
                    Monotonic::ZERO,
                );
            }
            let preferred = |followers: &Followers, image: &MetadataImage, rack_of, offset| {
                preferred_replica(followers, image, NodeId(rack_of), Offset(offset))
            };
            assert_eq!(preferred(followers, &image, 4, 5), Some(NodeId(2)));
            assert_eq!(preferred(followers, &image, 4, 9), None);
            assert_eq!(preferred(followers, &image, 5, 5), None);
            followers.set_silent(NodeId(2), ID, true);
            assert_eq!(preferred(followers, &image, 4, 5), Some(NodeId(3)));
        });
    }
}
