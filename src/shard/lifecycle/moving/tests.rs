//! The test shard has no controller to grant a new leader epoch, so most of these replicas move while their partition has no leader.

use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use crate::hosted::partition::HostedPartition;
use crate::log_dirs::LogDirIndex;
use crate::partition_error::PartitionError;
use crate::test_shard::TestShard;
use corelog_base::model::Offset;
use corelog_io::simulation::DiskFaults;
use corelog_io::{executor, fs};
use corelog_metadata::{MetadataRecord, NodeRecord, Registration};
use corelog_writer::disk_guard::Room;

const DIRECTORIES: &str = "/data,/second";

/// Creates a partition with three records in three segments in the first log directory, and requests its move to the second.
async fn moving(shard: &TestShard) -> Rc<HostedPartition> {
    let partition = shard.create("t", &[]).await;
    shard.fill_segments(&partition, 3).await;
    shard.elect(&partition, None).await;
    request(shard, &partition, 1);
    partition
}

fn request(shard: &TestShard, partition: &HostedPartition, target: usize) {
    let (context, target) = (&shard.parts.context, LogDirIndex::new(target));
    let requested = (context.log_dirs()).request_move(partition.id(), target, &context.config());
    requested.unwrap();
}

async fn run_mover(shard: &TestShard, seconds: u64) {
    for _ in 0..seconds {
        shard.parts.mover.start_due();
        shard.pass(1).await;
    }
}

async fn throttle(shard: &TestShard, rate: &str) {
    let settings = vec![(
        "replica.alter.log.dirs.io.max.bytes.per.second".into(),
        rate.into(),
    )];
    let node_id = None;
    shard
        .apply(MetadataRecord::BrokerSettingsReplaced { node_id, settings })
        .await;
}

fn copies_in(log_dir: &str) -> Vec<String> {
    let names = fs::read_dir(log_dir)
        .unwrap()
        .map(|entry| entry.unwrap().file_name());
    let names = names.map(|name| name.into_string().unwrap());
    names.filter(|name| name.starts_with("t-0")).collect()
}

/// Elects the replica, and checks where it is and that it has its three records.
async fn assert_served_from(shard: &TestShard, log_dir: &str) {
    let partition = shard.parts.table.all().remove(0);
    assert_eq!(partition.directory().path(), Path::new(log_dir).join("t-0"));
    shard.elect(&partition, Some(TestShard::NODE)).await;
    assert_eq!(shard.offsets(&partition, 0).await.unwrap(), [0, 1, 2]);
    assert!(shard.parts.context.log_dirs().moves(|_| true).is_empty());
    assert_eq!([copies_in("/data"), copies_in("/second")].concat(), ["t-0"]);
}

#[test]
fn a_moved_replica_has_its_records_only_in_the_target_also_after_a_restart() {
    TestShard::run_in(DIRECTORIES, async |shard| {
        moving(&shard).await;
        run_mover(&shard, 3).await;
        assert_served_from(&shard, "/second").await;
        assert_served_from(&shard.restart().await, "/second").await;
    });
}

#[test]
fn a_move_waits_for_its_throttle_and_continues_when_that_is_raised() {
    TestShard::run_in(DIRECTORIES, async |shard| {
        throttle(&shard, "1").await;
        let partition = moving(&shard).await;
        run_mover(&shard, 5).await;
        let progress = shard.parts.context.log_dirs().moves(|_| true)[0].progress;
        assert!(!partition.is_gone());
        assert_eq!((progress.copied_bytes, progress.offset_lag), (0, 3));
        throttle(&shard, "1000000").await;
        run_mover(&shard, 5).await;
        assert_served_from(&shard, "/second").await;
    });
}

#[test]
fn naming_the_replicas_own_directory_cancels_its_move_and_removes_the_copy() {
    TestShard::run_in(DIRECTORIES, async |shard| {
        throttle(&shard, "300000").await;
        let partition = moving(&shard).await;
        run_mover(&shard, 3).await;
        assert!(copies_in("/second")[0].ends_with("-future"));
        request(&shard, &partition, 0);
        run_mover(&shard, 3).await;
        assert_served_from(&shard, "/data").await;
    });
}

