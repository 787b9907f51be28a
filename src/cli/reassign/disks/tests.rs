//! Tests of the proposals for a broker's disks.

use super::propose::{self, Limits};
use super::*;
use corelog_client::log_dirs::DiskSpace;
use corelog_client::metadata::TopicPartition;
use corelog_metadata::balance::Move;

const GB: u64 = 1_000_000_000;

const LIMITS: Limits = Limits {
    disk_percent_max: 90,
    throttle: Some(50_000_000),
};

/// A disk of 10 GB with these partitions of the topic `t`, of 1 GB each.
pub(super) fn directory(path: &str, file_system: u64, partitions: &[i32]) -> Directory {
    let replica = |index: &i32| (TopicPartition::new("t", *index), GB);
    Directory {
        path: path.to_owned(),
        space: Some(DiskSpace {
            total_bytes: 10 * GB,
            usable_bytes: (10 - partitions.len() as u64) * GB,
        }),
        file_system: Some(file_system),
        replica_sizes: partitions.iter().map(replica).collect(),
        ..Directory::default()
    }
}

/// Broker 1 has four replicas in `/a`, and none in `/b`. Broker 2 has an empty `/c`.
fn survey() -> Survey {
    let mut survey = Survey::example(2, &[&[1], &[1], &[1], &[1]]);
    let own = [directory("/a", 1, &[0, 1, 2, 3]), directory("/b", 2, &[])];
    survey.broker_mut(1).directories = own.to_vec();
    survey.broker_mut(2).directories = vec![directory("/c", 1, &[])];
    survey
}

fn drain_error(survey: &Survey, id: i32, path: &str) -> String {
    let refused = propose::drain(survey, NodeId(id), &[path.to_owned()], LIMITS);
    refused.unwrap_err().to_string()
}

#[test]
fn a_plan_shows_the_moves_and_each_directory_before_and_after() {
    let expected = "\
PARTITION  BROKER  FROM  TO     COPY
t-0        1       /a    /b  1.00 GB
t-1        1       /a    /b  1.00 GB

BROKER  DIRECTORY  REPLICAS  BYTES               USED
1       /a         4 -> 2    4.00 GB -> 2.00 GB  40 % -> 20 %
1       /b         0 -> 2    0 B -> 2.00 GB      0 % -> 20 %

2 moves between log directories, 2.00 GB to copy, about 40 seconds at 50.00 MB/s per broker (throttled)";
    let proposal = propose::rebalance(&survey(), &[], LIMITS).unwrap();
    assert_eq!(proposal.to_string(), expected);
}

#[test]
fn a_replica_that_is_about_to_leave_its_broker_does_not_move_between_its_disks() {
    let survey = survey();
    let away = [0, 1].map(|partition| Move {
        partition,
        target: vec![NodeId(2)],
    });
    let pending = Proposal::new(&survey, away.to_vec(), None).moves;
    let moves = propose::rebalance(&survey, &pending, LIMITS).unwrap().moves;
    let partitions: Vec<_> = moves.iter().map(|it| it.name.partition).collect();
    assert_eq!(partitions, [2]);
}

#[test]
fn a_drain_that_cannot_work_is_refused_with_the_reason() {
    let mut survey = survey();
    let drained = propose::drain(&survey, NodeId(1), &["/a/".to_owned()], LIMITS);
    assert_eq!(drained.unwrap().moves.len(), 4);
    assert!(drain_error(&survey, 1, "/x").contains("no log directory /x; it has /a, /b"));
    assert!(drain_error(&survey, 2, "/c").contains("corelog cluster drain 2"));
    survey.broker_mut(1).directories[1] = directory("/b", 2, &[4, 5, 6, 7, 8, 9]);
    assert!(drain_error(&survey, 1, "/a").contains("has space for t-3 (1.00 GB)"));
    survey.broker_mut(1).directories[1].is_offline = true;
    assert!(drain_error(&survey, 1, "/a").contains("no other log directory"));
    assert!(drain_error(&survey, 1, "/b").contains("corelog log replace-dir /b"));
    survey.broker_mut(1).is_down = true;
    assert!(drain_error(&survey, 1, "/a").contains("broker 1 is down"));
}

#[test]
fn a_move_in_progress_blocks_other_plans_and_is_cancelled_with_its_drain() {
    let mut survey = survey();
    let own = &mut survey.broker_mut(1).directories;
    own[0].is_cordoned = true;
    own[1].incoming.insert(TopicPartition::new("t", 2), 0);
    assert!(drain_error(&survey, 1, "/a").contains("1 replica between log directories (t-2)"));
    assert!(propose::rebalance(&survey, &[], LIMITS).is_err());
    let steps = |paths: &[String]| Undrain::new(&survey, NodeId(1), paths).unwrap().steps();
    let expected = [
        "allow new replicas in /a of broker 1",
        "cancel 1 move out of /a",
    ];
    assert_eq!(steps(&[]), expected);
    assert!(steps(&["/b".to_owned()]).is_empty());
}

#[test]
fn only_an_existing_replica_in_another_directory_needs_a_move() {
    let mut survey = survey();
    let wanted = [(0, 1, "/a"), (1, 1, "/b"), (2, 2, "/c")].map(|(index, id, path)| Placement {
        name: TopicPartition::new("t", index),
        broker: NodeId(id),
        path: path.to_owned(),
    });
    let moves = propose::placements(&survey, &wanted, LIMITS).unwrap().moves;
    assert_eq!(
        moves.iter().map(|it| it.name.partition).collect::<Vec<_>>(),
        [1]
    );
    survey.broker_mut(1).directories[1].is_cordoned = true;
    let refused = propose::placements(&survey, &wanted, LIMITS).unwrap_err();
    assert!(
        refused.to_string().contains("broker 1 is cordoned"),
        "{refused}"
    );
}
