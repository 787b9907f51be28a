//! The controller's executor: one command after the other. It never waits for a shard; only replies do.

use crate::controller::{Controller, ControllerCommand};
use crate::io::blocking;
use crate::io::mesh::ForeignReceiver;
use crate::metrics::MetricsRegistry;

use super::metadata_publisher::MetadataPublisher;
use super::shard_lanes::ShardLanes;

/// Runs until every sender of commands is gone.
pub async fn run(
    mut controller: Controller,
    mut commands: ForeignReceiver<ControllerCommand>,
    shards: ShardLanes,
    metrics: MetricsRegistry,
) {
    let publisher = MetadataPublisher::start(controller.image().clone(), shards, metrics);
    while let Some(command) = commands.recv().await {
        // A change is synced before it is answered: off this thread, where a controller has other things to do meanwhile.
        let (back, execution) = blocking::run(move || {
            let execution = controller.execute(command);
            (controller, execution)
        })
        .await;
        controller = back;
        publisher.publish(controller.image(), execution);
    }
}
