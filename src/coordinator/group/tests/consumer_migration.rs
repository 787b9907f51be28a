//! Tests of converting a group between the classic protocol and the consumer protocol.

use bytes::Bytes;

use super::consumer_stage::{Consumer, response_in};
use super::stage::{
    Stage, group, join, join_request, join_static, protocol, rejoin, seconds, simple_commit,
    subscription, sync,
};
use crate::group::embedded_protocol::Assignment;
use crate::group::{
    Cluster, GroupAnswer, GroupError, GroupRequest, GroupState, JoinRequest, Joined, WriteRefused,
};
use corelog_base::config::MigrationPolicy;

const ALL_OF_T: &[u8] =
    b"\0\x01\0\0\0\x01\0\x01t\0\0\0\x04\0\0\0\0\0\0\0\x01\0\0\0\x02\0\0\0\x03\0\0\0\0";
const NOTHING_WITH_USER_DATA: &[u8] = b"\0\x01\0\0\0\0\0\0\0\x01x";

/// A stable classic group of one member.
fn classic_group(stage: &mut Stage, request: JoinRequest, assignment: &'static [u8]) -> Joined {
    let token = stage.ask(GroupRequest::Join(request));
    let joined = stage.joined(token);
    stage.call(sync(&joined, &[(&joined.member, assignment)]));
    joined
}

fn joined_by(stage: &mut Stage, request: GroupRequest) -> Result<Joined, GroupError> {
    match stage.call(request) {
        GroupAnswer::Join(result) => result.map_err(|refused| refused.error),
        other => panic!("{other:?}"),
    }
}

fn synced_count(stage: &mut Stage, joined: &Joined) -> usize {
    let GroupAnswer::Sync(Ok(synced)) = stage.call(sync(joined, &[])) else {
        panic!("the sync is refused");
    };
    assert!(synced.assignment.ends_with(&[0xff; 4]), "null user data");
    let assignment = Assignment::decode(&synced.assignment, &*stage.cluster.topics());
    assignment.unwrap().partitions.len()
}

/// Creates a group with one classic member and one member of the consumer protocol, which own two partitions each.
fn mixed_group(stage: &mut Stage) -> (Joined, Consumer) {
    let (old, mut new) = (
        classic_group(stage, join_request(&[]), ALL_OF_T),
        Consumer::new("new"),
    );
    stage.beat(&mut new);
    assert!(new.owned().is_empty());
    assert_eq!(
        stage.heartbeat(&old.member, old.generation),
        Err(GroupError::RebalanceInProgress)
    );
    let old = joined_by(stage, rejoin(&old.member)).unwrap();
    assert!(old.leader.is_unknown());
    assert_eq!(synced_count(stage, &old), 2);
    let [new] = stage.converge([new]);
    (old, new)
}

#[test]
fn a_classic_group_is_upgraded_online_and_downgraded_when_the_last_new_member_leaves() {
    let mut stage = Stage::new();
    let (old, new) = mixed_group(&mut stage);
    assert_eq!(stage.record_types(1)[..6], [-2, 5, 3, 7, 6, 8]);
    stage.restart();
    assert_eq!(
        (
            stage.heartbeat(&old.member, old.generation),
            new.owned().len()
        ),
        (Ok(()), 2)
    );
    stage.send(&new.at_epoch(-1)).unwrap();
    for _ in 0..2 {
        assert_eq!(stage.state(), GroupState::PreparingRebalance);
        assert_eq!(
            stage.heartbeat(&old.member, old.generation),
            Err(GroupError::RebalanceInProgress)
        );
        stage.restart();
    }
    let again = joined_by(&mut stage, rejoin(&old.member)).unwrap();
    assert_eq!(
        (again.leader, again.generation),
        (old.member, old.generation.next())
    );
}

#[test]
fn each_policy_allows_its_directions() {
    use MigrationPolicy::{Bidirectional, Disabled, Downgrade, Upgrade};
    for (policy, upgrades, downgrades) in [
        (Bidirectional, true, true),
        (Upgrade, true, false),
        (Downgrade, false, true),
        (Disabled, false, false),
    ] {
        let mut stage = Stage::new();
        stage.cluster.rules.borrow_mut().migration_policy = policy;
        classic_group(&mut stage, join_request(&[]), ALL_OF_T);
        assert_eq!(
            (
                stage.send(&Consumer::new("new")).is_ok(),
                stage.is_classic()
            ),
            (upgrades, !upgrades)
        );

        let mut stage = Stage::new();
        let (_, new) = mixed_group(&mut stage);
        stage.cluster.rules.borrow_mut().migration_policy = policy;
        let expected = (policy == Disabled).then_some(GroupError::InconsistentProtocol);
        assert_eq!(joined_by(&mut stage, join(&[])).err(), expected);
        stage.send(&new.at_epoch(-1)).unwrap();
        assert_eq!(stage.is_classic(), downgrades);
    }
}

#[test]
fn an_empty_group_changes_its_protocol_under_any_policy_and_keeps_its_offsets() {
    let mut stage = Stage::new();
    stage.cluster.rules.borrow_mut().migration_policy = MigrationPolicy::Disabled;
    stage.commit(simple_commit(0, 9)).unwrap();
    for _ in 0..2 {
        let [new] = stage.converge([Consumer::new("new")]);
        stage.send(&new.at_epoch(-1)).unwrap();
        let old = joined_by(&mut stage, join(&[])).unwrap();
        assert_eq!((stage.is_classic(), &old.leader), (true, &old.member));
        stage.advance(seconds(10));
        stage.commit_all_writes();
        stage.restart();
    }
    assert_eq!((stage.is_classic(), stage.fetch(0)), (true, Some(9)));
}

