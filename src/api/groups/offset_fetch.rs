//! OffsetFetch (key 9), versions 1 to 9. KIP-88 (all offsets of a group, from version 2 on), KIP-320 (leader epochs, from 5 on), KIP-447
//! (stable offsets only, from 7 on), KIP-709 (batched groups, from 8 on), KIP-848 (the member and its epoch, from 9 on).

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequest;
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponse, OffsetFetchResponseGroup, OffsetFetchResponsePartition,
    OffsetFetchResponsePartitions, OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use kafka_protocol::messages::{GroupId as WireGroupId, TopicName as WireTopicName};

use super::group_coordinator::{allowed_groups, ask_each, code_of, topic_named, wrong_answer};
use crate::context::ApiContext;
use crate::gate::{Gate, Operation, Resource};
use crate::reply::{PendingReply, Reply, RequestId};
use crate::text::text;
use corelog_base::model::{PartitionIndex, TopicName};
use corelog_coordinator::group::{
    Committed, FetchOffsetsRequest, FetchPartitions, FetchedOffset, GroupAnswer, GroupId,
    GroupRequest, MemberEpoch, MemberId, TopicPartitions,
};
use corelog_metadata::MetadataImage;
use corelog_shard::command::GroupReply;

/// The first version with batched groups and one result per group.
const GROUPS_FROM: i16 = 8;

/// The first version with a group-level error code in addition to the partitions' codes. Kafka then lists no partitions, but older
/// releases of sarama read only their codes, and would end the session at a coordinator's failover.
const ERROR_FROM: i16 = 2;

/// From this version on an offset has a leader epoch.
const LEADER_EPOCH_FROM: i16 = 5;

/// The request for one group. If `topics` is `None`, the client wants all offsets of the group.
struct Asked {
    group: WireGroupId,
    topics: Option<Vec<(WireTopicName, Vec<i32>)>>,
    /// The requesting member's id and epoch (KIP-848). `None` if the client is not a member of the group.
    member: Option<(MemberId, MemberEpoch)>,
}

/// The result for one group.
struct Found {
    group: WireGroupId,
    topics: Vec<(WireTopicName, Vec<PartitionSlot>)>,
    error_code: i16,
}

struct PartitionSlot {
    index: i32,
    committed: Option<Committed>,
    /// Whether to answer UNSTABLE_OFFSET_COMMIT: the request sets `require_stable`, and an open transaction may change the committed offset.
    is_unstable: bool,
}

impl PartitionSlot {
    fn error_code(&self) -> i16 {
        if self.is_unstable {
            ResponseError::UnstableOffsetCommit.code()
        } else {
            0
        }
    }
}

pub fn dispatch(context: &ApiContext, id: RequestId, request: OffsetFetchRequest) -> PendingReply {
    let require_stable = request.require_stable;
    let mut asked = asked(request, id.version);
    asked.iter_mut().for_each(drop_repeated_partitions);
    let groups = allowed_groups(
        context,
        Operation::Describe,
        asked.iter().map(|it| it.group.as_str()),
    );
    let image = context.shard.committed_image();
    let requests = asked.iter().zip(&groups).filter_map(|(asked, group)| {
        let group = group.clone().ok()?;
        let request = FetchOffsetsRequest {
            group: group.clone(),
            partitions: partitions(&image, asked.topics.as_deref()),
            member: asked.member.clone(),
        };
        Some((group, GroupRequest::FetchOffsets(request)))
    });
    let replies = ask_each(context, requests.collect());
    let context = context.clone();
    Box::pin(async move {
        let mut replies = replies.await;
        let lists_all: Vec<bool> = asked.iter().map(|group| group.topics.is_none()).collect();
        replies
            .iter_mut()
            .for_each(|it| hide(it, &image, require_stable));
        let found = put_together(asked, &groups, replies);
        let codes: Vec<i16> = found.iter().map(|it| it.error_code).collect();
        let mut response = respond(found, id.version);
        hide_denied_topics(&context, &mut response, &lists_all);
        Ok(Reply::of(&id, &response)?.with_error_codes(codes))
    })
}

fn asked(request: OffsetFetchRequest, version: i16) -> Vec<Asked> {
    if version < GROUPS_FROM {
        let topics = request.topics.map(|topics| {
            let topics = topics.into_iter();
            topics.map(|it| (it.name, it.partition_indexes)).collect()
        });
        let group = request.group_id;
        return vec![Asked {
            group,
            topics,
            member: None,
        }];
    }
    let groups = request.groups.into_iter().map(|asked| Asked {
        member: (asked.member_id.is_some() || asked.member_epoch >= 0).then(|| {
            let member = MemberId::new(asked.member_id.as_deref().unwrap_or_default());
            (member, MemberEpoch(asked.member_epoch))
        }),
        group: asked.group_id,
        topics: asked.topics.map(|topics| {
            let topics = topics.into_iter();
            topics.map(|it| (it.name, it.partition_indexes)).collect()
        }),
    });
    groups.collect()
}

