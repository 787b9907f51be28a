use super::*;
use corelog_metadata::Partition;

const OWN: Offset = Offset(10);

fn at(seconds: u64) -> Monotonic {
    Monotonic::ZERO + Duration::from_secs(seconds)
}

fn subscription(number: u64) -> SubscriptionId {
    SubscriptionId {
        broker_epoch: BrokerEpoch(1),
        number,
    }
}

/// The followers 2 and 3 of leader 1, with the durable ends in `durable`.
fn followers(isr: &[i32], durable: [i64; 2]) -> Followers {
    let state = Partition {
        isr: isr.iter().copied().map(NodeId).collect(),
        ..Partition::new([1, 2, 3].map(NodeId).into())
    };
    let mut followers = Followers::default();
    followers.renew(
        Leadership {
            state: &state,
            min_in_sync_count: 2,
            now: at(0),
        },
        OWN,
    );
    assert_eq!(followers.committed_up_to(OWN), None);
    for (node, durable) in (2..).zip(durable) {
        followers.on_report(NodeId(node), subscription(1), Offset(durable), OWN, at(0));
    }
    followers
}

fn review(followers: &mut Followers, needed: i64, seconds: u64) -> Option<IsrChange> {
    followers.review(
        &Nodes::example(),
        OWN,
        Offset(needed),
        Duration::from_secs(30),
        at(seconds),
    )
}

#[test]
fn the_high_watermark_is_the_lowest_durable_end_in_the_isr_and_stops_below_min_isr() {
    assert_eq!(
        followers(&[1, 2, 3], [8, 5]).committed_up_to(OWN),
        Some(Offset(5))
    );
    assert_eq!(followers(&[1, 2], [12, 5]).committed_up_to(OWN), Some(OWN));
    assert_eq!(followers(&[1], [10, 10]).committed_up_to(OWN), None);
}

#[test]
fn a_lagging_follower_is_awaited_until_the_controller_removes_it_from_the_isr() {
    let mut followers = followers(&[1, 2, 3], [10, 5]);
    assert_eq!(review(&mut followers, 5, 30), None);
    assert_eq!(review(&mut followers, 5, 31).unwrap().leaving, [NodeId(3)]);
    assert_eq!(followers.committed_up_to(OWN), Some(Offset(5)));
}

#[test]
fn the_followers_of_a_quiet_partition_do_not_lag_without_a_review() {
    assert!(!followers(&[1, 2, 3], [10, 5]).renew_if_caught_up(OWN, at(40)));
    assert!(!followers(&[1, 2], [10, 10]).renew_if_caught_up(OWN, at(40)));
    let mut followers = followers(&[1, 2, 3], [10, 10]);
    assert!(followers.renew_if_caught_up(OWN, at(40)));
    let lag_max = Duration::from_secs(30);
    assert_eq!(
        followers.review(&Nodes::example(), OWN.plus(1), OWN, lag_max, at(41)),
        None
    );
}

#[test]
fn late_messages_of_an_earlier_subscription_are_ignored() {
    let mut followers = followers(&[1, 2, 3], [10, 5]);
    followers.on_report(NodeId(3), subscription(2), Offset(8), OWN, at(0));
    for late in [Offset(6), OWN] {
        followers.on_report(NodeId(3), subscription(1), late, OWN, at(0));
        assert_eq!(followers.committed_up_to(OWN), Some(Offset(8)));
    }
    followers.on_unsubscribed(NodeId(3), subscription(1));
    assert_eq!(followers.subscribed_count(), 3);
}

#[test]
fn a_probe_round_needs_every_replica_that_may_be_elected_including_one_that_joins() {
    let mut followers = followers(&[1, 2], [10, 5]);
    let first = followers.begin_probe_round();
    assert!(!followers.have_answered(first));
    followers.on_probe_answered(NodeId(2), subscription(1), first);
    assert!(followers.have_answered(first));

    review(&mut followers, 5, 1).unwrap();
    let second = followers.begin_probe_round();
    followers.on_probe_answered(NodeId(2), subscription(1), second);
    followers.on_probe_answered(NodeId(3), subscription(1), first);
    assert!(!followers.have_answered(second));
    followers.on_probe_answered(NodeId(3), subscription(1), second);
    assert!(followers.have_answered(second));
}

#[test]
fn a_silent_or_absent_follower_is_unreachable_unless_it_cannot_be_elected() {
    let mut followers = followers(&[1, 2], [10, 5]);
    followers.on_unsubscribed(NodeId(3), subscription(1));
    assert!(followers.are_reachable());
    for is_silent in [true, false] {
        followers.set_silent(NodeId(2), subscription(1), is_silent);
        assert_eq!(followers.are_reachable(), !is_silent);
    }
    let state = Partition {
        isr: vec![NodeId(1), NodeId(2)],
        elr: vec![NodeId(3)],
        ..Partition::new([1, 2, 3].map(NodeId).into())
    };
    let leadership = Leadership {
        state: &state,
        min_in_sync_count: 2,
        now: at(1),
    };
    followers.renew(leadership, OWN);
    assert!(!followers.are_reachable());
}

