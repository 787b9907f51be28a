//! ListGroups (key 16), versions 0 to 5. KIP-518 (states, from version 4 on), KIP-848 (types, from 5 on).

use bytes::{BufMut, BytesMut};
use kafka_protocol::messages::GroupId as WireGroupId;
use kafka_protocol::messages::list_groups_request::ListGroupsRequest;
use kafka_protocol::messages::list_groups_response::{
    ListGroupsResponse, ListedGroup as WireGroup,
};
use kafka_protocol::protocol::Encodable;

use super::group_coordinator::{ask_all, code_of, wrong_answer};
use crate::context::ApiContext;
use crate::gate::{Gate, Operation, Resource};
use crate::reply::{PendingReply, Reply, RequestId};
use crate::text::text;
use corelog_base::protocol::frame::SIZE_PREFIX_BYTES;
use corelog_base::protocol::response::{self, ResponseError};
use corelog_base::protocol::varint;
use corelog_coordinator::group::{
    GroupAnswer, GroupRequest, GroupState, ListRequest, ListedGroup, SHARE,
};
use corelog_io::executor;
use corelog_shard::command::GroupReply;

/// The encoding of a response may yield to other tasks after this many groups.
const GROUPS_PER_SLICE: usize = 100;

/// The first version with compact arrays and tagged fields.
const FLEXIBLE_FROM: i16 = 3;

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
        let replies = replies.await;
        let sees_all = context.may_quietly(Operation::Describe, Resource::Cluster);
        let is_wanted = |group: &ListedGroup| {
            let resource = Resource::Group(group.group.as_str());
            types.contains(&type_of(group))
                && (sees_all || context.may_quietly(Operation::Describe, resource))
        };
        encode(id, replies, is_wanted).await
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
/// The groups are encoded one by one, because the codec cannot yield inside a response.
async fn encode(
    id: RequestId,
    replies: Vec<GroupReply>,
    is_wanted: impl Fn(&ListedGroup) -> bool,
) -> Result<Reply, ResponseError> {
    let (mut entries, mut count, mut error_code) = (BytesMut::new(), 0, 0);
    for reply in replies {
        let groups = match reply {
            Ok(GroupAnswer::List(groups)) => groups,
            Ok(other) => wrong_answer(&other),
            Err(error) => {
                error_code = code_of(error);
                continue;
            }
        };
        for (index, group) in groups.into_iter().enumerate() {
            if index.is_multiple_of(GROUPS_PER_SLICE) {
                executor::yield_if_needed().await;
            }
            if is_wanted(&group) {
                let encoded = describe(group, id.version).encode(&mut entries, id.version);
                encoded.map_err(|error| unencodable(id, error.to_string()))?;
                count += 1;
            }
        }
    }
    framed(id, error_code, count, entries)
}

/// Builds the response around `count` encoded groups.
///
/// ```text
/// | size | header | throttle time | error code | count | entries | tags, if flexible |
/// ```
fn framed(
    id: RequestId,
    error_code: i16,
    count: u32,
    mut entries: BytesMut,
) -> Result<Reply, ResponseError> {
    let empty = ListGroupsResponse::default().with_error_code(error_code);
    let mut head = response::encode(id.key, id.version, id.correlation_id, &empty)?.to_vec();
    if id.version >= FLEXIBLE_FROM {
        // The empty array and the empty tags take one byte each.
        head.truncate(head.len() - 2);
        varint::write(&mut head, count + 1);
        entries.put_u8(0);
    } else {
        head.truncate(head.len() - size_of::<u32>());
        head.put_u32(count);
    }
    let size = i32::try_from(head.len() - SIZE_PREFIX_BYTES + entries.len())
        .map_err(|_| unencodable(id, format!("{count} groups do not fit into a frame")))?;
    head[..SIZE_PREFIX_BYTES].copy_from_slice(&size.to_be_bytes());
    let mut reply = Reply::default().with_error_codes([error_code]);
    reply.pieces.push(head.into());
    if !entries.is_empty() {
        reply.pieces.push(entries.freeze());
    }
    Ok(reply)
}

fn unencodable(id: RequestId, reason: String) -> ResponseError {
    ResponseError {
        key: id.key,
        version: id.version,
        reason,
    }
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
    use crate::test_context::string;
    use bytes::{Buf, Bytes};
    use corelog_coordinator::group::{GroupError, GroupId};
    use kafka_protocol::messages::ApiKey;
    use kafka_protocol::protocol::Decodable;

    fn respond(replies: Vec<GroupReply>, types: &[&str], version: i16) -> ListGroupsResponse {
        let id = RequestId {
            key: ApiKey::ListGroups,
            version,
            correlation_id: 7,
        };
        let encoding = encode(id, replies, |group| types.contains(&type_of(group)));
        let reply = futures_lite::future::block_on(encoding).unwrap();
        let frame = Bytes::from(reply.pieces.concat());
        let mut body = frame.clone();
        body.advance(SIZE_PREFIX_BYTES + 4 + usize::from(version >= FLEXIBLE_FROM));
        let decoded = ListGroupsResponse::decode(&mut body, version).unwrap();
        assert_eq!(
            frame,
            response::encode(id.key, version, 7, &decoded).unwrap()
        );
        decoded
    }

    #[test]
    fn a_response_that_is_encoded_in_slices_equals_one_that_is_encoded_at_once() {
        for version in 0..=5 {
            for count in [0, 1, 3 * GROUPS_PER_SLICE] {
                let replies = (0..count).map(|_| listed()).collect();
                assert_eq!(respond(replies, &[CLASSIC], version).groups.len(), count);
            }
        }
    }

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
            let response = respond(vec![listed(), listed()], &[CLASSIC], version);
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
