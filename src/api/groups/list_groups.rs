//! ListGroups (key 16), versions 0 to 5. KIP-518 (states, from version 4 on), KIP-848 (types, from 5 on).

use kafka_protocol::messages::GroupId as WireGroupId;
use kafka_protocol::messages::list_groups_request::ListGroupsRequest;
use kafka_protocol::messages::list_groups_response::{
    ListGroupsResponse, ListedGroup as WireGroup,
};

use super::group_coordinator::{ask_all, code_of, wrong_answer};
use crate::context::ApiContext;
use crate::gate::{Gate, Operation, Resource};
use crate::reply::{PendingReply, Reply, RequestId};
use crate::text::text;
use corelog_coordinator::group::{
    GroupAnswer, GroupRequest, GroupState, ListRequest, ListedGroup, SHARE,
};
use corelog_shard::command::GroupReply;

/// The first version whose response has each group's state.
const STATE_FROM: i16 = 4;

/// The first version whose response has each group's type.
const TYPE_FROM: i16 = 5;

const CLASSIC: &str = "classic";
const CONSUMER: &str = "consumer";

pub fn dispatch(context: &ApiContext, id: RequestId, request: ListGroupsRequest) -> PendingReply {
    let replies = ask_all(context, &GroupRequest::List(list_request(&request)));
    let types = wanted_types(&request);
    let context = context.clone();
    Box::pin(async move {
        let mut response = respond(replies.await, &types, id.version);
        if !context.may_quietly(Operation::Describe, Resource::Cluster) {
            let is_visible = |group: &WireGroup| {
                context.may_quietly(Operation::Describe, Resource::Group(&group.group_id))
            };
            response.groups.retain(is_visible);
        }
        Ok(Reply::of(&id, &response)?.with_error_codes([response.error_code]))
    })
}

fn wanted_types(request: &ListGroupsRequest) -> Vec<&'static str> {
    let filter = &request.types_filter;
    let is_wanted = |name: &&str| {
        filter.is_empty()
            || filter
                .iter()
                .any(|wanted| wanted.eq_ignore_ascii_case(name))
    };
    [CLASSIC, CONSUMER, SHARE]
        .into_iter()
        .filter(is_wanted)
        .collect()
}

fn type_of(group: &ListedGroup) -> &'static str {
    match &*group.protocol_type {
        _ if group.is_classic => CLASSIC,
        SHARE => SHARE,
        _ => CONSUMER,
    }
}

fn list_request(request: &ListGroupsRequest) -> ListRequest {
    let states = &request.states_filter;
    let named = || {
        states
            .iter()
            .filter_map(|name| GroupState::named(name))
            .collect()
    };
    ListRequest {
        states: (!states.is_empty()).then(named),
    }
}

/// Merges the groups of all coordinators. If a coordinator fails, the response has its error code and the other coordinators' groups.
fn respond(replies: Vec<GroupReply>, types: &[&str], version: i16) -> ListGroupsResponse {
    let mut response = ListGroupsResponse::default();
    for reply in replies {
        match reply {
            Ok(GroupAnswer::List(groups)) => {
                let wanted = groups
                    .into_iter()
                    .filter(|group| types.contains(&type_of(group)));
                response
                    .groups
                    .extend(wanted.map(|group| describe(group, version)));
            }
            Ok(other) => wrong_answer(&other),
            Err(error) => response.error_code = code_of(error),
        }
    }
    response
}

fn describe(group: ListedGroup, version: i16) -> WireGroup {
    let mut described = WireGroup::default()
        .with_group_id(WireGroupId(text(&group.group)))
        .with_protocol_type(text(&group.protocol_type));
    if version >= STATE_FROM {
        described = described.with_group_state(text(group.state.name()));
    }
    if version >= TYPE_FROM {
        described = described.with_group_type(text(type_of(&group)));
    }
    described
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_context::{read_back, string};
    use corelog_coordinator::group::{GroupError, GroupId};

    fn listed() -> GroupReply {
        Ok(GroupAnswer::List(vec![ListedGroup {
            group: GroupId::new("g"),
            protocol_type: "consumer".into(),
            state: GroupState::Stable,
            is_classic: true,
        }]))
    }

    #[test]
    fn every_version_lists_the_group_fields_that_it_supports() {
        for version in 0..=5 {
            let response = read_back(
                &respond(vec![listed(), listed()], &[CLASSIC], version),
                version,
            );
            assert_eq!(response.groups.len(), 2);
            let group = &response.groups[0];
            assert_eq!(group.protocol_type.as_str(), "consumer");
            assert_eq!(
                group.group_state.as_str(),
                if version >= 4 { "Stable" } else { "" }
            );
            assert_eq!(
                group.group_type.as_str(),
                if version >= 5 { "classic" } else { "" }
            );
        }
    }

    #[test]
    fn a_loading_coordinators_error_is_returned_with_the_other_coordinators_groups() {
        let replies = vec![listed(), Err(GroupError::CoordinatorLoading), listed()];
        let response = respond(replies, &[CLASSIC], 5);
        assert_eq!((response.error_code, response.groups.len()), (14, 2));
    }

    #[test]
    fn groups_are_filtered_by_type_and_state() {
        let request = |types: &[&str], states: &[&str]| {
            let strings = |words: &[&str]| words.iter().map(|word| string(word)).collect();
            ListGroupsRequest::default()
                .with_types_filter(strings(types))
                .with_states_filter(strings(states))
        };
        let count = |types| {
            let types = wanted_types(&request(types, &[]));
            respond(vec![listed()], &types, 5).groups.len()
        };
        assert_eq!(
            [
                count(&[]),
                count(&["Classic"]),
                count(&["consumer", "share"])
            ],
            [1, 1, 0]
        );
        let states = |states| list_request(&request(&[], states)).states;
        assert_eq!(states(&[]), None);
        assert_eq!(
            states(&["stable", "no such state"]),
            Some(vec![GroupState::Stable])
        );
        assert_eq!(states(&["no such state"]), Some(Vec::new()));
    }
}
