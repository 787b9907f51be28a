//! The controller's executor: one command after the other; every shard has followed a change before its caller is answered.

use std::sync::Arc;
use std::time::Duration;

use crate::controller::{Controller, ControllerCommand, Execution, Followed, MetadataUpdate};
use crate::io::answer::Answer;
use crate::io::clock::{Clock, Monotonic};
use crate::io::mesh::ForeignReceiver;
use crate::io::planted::Planted;
use crate::io::{blocking, executor};
use crate::model::limits::FOLLOW_METADATA_MS;
use crate::shard::call::ReplyTo;
use crate::shard::command::{Command, Message, UnopenedPartition};
use crate::shard::metadata::MetadataChange;

use super::shard_lanes::ShardLanes;

/// How long the controller waits for a shard before it says in the log that it does, each time.
const FOLLOW_METADATA_TELL_MS: u64 = 5_000;

/// Runs until every sender of commands is gone.
pub async fn run(
    mut controller: Controller,
    mut commands: ForeignReceiver<ControllerCommand>,
    shards: ShardLanes,
) {
    let clock = Clock::system();
    while let Some(command) = commands.recv().await {
        // A change is synced before it is answered: off this thread, where a controller has other things to do meanwhile.
        let (back, Execution { update, reply }) = blocking::run(move || {
            let execution = controller.execute(command);
            (controller, execution)
        })
        .await;
        controller = back;
        let followed = match update {
            Some(update) if Planted::MetadataOutOfOrder.is_here() => {
                let (shards, clock) = (shards.clone(), clock.clone());
                let telling = async move { tell_shards(&shards, &update, &clock).await };
                executor::spawn_local(telling).detach();
                Followed::default()
            }
            Some(update) => tell_shards(&shards, &update, &clock).await,
            None => Followed::default(),
        };
        reply(followed);
    }
}

/// Completes when every shard has followed the update, or after `FOLLOW_METADATA_MS`. A shard that is late has the update in its queue,
/// and follows it before any later one.
async fn tell_shards(shards: &ShardLanes, update: &MetadataUpdate, clock: &Clock) -> Followed {
    let mut followings = Vec::new();
    for lane in shards.iter() {
        let (reply, following) = ReplyTo::outside();
        let change = MetadataChange {
            image: Arc::clone(&update.image),
            delta: Arc::clone(&update.delta),
            reply,
        };
        lane.send(Message::Command(Command::ApplyMetadata(change)))
            .await;
        followings.push(following);
    }
    let mut followed = Followed::default();
    let until = clock.monotonic() + Duration::from_millis(FOLLOW_METADATA_MS);
    for (shard, following) in followings.into_iter().enumerate() {
        match wait_for(shard, following, until, clock).await {
            Some(unopened) => {
                for UnopenedPartition { partition, why } in unopened {
                    followed.note_unopened(partition.topic, why);
                }
            }
            None => followed.note_late(),
        }
    }
    followed
}

/// `None`: it has not followed by `until`.
async fn wait_for(
    shard: usize,
    mut following: Answer<Vec<UnopenedPartition>>,
    until: Monotonic,
    clock: &Clock,
) -> Option<Vec<UnopenedPartition>> {
    let tell_after = Duration::from_millis(FOLLOW_METADATA_TELL_MS);
    loop {
        let wait = tell_after.min(until.since(clock.monotonic()));
        match executor::timeout(wait, &mut following).await {
            Ok(Ok(unopened)) => return Some(unopened),
            Err(executor::Elapsed) if clock.monotonic() < until => {
                tracing::warn!(
                    shard,
                    "a shard has not followed a change of the metadata yet; other changes wait"
                );
            }
            Ok(Err(_)) | Err(executor::Elapsed) => {
                tracing::error!(
                    shard,
                    "a shard has not followed a change of the metadata within {FOLLOW_METADATA_MS} ms: the client is told that it timed out"
                );
                return None;
            }
        }
    }
}
