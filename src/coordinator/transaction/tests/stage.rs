//! The test fixture: a transaction coordinator with a simulated log and clock, and the responses that it has sent so far.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crate::WriteOutcome;
use crate::transaction::producer_transaction::ProducerTransaction;
use crate::transaction::*;
use corelog_base::config::{BrokerConfig, TransactionConfig};
use corelog_base::model::{
    PartitionIndex, ProducerEpoch, ProducerId, TimestampMs, TopicId, TopicName, TopicPartition,
    TransactionFlow, TransactionOutcome, TransactionalId,
};
use corelog_io::clock::Monotonic;

pub const TIMEOUT_MS: i32 = 60_000;

pub type Token = u64;

pub struct Stage {
    pub coordinator: Coordinator<Token>,
    config: TransactionConfig,
    pub time: Time,
    /// The committed records.
    pub log: Vec<TransactionWrite>,
    /// Writes that were taken from the coordinator and are not committed yet.
    pub appended: VecDeque<TransactionWrite>,
    pub prepared: Vec<PreparedTransaction>,
    pub answers: BTreeMap<Token, TransactionReply>,
    next_token: Token,
    next_producer_id: i64,
}

pub fn id() -> TransactionalId {
    TransactionalId::new("tx")
}

pub fn producer(id: i64, epoch: i16) -> Producer {
    Producer {
        id: ProducerId(id),
        epoch: ProducerEpoch(epoch),
    }
}

pub fn granted(id: i64, epoch: i16) -> TransactionReply {
    Ok(TransactionAnswer::Producer(producer(id, epoch)))
}

pub fn partition(index: i32) -> TopicPartition {
    TopicPartition {
        topic: TopicId(uuid::Uuid::from_u128(1)),
        partition: PartitionIndex(index),
    }
}

pub fn topic_name(_: TopicId) -> Option<TopicName> {
    TopicName::new("t").ok()
}

pub fn init_request(id: TransactionalId, present: Option<Producer>) -> InitRequest {
    InitRequest {
        id,
        timeout_ms: TIMEOUT_MS,
        present,
        unused_id: None,
    }
}

pub fn init(present: Option<Producer>) -> TransactionRequest {
    TransactionRequest::Init(init_request(id(), present))
}

pub fn add(producer: Producer, index: i32, flow: TransactionFlow) -> TransactionRequest {
    TransactionRequest::Add {
        id: id(),
        producer,
        partitions: vec![partition(index)],
        flow,
    }
}

pub fn verify(producer: Producer, index: i32) -> TransactionRequest {
    TransactionRequest::Verify {
        id: id(),
        producer,
        partition: partition(index),
    }
}

pub fn end(
    producer: Producer,
    outcome: TransactionOutcome,
    flow: TransactionFlow,
) -> TransactionRequest {
    TransactionRequest::End {
        id: id(),
        producer,
        outcome,
        flow,
        unused_id: None,
    }
}

impl Stage {
    pub fn new(settings: &[(&str, &str)]) -> Self {
        let config = BrokerConfig::from_file_settings(settings.iter().copied().collect());
        let config = config.unwrap().transactions;
        Self {
            coordinator: Coordinator::new(config),
            config,
            time: Time {
                now: Monotonic::ZERO,
                wall: TimestampMs(1_000_000),
            },
            log: Vec::new(),
            appended: VecDeque::new(),
            prepared: Vec::new(),
            answers: BTreeMap::new(),
            next_token: 0,
            next_producer_id: 1,
        }
    }

    /// Creates a fixture in which the transactional id `tx` has producer id 0 and the given epoch. Later producer ids count from 1.
    pub fn at_epoch(epoch: i16, settings: &[(&str, &str)]) -> (Self, Producer) {
        let (mut stage, producer) = (Self::new(settings), producer(0, epoch));
        let request = init_request(id(), None);
        let transaction = ProducerTransaction::initialized(producer, &request, stage.time.wall);
        stage.log.push(TransactionWrite {
            id: TransactionWriteId(0),
            key: record::encode_key(&id()),
            value: Some(record::encode_value(&transaction, topic_name)),
        });
        stage.reload();
        (stage, producer)
    }

