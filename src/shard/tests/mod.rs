//! Tests of transactions in a partition's log, of writes, of tiered logs and of memory limits, on a test shard whose coordinator is a stub.
//!
//! Owns: the stub, and a consumer that filters aborted records as Kafka's clients do.
//! Must never know: the real coordinator.
//! Runs on: a simulated core.
//! After a crash: nothing remains.

mod copies;
mod deferred_syncs;
mod long_logs;
mod memory;
mod remote_reads;
mod retries;
mod tiered_log;
mod transaction_appends;
mod transaction_model;
mod transaction_reads;
mod writes;

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;

use crate::call::ReplyTo;
use crate::command::{
    AppendItem, AppendRequest, MarkerItem, MarkerSender, ProducerTransaction, ReadBounds,
    ReadRequest,
};
use crate::hosted::partition::HostedPartition;
use crate::partition_error::PartitionError;
use crate::read_item::{ReadClient, ReadDone, ReadItem};
use crate::reply_group::ReplySlot;
use crate::test_shard::TestShard;
use crate::verification::{TransactionVerifier, VerifyRefusal, VerifyRequest};
use corelog_base::model::{
    CoordinatorEpoch, IsolationLevel, LeaderEpoch, Marker, Offset, ProducerEpoch, ProducerId,
    Sequence, TransactionFlow, TransactionOutcome, TransactionalId,
};
use corelog_base::record::encode::BatchBuilder;
use corelog_base::record::{Attributes, RecordBatchHeader, marker};
use corelog_io::clock::{Clock, Monotonic};
use corelog_io::executor;
use corelog_partition::leader::Acks;

use IsolationLevel::{ReadCommitted, ReadUncommitted};
use TransactionFlow::{Classic, V2};
use TransactionOutcome::{Abort, Commit};

/// A stub transaction coordinator. It answers each verification after 100 ms: first with its `refusals`, in order, and then with success.
#[derive(Default)]
struct Coordinator {
    refusals: RefCell<VecDeque<VerifyRefusal>>,
    asked_count: Cell<usize>,
}

impl TransactionVerifier for Coordinator {
    fn verify(&self, _: VerifyRequest) -> Pin<Box<dyn Future<Output = Result<(), VerifyRefusal>>>> {
        self.asked_count.update(|count| count + 1);
        let answer = self.refusals.borrow_mut().pop_front().map_or(Ok(()), Err);
        Box::pin(async move {
            executor::sleep(Duration::from_millis(100)).await;
            answer
        })
    }
}

/// A producer id and an epoch.
type Producer = (i64, i16);

struct Fixture {
    shard: TestShard,
    partition: Rc<HostedPartition>,
    coordinator: Rc<Coordinator>,
    flow: TransactionFlow,
}

impl Fixture {
    async fn new(shard: TestShard, flow: TransactionFlow, configs: &[(&str, &str)]) -> Self {
        let partition = shard.create("t", configs).await;
        Self::on(shard, &partition, flow)
    }

    fn on(shard: TestShard, partition: &HostedPartition, flow: TransactionFlow) -> Self {
        let coordinator = Rc::new(Coordinator::default());
        shard.parts.intake.set_verifier(coordinator.clone());
        shard.parts.context.grant_lease();
        Self {
            partition: shard.parts.table.get(partition.id()).unwrap(),
            shard,
            coordinator,
            flow,
        }
    }

    async fn restart(self) -> Self {
        Self::on(self.shard.restart().await, &self.partition, self.flow)
    }

    async fn kill(self) -> Self {
        self.shard.pass(1).await;
        let shard = self.shard.restart_after_kill().await;
        Self::on(shard, &self.partition, self.flow)
    }

    async fn truncate(&mut self, to: i64) -> i64 {
        let parts = &self.shard.parts;
        let lock = parts.hosting.lock().await;
        parts
            .roles
            .resign(&self.partition, &PartitionError::NotLeader);
        let truncated = parts
            .truncator
            .truncate_to(&self.partition, Offset(to), &lock);
        let end = truncated.await.unwrap();
        self.partition = parts.table.get(self.partition.id()).unwrap();
        end.0
    }

    fn send(
        &self,
        producer: Producer,
        sequence: i32,
    ) -> impl Future<Output = Result<i64, PartitionError>> + use<> {
        self.send_batch(transactional(producer, sequence, b"k", 10))
    }

    fn send_batch(
        &self,
        records: Bytes,
    ) -> impl Future<Output = Result<i64, PartitionError>> + use<> {
        let request = AppendRequest {
            items: vec![AppendItem {
                expected_end: None,
                partition: self.partition.id(),
                records,
            }],
            transaction: Some(ProducerTransaction {
                id: TransactionalId::new("id"),
                flow: self.flow,
            }),
            acks: Acks::All,
            timeout: Duration::MAX,
            sent_at: Monotonic::ZERO,
        };
        let (reply, replies) = ReplyTo::outside();
        self.shard.parts.intake.append(request, reply);
        async { Ok(replies.await.unwrap().remove(0)?.base_offset.0) }
    }

