//! Tests startup on real log directories, which the tests change as an operator or a crash would.

use std::fs;
use std::path::PathBuf;

use super::*;
use corelog_base::config::BrokerConfig;
use corelog_base::model::{NodeId, PartitionIndex, TopicId, TopicName, TopicPartition};
use corelog_controller::{METADATA_DIRECTORY, write_meta_properties};
use corelog_io::clock::Monotonic;
use corelog_io::fault_point::planned::{self, Fault};
use corelog_io::file_error::FileError;
use corelog_metadata::{ClusterId, DirectoryId, Loss, MetadataImage, MetadataRecord, Partition};
use corelog_storage::directory::future_directory::FutureDirectory;
use corelog_storage::directory::move_count;
use corelog_storage::directory::partition_directory::{Expected, PartitionDirectory};

mod extra_copies;

const NODE: NodeId = NodeId(1);

/// A node with the topic `t`, whose two partitions are in the directories `a` and `b`.
struct Node {
    root: tempfile::TempDir,
    image: MetadataImage,
    is_single: bool,
    metadata_log_dir: Option<&'static str>,
}

fn id(index: i32) -> TopicPartition {
    TopicPartition {
        topic: TopicId(uuid::Uuid::from_u128(2)),
        partition: PartitionIndex(index),
    }
}

fn cluster() -> ClusterId {
    ClusterId::from_bits(1)
}

fn topic() -> TopicName {
    TopicName::new("t").unwrap()
}

