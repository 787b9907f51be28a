//! Delays the responses of a coordinator that has no lease. The coordinator executes requests in order, but responds only after a leader
//! check, because a successor may have later offset commits and another generation.

use std::rc::Rc;

use crate::group::GroupError;
use crate::io::executor;
use crate::shard::call::ReplyTo;
use crate::shard::command::{GroupItem, GroupReply};
use crate::shard::context::ShardContext;
use crate::shard::hosted::table::PartitionTable;

/// Where the answers to `items` go. An answer whose check fails becomes NOT_COORDINATOR.
pub fn after_leader_checks(
    context: &Rc<ShardContext>,
    table: &PartitionTable,
    items: &[GroupItem],
    reply: ReplyTo<Vec<GroupReply>>,
) -> ReplyTo<Vec<GroupReply>> {
    let checks: Vec<_> = items
        .iter()
        .enumerate()
        .filter_map(|(index, item)| {
            let partition = table
                .get(item.partition)
                .filter(|partition| !partition.has_lease(context))?;
            Some((index, partition.begin_leader_check().ok()?))
        })
        .collect();
    if checks.is_empty() {
        return reply;
    }
    let (unchecked, answers) = context.router().open_call::<Vec<GroupReply>>();
    let context = context.clone();
    executor::spawn_local(async move {
        let mut answers = answers.await;
        for (index, check) in checks {
            if answers[index].is_ok() && check.outcome().await.is_err() {
                answers[index] = Err(GroupError::NotCoordinator);
            }
        }
        context.router().answer(reply, answers);
    })
    .detach();
    unchecked
}
