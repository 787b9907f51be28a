//! Routes a group id to its coordinator: the offsets topic partition that the id hashes to, and the shard that owns that partition.

use std::collections::BTreeMap;
use std::future::Future;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::TopicName as WireTopicName;
use kafka_protocol::protocol::StrBytes;

use crate::admin_context::AdminContext;
use crate::context::ApiContext;
use crate::coordinator_calls::{ask_items, items_of_all};
use crate::gate::{Gate, Operation, Resource};
use corelog_base::model::internal_topic::OFFSETS_TOPIC;
use corelog_base::model::{TopicId, TopicName};
use corelog_base::protocol::own_tags::HOLDS_UP_REBALANCE;
use corelog_coordinator::group::{GroupAnswer, GroupError, GroupId, GroupRequest, InstanceId};
use corelog_io::random::KeyedSet;
use corelog_metadata::MetadataImage;
use corelog_shard::command::{Command, GroupItem, GroupReply};

/// Sends a request to one group's coordinator immediately. The future yields the reply.
pub fn ask(
    context: &ApiContext,
    group: &GroupId,
    request: GroupRequest,
) -> impl Future<Output = GroupReply> + use<> {
    let replies = ask_each(context, vec![(group.clone(), request)]);
    async move { replies.await.remove(0) }
}

/// Sends each request to its group's coordinator immediately. The replies are in request order.
pub fn ask_each(
    context: &ApiContext,
    requests: Vec<(GroupId, GroupRequest)>,
) -> impl Future<Output = Vec<GroupReply>> + use<> {
    let image = context.image();
    let topic = image.topic(OFFSETS_TOPIC).cloned();
    let requests = requests.into_iter().map(|(group, request)| {
        let topic = topic.as_deref()?;
        let partition = topic.coordinator_partition(group.as_str());
        Some(GroupItem { partition, request })
    });
    ask_items(
        context,
        requests.collect(),
        GroupError::NotCoordinator,
        Command::Groups,
    )
}

/// Sends the request to every group coordinator on this broker.
pub fn ask_all(
    context: &ApiContext,
    request: &GroupRequest,
) -> impl Future<Output = Vec<GroupReply>> + use<> {
    let items = items_of_all(context, OFFSETS_TOPIC, request);
    ask_items(context, items, GroupError::NotCoordinator, Command::Groups)
}

/// Panics because the coordinator's reply does not match the kind of the request.
pub fn wrong_answer(answer: &GroupAnswer) -> ! {
    unreachable!("the coordinator's answer does not match the request: {answer:?}")
}

pub fn instance(id: Option<&StrBytes>) -> Option<InstanceId> {
    id.map(|id| InstanceId::new(id))
}

/// The tagged fields of a group member in a describe response. If `is_blocking`, they hold Corelog's `HOLDS_UP_REBALANCE` tag, which shows
/// that the group's rebalance is waiting for this member. Versions without tagged fields omit the tag.
pub fn blocking_tag(is_blocking: bool) -> BTreeMap<i32, Bytes> {
    let tag = is_blocking.then(|| (HOLDS_UP_REBALANCE, Bytes::new()));
    tag.into_iter().collect()
}

/// Returns the group id for each name, if the client may perform `operation` on that group. A repeated name is rejected, because repeats
/// would let a small request cause a huge response.
pub fn allowed_groups<'a>(
    gate: &impl Gate,
    operation: Operation,
    names: impl Iterator<Item = &'a str>,
) -> Vec<Result<GroupId, ResponseError>> {
    let mut seen = KeyedSet::default();
    names
        .map(|name| {
            gate.authorize(operation, Resource::Group(name))?;
            seen.insert(name)
                .then(|| GroupId::new(name))
                .ok_or(DUPLICATE_GROUP)
        })
        .collect()
}

/// Resolves a topic name in an offset request. An unknown topic gets the zero id. Returns `None` if the name is not a legal topic name.
pub fn topic_named(image: &MetadataImage, name: &WireTopicName) -> Option<(TopicName, TopicId)> {
    let found = image.topic(name);
    match found {
        Some(topic) => Some((topic.name.clone(), topic.id)),
        None => Some((TopicName::new(name).ok()?, TopicId::ZERO)),
    }
}

/// The Kafka error code for a group error.
pub fn code_of(error: GroupError) -> i16 {
    crate::error_code::of_group(error).code()
}

const DUPLICATE_GROUP: ResponseError = ResponseError::InvalidRequest;