impl Node {
    fn new() -> Self {
        let created = MetadataRecord::TopicCreated {
            topic_id: 2,
            name: "t".into(),
            partitions: vec![(&Partition::new(vec![NODE])).into(); 2],
            settings: Vec::new(),
        };
        let node = Self {
            root: tempfile::tempdir().unwrap(),
            image: MetadataImage::new(cluster()).apply(&[created]).unwrap(),
            is_single: false,
            metadata_log_dir: None,
        };
        assert_eq!(node.places(&node.start("a b").unwrap()), ["a", "b"]);
        node.create_replica("a", 0);
        node.create_replica("b", 1);
        node
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    fn create_replica(&self, name: &str, index: i32) {
        let directory = PartitionDirectory::new(&self.path(name), &topic(), id(index));
        directory.claim(Expected::Nothing, &mut Vec::new()).unwrap();
    }

    fn config(&self, names: &str) -> BrokerConfig {
        let paths = names
            .split(' ')
            .map(|name| self.path(name).display().to_string());
        let dirs = paths.collect::<Vec<_>>().join(",");
        let home = (self.metadata_log_dir).map(|name| self.path(name).display().to_string());
        let home = home.unwrap_or_default();
        let settings = [
            ("node.id", "1"),
            ("log.dirs", &dirs),
            ("metadata.log.dir", &home),
        ];
        let mut config = BrokerConfig::from_file_settings(settings.into_iter().collect()).unwrap();
        config.cluster.is_single = self.is_single;
        config
    }

    fn start(&self, names: &str) -> Result<StartedLogDirs, LogDirsError> {
        let mut config = self.config(names);
        config.log_dir = settle_home(&config)?;
        fs::create_dir_all(config.log_dir.join(METADATA_DIRECTORY)).unwrap();
        write_meta_properties(&config.log_dir, cluster(), NODE, DirectoryId(1))
            .map_err(std::io::Error::other)
            .map_err(FileError::of("write", &config.log_dir))?;
        start(&config, &self.image, Monotonic::ZERO)
    }

    /// For each partition, the name of its directory, with a `!` if that is offline.
    fn places(&self, started: &StartedLogDirs) -> [String; 2] {
        [0, 1].map(|index| {
            let log_dir = started
                .log_dirs
                .get(started.log_dirs.index_of(id(index)).unwrap());
            let name = log_dir.path().strip_prefix(self.root.path()).unwrap();
            format!(
                "{}{}",
                name.display(),
                log_dir.failure().map_or("", |_| "!")
            )
        })
    }

    fn rename(&self, from: &str, to: &str) {
        fs::rename(self.path(from), self.path(to)).unwrap();
    }

    fn copy(&self, from: &str, to: &str) {
        let mut copy = std::process::Command::new("cp");
        assert!(
            copy.arg("-a")
                .args([from, to].map(|name| self.path(name)))
                .status()
                .unwrap()
                .success()
        );
    }

    fn declare_replaced(&self, name: &str) {
        fs::create_dir_all(self.path(name)).unwrap();
        fs::write(self.path(name).join(REPLACED_FILE), "").unwrap();
    }

    /// Starts without the directory `b`, and creates its replica again in `a`, as after `release_missing`.
    fn recreate_in_a(&self, is_from_leader: bool) {
        let log_dirs = self.start("a").unwrap().log_dirs;
        if is_from_leader {
            log_dirs.outdate_unlisted_copy(id(1));
        }
        let (topic, state) = (topic(), self.image.partition(id(1)).unwrap());
        let placing = Placing::of(&topic, id(1), state, NODE).never_served(true);
        log_dirs.place(&[placing], &self.config("a"));
        assert!(log_dirs.unlisted().is_empty());
        log_dirs.save_at_start().unwrap();
        self.create_replica("a", 1);
    }

    /// Writes the `-future` directory of a move of partition 1 to `a`, as it is just before the location table records the move.
    fn copy_for_move(&self) {
        let future = FutureDirectory::new(&self.path("a"), &topic(), id(1));
        self.copy("b/t-1", future.path().to_str().unwrap());
        move_count::write(future.path(), 1).unwrap();
    }

    fn commit_move(&self) {
        let mut table = table::Table::read(&self.path("a")).unwrap().unwrap();
        let location = table.replicas.get_mut(&id(1)).unwrap();
        (location.directory, location.rank.move_count) = (LogDirIndex::FIRST, 1);
        table.write(&self.path("a")).unwrap();
    }
}

#[test]
fn reordered_and_swapped_paths_change_nothing() {
    let node = Node::new();
    assert_eq!(node.places(&node.start("b a").unwrap()), ["a", "b"]);
    for (from, to) in [("a", "x"), ("b", "a"), ("x", "b")] {
        node.rename(from, to);
    }
    let started = node.start("a b").unwrap();
    assert_eq!(node.places(&started), ["b", "a"]);
    assert!(started.doubtful.is_empty() && started.surplus.is_empty());
}

#[test]
fn a_missing_mount_is_offline_and_gets_no_file_until_it_returns() {
    let node = Node::new();
    node.rename("b", "unmounted");
    assert_eq!(node.places(&node.start("a b").unwrap()), ["a", "b!"]);
    assert!(!node.path("b").exists());
    node.rename("unmounted", "b");
    let started = node.start("a b").unwrap();
    assert_eq!(node.places(&started), ["a", "b"]);
    assert!(started.doubtful.is_empty());
}

#[test]
fn a_missing_mount_is_offline_also_if_another_disk_has_taken_its_path() {
    let node = Node::new();
    node.rename("b", "unmounted");
    node.rename("a", "b");
    assert_eq!(node.places(&node.start("a b").unwrap()), ["b", "a!"]);
}

#[test]
fn a_replaced_disk_is_formatted_and_its_copies_are_kept_if_it_returns() {
    let node = Node::new();
    node.rename("b", "old");
    node.declare_replaced("b");
    assert_eq!(node.places(&node.start("a b").unwrap()), ["a", "b"]);
    assert!(!node.path("b").join(REPLACED_FILE).exists());
    node.create_replica("b", 1);
    let started = node.start("a b old").unwrap();
    assert_eq!(node.places(&started), ["a", "b"]);
    let kept = started.surplus[0].remove().unwrap().unwrap();
    assert!(kept.to_str().unwrap().ends_with("-stray"));
}

#[test]
fn a_removed_disk_that_returns_does_not_win_with_its_move_count() {
    let node = Node::new();
    move_count::write(&node.path("b/t-1"), 1).unwrap();
    let mut table = table::Table::read(&node.path("a")).unwrap().unwrap();
    table.replicas.get_mut(&id(1)).unwrap().rank.move_count = 1;
    table.write(&node.path("a")).unwrap();
    node.recreate_in_a(false);
    let started = node.start("a b").unwrap();
    assert_eq!(node.places(&started), ["a", "a"]);
    let kept = started.surplus[0].remove().unwrap().unwrap();
    assert!(kept.to_str().unwrap().ends_with("-stray"));
}

#[test]
fn the_source_of_a_move_does_not_stand_in_for_a_target_that_is_removed() {
    let node = Node::new();
    node.copy("a/t-0", "b/t-0");
    move_count::write(&node.path("b/t-0"), 1).unwrap();
    assert_eq!(node.places(&node.start("a b").unwrap()), ["b", "b"]);
    assert_eq!(node.places(&node.start("a").unwrap()), ["b!", "b!"]);
}

#[test]
fn a_lost_home_needs_a_declaration_and_the_other_logs_are_kept() {
    let node = Node::new();
    node.rename("a", "lost");
    assert!(matches!(
        node.start("a b"),
        Err(LogDirsError::HomeMissing { .. })
    ));
    node.declare_replaced("a");
    assert_eq!(node.places(&node.start("b a").unwrap())[1], "b");
}

#[test]
fn a_mistyped_path_or_an_unmounted_new_mount_point_empties_no_replica() {
    let node = Node::new();
    let is_refused = |names| matches!(node.start(names), Err(LogDirsError::Mistyped { .. }));
    fs::write(node.path("file"), "").unwrap();
    assert!(is_refused("a bb") && is_refused("a file/b"));
    node.rename("b", "unmounted");
    assert!(is_refused("a c"));
    node.rename("unmounted", "c");
    assert_eq!(node.places(&node.start("a c").unwrap()), ["a", "c"]);
}

#[test]
fn a_disk_can_be_added_at_the_start_at_which_another_is_replaced() {
    for replacement in ["b", "c"] {
        let node = Node::new();
        node.rename("b", "lost");
        node.declare_replaced(replacement);
        let started = node.start(&format!("a {replacement} new")).unwrap();
        assert_eq!(started.log_dirs.in_use().count(), 3);
    }
}

#[test]
fn replacing_one_disk_does_not_give_up_an_unmounted_home() {
    for names in ["a b", "a b c"] {
        let node = Node::new();
        node.start(names).unwrap();
        node.rename("a", "unmounted");
        node.rename("b", "lost");
        node.declare_replaced("b");
        let refused = node.start(names);
        assert!(matches!(refused, Err(LogDirsError::Undeclared { path }) if path.ends_with("a")));
        node.rename("unmounted", "a");
        assert_eq!(node.places(&node.start(names).unwrap())[0], "a");
    }
}

#[test]
fn a_single_node_without_its_home_founds_no_cluster_beside_its_old_logs() {
    let mut node = Node::new();
    node.is_single = true;
    let refused = node.start("b");
    assert!(matches!(refused, Err(LogDirsError::HomeNotDrained { .. })));
    node.rename("a", "lost");
    let refused = node.start("b");
    assert!(matches!(refused, Err(LogDirsError::HomeMissing { .. })));
    node.declare_replaced("a");
    let refused = node.start("a b");
    assert!(matches!(refused, Err(LogDirsError::TopicsLost { .. })));
}

#[test]
fn without_the_table_the_replicas_of_an_unreadable_directory_are_not_created_elsewhere() {
    for unreadable in ["b/directory.stamp", "b/t-1/move.count"] {
        let node = Node::new();
        fs::remove_file(node.path("a/__metadata/log-directories")).unwrap();
        let _absent = fs::remove_file(node.path(unreadable));
        std::os::unix::fs::symlink(node.path(unreadable), node.path(unreadable)).unwrap();
        let refused = node.start("a b");
        assert!(matches!(refused, Err(LogDirsError::Unlisted { .. })));
        fs::remove_file(node.path(unreadable)).unwrap();
        assert_eq!(node.places(&node.start("a b").unwrap()), ["a", "b"]);
    }
}

#[test]
fn a_shortage_of_memory_ends_the_start_and_takes_no_directory_offline() {
    let change_count = planned::for_each_change(|at| {
        let node = Node::new();
        let fault = Fault::Fails(std::io::ErrorKind::OutOfMemory);
        let (started, is_met) = planned::with(at, fault, || node.start("a b c"));
        let started = started.or_else(|_| node.start("a b c")).unwrap();
        assert_eq!(started.log_dirs.in_use().count(), 3, "change {at}");
        is_met
    });
    assert!(change_count > 0);
}

#[test]
fn copied_and_foreign_directories_are_refused_by_name() {
    let node = Node::new();
    node.copy("a", "second-home");
    node.copy("b", "copy");
    fs::create_dir_all(node.path("unknown/t-9")).unwrap();
    for (name, owner, id) in [
        ("of-node", cluster(), 2),
        ("of-cluster", ClusterId::from_bits(9), 1),
    ] {
        fs::create_dir(node.path(name)).unwrap();
        write_meta_properties(&node.path(name), owner, NodeId(id), DirectoryId(5)).unwrap();
    }
    for name in ["second-home", "copy", "unknown", "of-node", "of-cluster"] {
        let refused = node
            .start(&format!("a b {name}"))
            .err()
            .expect(name)
            .to_string();
        assert!(
            refused.contains(node.path(name).to_str().unwrap()),
            "{refused}"
        );
    }
}

#[test]
fn the_replicas_of_a_restored_disk_stay_doubtful_until_the_controller_knows() {
    let node = Node::new();
    node.copy("b", "snapshot");
    node.start("a b").unwrap();
    node.rename("b", "newer");
    node.rename("snapshot", "b");
    node.start("a b").unwrap();
    let started = node.start("a b").unwrap();
    assert_eq!(started.doubtful, [(id(1), Loss::Everything)]);
    started.log_dirs.clear_stale_marks();
    started.log_dirs.save_at_start().unwrap();
    assert!(node.start("a b").unwrap().doubtful.is_empty());
}

#[test]
fn a_start_discards_a_copy_before_the_commit_and_finishes_the_move_after_it() {
    let node = Node::new();
    node.copy_for_move();
    assert_eq!(node.places(&node.start("a b").unwrap()), ["a", "b"]);
    assert!(!node.path("a/t-1").exists());

    node.copy_for_move();
    node.commit_move();
    let started = node.start("a b").unwrap();
    assert_eq!(node.places(&started), ["a", "a"]);
    assert!(node.path("a/t-1").exists() && started.doubtful.is_empty());
    let deleted = started.surplus[0].remove().unwrap().unwrap();
    assert!(deleted.starts_with(node.path("b")) && deleted.to_str().unwrap().ends_with("-delete"));
}

#[test]
fn without_the_table_the_copy_that_has_moved_most_often_is_the_replica() {
    let node = Node::new();
    node.copy("b/t-1", "a/t-1");
    move_count::write(&node.path("a/t-1"), 1).unwrap();
    fs::write(node.path("a/__metadata/log-directories"), "damaged").unwrap();
    assert!(matches!(
        node.start("a b c"),
        Err(LogDirsError::Undeclared { .. })
    ));
    assert_eq!(node.places(&node.start("a b").unwrap()), ["a", "a"]);
}

#[test]
fn a_replica_that_an_operator_has_moved_is_found() {
    let node = Node::new();
    node.rename("a/t-0", "b/t-0");
    let started = node.start("a b").unwrap();
    assert_eq!(node.places(&started), ["b", "b"]);
    assert_eq!(started.doubtful, [(id(0), Loss::Something)]);
}

#[test]
fn a_copy_in_a_returning_directory_never_outranks_the_replica() {
    let node = Node::new();
    node.recreate_in_a(false);
    node.start("a").unwrap();
    move_count::write(&node.path("b/t-1"), 5).unwrap();
    assert_eq!(node.places(&node.start("a b").unwrap()), ["a", "a"]);
}

#[test]
fn reordered_paths_start_on_a_full_disk() {
    let node = Node::new();
    let (started, _) = planned::with(0, Fault::DiskFull, || node.start("b a"));
    assert_eq!(node.places(&started.unwrap()), ["a", "b"]);
}

#[test]
fn a_removed_directory_keeps_its_replicas_until_it_returns() {
    let node = Node::new();
    for _ in 0..2 {
        let started = node.start("a").unwrap();
        assert_eq!(node.places(&started), ["a", "b!"]);
        assert_eq!(started.log_dirs.offline_replicas(), [id(1)]);
    }
    let started = node.start("a b").unwrap();
    assert_eq!(node.places(&started), ["a", "b"]);
    assert!(started.doubtful.is_empty() && started.surplus.is_empty());
}

#[test]
fn a_replica_that_an_operator_has_copied_out_of_a_removed_directory_is_found() {
    let node = Node::new();
    node.copy("b/t-1", "a/t-1");
    assert_eq!(node.places(&node.start("a").unwrap()), ["a", "a"]);
}

#[test]
fn only_the_old_copy_of_a_replica_that_came_from_its_leader_is_marked_for_deletion() {
    for is_from_leader in [false, true] {
        let node = Node::new();
        node.recreate_in_a(is_from_leader);
        let started = node.start("a b").unwrap();
        let stray = started.surplus[0].remove().unwrap().unwrap();
        assert!(stray.to_str().unwrap().ends_with("-stray"));
        assert_eq!(stray.join(REPLACED_COPY_FILE).exists(), is_from_leader);
    }
}

#[test]
fn one_declared_directory_gives_up_neither_of_two_removed_ones() {
    let node = Node::new();
    node.rename("a/t-0", "c-0");
    node.start("a b c").unwrap();
    node.rename("c-0", "c/t-0");
    assert_eq!(node.places(&node.start("a b c").unwrap()), ["c", "b"]);
    node.declare_replaced("d");
    let started = node.start("a d").unwrap();
    assert_eq!(node.places(&started), ["c!", "b!"]);
    assert!(!started.given_up.includes(id(0)) && !started.given_up.includes(id(1)));
}

#[test]
fn a_declaration_from_before_the_last_start_replaces_no_disk() {
    for lost in ["a", "b"] {
        let node = Node::new();
        node.rename(lost, "unmounted");
        node.declare_replaced(lost);
        let marker = fs::File::open(node.path(lost).join(REPLACED_FILE)).unwrap();
        marker.set_modified(std::time::UNIX_EPOCH).unwrap();
        match node.start("a b") {
            Ok(started) => assert_eq!(node.places(&started), ["a", "b!"]),
            Err(error) => assert!(lost == "a" && matches!(error, LogDirsError::HomeMissing { .. })),
        }
        assert_eq!(fs::read_dir(node.path(lost)).unwrap().count(), 1);
        node.declare_replaced(lost);
        let started = node.start("a b").unwrap();
        assert_eq!(started.log_dirs.in_use().count(), 2);
        assert!(started.given_up.includes(id(1)));
    }
}

#[test]
fn an_interrupted_move_of_the_metadata_log_leaves_one_whole_log_for_either_config() {
    for afterwards in ["a", "m"] {
        let change_count = planned::for_each_change(|at| {
            let mut node = Node::new();
            fs::write(node.path("a/created-replicas"), "list").unwrap();
            node.metadata_log_dir = Some("m");
            let fault = Fault::Fails(std::io::ErrorKind::Other);
            let (_, is_met) = planned::with(at, fault, || node.start("a b"));
            node.metadata_log_dir = Some(afterwards);
            let started = node.start("a b").unwrap();
            assert_eq!(node.places(&started), ["a", "b"], "change {at}");
            for name in ["a", "m"] {
                let has_log = node.path(name).join(METADATA_DIRECTORY).exists();
                assert_eq!(has_log, name == afterwards, "change {at}: {name}");
            }
            let list = fs::read(node.path(afterwards).join("created-replicas"));
            assert_eq!(list.unwrap(), b"list", "change {at}");
            is_met
        });
        assert!(change_count > 0);
    }
}

#[test]
fn the_metadata_log_moves_neither_to_an_unmounted_disk_nor_to_another_node() {
    let mut node = Node::new();
    node.rename("b", "unmounted");
    fs::create_dir(node.path("other")).unwrap();
    write_meta_properties(&node.path("other"), cluster(), NodeId(2), DirectoryId(5)).unwrap();
    for target in ["b", "other"] {
        node.metadata_log_dir = Some(target);
        let refused = node.start("a b");
        assert!(matches!(refused, Err(LogDirsError::UnfitHome { .. })));
    }
}

#[test]
fn a_copy_of_a_log_directory_does_not_take_the_metadata_log_of_a_drained_home() {
    let node = Node::new();
    node.rename("a/t-0", "b/t-0");
    node.start("a b").unwrap();
    node.copy("b", "copy");
    let refused = node.start("copy");
    assert!(matches!(refused, Err(LogDirsError::HomeMissing { .. })));
    assert_eq!(node.places(&node.start("b").unwrap()), ["b", "b"]);
    assert!(!node.path("a/__metadata").exists());
}

#[test]
fn a_disk_that_is_replaced_with_keep_offline_is_formatted_and_gives_up_no_records() {
    for lost in ["a", "b"] {
        let node = Node::new();
        node.rename(lost, "lost");
        node.declare_replaced(lost);
        fs::write(node.path(lost).join(REPLACED_FILE), KEEP_OFFLINE).unwrap();
        let started = node.start("a b").unwrap();
        assert_eq!(started.log_dirs.in_use().count(), 2);
        assert!(!started.given_up.includes(id(0)) && !started.given_up.includes(id(1)));
    }
}

#[test]
fn a_disk_that_returns_after_keep_offline_has_its_replicas_again() {
    let node = Node::new();
    node.rename("b", "real");
    node.declare_replaced("b");
    fs::write(node.path("b").join(REPLACED_FILE), KEEP_OFFLINE).unwrap();
    for _ in 0..2 {
        let started = node.start("a b").unwrap();
        assert_eq!(started.log_dirs.offline_replicas(), [id(1)]);
        assert_eq!(started.log_dirs.statuses(&node.config("a b")).len(), 2);
    }
    node.rename("b", "wrong");
    node.rename("real", "b");
    let started = node.start("a b").unwrap();
    assert_eq!(node.places(&started), ["a", "b"]);
    assert!(started.doubtful.is_empty());
}

#[test]
fn a_replaced_home_gives_up_nothing_while_another_directory_is_left_out() {
    let node = Node::new();
    node.start("a b c").unwrap();
    node.rename("a", "lost");
    node.declare_replaced("a");
    assert!(!node.start("a c").unwrap().given_up.includes(id(1)));
}

#[test]
fn a_declaration_from_before_the_last_start_of_an_earlier_release_replaces_no_disk() {
    let node = Node::new();
    fs::remove_file(node.path("a/last-start")).unwrap();
    node.rename("b", "unmounted");
    node.declare_replaced("b");
    let marker = fs::File::open(node.path("b").join(REPLACED_FILE)).unwrap();
    marker.set_modified(std::time::UNIX_EPOCH).unwrap();
    assert_eq!(node.places(&node.start("a b").unwrap()), ["a", "b!"]);
}