#[test]
fn only_consumers_with_a_standard_assignor_are_upgraded() {
    let connect = JoinRequest {
        protocol_type: "connect".into(),
        ..join_request(&[])
    };
    for (request, assignment, is_upgraded) in [
        (connect, ALL_OF_T, false),
        (join_request(&[]), b"all", false),
        (join_request(&["stream"]), NOTHING_WITH_USER_DATA, false),
        (
            join_request(&["cooperative-sticky"]),
            NOTHING_WITH_USER_DATA,
            true,
        ),
    ] {
        let mut stage = Stage::new();
        let old = classic_group(&mut stage, request, assignment);
        let result = stage.send(&Consumer::new("new"));
        assert_eq!(
            matches!(result, Err(GroupError::UpgradeRefused(_))),
            !is_upgraded
        );
        assert_eq!(
            stage.heartbeat(&old.member, old.generation).is_ok(),
            !is_upgraded
        );
    }
}

#[test]
fn an_upgrade_in_a_cooperative_rebalance_reserves_what_members_still_own() {
    let mut stage = Stage::new();
    let owns_all =
        Bytes::from([&subscription(&["t"])[..], &ALL_OF_T[2..ALL_OF_T.len() - 4]].concat());
    let request = JoinRequest {
        protocols: vec![protocol("range", &owns_all)],
        ..join_request(&[])
    };
    let old = classic_group(&mut stage, request, b"");
    let mut new = Consumer::new("new");
    stage.beat(&mut new);
    assert!(new.owned().is_empty());
    joined_by(&mut stage, rejoin(&old.member)).unwrap();
    stage.beat(&mut new);
    assert_eq!(new.owned().len(), 2);
}

#[test]
fn a_new_member_inherits_the_partitions_of_a_classic_static_member() {
    let mut stage = Stage::new();
    classic_group(&mut stage, join_static("i"), ALL_OF_T);
    let mut new = Consumer::new("new").with_instance("i");
    stage.beat(&mut new);
    assert_eq!(
        (new.owned().len(), stage.member_ids()),
        (4, vec!["new".into()])
    );
}

#[test]
fn with_migration_disabled_a_classic_member_cannot_replace_a_static_member_of_the_new_protocol() {
    let mut stage = Stage::new();
    stage.cluster.rules.borrow_mut().migration_policy = MigrationPolicy::Disabled;
    stage.converge([Consumer::new("new").with_instance("i")]);
    let joined = joined_by(&mut stage, GroupRequest::Join(join_static("i")));
    assert_eq!(joined.err(), Some(GroupError::InconsistentProtocol));
    assert_eq!(stage.member_ids().join(","), "new");
}

#[test]
fn a_classic_member_gets_its_id_before_its_subscription_is_read() {
    let mut stage = Stage::new();
    stage.converge([Consumer::new("new")]);
    let mut request = join_request(&[]);
    request.protocols[0].metadata = Bytes::new();
    request.member_id_required = true;
    let joined = joined_by(&mut stage, GroupRequest::Join(request));
    assert_eq!(joined.err(), Some(GroupError::MemberIdRequired));
}

#[test]
fn a_classic_member_that_does_not_rejoin_is_removed() {
    let mut stage = Stage::new();
    let request = JoinRequest {
        rebalance_timeout_ms: 5_000,
        ..join_request(&[])
    };
    let old = classic_group(&mut stage, request, ALL_OF_T);
    stage.send(&Consumer::new("new")).unwrap();
    for _ in 0..5 {
        assert_eq!(
            stage.heartbeat(&old.member, old.generation),
            Err(GroupError::RebalanceInProgress)
        );
        stage.advance(seconds(1));
    }
    assert_eq!(stage.member_ids(), ["new"]);
}

#[test]
fn a_refused_upgrade_leaves_the_classic_group_working() {
    let mut stage = Stage::new();
    let old = classic_group(&mut stage, join_request(&[]), ALL_OF_T);
    let (waiting, upgrading) = (
        stage.ask(join(&[])),
        stage.ask(Consumer::new("new").heartbeat()),
    );
    assert_eq!(stage.join_error(waiting), GroupError::RebalanceInProgress);
    stage.refuse_one(WriteRefused::Unavailable);
    assert_eq!(
        response_in(stage.take(upgrading)),
        Err(GroupError::CoordinatorNotAvailable)
    );
    let rejoining = stage.ask(rejoin(&old.member));
    assert_eq!(
        stage
            .coordinator
            .sample(&group())
            .unwrap()
            .blocking_members
            .len(),
        1
    );
    stage.advance(seconds(10));
    assert_eq!(stage.joined(rejoining).members.len(), 1);
}

#[test]
fn after_a_refused_downgrade_the_classic_members_get_all_partitions() {
    let mut stage = Stage::new();
    let (old, new) = mixed_group(&mut stage);
    stage.ask(new.at_epoch(-1).heartbeat());
    stage.commit_one_write();
    stage.refuse_one(WriteRefused::Unavailable);
    stage.advance(seconds(5));
    let old = joined_by(&mut stage, rejoin(&old.member)).unwrap();
    assert_eq!(
        (synced_count(&mut stage, &old), stage.is_classic()),
        (4, false)
    );
    stage.advance(seconds(5));
    stage.call(rejoin(&old.member));
    assert!(stage.is_classic(), "the downgrade is tried again");
}