#[test]
fn a_full_target_cancels_the_move() {
    TestShard::run_in(DIRECTORIES, async |shard| {
        moving(&shard).await;
        let (context, target) = (&shard.parts.context, LogDirIndex::new(1));
        let guard = context.log_dirs().get(target).guard();
        guard.set_room(Room::Reserve, context.clock().monotonic());
        run_mover(&shard, 3).await;
        assert_served_from(&shard, "/data").await;
    });
}

#[test]
fn a_target_that_fails_while_the_replica_is_closed_leaves_it_in_its_source() {
    TestShard::run_in(DIRECTORIES, async |shard| {
        let closed = moving(&shard).await;
        shard.disk.set_faults(DiskFaults {
            fails_in: Some(("-future/partition.checkpoint", 1.0)),
            ..DiskFaults::default()
        });
        run_mover(&shard, 3).await;
        let log_dirs = shard.parts.context.log_dirs();
        assert!(closed.is_gone() && log_dirs.all()[1].failure().is_some());
        assert!(log_dirs.moves(|_| true).is_empty());
        let reopened = shard.parts.table.get(closed.id()).unwrap();
        shard.elect(&reopened, Some(TestShard::NODE)).await;
        assert_eq!(shard.offsets(&reopened, 0).await.unwrap(), [0, 1, 2]);
    });
}

#[test]
fn a_leader_does_not_switch_without_a_new_leader_epoch() {
    TestShard::run_in(DIRECTORIES, async |shard| {
        let partition = moving(&shard).await;
        shard.elect(&partition, Some(TestShard::NODE)).await;
        run_mover(&shard, 5).await;
        assert!(!partition.is_gone());
        shard.produce(&partition, 10).await.unwrap();
    });
}

/// Runs a leader's move up to its wait for the new leader epoch.
async fn awaiting_new_epoch(shard: &TestShard) -> Rc<HostedPartition> {
    let partition = moving(shard).await;
    shard.elect(&partition, Some(TestShard::NODE)).await;
    let broker = NodeRecord::BrokerRegistered(Registration::example(TestShard::NODE, None));
    shard.apply(broker.into()).await;
    shard.parts.context.grant_lease();
    shard.parts.mover.start_due();
    for _ in 0..1_000 {
        if partition.switch().refuses_producers() {
            return partition;
        }
        executor::sleep(Duration::from_millis(1)).await;
    }
    panic!("the switch has not begun");
}

#[test]
fn batches_that_arrive_during_a_switch_are_appended_to_the_moved_replica_in_order() {
    TestShard::run_in(DIRECTORIES, async |shard| {
        let partition = awaiting_new_epoch(&shard).await;
        let held = [10, 500_000, 10].map(|bytes| shard.produce(&partition, bytes));
        shard.elect(&partition, Some(TestShard::NODE)).await;
        for (offset, reply) in (3..).zip(held) {
            assert_eq!(reply.await.unwrap(), Offset(offset));
        }
        assert!(partition.is_gone() && !copies_in("/second").is_empty());
    });
}

#[test]
fn a_switch_that_is_given_up_appends_the_held_batches_to_the_source() {
    TestShard::run_in(DIRECTORIES, async |shard| {
        let partition = awaiting_new_epoch(&shard).await;
        assert_eq!(shard.produce(&partition, 10).await.unwrap(), Offset(3));
        assert!(!partition.is_gone());
    });
}

#[test]
fn a_switch_that_does_not_end_refuses_the_held_batches() {
    TestShard::run_in(DIRECTORIES, async |shard| {
        let partition = awaiting_new_epoch(&shard).await;
        let held = shard.produce(&partition, 10);
        std::mem::forget(partition.directory().lock().await);
        // The stuck switch may also hold up the rest of this metadata update.
        let elected = shard.elect(&partition, Some(TestShard::NODE));
        let _late = executor::timeout(Duration::from_secs(1), elected).await;
        assert!(matches!(held.await, Err(PartitionError::NotLeader)));
    });
}
