//! The APIs of share groups (KIP-932).

pub mod alter_offsets;
mod codec;
pub mod delete_offsets;
pub mod describe;
pub mod describe_offsets;
mod exchange;
pub mod fetch;
pub mod heartbeat;
mod wait;

use kafka_protocol::ResponseError;

use crate::admin_context::AdminContext;
use crate::context::ApiContext;
use crate::error_code;
use crate::gate::{DENIED, Operation, Resource};
use crate::groups::group_coordinator::{ask, wrong_answer};
use corelog_coordinator::group::{
    GROUP_NAME_BYTES_MAX, GroupAnswer, GroupError, GroupId, GroupRequest, ShareAnswer, ShareRequest,
};

/// An error code and the error message for the response.
type Failure = (ResponseError, String);

/// Returns the group id `name`. Fails unless the client may perform `operation` on the group, and the id is valid.
fn admit(
    context: &impl AdminContext,
    operation: Operation,
    name: &str,
) -> Result<GroupId, Failure> {
    context
        .authorize(operation, Resource::Group(name))
        .map_err(denied)?;
    if name.is_empty() || name.len() > GROUP_NAME_BYTES_MAX {
        return Err((
            ResponseError::InvalidGroupId,
            GroupError::InvalidGroupId.to_string(),
        ));
    }
    Ok(GroupId::new(name))
}

fn denied(error: ResponseError) -> Failure {
    (error, DENIED.to_owned())
}

fn invalid(reason: &str) -> Failure {
    (ResponseError::InvalidRequest, reason.to_owned())
}

/// Sends `request` to the group's coordinator immediately, not when the future is first polled. The future yields the reply.
fn ask_coordinator(
    context: &ApiContext,
    group: &GroupId,
    request: ShareRequest,
) -> impl Future<Output = Result<ShareAnswer, Failure>> + use<> {
    let (reply, group) = (
        ask(
            context,
            group,
            GroupRequest::Share(group.clone(), Box::new(request)),
        ),
        group.clone(),
    );
    async move {
        let answer = reply.await.and_then(|answer| match answer {
            GroupAnswer::Share(result) => result,
            other => wrong_answer(&other),
        });
        answer.map_err(|error| {
            let reason = match error {
                GroupError::GroupNotFound => format!("Group {group} not found."),
                GroupError::NotShareGroup => format!("Group {group} is not a share group."),
                other => other.to_string(),
            };
            (error_code::of_group(error), reason)
        })
    }
}

fn wrong_share_answer(answer: ShareAnswer) -> ! {
    wrong_answer(&GroupAnswer::Share(Ok(answer)))
}