/// Removes duplicate partitions from the request. A committed offset's metadata can be much larger than the partition index that requests
/// it, so duplicates would let a small request cause a huge response.
fn drop_repeated_partitions(asked: &mut Asked) {
    let mut seen: BTreeMap<&str, BTreeSet<i32>> = BTreeMap::new();
    for (name, indexes) in asked.topics.iter_mut().flatten() {
        let seen = seen.entry(name.as_str()).or_default();
        indexes.retain(|index| seen.insert(*index));
    }
}

fn partitions(
    image: &MetadataImage,
    topics: Option<&[(WireTopicName, Vec<i32>)]>,
) -> FetchPartitions {
    let Some(topics) = topics else {
        return FetchPartitions::All;
    };
    let topics = topics.iter().filter_map(|(name, indexes)| {
        let (topic, topic_id) = topic_named(image, name)?;
        Some(TopicPartitions {
            topic,
            topic_id,
            partitions: indexes.iter().copied().map(PartitionIndex).collect(),
        })
    });
    FetchPartitions::These(topics.collect())
}

/// Removes two kinds of committed offsets from `reply`. One is the offsets of deleted topics, which the coordinator keeps until their
/// tombstones are replicated. The other, only with `require_stable`, is the offsets that an open transaction may still change.
fn hide(reply: &mut GroupReply, image: &MetadataImage, require_stable: bool) {
    let Ok(GroupAnswer::FetchOffsets(Ok(offsets))) = reply else {
        return;
    };
    for fetched in offsets {
        fetched.is_unstable &= require_stable;
        if fetched.is_unstable || image.topic_by_id(fetched.topic_id).is_none() {
            fetched.committed = None;
        }
    }
}

fn put_together(
    asked: Vec<Asked>,
    groups: &[Result<GroupId, ResponseError>],
    replies: Vec<GroupReply>,
) -> Vec<Found> {
    let mut replies = replies.into_iter();
    let found = asked.into_iter().zip(groups).map(|(asked, group)| {
        let mut found = Found {
            group: asked.group,
            topics: Vec::new(),
            error_code: 0,
        };
        let reply = match group {
            Ok(_) => replies.next().expect("each group is answered"),
            Err(error) => {
                let topics = asked.topics.into_iter().flatten();
                found.topics = topics.map(without_offsets).collect();
                found.error_code = error.code();
                return found;
            }
        };
        let result = match reply {
            Ok(GroupAnswer::FetchOffsets(result)) => result,
            Ok(other) => wrong_answer(&other),
            Err(error) => Err(error),
        };
        let places = |topics: Vec<_>| topics.into_iter().map(without_offsets).collect();
        match (result, asked.topics) {
            (Ok(offsets), None) => found.topics = by_topic(offsets),
            (Ok(offsets), Some(topics)) => {
                found.topics = places(topics);
                fill(&mut found.topics, offsets);
            }
            (Err(error), topics) => {
                found.topics = topics.map(places).unwrap_or_default();
                found.error_code = code_of(error);
            }
        }
        found
    });
    found.collect()
}

fn without_offsets(
    (name, indexes): (WireTopicName, Vec<i32>),
) -> (WireTopicName, Vec<PartitionSlot>) {
    let places = indexes.into_iter().map(|index| PartitionSlot {
        index,
        committed: None,
        is_unstable: false,
    });
    (name, places.collect())
}

/// Copies the coordinator's `offsets` into `topics`. `offsets` is in request order, and has no entries for topics with illegal names.
fn fill(topics: &mut [(WireTopicName, Vec<PartitionSlot>)], offsets: Vec<FetchedOffset>) {
    let mut offsets = offsets.into_iter();
    let legal = topics
        .iter_mut()
        .filter(|(name, _)| TopicName::new(name).is_ok());
    for place in legal.flat_map(|(_, places)| places) {
        let fetched = offsets.next().expect("each partition is answered");
        assert_eq!(fetched.partition.0, place.index, "in the request's order");
        place.committed = fetched.committed;
        place.is_unstable = fetched.is_unstable;
    }
}

fn by_topic(offsets: Vec<FetchedOffset>) -> Vec<(WireTopicName, Vec<PartitionSlot>)> {
    let mut topics: Vec<(TopicName, Vec<PartitionSlot>)> = Vec::new();
    for fetched in offsets
        .into_iter()
        .filter(|it| it.committed.is_some() || it.is_unstable)
    {
        let place = PartitionSlot {
            index: fetched.partition.0,
            committed: fetched.committed,
            is_unstable: fetched.is_unstable,
        };
        match topics.last_mut() {
            Some((topic, places)) if *topic == fetched.topic => places.push(place),
            _ => topics.push((fetched.topic, vec![place])),
        }
    }
    let topics = topics.into_iter();
    topics
        .map(|(topic, places)| (WireTopicName(text(topic)), places))
        .collect()
}

