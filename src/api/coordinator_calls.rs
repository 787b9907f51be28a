//! Sends requests to the shards that host their group or transaction coordinators.

use crate::admin_context::AdminContext;
use crate::context::ApiContext;
use crate::owners::ByOwner;
use corelog_shard::call::ReplyTo;
use corelog_shard::command::{Command, CoordinatorItem};

/// Addresses a clone of `request` to every coordinator on this broker: one for each partition of the internal `topic` that the broker leads.
pub fn items_of_all<R: Clone>(
    context: &ApiContext,
    topic: &str,
    request: &R,
) -> Vec<Option<CoordinatorItem<R>>> {
    let (image, node) = (context.image(), context.config().node_id);
    let partitions = image.topic(topic).into_iter();
    partitions
        .flat_map(|topic| topic.partitions_from(0))
        .filter(|(_, state)| state.leader == Some(node))
        .map(|(partition, _)| {
            let request = request.clone();
            Some(CoordinatorItem { partition, request })
        })
        .collect()
}

type CommandOf<R, A, E> = fn(Vec<CoordinatorItem<R>>, ReplyTo<Vec<Result<A, E>>>) -> Command;

/// Sends each item to the shard of its coordinator immediately, without waiting for the future to be polled. An item is `None` if the internal
/// topic does not exist, and then fails with the error `absent`. The client reacts with FindCoordinator, which creates the topic.
pub fn ask_items<R, A, E: Copy>(
    context: &ApiContext,
    items: Vec<Option<CoordinatorItem<R>>>,
    absent: E,
    command: CommandOf<R, A, E>,
) -> impl Future<Output = Vec<Result<A, E>>> + use<R, A, E> {
    let mut by_owner = ByOwner::default();
    let mut replies = Vec::with_capacity(items.len());
    for (index, item) in items.into_iter().enumerate() {
        replies.push(match item {
            None => Some(Err(absent)),
            Some(item) => {
                by_owner.push(context.shard.router(), item.partition, index, item);
                None
            }
        });
    }
    let asked = by_owner.ask(|owner, items| context.shard.call(owner, |to| command(items, to)));
    async move {
        asked.collect_into(&mut replies).await;
        let replies = replies.into_iter();
        replies
            .map(|reply| reply.expect("every coordinator answers"))
            .collect()
    }
}
