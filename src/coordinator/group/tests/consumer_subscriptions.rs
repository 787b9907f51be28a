//! Tests of the changes that affect a consumer group's target assignment: subscriptions, regexes, topics, racks and assignors.

use super::consumer_stage::{Consumer, names};
use super::stage::{Stage, seconds};
use crate::group::{GroupError, GroupState, Job};
use corelog_base::config::Assignor;
use corelog_base::model::TopicName;

fn with_regex(id: &str, regex: &str) -> Consumer {
    Consumer::new(id).with(|request| (request.topics, request.regex) = (None, Some(regex.into())))
}

#[test]
fn the_target_follows_created_grown_and_deleted_topics() {
    let mut stage = Stage::new();
    let mut group = stage
        .converge([Consumer::new("a").with(|request| request.topics = Some(names(&["t", "u"])))]);
    for (name, partition_count, owned_count, new_epochs) in [
        ("u", 2, 6, 1),
        ("t", 5, 7, 1),
        ("other", 1, 7, 0),
        ("t", 0, 2, 1),
    ] {
        let epoch = group[0].epoch();
        stage.cluster.set_topic(name, partition_count);
        group = stage.converge(group);
        assert_eq!(
            (group[0].owned().len(), group[0].epoch()),
            (owned_count, epoch + new_epochs)
        );
    }
}

#[test]
fn a_member_loses_an_unsubscribed_topic_before_the_next_target() {
    let mut stage = Stage::new();
    stage.cluster.rules.borrow_mut().timing.assignment_interval = seconds(1);
    let [mut a] = stage.converge([Consumer::new("a")]);
    a.request.topics = Some(names(&["u"]));
    stage.beat(&mut a);
    assert_eq!(
        (a.indexes(), stage.described().state),
        (vec![], GroupState::Assigning)
    );
}

#[test]
fn the_most_requested_assignor_wins() {
    let mut stage = Stage::new();
    let asking = |id, assignor| Consumer::new(id).with(|request| request.assignor = Some(assignor));
    let [b, a] = stage.converge([
        asking("b", Assignor::Range).with_instance("i"),
        Consumer::new("a"),
    ]);
    assert_eq!(
        (stage.described().assignor, b.indexes(), a.indexes()),
        (Assignor::Range, vec![0, 1], vec![2, 3])
    );
    stage.converge([a, b, asking("c", Assignor::Uniform)]);
    assert_eq!(stage.described().assignor, Assignor::Uniform);
}

#[test]
fn members_get_the_partitions_of_their_rack() {
    let mut stage = Stage::new();
    let in_rack = |rack: &str| Consumer::new(rack).with(|request| request.rack = Some(rack.into()));
    let [even, odd] = stage.converge([in_rack("even"), in_rack("odd")]);
    assert_eq!((even.indexes(), odd.indexes()), (vec![0, 2], vec![1, 3]));
}

#[test]
fn a_regex_is_matched_again_for_new_topics_and_stored_while_it_is_used() {
    let mut stage = Stage::new();
    let [a] = stage.converge([with_regex("a", "t.*")]);
    assert_eq!(a.owned().len(), 4);
    stage.cluster.set_topic("t2", 1);
    stage.cluster.set_topic("at", 1);
    stage.send(&a).unwrap();
    assert!(stage.jobs.is_empty(), "matches are a second apart");
    stage.advance(seconds(1));
    let [a] = stage.converge([a]);
    assert_eq!(a.owned().len(), 5);
    stage.restart();
    let [again] = stage.converge([a.clone()]);
    assert_eq!((again.epoch(), again.owned()), (a.epoch(), a.owned()));
    let written = stage.log.len();
    stage.send(&a.at_epoch(-1)).unwrap();
    assert_eq!(stage.record_types(written), [-8, -7, -5, -16, 3, 6]);
}

#[test]
fn a_new_regex_for_the_same_topics_revokes_nothing() {
    let mut stage = Stage::new();
    let [mut a] = stage.converge([with_regex("a", "t")]);
    a.request.regex = Some("t|u".into());
    for _ in 0..3 {
        stage.beat(&mut a);
        assert_eq!(a.owned().len(), 4);
        stage.finish_job();
    }
    assert_eq!(stage.described().state, GroupState::Stable);
}

#[test]
fn a_slow_match_delays_the_other_members_by_a_second_at_most() {
    let mut stage = Stage::new();
    stage.send(&with_regex("a", "slow")).unwrap();
    stage.advance(seconds(1));
    let mut b = Consumer::new("b");
    stage.beat(&mut b);
    assert_eq!(b.owned().len(), 4);
}

#[test]
fn a_regex_that_matches_more_than_a_record_holds_is_refused() {
    let mut stage = Stage::new();
    let mut a = with_regex("a", ".*");
    stage.beat(&mut a);
    let Some(Job::Match(job)) = stage.jobs.pop_front() else {
        panic!("the join begins a match");
    };
    let matched = (0..4_000).map(|number| TopicName::new(&format!("{number:0200}")).unwrap());
    let effects = stage
        .coordinator
        .on_matched(job, Ok(matched.collect()), stage.now, stage.wall);
    stage.absorb(effects);
    assert!(
        matches!(stage.send(&a), Err(GroupError::InvalidRegex(reason)) if reason.contains("768 KiB"))
    );
}

#[test]
fn the_regexes_of_one_group_share_a_limit_for_the_names_that_they_match() {
    let mut stage = Stage::new();
    for member in 0..7 {
        let mut consumer = with_regex(&format!("m{member}"), &format!(".*|{member}"));
        stage.beat(&mut consumer);
        let at = stage
            .jobs
            .iter()
            .position(|job| matches!(job, Job::Match(_)));
        let Some(Job::Match(job)) = stage.jobs.remove(at.unwrap()) else {
            unreachable!();
        };
        let matched = (0..3_000).map(|number| TopicName::new(&format!("{number:0200}")).unwrap());
        let effects =
            stage
                .coordinator
                .on_matched(job, Ok(matched.collect()), stage.now, stage.wall);
        stage.absorb(effects);
        let is_refused = matches!(stage.send(&consumer), Err(GroupError::InvalidRegex(reason)) if reason.contains("4 MiB"));
        assert_eq!(is_refused, member == 6);
    }
}

#[test]
fn a_target_that_was_computed_for_a_replaced_static_member_is_discarded() {
    let mut stage = Stage::new();
    stage.cluster.set_topic("t", 3_000);
    let [a] = stage.converge([Consumer::new("a").with_instance("i")]);
    let mut b = Consumer::new("b");
    stage.beat(&mut b);
    assert_eq!(stage.jobs.len(), 1);
    stage.send(&a.at_epoch(-2)).unwrap();
    let [successor, b] = stage.converge([Consumer::new("a2").with_instance("i"), b]);
    assert_eq!((successor.owned().len(), b.owned().len()), (1_500, 1_500));
}
