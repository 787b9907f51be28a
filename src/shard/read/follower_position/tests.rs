use std::rc::Rc;
use std::sync::{Arc, Weak};

use super::*;
use crate::call::ReplyTo;
use crate::command::{ListOffsetsItem, OffsetAt, ReadBounds, ReadReply, ReadRequest, WatchItem};
use crate::long_poll::LongPoll;
use crate::session_watch::{SessionChanges, news_size};
use crate::test_shard::TestShard;
use corelog_base::model::{LeaderEpoch, NodeId, Offset};
use corelog_io::clock::Monotonic;

const LEADER: NodeId = NodeId(2);
const SUBSCRIPTION: u64 = 7;

/// Creates an in-sync follower in epoch 2. Offset 0 has epoch 0 and is committed. Offsets 1 and 2 have epoch 1 and are not committed.
async fn follower(shard: &TestShard) -> Rc<HostedPartition> {
    let partition = shard.create("t", &[]).await;
    shard.produce(&partition, 10).await.unwrap();
    shard.elect(&partition, Some(TestShard::NODE)).await;
    shard.add_silent_follower(&partition).await;
    let _uncommitted = [shard.produce(&partition, 10), shard.produce(&partition, 10)];
    shard.pass(1).await;
    shard
        .change_partition(&partition, |state| state.replicas.push(LEADER))
        .await;
    shard.elect(&partition, Some(LEADER)).await;
    partition
}

fn hear(shard: &TestShard, partition: &HostedPartition, high_watermark: i64) {
    let high_watermark = Offset(high_watermark);
    let waiters = (partition.replica_mut()).on_leader_high_watermark(SUBSCRIPTION, high_watermark);
    shard.parts.replies.on_visible(partition, waiters);
}

fn item(partition: &HostedPartition, offset: i64) -> ReadItem {
    ReadItem {
        partition: partition.id(),
        offset: Offset(offset),
        max_bytes: 1 << 20,
        current_epoch: LeaderEpoch::UNKNOWN,
        last_fetched_epoch: LeaderEpoch::UNKNOWN,
        client: ReadClient::AnyReplica,
        isolation: Default::default(),
    }
}

async fn read(shard: &TestShard, item: ReadItem) -> ReadReply {
    let request = ReadRequest {
        items: vec![item],
        bounds: ReadBounds::Whole { max_bytes: 1 << 20 },
        min_bytes: 0,
        max_pieces: 100,
        sent_at: Monotonic::ZERO,
    };
    let (reply, replies) = ReplyTo::outside();
    shard.parts.reader.read(request, reply);
    replies.await.unwrap().remove(0)
}

/// Runs the read, and describes its result in a few words.
async fn outcome(shard: &TestShard, item: ReadItem) -> String {
    match read(shard, item).await {
        Ok(done) => match done.diverging_epoch {
            Some(end) => format!("epoch {} ends at {}", end.epoch, end.offset),
            None if done.records_bytes == 0 => "empty".into(),
            None => "records".into(),
        },
        Err(error) => format!("{error:?}").split(' ').next().unwrap().into(),
    }
}

#[test]
fn an_accepted_follower_serves_records_up_to_its_high_watermark() {
    TestShard::run(async |shard| {
        let partition = follower(&shard).await;
        assert_eq!(outcome(&shard, item(&partition, 0)).await, "NotLeader");
        hear(&shard, &partition, 1);
        for (offset, expected) in [
            (-1, "OffsetOutOfRange"),
            (0, "records"),
            (1, "empty"),
            (2, "OffsetNotAvailable"),
            (99, "OffsetNotAvailable"),
        ] {
            assert_eq!(outcome(&shard, item(&partition, offset)).await, expected);
        }
        let one_batch_bytes = read(&shard, item(&partition, 0))
            .await
            .unwrap()
            .records_bytes;
        hear(&shard, &partition, 3);
        let done = read(&shard, item(&partition, 0)).await.unwrap();
        assert_eq!(
            (done.records_bytes, done.high_watermark),
            (3 * one_batch_bytes, Offset(3))
        );
        let old_client = ReadItem {
            client: ReadClient::LeaderOnly,
            ..item(&partition, 0)
        };
        assert_eq!(outcome(&shard, old_client).await, "NotLeader");
    });
}

#[test]
fn a_follower_checks_the_current_and_the_last_fetched_epoch() {
    TestShard::run(async |shard| {
        let partition = follower(&shard).await;
        hear(&shard, &partition, 3);
        for (current, last_fetched, expected) in [
            (1, -1, "FencedLeaderEpoch"),
            (3, -1, "UnknownLeaderEpoch"),
            (2, 1, "records"),
            (2, 0, "epoch 0 ends at 1"),
            (-1, 3, "NotLeader"),
        ] {
            let item = ReadItem {
                current_epoch: LeaderEpoch(current),
                last_fetched_epoch: LeaderEpoch(last_fetched),
                ..item(&partition, 2)
            };
            assert_eq!(outcome(&shard, item).await, expected);
        }
    });
}

