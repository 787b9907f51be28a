use super::*;
use crate::metadata::{LogEnd, NodeRecord, Registration};
use crate::model::{BrokerEpoch, LeaderEpoch};
use crate::shard::test_shard::TestShard;

const FOLLOWER: NodeId = NodeId(2);

/// The follower has registered in epoch 1.
async fn replicated(shard: &TestShard) -> Rc<HostedPartition> {
    let partition = shard.create("t", &[]).await;
    register(shard, BrokerEpoch(1)).await;
    shard
        .change_partition(&partition, |it| {
            (it.replicas, it.isr) = (
                vec![TestShard::NODE, FOLLOWER],
                vec![TestShard::NODE, FOLLOWER],
            )
        })
        .await;
    partition
}

async fn register(shard: &TestShard, epoch: BrokerEpoch) {
    let broker = Registration {
        epoch,
        ..Registration::example(FOLLOWER, None)
    };
    shard
        .apply(NodeRecord::BrokerRegistered(broker).into())
        .await;
}

/// On a connection of its own, with a log that is confirmed up to its `end`.
fn subscribe(
    shard: &TestShard,
    partition: &HostedPartition,
    id: SubscriptionId,
    end: Offset,
) -> Rc<Feed> {
    let (parts, broker) = (&shard.parts, Registration::example(FOLLOWER, None));
    let follower = Identity {
        cluster: None,
        node: FOLLOWER,
        directory: broker.directory,
        incarnation: broker.incarnation,
        last_epoch: id.life,
        epoch: Some(id.life),
        address: broker.listeners[0].1.clone(),
        may_vote: true,
    };
    let ticket = Ticket {
        partition: partition.partition,
        leader_epoch: partition.leader_epoch().unwrap(),
        number: id.number,
    };
    let position = Position {
        end: LogEnd {
            epoch: LeaderEpoch::FIRST,
            offset: end,
        },
        high_watermark: end,
    };
    let feed = Feed::new(&parts.context, &parts.table, &parts.syncer, follower);
    feed.take(ticket, FromFollower::Subscribe(position))
        .unwrap();
    feed
}

#[test]
fn a_process_that_has_registered_twice_subscribes_in_its_second_life() {
    TestShard::run(async |shard| {
        let partition = replicated(&shard).await;
        let id = SubscriptionId {
            life: BrokerEpoch(2),
            number: 0,
        };
        let feed = subscribe(&shard, &partition, id, Offset::ZERO);
        assert!(feed.subscriptions.borrow().is_empty());
        register(&shard, id.life).await;
        feed.pulse();
        assert_eq!(feed.subscriptions.borrow()[&partition.partition].id, id);
    });
}

#[test]
fn a_log_that_the_follower_has_cut_since_does_not_pass_for_what_its_leader_has_lost() {
    TestShard::run(async |shard| {
        let partition = replicated(&shard).await;
        let id = |number| SubscriptionId {
            life: BrokerEpoch(1),
            number,
        };
        subscribe(&shard, &partition, id(2), Offset::ZERO);
        subscribe(&shard, &partition, id(1), Offset(5));
        assert!(partition.health.damage().is_none());
        subscribe(&shard, &partition, id(3), Offset(5));
        assert!(partition.health.damage().is_some());
    });
}