#[test]
fn the_compacted_end_needs_a_report_from_every_follower_in_its_current_subscription() {
    let mut followers = followers(&[1, 2], [10, 10]);
    followers.on_compacted(NodeId(2), subscription(1), Offset(8));
    assert_eq!(followers.compacted_end(OWN), Offset::ZERO);
    followers.on_compacted(NodeId(3), subscription(1), Offset(6));
    assert_eq!(followers.compacted_end(OWN), Offset(6));
    assert_eq!(followers.compacted_end(Offset(4)), Offset(4));
    followers.on_report(NodeId(3), subscription(2), Offset(0), OWN, at(0));
    followers.on_compacted(NodeId(3), subscription(1), Offset(6));
    assert_eq!(followers.compacted_end(OWN), Offset::ZERO);
}

#[test]
fn a_follower_that_joins_is_waited_for_from_the_proposal_on() {
    let mut followers = followers(&[1, 2], [10, 5]);
    assert_eq!(review(&mut followers, 6, 1), None);
    assert_eq!(
        review(&mut followers, 5, 1).unwrap().joining,
        [(NodeId(3), BrokerEpoch(1))]
    );
    assert_eq!(followers.committed_up_to(OWN), Some(Offset(5)));
}

#[test]
#[should_panic(expected = "listed once")]
fn a_follower_does_not_count_twice() {
    let mut followers = followers(&[1, 2], [10, 10]);
    followers.all[1].node = NodeId(2);
    followers.assert_invariants();
}

#[test]
#[should_panic(expected = "is near")]
fn a_follower_that_is_gone_is_not_near() {
    let mut followers = followers(&[1, 2], [10, 10]);
    (followers.all[1].is_subscribed, followers.all[1].is_near) = (false, true);
    followers.assert_invariants();
}

#[test]
#[should_panic(expected = "a proposal ends")]
fn a_proposal_does_not_outlive_its_epoch() {
    let mut followers = followers(&[1, 2], [10, 10]);
    review(&mut followers, 10, 0).unwrap();
    followers.partition_epoch += 1;
    followers.assert_invariants();
}

/// The leader appends one record each millisecond, and follower 3 acknowledges each after
/// `latency_ms`, until it hangs at `hangs_at_ms`. Returns whether it joins the ISR, and for how many
/// milliseconds the high watermark waits for it until then.
fn join_beside_a_steady_producer(latency_ms: i64, hangs_at_ms: i64) -> (bool, i64) {
    let (mut followers, nodes) = (followers(&[1, 2], [10, 0]), Nodes::example());
    let (mut high_watermark, mut waited_ms) = (OWN, 0);
    followers.set_sent_all(NodeId(3), subscription(1), true);
    let round_trip = Duration::from_millis(latency_ms as u64);
    followers.set_round_trip(NodeId(3), subscription(1), round_trip);
    for ms in 1..60_000 {
        let (own, now) = (OWN.plus(ms), at(0) + Duration::from_millis(ms as u64));
        let durable = OWN.plus(ms.min(hangs_at_ms) - latency_ms).max(Offset::ZERO);
        followers.on_report(NodeId(2), subscription(1), own, own, now);
        followers.on_report(NodeId(3), subscription(1), durable, own, now);
        high_watermark = high_watermark.max(followers.committed_up_to(own).unwrap());
        waited_ms += i64::from(high_watermark < own);
        let lag_max = Duration::from_secs(30);
        if let Some(change) = followers.review(&nodes, own, high_watermark, lag_max, now) {
            assert_eq!(change.joining, [(NodeId(3), BrokerEpoch(1))]);
            assert!(durable >= high_watermark);
            return (true, waited_ms);
        }
    }
    (false, waited_ms)
}

#[test]
fn a_follower_at_any_distance_joins_after_the_high_watermark_has_waited_one_round_trip() {
    for latency_ms in [5, 40, 60, 250, 1_000, 14_000] {
        let joined = join_beside_a_steady_producer(latency_ms, i64::MAX);
        assert_eq!(joined, (true, latency_ms), "{latency_ms} ms");
    }
}

#[test]
fn a_follower_that_hangs_while_it_is_awaited_holds_the_high_watermark_for_two_round_trips() {
    assert_eq!(join_beside_a_steady_producer(250, 600), (false, 551));
}
