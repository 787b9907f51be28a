//! Tests of leadership transfers with stalled and far followers.

use std::pin::pin;

use super::*;
use crate::test_shard::{TestShard, batch};
use corelog_base::model::{BrokerEpoch, Offset};
use corelog_partition::followers::SubscriptionId;

const SUBSCRIPTION: SubscriptionId = SubscriptionId {
    broker_epoch: BrokerEpoch(1),
    number: 0,
};

/// Creates a partition that this shard leads, with followers 2 and 3. Only follower `complete` has the last batch.
async fn led(shard: &TestShard, name: &str, complete: i32) -> Rc<HostedPartition> {
    let partition = shard.create(name, &[]).await;
    shard
        .change_partition(&partition, |it| it.isr.extend([2, 3].map(NodeId)))
        .await;
    let _unacknowledged = shard.append(&partition, batch(10));
    shard.pass(1).await;
    for node in [2, 3] {
        report(shard, &partition, node, Offset((node == complete).into()));
    }
    partition
}

fn report(shard: &TestShard, partition: &Rc<HostedPartition>, node: i32, durable: Offset) {
    let now = shard.parts.context.clock().monotonic();
    let mut replica = partition.replica_mut();
    let followers = replica.leader_mut().unwrap().followers_mut();
    followers.on_report(NodeId(node), SUBSCRIPTION, durable, Offset(1), now);
    drop(replica);
    partition.writer().on_role_changed();
}

#[test]
fn a_stalled_follower_delays_only_a_leadership_transfer_that_needs_it() {
    TestShard::run(async |shard| {
        let context = &shard.parts.context;
        for (name, to, complete, is_shutting_down, successors) in [
            ("moves", 2, 2, false, [None, Some(2), Some(2)]),
            ("stays", 2, 3, false, [None, None, Some(1)]),
            ("stops", 2, 3, true, [None, Some(3), Some(3)]),
            ("withdraws", 1, 3, false, [None, Some(3), Some(3)]),
        ] {
            let partition = led(&shard, name, complete).await;
            let transfers = LeadershipTransfers::new(
                context,
                &shard.parts.table,
                &shard.parts.follower_connections,
            );
            transfers.is_shutting_down.set(is_shutting_down);
            transfers.begin(&partition, Some(NodeId(to)));
            let image = context.newest_image();
            let state = image.partition(partition.id()).unwrap();
            for (time, successor) in [Duration::ZERO, DRAIN_MAX.time, SUCCESSOR_WAIT_MAX.time]
                .into_iter()
                .zip(successors)
            {
                executor::sleep(time).await;
                let requested_change = successor
                    .map(NodeId)
                    .map(RequestedChange::TransferLeadership);
                assert_eq!(
                    transfers.requested_change(&partition, state),
                    requested_change,
                    "{name}"
                );
            }
        }
    });
}

#[test]
fn an_optional_transfer_is_postponed_until_the_pending_acks_complete() {
    TestShard::run(async |shard| {
        let partition = led(&shard, "t", 2).await;
        let transfers = shard.parts.review.transfers();
        let image = shard.parts.context.newest_image();
        let mut state = image.partition(partition.id()).unwrap().clone();
        state.successor = Some(NodeId(2));
        let holds_batches = || partition.replica().leader().unwrap().holds_batches();
        for (time, holds) in [
            (Duration::ZERO, true),
            (DRAIN_MAX.time, true),
            (SUCCESSOR_WAIT_MAX.time, false),
            (DRAIN_MAX.time, false),
        ] {
            executor::sleep(time).await;
            assert_eq!(transfers.requested_change(&partition, &state), None);
            assert_eq!(holds_batches(), holds);
        }
        report(&shard, &partition, 3, Offset(1));
        shard.pass(1).await;
        let transfer = Some(RequestedChange::TransferLeadership(NodeId(2)));
        assert_eq!(transfers.requested_change(&partition, &state), transfer);
        let _held = shard.append(&partition, batch(10));
        shard.pass(1).await;
        assert!(partition.is_drained(), "a held batch is no pending ack");
    });
}

#[test]
fn a_transfer_waits_for_the_round_trip_to_a_far_follower() {
    TestShard::run(async |shard| {
        let (context, round_trip) = (&shard.parts.context, Duration::from_secs(2));
        for (name, successor) in [("far-successor", 3), ("near-successor", 2)] {
            let partition = led(&shard, name, 2).await;
            partition
                .leader_mut()
                .unwrap()
                .followers_mut()
                .set_round_trip(NodeId(3), SUBSCRIPTION, round_trip);
            let transfers = shard.parts.review.transfers();
            transfers.begin(&partition, Some(NodeId(successor)));
            let image = context.newest_image();
            let state = image.partition(partition.id()).unwrap();
            executor::sleep(round_trip).await;
            assert_eq!(
                transfers.requested_change(&partition, state),
                None,
                "{name}"
            );
            report(&shard, &partition, 3, Offset(1));
            shard.pass(1).await;
            assert_eq!(
                transfers.requested_change(&partition, state),
                Some(RequestedChange::TransferLeadership(NodeId(successor)))
            );
        }
    });
}

#[test]
fn a_stopping_broker_that_becomes_leader_again_waits_for_all_its_followers() {
    TestShard::run(async |shard| {
        let partition = led(&shard, "t", 2).await;
        let transfers = LeadershipTransfers::new(
            &shard.parts.context,
            &shard.parts.table,
            &shard.parts.follower_connections,
        );
        let mut left = pin!(transfers.transfer_all_for_shutdown());
        assert!(executor::timeout(DRAIN_MAX.time, &mut left).await.is_err());
        shard.elect(&partition, Some(TestShard::NODE)).await;
        report(&shard, &partition, 2, Offset(1));
        assert!(executor::timeout(DRAIN_MAX.time, &mut left).await.is_err());
        report(&shard, &partition, 3, Offset(1));
        assert!(executor::timeout(DRAIN_MAX.time, &mut left).await.is_ok());
    });
}