    fn end(
        &self,
        producer: Producer,
        outcome: TransactionOutcome,
    ) -> impl Future<Output = Result<i64, PartitionError>> + use<> {
        self.end_from(producer, outcome, 5)
    }

    fn end_from(
        &self,
        (id, epoch): Producer,
        outcome: TransactionOutcome,
        coordinator_epoch: i32,
    ) -> impl Future<Output = Result<i64, PartitionError>> + use<> {
        let item = MarkerItem {
            partition: self.partition.id(),
            marker: Marker {
                producer_id: ProducerId(id),
                producer_epoch: ProducerEpoch(epoch),
                coordinator_epoch: CoordinatorEpoch(coordinator_epoch),
                outcome,
            },
            flow: self.flow,
            sender: MarkerSender::Coordinator,
        };
        let (reply, replies) = ReplyTo::outside();
        self.shard
            .parts
            .intake
            .write_marker(item, ReplySlot::of_one(reply));
        async { Ok(replies.await.unwrap().remove(0)?.base_offset.0) }
    }

    fn last_stable_offset(&self) -> i64 {
        self.partition.replica().last_stable_offset().0
    }

    fn item(&self, offset: i64, isolation: IsolationLevel) -> ReadItem {
        ReadItem {
            partition: self.partition.id(),
            offset: Offset(offset),
            max_bytes: 1 << 20,
            current_epoch: LeaderEpoch::UNKNOWN,
            last_fetched_epoch: LeaderEpoch::UNKNOWN,
            client: ReadClient::AnyReplica,
            isolation,
        }
    }

    async fn fetch(&self, item: ReadItem) -> ReadDone {
        let max_bytes = item.max_bytes;
        let request = ReadRequest {
            items: vec![item],
            bounds: ReadBounds::Whole { max_bytes },
            min_bytes: 0,
            max_pieces: 1_000,
            sent_at: Monotonic::ZERO,
        };
        let (reply, replies) = ReplyTo::outside();
        self.shard.parts.reader.read(request, reply);
        replies.await.unwrap().remove(0).unwrap()
    }

    /// The batches that a consumer gets from `item.offset` on, without those that the response lists as aborted.
    async fn consume(&self, mut item: ReadItem) -> Vec<RecordBatchHeader> {
        let mut kept = Vec::new();
        loop {
            let mut done = self.fetch(item).await;
            // Fetch again: a fetch is empty if the aborted-transaction index lost entries while the fetch was reading from disk.
            if done.records.is_empty() {
                done = self.fetch(item).await;
            }
            let (records, mut aborted) = (done.records.concat(), done.aborted);
            if records.is_empty() {
                return kept;
            }
            for (header, batch) in batches(&records) {
                let covers = |first_offset, id| {
                    id == header.producer_id && first_offset <= header.last_offset()
                };
                if marker::decode(batch).is_some_and(|marker| marker.outcome == Abort) {
                    aborted.retain(|entry| !covers(entry.first_offset, entry.producer_id));
                }
                let mut entries = aborted.iter();
                if !entries.any(|entry| covers(entry.first_offset, entry.producer_id)) {
                    kept.push(header);
                }
                item.offset = header.next_offset();
            }
        }
    }

    /// The offsets of the records that a `read_committed` consumer hands to its application.
    async fn committed(&self, from: i64, max_bytes: usize) -> Vec<i64> {
        let item = ReadItem {
            max_bytes,
            ..self.item(from, ReadCommitted)
        };
        let headers = self.consume(item).await.into_iter();
        headers
            .filter(|header| !header.attributes.is_control() && header.record_count > 0)
            .map(|header| header.base_offset.0)
            .collect()
    }
}

fn batches(mut records: &[u8]) -> impl Iterator<Item = (RecordBatchHeader, &[u8])> {
    std::iter::from_fn(move || {
        let header = RecordBatchHeader::parse(records).ok()?;
        Some((header, records.split_off(..header.size_bytes())?))
    })
}

fn transactional((id, epoch): Producer, sequence: i32, key: &[u8], value_bytes: usize) -> Bytes {
    let builder = BatchBuilder::new()
        .attributes(Attributes(0).with_transactional())
        .producer(ProducerId(id), ProducerEpoch(epoch), Sequence(sequence));
    let value = vec![7; value_bytes];
    let batch = builder.record(Clock::system().now(), Some(key), Some(&value));
    batch.build().into()
}
