//! Reads a leader's messages from the follower's socket, and receives and validates the batches that follow each message.
//!
//! A run is a sequence of whole batches of one partition. The leader sends a run either whole or in several parts.

use std::collections::VecDeque;

use bytes::Bytes;

use crate::replication::follower::partial_run::PartialRun;
use corelog_base::model::FilePosition;
use corelog_base::model::limits::RECV_BUF_BYTES_MIN;
use corelog_io::archive;
use corelog_io::chunk::ChunkPool;
use corelog_io::recv::RecvPool;
use corelog_partition::replication::run_check::{BadRun, RunCheck};
use corelog_peer::replication_message::{Delivery, FromLeader, Ticket, WindowDemand};
use corelog_peer::{Inflow, Refusal, StreamEnd};
use corelog_storage::replicated_run::ReplicatedRun;

/// A run of batches of at least this size is received directly into the chunks (aligned buffers) that will be written to disk. Smaller runs
/// are received together and then copied.
const IN_PLACE_FROM_BYTES: usize = 64 * 1024;

/// The maximum total size of the small runs of batches that are received with one call.
const TOGETHER_BYTES_MAX: usize = 256 * 1024;

/// The total size of the free receive buffers that a connection keeps for reuse.
const FREE_BUFFERS_BYTES: usize = 512 * 1024;

/// The margin that a run of batches may have over the size limit of one batch. A run is either one batch of any size, or up to 1 MiB of
/// batches plus an empty batch for each offset gap between them.
const RUN_OVERHEAD_BYTES: usize = 4 * 1024 * 1024;

/// The default of `socket.request.max.bytes`. A follower with a lower value still replicates what leaders accept by default.
const BATCH_BYTES_ALWAYS_ACCEPTED: usize = 100 * 1024 * 1024;

pub struct Inbox {
    inflow: Inflow,
    /// The largest run of batches that is accepted, because a run stays in memory until it is complete. A leader that exceeds it is disconnected.
    run_bytes_max: usize,
    buffers: RecvPool,
    chunks: ChunkPool,
    /// The items of the leader's last message whose batch bytes, which follow the message on the socket, have not been consumed yet.
    announced: VecDeque<Announced>,
    /// The bytes of the next small runs of batches, already read from the socket.
    received: Bytes,
    /// The run of batches that has arrived only in part. A connection has at most one such run.
    begun: Option<(Ticket, PartialRun)>,
}

#[derive(Clone, Copy)]
struct Announced {
    ticket: Ticket,
    size_bytes: usize,
    run_bytes: usize,
    is_low_priority: bool,
}

impl Announced {
    fn is_whole(self) -> bool {
        self.size_bytes == self.run_bytes
    }

    fn is_small(self) -> bool {
        self.is_whole() && self.size_bytes < IN_PLACE_FROM_BYTES
    }
}

impl Inbox {
    /// `request_bytes_max` limits the size of a batch. The topic's `max.message.bytes` cannot serve as the limit, because it may have been
    /// lowered since the batch was written.
    pub fn new(inflow: Inflow, chunks: &ChunkPool, request_bytes_max: usize) -> Self {
        let batch_bytes_max = request_bytes_max.max(BATCH_BYTES_ALWAYS_ACCEPTED);
        Self {
            inflow,
            run_bytes_max: (batch_bytes_max + RUN_OVERHEAD_BYTES).min(i32::MAX as usize),
            buffers: RecvPool::new(FREE_BUFFERS_BYTES),
            chunks: chunks.clone(),
            announced: VecDeque::new(),
            received: Bytes::new(),
            begun: None,
        }
    }

    /// Receives the next message. The caller must then call [`Self::batches`] once for each item that announces bytes.
    pub async fn delivery(&mut self) -> Result<(Delivery, Option<WindowDemand>), StreamEnd> {
        let (message, fields) = self.inflow.message_with_fields().await?;
        let delivery: Delivery = archive::decode(&message).map_err(Refusal::body)?;
        let announced = delivery.iter().filter_map(|&(ticket, item)| match item {
            FromLeader::Batches {
                size_bytes: size_bytes @ 1..,
                run_bytes,
                is_low_priority,
                ..
            } => Some(Announced {
                ticket,
                size_bytes: size_bytes as usize,
                run_bytes: run_bytes as usize,
                is_low_priority,
            }),
            _ => None,
        });
        for item in announced {
            if item.run_bytes > self.run_bytes_max {
                tracing::error!(
                    partition = %item.ticket.partition,
                    run_bytes = item.run_bytes,
                    limit_bytes = self.run_bytes_max,
                    "the leader announced more batch bytes than this follower accepts at once; use the same socket.request.max.bytes on all brokers"
                );
                return Err(Refusal::Size(item.run_bytes as u64).into());
            }
            self.announced.push_back(item);
        }
        Ok((delivery, WindowDemand::of_fields(&fields)))
    }