fn respond(mut found: Vec<Found>, version: i16) -> OffsetFetchResponse {
    if version >= GROUPS_FROM {
        let groups = found.into_iter().map(|found| {
            let topics = found.topics.into_iter().map(|(name, places)| {
                let partitions = places.into_iter().map(|place| {
                    let (offset, epoch, metadata) = wire_of(place.committed.as_ref());
                    OffsetFetchResponsePartitions::default()
                        .with_partition_index(place.index)
                        .with_committed_offset(offset)
                        .with_committed_leader_epoch(epoch)
                        .with_metadata(Some(text(metadata)))
                        .with_error_code(place.error_code())
                });
                OffsetFetchResponseTopics::default()
                    .with_name(name)
                    .with_partitions(partitions.collect())
            });
            OffsetFetchResponseGroup::default()
                .with_group_id(found.group)
                .with_topics(match found.error_code {
                    0 => topics.collect(),
                    _ => Vec::new(),
                })
                .with_error_code(found.error_code)
        });
        return OffsetFetchResponse::default().with_groups(groups.collect());
    }
    let found = found.remove(0);
    let topics = found.topics.into_iter().map(|(name, places)| {
        let partitions = places.into_iter().map(|place| {
            let (offset, epoch, metadata) = wire_of(place.committed.as_ref());
            let epoch = if version >= LEADER_EPOCH_FROM {
                epoch
            } else {
                -1
            };
            OffsetFetchResponsePartition::default()
                .with_partition_index(place.index)
                .with_committed_offset(offset)
                .with_committed_leader_epoch(epoch)
                .with_metadata(Some(text(metadata)))
                .with_error_code(match found.error_code {
                    0 => place.error_code(),
                    of_group => of_group,
                })
        });
        OffsetFetchResponseTopic::default()
            .with_name(name)
            .with_partitions(partitions.collect())
    });
    let response = OffsetFetchResponse::default().with_topics(topics.collect());
    match version >= ERROR_FROM {
        true => response.with_error_code(found.error_code),
        false => response,
    }
}

/// Hides the topics that the client may not describe. Such a topic is omitted from a listing of all offsets, and gets an error if the
/// request names it. `lists_all` says for each group whether the request asked for all of its offsets.
fn hide_denied_topics(gate: &impl Gate, response: &mut OffsetFetchResponse, lists_all: &[bool]) {
    let is_visible = |name: &str| gate.may_quietly(Operation::Describe, Resource::Topic(name));
    let authorize = |name: &str| gate.authorize(Operation::Describe, Resource::Topic(name));
    // A macro, because the single-group response (before version 8) and the batched response have the same fields in different types.
    macro_rules! hide {
        ($topics:expr, $lists_all:expr) => {
            $topics.retain(|topic| !$lists_all || is_visible(&topic.name));
            for topic in &mut $topics {
                let Err(error) = authorize(&topic.name) else {
                    continue;
                };
                for partition in &mut topic.partitions {
                    (partition.committed_offset, partition.committed_leader_epoch) = (-1, -1);
                    partition.metadata = Some(text(""));
                    // The group's authorization error takes precedence.
                    if partition.error_code != ResponseError::GroupAuthorizationFailed.code() {
                        partition.error_code = error.code();
                    }
                }
            }
        };
    }
    hide!(response.topics, lists_all[0]);
    for (group, lists_all) in response.groups.iter_mut().zip(lists_all) {
        hide!(group.topics, *lists_all);
    }
}

