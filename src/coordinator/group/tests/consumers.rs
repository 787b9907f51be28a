//! Heartbeats of the consumer protocol: reconciliation, epochs, timeouts, static members and intervals.

use std::time::Duration;

use super::consumer_stage::Consumer;
use super::stage::{Stage, group, leave, seconds};
use crate::group::{
    GroupAnswer, GroupError, GroupRequest, GroupState, InstanceId, LeaveRequest, LeavingMember,
    MemberId,
};

/// Returns two consumers: `a`, which owns all partitions of topic `t`, and `b`, which has just joined.
fn second_joins(stage: &mut Stage) -> (Consumer, Consumer) {
    let ([a], mut b) = (stage.converge([Consumer::new("a")]), Consumer::new("b"));
    stage.beat(&mut b);
    (a, b)
}

#[test]
fn the_first_member_gets_everything_in_its_first_response() {
    let (mut stage, mut a) = (Stage::new(), Consumer::new("a"));
    stage.beat(&mut a);
    assert_eq!(
        (a.epoch(), a.indexes(), a.interval),
        (2, vec![0, 1, 2, 3], seconds(5))
    );
    let written = stage.log.len();
    assert_eq!(stage.send(&a.bare()).unwrap().assignment, None);
    assert_eq!(stage.send(&a).unwrap().assignment, Some(a.owned()));
    assert_eq!(stage.log.len(), written, "a quiet heartbeat writes nothing");
}

#[test]
fn a_partition_moves_only_after_its_owner_has_acknowledged_the_revocation() {
    let mut stage = Stage::new();
    let (mut a, mut b) = second_joins(&mut stage);
    let blocking = |stage: &mut Stage| stage.coordinator.sample(&group()).unwrap().blocking_members;
    assert_eq!(
        (b.epoch(), b.indexes(), blocking(&mut stage)),
        (3, vec![], vec!["a".into()])
    );
    let owns_all = a.clone();
    stage.beat(&mut a);
    assert_eq!((a.epoch(), a.indexes()), (2, vec![2, 3]));
    for unacknowledged in [owns_all, a.bare()] {
        stage.send(&unacknowledged).unwrap();
        stage.beat(&mut b);
        assert!(b.owned().is_empty());
    }
    let described = stage.described();
    assert_eq!(described.state, GroupState::Reconciling);
    assert!(described.members[0].is_blocking && !described.members[1].is_blocking);
    stage.beat(&mut a);
    stage.beat(&mut b);
    assert_eq!(
        (a.epoch(), b.indexes(), blocking(&mut stage)),
        (3, vec![0, 1], vec![])
    );
    assert_eq!(stage.described().state, GroupState::Stable);
}

#[test]
fn only_the_previous_epoch_with_assigned_partitions_is_not_fenced() {
    let mut stage = Stage::new();
    let (mut a, _) = second_joins(&mut stage);
    let owns_all = a.clone();
    stage.beat(&mut a);
    assert_eq!(stage.send(&a).unwrap().epoch.0, 3);
    for fenced in [a.at_epoch(4), a.at_epoch(1), a.bare(), owns_all] {
        assert_eq!(stage.send(&fenced), Err(GroupError::FencedMemberEpoch));
    }
    // A third member bumps the epoch again. `a` has now missed the responses with epochs 3 and 4, and is still not fenced.
    stage
        .send(&Consumer::new("c").with(|request| request.topics = Some([].into())))
        .unwrap();
    assert_eq!(stage.send(&a).unwrap().epoch.0, 4);
    assert_eq!(stage.send(&a).unwrap().epoch.0, 4);
}

#[test]
fn strangers_and_oversized_requests_are_refused_without_a_record() {
    let mut stage = Stage::new();
    let stranger = Consumer::new("x").at_epoch(1);
    assert_eq!(stage.send(&stranger), Err(GroupError::GroupNotFound));
    let [a] = stage.converge([Consumer::new("a")]);
    stage.cluster.rules.borrow_mut().max_size = 1;
    let written = stage.log.len();
    assert_eq!(stage.send(&stranger), Err(GroupError::UnknownMember));
    assert_eq!(
        stage.send(&stranger.at_epoch(-1)),
        Err(GroupError::UnknownMember)
    );
    assert_eq!(stage.send(&Consumer::new("b")), Err(GroupError::GroupFull));
    assert_eq!(
        stage.send(&Consumer::new(&"b".repeat(1_025))),
        Err(GroupError::TooLong)
    );
    assert_eq!(
        stage.send(&Consumer::new("a")).unwrap().assignment,
        Some(a.owned())
    );
    assert_eq!(stage.log.len(), written);
}

#[test]
fn full_memory_refuses_only_new_members() {
    let mut stage = Stage::new();
    let [a] = stage.converge([Consumer::new("a")]);
    stage.coordinator.set_bytes_max(stage.coordinator.bytes());
    assert_eq!(stage.send(&Consumer::new("b")), Err(GroupError::GroupFull));
    stage.send(&a).unwrap();
}

#[test]
fn a_silent_member_is_removed_by_kafkas_tombstones() {
    let mut stage = Stage::new();
    let [a, b] = stage.converge([Consumer::new("a"), Consumer::new("b")]);
    let written = stage.log.len();
    stage.advance(seconds(44));
    stage.send(&b).unwrap();
    stage.advance(seconds(1));
    assert_eq!(stage.member_ids(), ["b"]);
    assert_eq!(stage.record_types(written), [-8, -7, -5, 3]);
    assert_eq!(stage.send(&a), Err(GroupError::UnknownMember));
    assert_eq!(stage.converge([b])[0].owned().len(), 4);
}

