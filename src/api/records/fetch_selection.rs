//! The partitions that one fetch reads, resolved against the cluster metadata and grouped by topic as in the response.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::protocol::StrBytes;

use crate::context::ApiContext;
use crate::gate::Operation;
use crate::owners::Few;
use corelog_base::model::{
    IsolationLevel, LeaderEpoch, Offset, PartitionIndex, TopicId, TopicPartition,
};
use corelog_base::protocol::fetch_response;
use corelog_metadata::Topic;
use corelog_shard::read_item::{ReadClient, ReadItem};

/// From this version on topics are named by id.
pub const TOPIC_IDS_FROM: i16 = 13;

/// The client's fetch parameters for one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    pub index: PartitionIndex,
    pub offset: Offset,
    pub max_bytes: usize,
    current_epoch: LeaderEpoch,
    last_fetched_epoch: LeaderEpoch,
}

/// The kind of client that fetches, and its isolation level.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Consumer {
    pub client: ReadClient,
    pub isolation: IsolationLevel,
}

#[derive(Default)]
pub struct Selection {
    pub topics: Few<TopicSlots>,
    /// The partitions to read: one item for each `Slot` in `topics` that has no error, in the same order.
    pub asked: Few<ReadItem>,
    consumer: Consumer,
    has_refusal: bool,
}

pub struct TopicSlots {
    pub name: StrBytes,
    pub id: TopicId,
    /// The topic's metadata. `None` if the topic is unknown or denied, in which case all its partitions have an error.
    pub found: Option<Arc<Topic>>,
    pub slots: Few<Slot>,
}

pub struct Slot {
    pub index: PartitionIndex,
    /// The error that rejects this partition before any read. If `None`, the partition is read, and has an item in `Selection::asked`.
    pub refused: Option<ResponseError>,
}

impl Position {
    pub fn of(asked: &FetchPartition) -> Self {
        Self {
            index: PartitionIndex(asked.partition),
            offset: Offset(asked.fetch_offset),
            max_bytes: usize::try_from(asked.partition_max_bytes).unwrap_or(0),
            current_epoch: LeaderEpoch(asked.current_leader_epoch),
            last_fetched_epoch: LeaderEpoch(asked.last_fetched_epoch),
        }
    }

    pub fn differs_only_in_offset(self, other: Self) -> bool {
        let offset = other.offset;
        Self { offset, ..self } == other
    }

    fn read_item(self, topic: TopicId, consumer: Consumer) -> ReadItem {
        ReadItem {
            partition: TopicPartition {
                topic,
                partition: self.index,
            },
            offset: self.offset,
            max_bytes: self.max_bytes,
            current_epoch: self.current_epoch,
            last_fetched_epoch: self.last_fetched_epoch,
            client: consumer.client,
            isolation: consumer.isolation,
        }
    }
}

impl Selection {
    pub fn new(consumer: Consumer) -> Self {
        Self {
            consumer,
            ..Self::default()
        }
    }

    pub fn consumer(&self) -> Consumer {
        self.consumer
    }

    /// Selects every partition that the request names.
    pub fn of_request(
        context: &ApiContext,
        version: i16,
        consumer: Consumer,
        topics: Vec<FetchTopic>,
    ) -> Self {
        let mut selection = Self::new(consumer);
        for topic in topics {
            let positions = topic.partitions.iter().map(Position::of);
            let id = TopicId(topic.topic_id);
            selection.add_topic(context, version, topic.topic.0, id, positions);
        }
        selection
    }

    /// Adds partitions of one topic to the selection. The Fetch `version` decides whether `name` or `id` identifies the topic.
    pub fn add_topic(
        &mut self,
        context: &ApiContext,
        version: i16,
        name: StrBytes,
        id: TopicId,
        positions: impl Iterator<Item = Position>,
    ) {
        let found = if version >= TOPIC_IDS_FROM {
            context.topic_by_id_for(Operation::Read, id)
        } else {
            context.topic_for(Operation::Read, &name)
        };
        self.asked.reserve(positions.size_hint().0);
        let slots = positions.map(|position| {
            let index = position.index;
            let refused = match &found {
                Err(error) => Some(*error),
                Ok(topic) if topic.partition(index).is_none() => {
                    Some(ResponseError::UnknownTopicOrPartition)
                }
                Ok(topic) => {
                    self.asked.push(position.read_item(topic.id, self.consumer));
                    None
                }
            };
            self.has_refusal |= refused.is_some();
            Slot { index, refused }
        });
        let slots = slots.collect();
        self.topics.push(TopicSlots {
            name,
            id,
            found: found.ok(),
            slots,
        });
    }

    /// Whether one of the partitions is unknown or denied.
    pub fn has_refusal(&self) -> bool {
        self.has_refusal
    }

    /// For each selected partition in order, its item in `asked`, or `None` if the partition was rejected with an error.
    pub fn items_by_slot(&self) -> impl Iterator<Item = Option<ReadItem>> {
        let mut asked = self.asked.iter().copied();
        let slots = self.topics.iter().flat_map(|topic| &topic.slots);
        slots.map(move |slot| slot.refused.map_or_else(|| asked.next(), |_| None))
    }

    /// The size of a response that lists all partitions, without its records.
    pub fn head_bytes_max(&self) -> usize {
        let topics = self.topics.iter();
        fetch_response::head_bytes_max(topics.map(|topic| (topic.name.len(), topic.slots.len())))
    }
}