    /// Receives the batch bytes of the message's next item. Returns `None` if the run of batches is still incomplete. If the item starts a run,
    /// the run is validated with `check`, and its buffers are page-aligned for a segment that ends at `end`.
    pub async fn batches(
        &mut self,
        mut check: RunCheck,
        end: FilePosition,
    ) -> Result<Option<Result<ReplicatedRun, BadRun>>, StreamEnd> {
        let item = self.announced[0];
        let begun = self
            .begun
            .take_if(|(it, _)| it.partition == item.ticket.partition);
        if begun.is_none() && item.is_small() {
            let head = self.small().await?;
            check.add(&head);
            return Ok(Some(check.finish().map(|headers| ReplicatedRun {
                headers,
                head,
                chunks: Vec::new(),
                is_low_priority: item.is_low_priority,
            })));
        }
        let (ticket, mut run) = match begun {
            Some(_) if item.is_whole() => return Err(out_of_order()),
            Some(begun) => begun,
            None if self.begun.is_some() && !item.is_whole() => return Err(out_of_order()),
            None => (item.ticket, PartialRun::new(check, end, item.run_bytes)),
        };
        if ticket != item.ticket || item.size_bytes > run.missing_bytes() {
            return Err(out_of_order());
        }
        self.announced.pop_front();
        run.receive(
            &mut self.inflow,
            &self.chunks,
            item.size_bytes,
            item.is_low_priority,
        )
        .await?;
        if run.missing_bytes() > 0 {
            self.begun = Some((ticket, run));
            return Ok(None);
        }
        Ok(Some(run.finish(item.is_low_priority)))
    }

    async fn small(&mut self) -> Result<Bytes, StreamEnd> {
        if self.received.is_empty() {
            let mut together_bytes = 0;
            for it in &self.announced {
                if !it.is_small() || together_bytes + it.size_bytes > TOGETHER_BYTES_MAX {
                    break;
                }
                together_bytes += it.size_bytes;
            }
            self.received = if together_bytes < RECV_BUF_BYTES_MIN / 4 {
                // Allocate the exact size. Otherwise a few bytes that wait to be appended would pin a whole pooled buffer.
                let mut own = vec![0; together_bytes];
                self.inflow.fill(&mut own).await?;
                own.into()
            } else {
                let mut buffer = self.buffers.take(together_bytes);
                self.inflow
                    .fill(&mut buffer.unfilled()[..together_bytes])
                    .await?;
                buffer.advance(together_bytes);
                buffer.freeze()
            };
        }
        let item = self.announced.pop_front().expect("the run was announced");
        Ok(self.received.split_to(item.size_bytes))
    }
}

fn out_of_order() -> StreamEnd {
    Refusal::body("batches that do not continue the current run").into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_shard::TestShard;
    use corelog_base::model::{LeaderEpoch, Offset, PartitionIndex, TopicId, TopicPartition};
    use corelog_peer::Flow;

    /// Sends `items`, each given as (partition, subscription, size, run size). Returns how many are accepted before the first rejection.
    async fn taken_count(shard: &TestShard, items: &[(i32, u64, u32, u32)]) -> usize {
        let context = &shard.parts.context;
        let (mut outflow, inflow) = Flow::example(context.metrics()).await;
        let mut inbox = Inbox::new(inflow, context.pool(), 1024);
        for (count, &(index, number, size_bytes, run_bytes)) in items.iter().enumerate() {
            let partition = TopicPartition {
                topic: TopicId::ZERO,
                partition: PartitionIndex(index),
            };
            let leader_epoch = LeaderEpoch::FIRST;
            let item = FromLeader::Batches {
                size_bytes,
                run_bytes,
                is_low_priority: true,
                high_watermark: Offset::ZERO,
            };
            let delivery: Delivery = vec![(
                Ticket {
                    partition,
                    leader_epoch,
                    number,
                },
                item,
            )];
            let bytes = vec![0; size_bytes as usize].into();
            assert!(
                outflow
                    .send(&archive::encode(&delivery), &[bytes])
                    .await
                    .is_ok()
            );
            if let Err(end) = inbox.delivery().await {
                assert!(matches!(end, StreamEnd::Refused(Refusal::Size(_))));
                return count;
            }
            let check = RunCheck::new(Offset::ZERO, leader_epoch..=leader_epoch);
            if let Err(end) = inbox.batches(check, FilePosition::ZERO).await {
                assert!(matches!(end, StreamEnd::Refused(_)));
                return count;
            }
        }
        items.len()
    }

    #[test]
    fn a_run_in_parts_is_continued_by_its_own_parts_alone() {
        TestShard::run(async |shard| {
            let first = (0, 1, 100, 300);
            let sound = [first, (1, 2, 50, 50), (0, 1, 200, 300), (1, 2, 10, 20)];
            assert_eq!(taken_count(&shard, &sound).await, sound.len());
            for next in [
                (0, 1, 201, 300),
                (0, 1, 50, 50),
                (0, 2, 100, 300),
                (1, 2, 100, 300),
            ] {
                assert_eq!(taken_count(&shard, &[first, next]).await, 1, "{next:?}");
            }
            assert_eq!(taken_count(&shard, &[(0, 1, 301, 300)]).await, 0);
        });
    }

    #[test]
    fn a_run_larger_than_any_batch_is_refused_before_its_bytes_are_read() {
        TestShard::run(async |shard| {
            for (run_bytes, count) in [(100 << 20, 1), (105 << 20, 0), (u32::MAX, 0)] {
                assert_eq!(taken_count(&shard, &[(0, 1, 100, run_bytes)]).await, count);
            }
        });
    }
}