#[test]
fn a_member_that_does_not_revoke_is_removed_also_by_the_next_coordinator() {
    for restarts in [false, true] {
        let mut stage = Stage::new();
        let (a, _) = second_joins(&mut stage);
        stage.send(&a).unwrap();
        if restarts {
            stage.restart();
        }
        stage.advance(seconds(19));
        stage.send(&a).unwrap();
        stage.advance(seconds(1));
        assert_eq!(stage.member_ids(), ["b"]);
    }
}

#[test]
fn a_static_member_leaves_its_partitions_to_its_successor() {
    let mut stage = Stage::new();
    let [a, b] = stage.converge([Consumer::new("a").with_instance("i"), Consumer::new("b")]);
    let mut successor = Consumer::new("a2").with_instance("i");
    assert_eq!(stage.send(&successor), Err(GroupError::UnreleasedInstance));
    assert_eq!(
        stage.send(&b.clone().with_instance("i")),
        Err(GroupError::FencedInstance)
    );
    assert_eq!(stage.send(&a.at_epoch(-2)).unwrap().epoch.0, -2);
    stage.restart();
    assert_eq!(stage.send(&b).unwrap().assignment, Some(b.owned()));
    stage.send(&successor).expect("this response is lost");
    stage.beat(&mut successor);
    assert_eq!(
        (successor.epoch(), successor.owned()),
        (a.epoch(), a.owned())
    );
    assert_eq!(stage.send(&a), Err(GroupError::FencedInstance));

    stage.send(&successor.at_epoch(-2)).unwrap();
    stage.advance(seconds(30));
    stage.send(&b).unwrap();
    stage.advance(seconds(15));
    assert_eq!(stage.converge([b])[0].owned().len(), 4);
}

#[test]
fn an_administrator_removes_members_with_one_new_epoch() {
    let mut stage = Stage::new();
    let [a, ..] = stage.converge([
        Consumer::new("a"),
        Consumer::new("b").with_instance("i"),
        Consumer::new("c"),
    ]);
    let named = |member: &str, instance: Option<&str>| LeavingMember {
        member: MemberId::new(member),
        instance: instance.map(InstanceId::new),
    };
    let members = vec![
        named("c", Some("i")),
        named("", Some("i")),
        named("c", None),
        named("c", None),
    ];
    let results = vec![
        Err(GroupError::FencedInstance),
        Ok(()),
        Ok(()),
        Err(GroupError::UnknownMember),
    ];
    let request = GroupRequest::Leave(LeaveRequest {
        group: group(),
        members,
    });
    assert_eq!(stage.call(request), GroupAnswer::Leave(Ok(results)));
    assert_eq!(
        (stage.described().epoch.0, stage.member_ids()),
        (a.epoch() + 1, vec!["a".into()])
    );
    stage.call(leave(&[&a.request.member]));
    assert_eq!(stage.described().state, GroupState::Empty);
}

#[test]
fn members_that_wait_get_a_short_interval_until_the_wait_is_long() {
    let mut stage = Stage::new();
    let (a, mut b) = second_joins(&mut stage);
    assert_eq!(b.interval, Duration::from_millis(50));
    stage.advance(seconds(20));
    stage.beat(&mut b);
    assert_eq!(b.interval, seconds(1));
    for consumer in stage.converge([a, b]) {
        assert_eq!(consumer.interval, seconds(5));
    }
}

#[test]
fn joins_within_the_assignment_interval_share_one_target() {
    let mut stage = Stage::new();
    stage.cluster.rules.borrow_mut().timing.assignment_interval = seconds(1);
    let (a, b) = second_joins(&mut stage);
    assert_eq!((b.epoch(), b.interval), (a.epoch(), seconds(1)));
    stage.advance(Duration::from_millis(700));
    let mut c = Consumer::new("c");
    stage.beat(&mut c);
    assert_eq!(
        (c.interval, stage.described().state),
        (Duration::from_millis(300), GroupState::Assigning)
    );
    stage.advance(c.interval);
    let [a, ..] = stage.converge([a, b, c]);
    assert_eq!((a.epoch(), stage.generation_count), (4, 2));
}

#[test]
fn a_thousand_members_converge_with_bounded_heartbeats_and_writes() {
    let mut stage = Stage::new();
    stage.cluster.set_topic("t", 10_000);
    let mut consumers: Vec<_> = (0..1_000)
        .map(|number| Consumer::new(&format!("{number:0200}")))
        .collect();
    for round in 0..4 {
        for consumer in &mut consumers {
            stage.beat(consumer);
        }
        if round == 1 {
            let rate: f64 = consumers
                .iter()
                .map(|consumer| 1.0 / consumer.interval.as_secs_f64())
                .sum();
            assert!(rate < 1_500.0, "{rate} heartbeats a second");
        }
        while stage.finish_job() {}
        while let Some(write) = stage.writes.front() {
            assert!(
                write.records.len() < 600,
                "a large target takes several writes"
            );
            stage.commit_one_write();
        }
    }
    consumers
        .iter_mut()
        .for_each(|consumer| stage.beat(consumer));
    assert_eq!(stage.described().state, GroupState::Stable);
    assert!(
        consumers
            .iter()
            .all(|consumer| consumer.owned().len() == 10)
    );
}
