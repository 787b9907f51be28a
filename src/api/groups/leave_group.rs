//! LeaveGroup (key 13), versions 0 to 5. KIP-345 (batches of members, including static members, from version 3 on).

use kafka_protocol::messages::leave_group_request::LeaveGroupRequest;
use kafka_protocol::messages::leave_group_response::{LeaveGroupResponse, MemberResponse};
use kafka_protocol::protocol::StrBytes;

use super::group_coordinator::{ask, instance, wrong_answer};
use crate::context::ApiContext;
use crate::error_code;
use crate::reply::{PendingReply, Reply, RequestId};
use corelog_coordinator::group::{
    GroupAnswer, GroupError, GroupId, GroupRequest, LeaveRequest, LeavingMember, MemberId,
};
use corelog_io::executor;
use corelog_shard::command::GroupReply;

/// The first version with batched members and one result per member.
const MEMBERS_FROM: i16 = 3;

/// The most group members to remove in one call to the coordinator (a step), which takes about 2 ms. A larger request takes several steps.
const MEMBERS_PER_STEP_MAX: usize = 128;

/// A member id and its optional group instance id.
type Named = (StrBytes, Option<StrBytes>);

/// Whether the members are removed in several steps. If so, the connection's next request must wait, or it could overtake the later steps.
pub(crate) fn takes_several_steps(request: &LeaveGroupRequest) -> bool {
    request.members.len() > MEMBERS_PER_STEP_MAX
}

pub fn dispatch(context: &ApiContext, id: RequestId, request: LeaveGroupRequest) -> PendingReply {
    let group = GroupId::new(&request.group_id);
    let named: Vec<Named> = match id.version >= MEMBERS_FROM {
        true => {
            let members = request.members.into_iter();
            members
                .map(|member| (member.member_id, member.group_instance_id))
                .collect()
        }
        false => vec![(request.member_id, None)],
    };
    let (first, later) = named.split_at(named.len().min(MEMBERS_PER_STEP_MAX));
    let answer = ask(context, &group, leave_of(&group, first));
    let context = (!later.is_empty()).then(|| context.clone());
    Box::pin(async move {
        let mut result = results_in(answer.await);
        if let (Some(context), Ok(results)) = (context, &mut result) {
            for step in named.chunks(MEMBERS_PER_STEP_MAX).skip(1) {
                executor::yield_if_needed().await;
                let answer = ask(&context, &group, leave_of(&group, step)).await;
                // The members of earlier steps have already left the group, so report an error only for the members of this step.
                results.extend(
                    results_in(answer).unwrap_or_else(|error| vec![Err(error); step.len()]),
                );
            }
        }
        let response = respond(result, named, id.version);
        let codes: Vec<i16> = response.members.iter().map(|it| it.error_code).collect();
        Ok(Reply::of(&id, &response)?
            .with_error_codes([response.error_code])
            .with_error_codes(codes))
    })
}

fn leave_of(group: &GroupId, named: &[Named]) -> GroupRequest {
    let members = named.iter().map(|(member, instance_id)| LeavingMember {
        member: MemberId::new(member),
        instance: instance(instance_id.as_ref()),
    });
    GroupRequest::Leave(LeaveRequest {
        group: group.clone(),
        members: members.collect(),
    })
}

fn results_in(reply: GroupReply) -> Result<Vec<Result<(), GroupError>>, GroupError> {
    reply.and_then(|answer| match answer {
        GroupAnswer::Leave(result) => result,
        other => wrong_answer(&other),
    })
}

fn respond(
    result: Result<Vec<Result<(), GroupError>>, GroupError>,
    named: Vec<Named>,
    version: i16,
) -> LeaveGroupResponse {
    let code = |result: Result<(), GroupError>| {
        result.map_or_else(|error| error_code::of_group(error).code(), |()| 0)
    };
    let left = match result {
        Ok(left) => left,
        Err(error) => return LeaveGroupResponse::default().with_error_code(code(Err(error))),
    };
    if version < MEMBERS_FROM {
        let error_code = left.into_iter().next().map_or(0, code);
        return LeaveGroupResponse::default().with_error_code(error_code);
    }
    let members = named
        .into_iter()
        .zip(left)
        .map(|((member, instance), result)| {
            MemberResponse::default()
                .with_member_id(member)
                .with_group_instance_id(instance)
                .with_error_code(code(result))
        });
    LeaveGroupResponse::default().with_members(members.collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_context::{read_back, string};

    #[test]
    fn older_versions_have_one_result_and_newer_versions_one_per_member() {
        let named = vec![(string("a"), None), (string("b"), Some(string("i")))];
        for version in 0..=5 {
            let result = Ok(vec![Err(GroupError::UnknownMember), Ok(())]);
            let response = read_back(&respond(result, named.clone(), version), version);
            if version < MEMBERS_FROM {
                assert_eq!(response.error_code, 25);
                continue;
            }
            assert_eq!(response.error_code, 0);
            let codes: Vec<i16> = response.members.iter().map(|it| it.error_code).collect();
            assert_eq!(codes, [25, 0]);
            assert_eq!(response.members[1].group_instance_id.as_deref(), Some("i"));
        }
    }
}
