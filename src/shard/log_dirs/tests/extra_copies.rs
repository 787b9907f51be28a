//! Tests what happens to a replica's directories in the other log directories.

use super::*;

fn start_with_copies(node: &Node) -> LogDirs {
    let started = node.start("a b").unwrap();
    started.log_dirs.add_extra_copies(started.surplus);
    started.log_dirs
}

/// Both replicas have moved to the other directory, and a crash has left the sources.
fn after_interrupted_moves() -> (Node, LogDirs) {
    let node = Node::new();
    for (from, to) in [("a/t-0", "b/t-0"), ("b/t-1", "a/t-1")] {
        node.copy(from, to);
        move_count::write(&node.path(to), 1).unwrap();
    }
    let log_dirs = start_with_copies(&node);
    (node, log_dirs)
}

#[test]
fn an_extra_copy_stays_until_its_replica_opens_with_its_log() {
    let (node, log_dirs) = after_interrupted_moves();
    assert!(log_dirs.remove_extra_copies(|_| false).is_empty());
    log_dirs.keep_extra_copies(id(1));
    assert_eq!(log_dirs.remove_extra_copies(|_| true).len(), 1);
    assert!(node.path("b/t-1").exists() && !node.path("a/t-0").exists());
}

#[test]
fn the_source_of_a_move_is_kept_if_the_replica_is_damaged() {
    let (_node, log_dirs) = after_interrupted_moves();
    log_dirs.spare_extra_copies(id(1));
    let renamed = log_dirs.remove_extra_copies(|_| true);
    assert!(renamed[0].to_str().unwrap().ends_with("-delete"));
    assert!(renamed[1].to_str().unwrap().ends_with("-stray"));
}

#[test]
fn the_empty_directory_of_an_interrupted_creation_is_removed() {
    let node = Node::new();
    fs::create_dir(node.path("b/t-0")).unwrap();
    start_with_copies(&node).remove_extra_copies(|_| true);
    assert!(node.path("a/t-0").exists() && !node.path("b/t-0").exists());
}