/// The offset, leader epoch and metadata for the response. Without a committed offset, these are Kafka's placeholder values.
fn wire_of(committed: Option<&Committed>) -> (i64, i32, &str) {
    match committed {
        Some(committed) => (
            committed.offset.0,
            committed.leader_epoch.0,
            &committed.metadata,
        ),
        None => (-1, -1, ""),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin_context::AdminContext;
    use crate::test_context::{TestContext, read_back, string};
    use corelog_base::model::{LeaderEpoch, Offset, TopicId};
    use corelog_coordinator::group::GroupError;

    fn fetched(topic: &str, index: i32, offset: Option<i64>) -> FetchedOffset {
        FetchedOffset {
            topic_id: TopicId::ZERO,
            is_unstable: false,
            topic: TopicName::new(topic).unwrap(),
            partition: PartitionIndex(index),
            committed: offset.map(|offset| Committed {
                offset: Offset(offset),
                leader_epoch: LeaderEpoch(4),
                metadata: "note".into(),
            }),
        }
    }

    fn named(name: &str, indexes: &[i32]) -> (WireTopicName, Vec<i32>) {
        (WireTopicName(string(name)), indexes.to_vec())
    }

    /// The topic, partition, offset and error code of each partition in a response for one group.
    fn places(response: &OffsetFetchResponse, version: i16) -> Vec<(String, i32, i64, i16)> {
        let mut places = Vec::new();
        if version < GROUPS_FROM {
            for topic in &response.topics {
                for it in &topic.partitions {
                    let place = (it.partition_index, it.committed_offset, it.error_code);
                    places.push((topic.name.to_string(), place.0, place.1, place.2));
                }
            }
            return places;
        }
        for topic in &response.groups[0].topics {
            for it in &topic.partitions {
                let place = (it.partition_index, it.committed_offset, it.error_code);
                places.push((topic.name.to_string(), place.0, place.1, place.2));
            }
        }
        places
    }

    fn answer(
        topics: Option<Vec<(WireTopicName, Vec<i32>)>>,
        reply: GroupReply,
        version: i16,
    ) -> OffsetFetchResponse {
        let group = WireGroupId(string("g"));
        let asked = vec![Asked {
            group,
            topics,
            member: None,
        }];
        let groups = [Ok(GroupId::new("g"))];
        let found = put_together(asked, &groups, vec![reply]);
        read_back(&respond(found, version), version)
    }

    #[test]
    fn every_version_returns_the_partitions_in_request_order() {
        for version in 1..=9 {
            let topics = vec![
                named("b", &[1, 0]),
                named("no/name", &[0]),
                named("a", &[0]),
            ];
            let offsets = vec![
                fetched("b", 1, Some(11)),
                fetched("b", 0, None),
                fetched("a", 0, Some(5)),
            ];
            let reply = Ok(GroupAnswer::FetchOffsets(Ok(offsets)));
            let response = answer(Some(topics), reply, version);
            let place = |topic: &str, index, offset| (topic.to_owned(), index, offset, 0);
            assert_eq!(
                places(&response, version),
                [
                    place("b", 1, 11),
                    place("b", 0, -1),
                    place("no/name", 0, -1),
                    place("a", 0, 5)
                ],
                "version {version}"
            );
        }
    }

    #[test]
    fn all_offsets_come_topic_by_topic() {
        for version in 2..=9 {
            let offsets = vec![fetched("a", 0, Some(5)), fetched("b", 1, Some(11))];
            let reply = Ok(GroupAnswer::FetchOffsets(Ok(offsets)));
            let response = answer(None, reply, version);
            assert_eq!(places(&response, version).len(), 2, "version {version}");
        }
    }

    #[test]
    fn only_a_client_that_requires_stable_offsets_gets_an_error_for_an_unstable_offset() {
        let image = TestContext::new().with_topic("a", 1).image();
        let unstable = FetchedOffset {
            topic_id: image.topic("a").unwrap().id,
            is_unstable: true,
            ..fetched("a", 0, Some(5))
        };
        for version in 7..=9 {
            for topics in [None, Some(vec![named("a", &[0])])] {
                for (require_stable, offset, code) in [(false, 5, 0), (true, -1, 88)] {
                    let mut reply = Ok(GroupAnswer::FetchOffsets(Ok(vec![unstable.clone()])));
                    hide(&mut reply, &image, require_stable);
                    let response = answer(topics.clone(), reply, version);
                    assert_eq!(
                        places(&response, version),
                        [("a".to_owned(), 0, offset, code)]
                    );
                }
            }
        }
    }

    #[test]
    fn an_error_is_returned_in_the_field_that_the_version_supports() {
        for version in 1..=9 {
            let reply = Err(GroupError::NotCoordinator);
            let response = answer(Some(vec![named("a", &[0])]), reply, version);
            match version {
                1 => assert_eq!(places(&response, version)[0].3, 16),
                2..GROUPS_FROM => {
                    assert_eq!(
                        (response.error_code, places(&response, version)[0].3),
                        (16, 16)
                    );
                }
                _ => assert_eq!(response.groups[0].error_code, 16),
            }
        }
    }

    #[test]
    fn a_group_that_is_named_twice_is_answered_once() {
        let asked = || Asked {
            group: WireGroupId(string("g")),
            topics: None,
            member: None,
        };
        let gate = crate::test_context::TestContext::new();
        let groups = allowed_groups(&gate, Operation::Describe, ["g", "g"].into_iter());
        let replies = vec![Ok(GroupAnswer::FetchOffsets(Ok(Vec::new())))];
        let found = put_together(vec![asked(), asked()], &groups, replies);
        let codes: Vec<i16> = found.iter().map(|it| it.error_code).collect();
        assert_eq!(codes, [0, ResponseError::InvalidRequest.code()]);
    }
}