    /// Creates a fixture in which producer 0, at epoch 0, has an open transaction in partition 0.
    pub fn ongoing(flow: TransactionFlow) -> (Self, Producer) {
        let (mut stage, producer) = Self::at_epoch(0, &[]);
        stage.ask(add(producer, 0, flow)).unwrap();
        (stage, producer)
    }

    fn take(&mut self, effects: Effects<Token>) {
        self.prepared.extend(effects.prepared);
        for (token, reply) in effects.answers {
            assert_eq!(self.answers.insert(token, reply), None, "answered twice");
        }
    }

    /// Sends a request without committing its records. `Init` and `End` get an unused producer id, so the answer is never `NeedsProducerId`.
    pub fn send(&mut self, mut request: TransactionRequest) -> Token {
        if let TransactionRequest::Init(InitRequest { unused_id, .. })
        | TransactionRequest::End { unused_id, .. } = &mut request
        {
            *unused_id = Some(ProducerId(self.next_producer_id));
            self.next_producer_id += 1;
        }
        self.send_as_it_is(request)
    }

    pub fn send_as_it_is(&mut self, request: TransactionRequest) -> Token {
        self.next_token += 1;
        self.coordinator.set_judging_time(self.time.wall);
        let effects = self
            .coordinator
            .execute(request, self.next_token, self.time);
        self.take(effects);
        self.next_token
    }

    /// Sends the request and commits its records. No markers are written.
    pub fn ask(&mut self, request: TransactionRequest) -> TransactionReply {
        let token = self.send(request);
        self.commit_all();
        self.answers.remove(&token).expect("the request is blocked")
    }

    pub fn append(&mut self) {
        self.appended
            .extend(self.coordinator.take_writes(topic_name));
    }

    /// Reports the outcome of the oldest write.
    pub fn report(&mut self, outcome: WriteOutcome) {
        let Some(write) = self.appended.pop_front() else {
            return;
        };
        let effects = self.coordinator.on_write(write.id, outcome, self.time.now);
        self.take(effects);
        match outcome {
            WriteOutcome::Committed => self.log.push(write),
            WriteOutcome::TimedOut(_) => self.appended.push_front(write),
            WriteOutcome::Refused(_) => {}
        }
    }

    pub fn commit_all(&mut self) {
        self.append();
        while !self.appended.is_empty() {
            self.report(WriteOutcome::Committed);
        }
    }

    pub fn report_markers(&mut self) -> PreparedTransaction {
        let prepared = self.prepared.remove(0);
        let effects = self.coordinator.on_markers_written(&prepared.id, self.time);
        self.take(effects);
        prepared
    }

    /// Commits what is pending, writes the markers of the one prepared transaction, and commits its completion.
    pub fn complete(&mut self) -> PreparedTransaction {
        self.commit_all();
        assert_eq!(self.prepared.len(), 1);
        let prepared = self.report_markers();
        self.commit_all();
        prepared
    }

    pub fn pass_ms(&mut self, ms: u64) {
        self.time.now = self.time.now + Duration::from_millis(ms);
        self.time.wall.0 += ms as i64;
        let now = self.time.now;
        while self.coordinator.next_deadline().is_some_and(|at| at <= now) {
            let effects = self.coordinator.tick(self.time, self.time.wall);
            self.take(effects);
        }
    }

    /// A new coordinator loads the committed records.
    pub fn reload(&mut self) {
        for token in self.coordinator.stop() {
            let before = self
                .answers
                .insert(token, Err(TransactionError::NotCoordinator));
            assert_eq!(before, None, "answered twice");
        }
        self.appended.clear();
        self.prepared.clear();
        self.coordinator = Coordinator::new(self.config);
        let Time { now, wall } = self.time;
        for TransactionWrite { key, value, .. } in &self.log {
            let replayed = self
                .coordinator
                .replay(key, value.as_deref(), |_| None, now, wall);
            replayed.unwrap();
        }
        let effects = self.coordinator.loaded(now);
        self.take(effects);
    }

    pub fn state(&mut self) -> TransactionState {
        match self.ask(TransactionRequest::Describe(id())) {
            Ok(TransactionAnswer::Described(described)) => described.state,
            other => panic!("{other:?}"),
        }
    }
}
