//! Producers. Each keeps sending to one broker for as long as that broker accepts its batches.

use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use corelog_base::model::{NodeId, Offset, ProducerEpoch, ProducerId, Sequence, TimestampMs};
use corelog_base::record::encode::BatchBuilder;
use corelog_base::record::{Codec, RecordBatchHeader};
use corelog_io::clock::Clock;
use corelog_io::executor::sleep;
use corelog_io::random::up_to;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{InitProducerIdRequest, ProduceRequest, ProduceResponse};

use super::load::{Connection, Load, Topic, Work, think};

const VERSION: i16 = 13;

pub struct Producer {
    load: Rc<Load>,
    topic: Topic,
    connection: Connection,
}

struct Batch {
    header: RecordBatchHeader,
    request: ProduceRequest,
    /// The known end offset when the batch was first sent. The batch must be appended at or after this offset.
    after: i64,
}

impl Producer {
    pub fn new(load: Rc<Load>, topic: Topic) -> Self {
        Self {
            connection: load.any_broker(),
            load,
            topic,
        }
    }

    /// Produces with acks=all, and retries every batch until it is acknowledged.
    pub async fn run_idempotent(mut self) {
        while !self.load.is_over.get() {
            think(100).await;
            let response = self
                .load
                .any_broker()
                .ask(
                    2,
                    &InitProducerIdRequest::default().with_transactional_id(None),
                )
                .await;
            if let Some(response) = response.filter(|it| it.error_code == 0) {
                self.run_era(ProducerId(response.producer_id.0)).await;
            }
        }
    }

    async fn run_era(&mut self, id: ProducerId) {
        let (era, mut sequence, mut open, mut last) =
            (self.load.era.get(), Sequence(0), VecDeque::new(), -1);
        while !(self.load.is_over.get() && open.is_empty()) {
            think(150).await;
            let open_max = if self.topic == Topic::Kept {
                1 + up_to(3)
            } else {
                1
            };
            while open.len() < open_max as usize && !self.load.is_over.get() {
                let batch = self.batch(
                    -1,
                    BatchBuilder::new().producer(id, ProducerEpoch(0), sequence),
                );
                sequence = sequence.plus(batch.header.record_count);
                open.push_back(batch);
            }
            let responses = self
                .connection
                .ask_each(
                    VERSION,
                    &open.iter().map(|it| &it.request).collect::<Vec<_>>(),
                )
                .await;
            if era != self.load.era.get() {
                return;
            }
            for response in responses {
                let Some(base) = self.offset_in(response).await else {
                    break;
                };
                assert!(
                    std::mem::replace(&mut last, base) < base,
                    "a confirmed record is lost or changed: a later batch stands at {base}"
                );
                let batch = open.pop_front().expect("it was sent");
                self.learn_committed(&batch, base);
                self.load.on_done(self.topic, Work::AcksAll);
                self.load.counts.borrow_mut().idempotent += batch.header.record_count as u64;
            }
        }
    }

    /// acks=1 mostly; sends every batch once.
    pub async fn run_plain(mut self) {
        let load = self.load.clone();
        while !load.is_over.get() {
            think(200).await;
            // Only the producer of `Kept` sometimes uses acks=all. A producer that never waits for followers keeps writing to an isolated leader.
            let waits = self.topic == Topic::Kept && up_to(5) == 0;
            let batch = self.batch(if waits { -1 } else { 1 }, BatchBuilder::new());
            let (era, was_calm, fencing_count) =
                (load.era.get(), load.is_calm.get(), load.fencing_count.get());
            let was_fenced = !load.image().nodes().serves(NodeId(self.connection.broker));
            let was_leaseless = load.is_leaseless.get();
            let response = self.connection.ask(VERSION, &batch.request).await;
            let Some(base) = self
                .offset_in(response)
                .await
                .filter(|_| era == load.era.get())
            else {
                continue;
            };
            if batch.request.acks == -1 {
                self.learn_committed(&batch, base);
            } else if was_leaseless && load.is_leaseless.get() {
                self.learn_committed(&batch, base);
                load.on_done(self.topic, Work::AcksLeader);
            } else if was_fenced {
                // A broker that was fenced throughout had no lease, and must have waited for the whole ISR.
                load.next_poll().await;
                if load.fencing_count.get() == fencing_count && era == load.era.get() {
                    self.learn_committed(&batch, base);
                }
            } else if was_calm {
                // Below `min.insync.replicas`, a stopped broker stays eligible and needs only the committed records to rejoin. So acks=1 is safe only
                // while the ELR is empty.
                let has_enough = || load.state(self.topic).elr.is_empty();
                let had_enough = has_enough();
                sleep(Duration::from_millis(100)).await;
                if load.is_calm.get() && had_enough && has_enough() {
                    self.learn(&Batch { after: 0, ..batch }, base);
                }
            }
        }
    }

