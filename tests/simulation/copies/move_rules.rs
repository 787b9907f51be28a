//! The invariants during and after partition reassignments. `disks` checks that no record is lost.

use corelog_base::model::NodeId;
use corelog_io::simulation::{NodeId as Host, World};
use corelog_metadata::{Loss, MetadataImage, Partition};
use corelog_storage::directory::partition_metadata::{PARTITION_METADATA_FILE, PartitionMetadata};

use crate::disk_set;

/// Checks one metadata change. `may_lack` is true for a node whose disk may have lost records without the cluster knowing yet.
pub fn check_change(
    world: &World,
    [before, after]: [&MetadataImage; 2],
    may_lack: impl Fn(NodeId) -> bool,
) -> Result<(), String> {
    let is_next_image = before.version().0 + 1 == after.version().0;
    for topic in after.topics() {
        let (id, is) = topic
            .partitions_from(0)
            .next()
            .expect("a topic has a partition");
        let Some(was) = before.partition(id).filter(|was| *was != is) else {
            continue;
        };
        let describe = |rule| format!("{rule}: {} is {is:?} after {was:?}", topic.name);
        if is_next_image {
            check_removal(was, is).map_err(describe)?;
        }
        let name = format!("{}-0", topic.name);
        for &node in is
            .isr
            .iter()
            .filter(|node| !was.isr.contains(node) && !may_lack(**node))
        {
            let file = world.with_files(Host(node.0 as u16), |files| {
                files.read_all(&disk_set::replica_path(&files, &name).join(PARTITION_METADATA_FILE))
            });
            let stored = file.and_then(|file| PartitionMetadata::decode(&file).ok());
            if stored.is_some_and(|stored| {
                stored.topic_id == topic.id && Some(stored.assignment) != is.assignment_epoch(node)
            }) {
                return Err(describe(
                    "a new replica joins with the files of a removed replica",
                ));
            }
        }
    }
    Ok(())
}

fn check_removal(was: &Partition, is: &Partition) -> Result<(), &'static str> {
    let removed = || {
        was.replicas
            .iter()
            .filter(|node| !is.replicas.contains(node))
    };
    let original = was.original_replicas();
    if !removed().any(|node| original.contains(node) || was.counts_on(*node, Loss::Everything)) {
        return Ok(());
    }
    let in_sync_count =
        |nodes: &[NodeId]| nodes.iter().filter(|node| was.isr.contains(node)).count();
    let mut added = is.replicas.iter().filter(|node| !original.contains(node));
    if was
        .leader
        .is_none_or(|leader| !is.replicas.contains(&leader))
    {
        Err("a reassignment removes the leader, or a replica of a partition without one")
    } else if !added.all(|node| was.isr.contains(node)) {
        Err("a reassignment removes a replica before the new ones are in sync")
    } else if in_sync_count(&is.replicas) < in_sync_count(original).min(is.replicas.len()) {
        Err("a reassignment removes a replica that the ISR needs")
    } else if removed()
        .any(|node| was.counts_on(*node, Loss::Everything) && !was.removing.contains(node))
    {
        Err("a reassignment removes a replica with committed records without asking the leader")
    } else {
        Ok(())
    }
}

/// Whether `node` has a directory of a partition that is not assigned to it.
pub fn has_removed_replica(world: &World, image: &MetadataImage, node: NodeId) -> bool {
    let mut elsewhere = image
        .topics()
        .filter(|topic| !topic.partitions[0].replicas.contains(&node));
    world.with_files(Host(node.0 as u16), |files| {
        elsewhere.any(|topic| {
            let copies = disk_set::copies(&files, &format!("{}-0", topic.name));
            copies.iter().any(|copy| !files.list(copy).is_empty())
        })
    })
}