#[test]
fn a_follower_outside_the_isr_keeps_no_consumer_waiting() {
    TestShard::run(async |shard| {
        let partition = follower(&shard).await;
        hear(&shard, &partition, 1);
        shard
            .change_partition(&partition, |state| state.isr = vec![LEADER])
            .await;
        assert_eq!(outcome(&shard, item(&partition, 0)).await, "records");
        assert_eq!(outcome(&shard, item(&partition, 1)).await, "NotLeader");
        let tool = ReadItem {
            client: ReadClient::Debugging,
            ..item(&partition, 1)
        };
        assert_eq!(outcome(&shard, tool).await, "empty");
    });
}

#[test]
fn a_new_high_watermark_wakes_long_polls_and_reports_to_watches() {
    TestShard::run(async |shard| {
        let partition = follower(&shard).await;
        hear(&shard, &partition, 1);
        let (polls, changes) = (&shard.parts.polls, SessionChanges::default());
        let watch = changes.watch(4);
        assert!(polls.watch(WatchItem {
            item: item(&partition, 1),
            log_start: Offset::ZERO,
            watch: Arc::downgrade(&watch),
        }));
        let (reply, woken) = ReplyTo::outside();
        let poll = Arc::new(LongPoll::new(1, reply));
        polls.await_data(vec![item(&partition, 1)], Arc::downgrade(&poll));
        hear(&shard, &partition, 1);
        assert!(!woken.is_ready() && changes.take(Weak::new()).is_empty());
        hear(&shard, &partition, 2);
        assert!(woken.is_ready());
        assert_eq!(changes.take(Weak::new()), [4]);
    });
}

#[test]
fn a_follower_delivers_to_a_watch_and_lets_its_fetch_wait_for_min_bytes() {
    TestShard::run(async |shard| {
        let partition = follower(&shard).await;
        hear(&shard, &partition, 1);
        let (item, changes) = (item(&partition, 1), SessionChanges::default());
        let watch = changes.watch(4);
        (shard.parts.polls).watch_changes(&item, Arc::downgrade(&watch));
        let (reply, woken) = ReplyTo::outside();
        let poll = Arc::new(LongPoll::new(10_000, reply));
        changes.take(Arc::downgrade(&poll));
        hear(&shard, &partition, 2);
        assert!(!woken.is_ready());
        assert!(news_size(&watch, &item).unwrap().bytes > 0);
    });
}

#[test]
fn the_end_of_the_subscription_sends_waiting_consumers_to_the_leader() {
    TestShard::run(async |shard| {
        let partition = follower(&shard).await;
        hear(&shard, &partition, 1);
        let (reply, _woken) = ReplyTo::outside();
        let poll = Arc::new(LongPoll::new(1, reply));
        let polls = &shard.parts.polls;
        polls.await_data(vec![item(&partition, 1)], Arc::downgrade(&poll));
        let woken_count = |number| partition.replica_mut().on_unsubscribed(number).len();
        assert_eq!(
            [woken_count(SUBSCRIPTION - 1), woken_count(SUBSCRIPTION)],
            [0, 1]
        );
        assert_eq!(outcome(&shard, item(&partition, 1)).await, "NotLeader");
    });
}

#[test]
fn a_truncation_wakes_the_readers_and_hides_the_log_until_the_leader_accepts_it() {
    TestShard::run(async |shard| {
        let partition = follower(&shard).await;
        hear(&shard, &partition, 1);
        let (reply, woken) = ReplyTo::outside();
        let poll = Arc::new(LongPoll::new(1, reply));
        let parts = &shard.parts;
        parts
            .polls
            .await_data(vec![item(&partition, 1)], Arc::downgrade(&poll));
        let lock = parts.hosting.lock().await;
        parts
            .truncator
            .truncate_to(&partition, Offset(1), &lock)
            .await
            .unwrap();
        shard.pass(1).await;
        assert!(woken.is_ready());
        assert_eq!(outcome(&shard, item(&partition, 0)).await, "NotLeader");
        hear(&shard, &parts.table.get(partition.id()).unwrap(), 1);
        assert_eq!(outcome(&shard, item(&partition, 0)).await, "records");
    });
}

#[test]
fn only_a_debugging_client_lists_the_offsets_of_a_follower() {
    TestShard::run(async |shard| {
        let partition = follower(&shard).await;
        hear(&shard, &partition, 1);
        let list = async |at, client| {
            let item = ListOffsetsItem {
                partition: partition.id(),
                current_epoch: LeaderEpoch::UNKNOWN,
                at,
                client,
                isolation: Default::default(),
            };
            let listed = shard.parts.lookups.list_offset(item).await.ok()??;
            Some(listed.offset.0)
        };
        assert_eq!(list(OffsetAt::Latest, ReadClient::LeaderOnly).await, None);
        assert_eq!(
            list(OffsetAt::Earliest, ReadClient::Debugging).await,
            Some(0)
        );
        assert_eq!(list(OffsetAt::Latest, ReadClient::Debugging).await, Some(3));
    });
}