    /// acks=all; retries one batch until it is acknowledged.
    pub async fn send(&mut self, builder: BatchBuilder, key: u8, timestamp: TimestampMs) {
        let batch = self.batch_of(-1, builder, key, timestamp);
        loop {
            let response = self.connection.ask(VERSION, &batch.request).await;
            if let Some(base) = self.offset_in(response).await {
                return self.learn(&batch, base);
            }
        }
    }

    fn batch(&self, acks: i16, builder: BatchBuilder) -> Batch {
        self.batch_of(acks, builder, up_to(3) as u8, Clock::system().now())
    }

    fn batch_of(
        &self,
        acks: i16,
        mut builder: BatchBuilder,
        key: u8,
        timestamp: TimestampMs,
    ) -> Batch {
        let word_count = 1 + up_to(match up_to(100) {
            0 => 30_000,
            1..10 => 1_000,
            _ => 30,
        });
        for _ in 0..=up_to(if self.topic == Topic::Compacted { 0 } else { 2 }) {
            builder = builder.record(
                timestamp,
                Some(&[key]),
                Some(
                    &(up_to(1 << 60) | 1)
                        .to_be_bytes()
                        .repeat(word_count as usize),
                ),
            );
        }
        let bytes = builder.build();
        let (header, mut history) = (
            RecordBatchHeader::parse(&bytes).expect("it was built"),
            self.load.history(self.topic).borrow_mut(),
        );
        history.on_sent(&header, key);
        let bytes = match up_to(7) {
            0 => builder.codec(Codec::ALL[1 + up_to(3) as usize]).build(),
            _ => bytes,
        };
        let data = TopicProduceData::default()
            .with_topic_id(self.load.id(self.topic))
            .with_partition_data(vec![
                PartitionProduceData::default().with_records(Some(bytes.into())),
            ]);
        Batch {
            header,
            after: history.end(),
            request: ProduceRequest::default()
                .with_acks(acks)
                .with_timeout_ms(3_000)
                .with_topic_data(vec![data]),
        }
    }

    fn learn_committed(&self, batch: &Batch, base: i64) {
        self.learn(batch, base);
        let mut history = self.load.history(self.topic).borrow_mut();
        history.on_committed(base + i64::from(batch.header.record_count));
    }

    fn learn(&self, batch: &Batch, base: i64) {
        assert!(
            base >= batch.after,
            "a confirmed record is lost or changed: {:?} had reached {}, and a new batch stands at {base}",
            self.topic,
            batch.after
        );
        let header = RecordBatchHeader {
            base_offset: Offset(base),
            ..batch.header
        };
        self.load.history(self.topic).borrow_mut().learn(
            &header,
            self.load.state(self.topic).log_start.0,
            self.load.now(),
        );
        self.load.counts.borrow_mut().acked += header.record_count as u64;
    }

    /// Returns the acknowledged base offset without waiting. After an error, finds the leader again and returns `None`.
    async fn offset_in(&mut self, response: Option<ProduceResponse>) -> Option<i64> {
        use ResponseError::{
            KafkaStorageError, NotEnoughReplicas, NotEnoughReplicasAfterAppend,
            NotLeaderOrFollower, RequestTimedOut, UnknownTopicId,
        };
        if let Some(response) = response {
            let answer = &response.responses[0].partition_responses[0];
            let leader = answer.current_leader.leader_id;
            match ResponseError::try_from_code(answer.error_code) {
                None => return Some(answer.base_offset),
                Some(NotLeaderOrFollower) if leader.0 >= 0 => {
                    assert_ne!(
                        leader.0, self.connection.broker,
                        "a broker that refuses names itself"
                    );
                    assert_eq!(
                        response.node_endpoints[0].node_id, leader,
                        "a leader is named with its endpoint"
                    );
                    self.connection = Connection::to(leader.0);
                    return None;
                }
                Some(
                    KafkaStorageError
                    | NotEnoughReplicas
                    | NotEnoughReplicasAfterAppend
                    | NotLeaderOrFollower
                    | RequestTimedOut
                    | UnknownTopicId,
                ) => {}
                Some(_) => panic!("a producer of {:?} is told {answer:?}", self.topic),
            }
        }
        self.connection = self.load.find_leader(self.topic.name()).await?.0;
        None
    }
}
