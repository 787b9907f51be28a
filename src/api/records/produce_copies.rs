//! The Produce request of `corelog mirror`, whose topics have the tagged field `MIRROR_COPY`.

use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::ResponseError;

use super::produce_reply::{Refusal, Results, Slot, add_topic, respond};
use super::produce_request::Produce;
use crate::context::ApiContext;
use crate::gate::{Gate, Operation, Resource};
use crate::owners::ByOwner;
use crate::reply::{PendingReply, RequestId};
use corelog_base::model::mirror::{COPY_BATCHES_MAX, MIRROR_CONFIG, MirrorState};
use corelog_base::model::{Offset, TopicPartition};
use corelog_base::record::copied;
use corelog_metadata::Topic;
use corelog_shard::command::{AppendDone, Command, CopyItem};
use corelog_shard::partition_error::PartitionError;

/// A partition's result is its first error, or else the offset after its last batch.
pub(super) fn start(context: &ApiContext, id: RequestId, request: Produce<'_>) -> PendingReply {
    // A copy can hold markers and the batches of any producer, which Write does not cover.
    let authorized = context.authorize(Operation::Alter, Resource::Cluster);
    let (mut results, mut by_owner, mut ends) =
        (Results::default(), ByOwner::default(), Vec::new());
    let mut splitter = Splitter {
        id,
        left_count: COPY_BATCHES_MAX,
    };
    let mut partitions = request.partitions.into_iter();
    for asked in &request.topics {
        let found = authorized.and(add_topic(context, id, asked, &mut results));
        for data in partitions.by_ref().take(asked.partition_count) {
            let add = |topic: &Topic| {
                if topic.partition(data.index).is_none() {
                    return Err(Refusal::of(ResponseError::UnknownTopicOrPartition));
                }
                let state = state_if_equal(topic, asked.mirror_config)
                    .ok_or_else(|| Refusal::of_append(&PartitionError::MirrorMismatch, id))?;
                let partition = TopicPartition {
                    topic: topic.id,
                    partition: data.index,
                };
                let (items, end) = splitter.split(partition, state, data.records)?;
                for item in items {
                    by_owner.push(context.shard.router(), partition, results.slots.len(), item);
                }
                Ok(end)
            };
            let added = found
                .as_deref()
                .map_err(|error| Refusal::of(*error))
                .and_then(add);
            ends.push(*added.as_ref().unwrap_or(&None));
            results.slots.push(Slot {
                index: data.index.0,
                answer: added.err().map(Err),
            });
        }
    }

    let timeout = Duration::from_millis(request.timeout_ms.try_into().unwrap_or(0));
    let asked = by_owner.ask(|owner, items| {
        context
            .shard
            .call(owner, |reply| Command::AppendCopies(items, timeout, reply))
    });
    let (acks, context) = (request.acks, context.clone());
    Box::pin(async move {
        asked
            .for_each(|index, reply| {
                let answer = &mut results.slots[index].answer;
                if !matches!(answer, Some(Err(_))) {
                    *answer = Some(match reply {
                        Ok(done) => Ok(AppendDone {
                            base_offset: ends[index].unwrap_or(done.base_offset),
                            ..done
                        }),
                        Err(error) => Err(Refusal::of_append(&error, id)),
                    });
                }
            })
            .await;
        respond(&context, id, acks, results)
    })
}

/// The comparison keeps a mirror from writing to a topic that was recreated for another source.
fn state_if_equal(topic: &Topic, expected_config: Option<&[u8]>) -> Option<MirrorState> {
    let config = topic.overrides.get(MIRROR_CONFIG)?;
    MirrorState::of_config(config).filter(|_| Some(config.as_bytes()) == expected_config)
}

struct Splitter {
    id: RequestId,
    /// How many more batches the request may have.
    left_count: usize,
}

impl Splitter {
    /// Returns an item for each batch and the offset after the last, or a probe if there is none.
    fn split(
        &mut self,
        partition: TopicPartition,
        state: MirrorState,
        mut records: Bytes,
    ) -> Result<(Vec<CopyItem>, Option<Offset>), Refusal> {
        if records.is_empty() {
            return Ok((vec![CopyItem::Probe(partition, state)], None));
        }
        let (mut items, mut end) = (Vec::new(), None);
        while !records.is_empty() {
            self.left_count = self
                .left_count
                .checked_sub(1)
                .ok_or_else(|| Refusal::of(ResponseError::RecordListTooLarge))?;
            let header = copied::first_header(&records)
                .map_err(|why| Refusal::of_append(&PartitionError::InvalidBatch(why), self.id))?;
            items.push(CopyItem::Batch(
                partition,
                header.base_offset,
                records.split_to(header.size_bytes()),
            ));
            end = Some(header.next_offset());
        }
        Ok((items, end))
    }
}
