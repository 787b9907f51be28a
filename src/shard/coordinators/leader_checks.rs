//! Delays the responses of a coordinator whose broker has no lease, and so may have been replaced by a coordinator with newer state. Requests
//! execute in order, but are answered only after a leader check: a round trip that shows that the followers still follow this broker.

use std::rc::Rc;

use crate::call::ReplyTo;
use crate::context::ShardContext;
use crate::coordinators::tenure::NotServing;
use crate::hosted::table::PartitionTable;
use corelog_base::model::TopicPartition;
use corelog_io::executor;

/// Returns a reply address that delays the responses until the leader checks of `partitions` end. A failed check yields NOT_COORDINATOR.
pub fn after_leader_checks<A: 'static, E: From<NotServing> + 'static>(
    context: &Rc<ShardContext>,
    table: &PartitionTable,
    partitions: impl Iterator<Item = TopicPartition>,
    needs_check: fn(&E) -> bool,
    reply: ReplyTo<Vec<Result<A, E>>>,
) -> ReplyTo<Vec<Result<A, E>>> {
    let checks: Vec<_> = partitions
        .enumerate()
        .filter_map(|(index, id)| {
            let partition = table
                .get(id)
                .filter(|partition| !partition.has_lease(context))?;
            Some((index, partition.begin_leader_check().ok()?))
        })
        .collect();
    if checks.is_empty() {
        return reply;
    }
    let (unchecked, answers) = context.router().open_call::<Vec<Result<A, E>>>();
    let context = context.clone();
    executor::spawn_local(async move {
        let mut answers = answers.await;
        for (index, check) in checks {
            if answers[index].as_ref().err().is_none_or(needs_check)
                && check.outcome().await.is_err()
            {
                answers[index] = Err(NotServing::NotCoordinator.into());
            }
        }
        context.router().answer(reply, answers);
    })
    .detach();
    unchecked
}
