use super::*;
use crate::call::ReplyTo;
use crate::command::{AppendItem, AppendRequest, WatchItem};
use crate::hosted::partition::HostedPartition;
use crate::partition_error::PartitionError;
use crate::read_item::ReadItem;
use crate::session_watch::SessionChanges;
use crate::test_shard::{TestShard, batch};
use corelog_base::model::{BrokerEpoch, LeaderEpoch, Offset};
use corelog_metadata::{LogEnd, NodeRecord, Registration};
use corelog_partition::followers::SubscriptionId;
use corelog_partition::leader::Acks;
use corelog_partition::replication::liveness::SILENT_HEARTBEAT_COUNT;
use corelog_peer::replication_message::{FollowerStatus, FromLeader, Position};
use std::sync::Arc;
use std::time::Duration;

const FOLLOWER: NodeId = NodeId(2);

/// Creates a replicated partition whose follower has registered with broker epoch 1.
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

/// Subscribes on a new connection, as a follower whose log end and high watermark are both `end`.
fn subscribe(
    shard: &TestShard,
    partition: &HostedPartition,
    id: SubscriptionId,
    end: Offset,
) -> Rc<FollowerConnection> {
    let (parts, broker) = (&shard.parts, Registration::example(FOLLOWER, None));
    let follower = Identity {
        cluster: None,
        node: FOLLOWER,
        directory: broker.directory,
        incarnation: broker.incarnation,
        last_epoch: id.broker_epoch,
        epoch: Some(id.broker_epoch),
        address: broker.listeners[0].1.clone(),
        may_vote: true,
        levels: corelog_metadata::LevelSupport::of_this_release(None),
    };
    let ticket = Ticket {
        partition: partition.id(),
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
    let connection =
        FollowerConnection::new(&parts.context, &parts.table, &parts.replies, follower);
    connection
        .take_item(ticket, FromFollower::Subscribe(position))
        .unwrap();
    connection
}

#[test]
fn a_process_that_has_registered_twice_subscribes_with_its_second_broker_epoch() {
    TestShard::run(async |shard| {
        let partition = replicated(&shard).await;
        let id = SubscriptionId {
            broker_epoch: BrokerEpoch(2),
            number: 0,
        };
        let connection = subscribe(&shard, &partition, id, Offset::ZERO);
        assert!(!connection.subscriptions.has_active());
        register(&shard, id.broker_epoch).await;
        connection.on_heartbeat();
        assert!(connection.subscriptions.has_active());
    });
}

#[test]
fn a_late_subscription_from_before_a_truncation_does_not_mark_the_leader_as_damaged() {
    TestShard::run(async |shard| {
        let partition = replicated(&shard).await;
        let id = |number| SubscriptionId {
            broker_epoch: BrokerEpoch(1),
            number,
        };
        subscribe(&shard, &partition, id(2), Offset::ZERO);
        subscribe(&shard, &partition, id(1), Offset(5));
        assert!(partition.health().damage().is_none());
        subscribe(&shard, &partition, id(3), Offset(5));
        assert!(partition.health().damage().is_some());
    });
}

#[test]
fn a_leader_with_too_few_replicas_takes_the_high_watermark_of_a_follower_with_the_same_records() {
    TestShard::run(async |shard| {
        let (partition, _connection) = followed(&shard).await;
        let _unacknowledged = [(); 3].map(|()| shard.produce(&partition, 10));
        shard.pass(1).await;
        shard
            .configure(&partition, &[("min.insync.replicas", "2")])
            .await;
        shard
            .change_partition(&partition, |state| state.isr = vec![TestShard::NODE])
            .await;
        shard.elect(&partition, Some(TestShard::NODE)).await;
        assert_eq!(partition.replica().durable_end(), Offset(3));
        // The first follower has a record that the leader lacks.
        for (number, follower_end, expected) in [(0, 4, 0), (1, 2, 2), (2, 1, 2), (3, 3, 3)] {
            let broker_epoch = BrokerEpoch(1);
            subscribe(
                &shard,
                &partition,
                SubscriptionId {
                    broker_epoch,
                    number,
                },
                Offset(follower_end),
            );
            shard.pass(1).await;
            assert_eq!(partition.replica().high_watermark(), Offset(expected));
        }
    });
}

/// Creates a partition whose follower has subscribed with an empty log. A test shard has no controller, and therefore no lease.
async fn followed(shard: &TestShard) -> (Rc<HostedPartition>, Rc<FollowerConnection>) {
    let partition = replicated(shard).await;
    let id = SubscriptionId {
        broker_epoch: BrokerEpoch(1),
        number: 0,
    };
    let connection = subscribe(shard, &partition, id, Offset::ZERO);
    (partition, connection)
}

/// Delivers a report from the follower for its only subscription.
fn report(
    connection: &FollowerConnection,
    partition: &HostedPartition,
    receipt_count: u32,
    item: Option<FromFollower>,
) {
    let subscriptions = &connection.subscriptions;
    let ticket = subscriptions
        .with(partition.id(), |subscription, _| subscription.ticket())
        .unwrap();
    let report = Report {
        window_bytes: 1 << 20,
        has_clients: false,
        receipt_count,
        items: item.map(|item| (ticket, item)).into_iter().collect(),
    };
    connection
        .take_report(report, &TaggedFields::default())
        .unwrap();
}

#[test]
fn without_a_lease_acks_1_waits_for_the_whole_isr() {
    TestShard::run(async |shard| {
        let (partition, connection) = followed(&shard).await;
        let request = AppendRequest {
            transaction: None,
            items: vec![AppendItem {
                expected_end: None,
                partition: partition.id(),
                records: batch(10),
            }],
            acks: Acks::Leader,
            timeout: Duration::MAX,
            sent_at: Monotonic::ZERO,
        };
        let (reply, replies) = ReplyTo::outside();
        shard.parts.intake.append(request, reply);
        connection.send_live(partition.id());
        shard.pass(1).await;
        assert!(!replies.is_ready());
        connection.send_live(partition.id());
        report(
            &connection,
            &partition,
            0,
            Some(FromFollower::Acknowledge(Offset(1))),
        );
        assert!(replies.await.unwrap()[0].is_ok());
    });
}

#[test]
fn a_leader_check_passes_with_a_receipt_unless_the_follower_has_left_the_epoch() {
    TestShard::run(async |shard| {
        let (partition, connection) = followed(&shard).await;
        for item in [None, Some(FromFollower::Cancel)] {
            let check = partition.begin_leader_check().unwrap();
            connection.send_live(partition.id());
            connection.next_message().unwrap();
            report(&connection, &partition, 1, item);
            assert_eq!(check.outcome().await.is_ok(), item.is_none());
        }
    });
}

#[test]
fn a_report_without_a_receipt_passes_no_leader_check() {
    TestShard::run(async |shard| {
        let (partition, connection) = followed(&shard).await;
        let check = partition.begin_leader_check().unwrap();
        connection.send_live(partition.id());
        connection.next_message().unwrap();
        report(&connection, &partition, 0, None);
        assert!(check.outcome().await.is_err());
    });
}

#[test]
fn without_a_lease_a_silent_follower_sends_clients_away_until_it_reports_again() {
    TestShard::run(async |shard| {
        let (partition, connection) = followed(&shard).await;
        (0..SILENT_HEARTBEAT_COUNT).for_each(|_| connection.on_heartbeat());
        let refused = shard.produce(&partition, 10).await;
        assert!(matches!(refused, Err(PartitionError::NotLeader)));
        assert!(shard.offsets(&partition, 0).await.is_err());
        report(&connection, &partition, 0, None);
        assert!(shard.offsets(&partition, 0).await.is_ok());
    });
}

#[test]
fn without_a_lease_a_silent_follower_ends_the_watch_of_a_fetch_session() {
    TestShard::run(async |shard| {
        let (partition, connection) = followed(&shard).await;
        let (polls, changes) = (&shard.parts.polls, SessionChanges::default());
        let watch = changes.watch(7);
        let watched = || WatchItem {
            item: ReadItem {
                partition: partition.id(),
                offset: Offset(0),
                max_bytes: 1,
                current_epoch: LeaderEpoch::UNKNOWN,
                last_fetched_epoch: LeaderEpoch::UNKNOWN,
                client: Default::default(),
                isolation: Default::default(),
            },
            log_start: Offset(0),
            watch: Arc::downgrade(&watch),
        };
        assert!(polls.watch(watched()));
        polls.tick();
        assert!(changes.take(Default::default()).is_empty());
        (0..SILENT_HEARTBEAT_COUNT).for_each(|_| connection.on_heartbeat());
        polls.tick();
        assert_eq!(changes.take(Default::default()), [7]);
        assert!(!polls.watch(watched()));
    });
}

#[test]
fn without_a_lease_a_leadership_transfer_holds_no_batches() {
    TestShard::run(async |shard| {
        let (partition, connection) = followed(&shard).await;
        let now = shard.parts.context.clock().monotonic();
        partition
            .replica_mut()
            .leader_mut()
            .unwrap()
            .begin_leadership_transfer(Some(FOLLOWER), now);
        let held = shard.produce(&partition, 10);
        executor::spawn_local(shard.parts.review.clone().run()).detach();
        assert!(matches!(held.await, Err(PartitionError::NotLeader)));
        let produced = shard.produce(&partition, 10);
        shard.pass(1).await;
        connection.send_live(partition.id());
        report(
            &connection,
            &partition,
            0,
            Some(FromFollower::Acknowledge(Offset(1))),
        );
        assert_eq!(produced.await.unwrap(), Offset::ZERO);
    });
}

#[test]
fn the_high_watermark_waits_for_a_heartbeat_unless_the_follower_has_consumers() {
    TestShard::run(async |shard| {
        let (partition, connection) = followed(&shard).await;
        let sent_high_watermark = || match connection.next_message()?.delivery.last()? {
            (_, FromLeader::Batches { high_watermark, .. }) => Some(high_watermark.0),
            (_, FromLeader::Truncate(_)) => None,
        };
        for (end, has_consumers) in [(1, false), (2, true)] {
            report(&connection, &partition, 0, None);
            let produced = shard.produce(&partition, 10);
            shard.pass(1).await;
            assert_eq!(sent_high_watermark(), Some(end - 1));
            report(
                &connection,
                &partition,
                0,
                Some(FromFollower::Acknowledge(Offset(end))),
            );
            produced.await.unwrap();
            let status_only = Report {
                window_bytes: 1 << 20,
                has_clients: false,
                receipt_count: 0,
                items: Vec::new(),
            };
            let status = FollowerStatus {
                has_consumers,
                guard_level: 0,
            };
            let fields = status.to_fields();
            connection.take_report(status_only, &fields).unwrap();
            if !has_consumers {
                assert_eq!(sent_high_watermark(), None);
                connection.on_heartbeat();
            }
            assert_eq!(sent_high_watermark(), Some(end));
        }
    });
}
