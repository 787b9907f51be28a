//! Copies the log start offset of a partition with replication factor 1 into the metadata.
//!
//! Such a partition deletes records without the controller, and its checkpoint makes that durable. But if DeleteRecords ended inside a
//! segment, losing the checkpoint file would bring the deleted records back. So would losing the disk, if the remote store has them.

use std::time::Duration;

use crate::context::ShardContext;
use crate::hosted::observe::metadata_of;
use crate::hosted::partition::HostedPartition;
use corelog_controller::ControllerCommand;
use corelog_io::executor;
use corelog_metadata::PartitionRequest;
use corelog_partition::recovery::bounds;
use corelog_writer::disk_guard::Room;

/// How long `send` waits for the controller. After a timeout the caller continues, and the next retention check repeats the request.
const CONTROLLER_WAIT_MAX: Duration = Duration::from_secs(2);

/// Builds the request that stores the log start offset in the metadata. `None` if no update is needed, or while the disk is full.
pub fn request(partition: &HostedPartition, context: &ShardContext) -> Option<PartitionRequest> {
    let replica = partition.replica();
    let start = replica.log().start();
    if partition.replication().is_replicated()
        || start <= replica.log().base() && !partition.config().tiering.is_enabled
        || partition.writer().log_dir().room() == Room::Full
    {
        return None;
    }
    let (image, from) = (context.newest_image(), context.me());
    let leader_epoch = replica.leader().ok()?.epoch();
    let metadata = metadata_of(&image, partition.id(), image.partition(partition.id())?);
    Some(PartitionRequest {
        partition: partition.id(),
        from,
        broker_epoch: image.nodes().serving_epoch(from)?,
        leader_epoch,
        change: bounds::start_request_of_only_replica(metadata, start, leader_epoch)?,
    })
}

/// Completes when the controller has answered, or after `CONTROLLER_WAIT_MAX`.
pub async fn send(requests: Vec<PartitionRequest>, context: &ShardContext) {
    if !requests.is_empty() {
        let answered = context
            .controller()
            .ask(|reply| ControllerCommand::AlterPartitions { requests, reply });
        let _repeated_later = executor::timeout(CONTROLLER_WAIT_MAX, answered).await;
    }
}
