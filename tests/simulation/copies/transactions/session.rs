//! One instance of a transactional producer, in the classic flow or in that of `transaction.version` 2.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;

use corelog_base::model::{Offset, ProducerEpoch, ProducerId, Sequence, TransactionFlow};
use corelog_base::record::encode::BatchBuilder;
use corelog_base::record::header::Attributes;
use corelog_base::record::{Codec, RecordBatchHeader};
use corelog_io::clock::Clock;
use corelog_io::random::up_to;
use corelog_io::simulation::trace_line;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, GroupId,
    InitProducerIdRequest, ProduceRequest, ProduceResponse, TransactionalId,
    TxnOffsetCommitRequest,
};

use super::coordinator::Coordinator;
use super::ledger::{Log, TransactionNumber, Value};
use crate::admin::{text, topic_name};
use crate::copies::load::{Connection, Load};

/// After this many attempts a producer gives up on a batch, without knowing its outcome.
const PRODUCE_ATTEMPTS_MAX: usize = 12;

/// The transaction cannot commit.
pub struct Failed;

pub struct Session {
    load: Rc<Load>,
    id: TransactionalId,
    flow: TransactionFlow,
    producer: (ProducerId, ProducerEpoch),
    needs_init: bool,
    /// `Load::era` when the producer last started its sequences anew.
    initialized_in: u64,
    coordinator: Coordinator,
    leaders: BTreeMap<Log, Connection>,
    sequences: BTreeMap<Log, Sequence>,
    transaction: TransactionNumber,
    added: BTreeSet<Log>,
    /// The last batch and the last EndTxn request, for `replay_old_requests`.
    last_batch: Option<Batch>,
    old_batch: Option<Batch>,
    old_end: Option<EndTxnRequest>,
}

pub struct Batch {
    log: Log,
    key: u8,
    header: RecordBatchHeader,
    request: ProduceRequest,
}

impl Session {
    pub fn new(load: &Rc<Load>, id: &str, flow: TransactionFlow) -> Self {
        Self {
            load: load.clone(),
            id: TransactionalId(text(id)),
            flow,
            producer: (ProducerId::NONE, ProducerEpoch::NONE),
            needs_init: true,
            initialized_in: 0,
            coordinator: Coordinator::of_transactions(text(id)),
            leaders: BTreeMap::new(),
            sequences: BTreeMap::new(),
            transaction: load.transactions.borrow_mut().begin(),
            added: BTreeSet::new(),
            last_batch: None,
            old_batch: None,
            old_end: None,
        }
    }

    /// Begins a transaction. Returns whether InitProducerId was needed, after which an earlier transaction may have ended either way.
    pub async fn begin(&mut self) -> bool {
        // The classic flow cannot tell a delayed request from one of the next transaction (KAFKA-17754), unless the epoch is new.
        let has_lost_request = std::mem::take(&mut self.coordinator.has_lost_request);
        let needs_init = self.needs_init || has_lost_request && !self.is_v2();
        if needs_init {
            self.init().await;
        }
        self.transaction = self.load.transactions.borrow_mut().begin();
        self.added.clear();
        self.old_batch = self.last_batch.take();
        self.trace("begins");
        needs_init
    }

    async fn init(&mut self) {
        loop {
            let request = InitProducerIdRequest::default()
                .with_transactional_id(Some(self.id.clone()))
                .with_transaction_timeout_ms([1_000, 1_000, 6_000][up_to(2) as usize])
                .with_producer_id(self.producer.0.0.into())
                .with_producer_epoch(self.producer.1.0);
            let asked = self
                .coordinator
                .insist(&self.load, 4, &request, |response| response.error_code);
            match asked.await {
                Ok(response) => {
                    self.set_producer(response.producer_id.0, response.producer_epoch);
                    self.needs_init = false;
                    self.initialized_in = self.load.era.get();
                    return;
                }
                // The application restarts.
                Err(error) => {
                    let Failed = self.fail("InitProducerId", error);
                    assert!(self.producer.0.is_some(), "a new producer gets {error:?}");
                    self.set_producer(-1, -1);
                }
            }
        }
    }

    fn set_producer(&mut self, id: i64, epoch: i16) {
        self.producer = (ProducerId(id), ProducerEpoch(epoch));
        self.sequences.clear();
    }

    /// Whether a second batch may be in flight. In the classic flow, a log that does not know the producer accepts any sequence.
    pub fn may_pipeline(&self, log: Log) -> bool {
        matches!(log, Log::Kept | Log::Output)
            && (self.is_v2() || self.sequences.contains_key(&log))
    }

    /// A batch with one record for each of `inputs`.
    pub fn batch(&mut self, log: Log, inputs: &[Option<i64>]) -> Batch {
        let sequence = self.sequences.entry(log).or_insert(Sequence::FIRST);
        let mut builder = BatchBuilder::new()
            .attributes(Attributes(0).with_transactional())
            .producer(self.producer.0, self.producer.1, *sequence);
        *sequence = sequence.plus(inputs.len() as i32);
        let (key, transaction) = (up_to(5) as u8, self.transaction);
        for &input in inputs {
            let padding_bytes = up_to(if up_to(30) == 0 { 40_000 } else { 100 });
            let value = Value { transaction, input }.encode(padding_bytes as usize);
            builder = builder.record(Clock::system().now(), Some(&[key]), Some(&value));
        }
        let mut bytes = builder.build();
        let header = RecordBatchHeader::parse(&bytes).expect("it was built");
        if up_to(15) == 0 {
            bytes = builder.codec(Codec::ALL[1 + up_to(3) as usize]).build();
        }
        let records = PartitionProduceData::default().with_records(Some(bytes.into()));
        let data = TopicProduceData::default()
            .with_name(topic_name(log.name()))
            .with_partition_data(vec![records]);
        let request = ProduceRequest::default()
            .with_transactional_id(Some(self.id.clone()))
            .with_acks(-1)
            .with_timeout_ms(3_000)
            .with_topic_data(vec![data]);
        Batch {
            log,
            key,
            header,
            request,
        }
    }

    /// In the classic flow, adds the partition to the transaction.
    pub async fn add(&mut self, log: Log) -> Result<(), Failed> {
        if self.is_v2() || !self.added.insert(log) {
            return Ok(());
        }
        let topic = AddPartitionsToTxnTopic::default()
            .with_name(topic_name(log.name()))
            .with_partitions(vec![0]);
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(self.id.clone())
            .with_v3_and_below_producer_id(self.producer.0.0.into())
            .with_v3_and_below_producer_epoch(self.producer.1.0)
            .with_v3_and_below_topics(vec![topic]);
        let asked = self
            .coordinator
            .insist(&self.load, 3, &request, |response| {
                response.results_by_topic_v3_and_below[0].results_by_partition[0]
                    .partition_error_code
            });
        let added = asked.await.map(drop);
        added.map_err(|error| self.fail("AddPartitionsToTxn", error))
    }

    /// Completes when all `batches`, which are for one partition, have been acknowledged.
    pub async fn produce(&mut self, batches: Vec<Batch>) -> Result<(), Failed> {
        let log = batches[0].log;
        self.add(log).await?;
        let mut open = VecDeque::from(batches);
        for _ in 0..PRODUCE_ATTEMPTS_MAX {
            let requests: Vec<_> = open.iter().map(|batch| &batch.request).collect();
            let era = self.load.era.get();
            for response in self.send(log, &requests).await {
                let Some(base) = self.offset_in(log, response)? else {
                    self.leaders.remove(&log);
                    break;
                };
                let batch = open.pop_front().expect("it was sent");
                self.on_acknowledged(&batch, base, era);
                self.last_batch = Some(batch);
            }
            if open.is_empty() {
                return Ok(());
            }
        }
        self.needs_init |= !self.is_v2();
        self.last_batch = open.pop_front();
        self.trace("gives up a batch");
        Err(Failed)
    }

    /// Sends a batch once, as if the network had delayed it.
    pub async fn send_late(&mut self, batch: &Batch) {
        self.trace("sends a late batch");
        self.send(batch.log, &[&batch.request]).await;
    }

    /// Sends the batch and a classic EndTxn request at about the same time, each once. The producer never commits afterwards.
    pub async fn send_during_classic_abort(&mut self, batch: &Batch) {
        let (load, request) = (self.load.clone(), self.end_request(false));
        let mut coordinator = Coordinator::of_transactions(self.id.0.clone());
        let abort = coordinator.ask(&load, 4, &request, |response| response.error_code);
        futures_lite::future::zip(self.send_late(batch), abort).await;
    }

    /// In the v2 flow, requests of an earlier transaction must have no effect on the current one.
    pub async fn replay_old_requests(&mut self) {
        if !self.is_v2() {
            return;
        }
        if let Some(batch) = self.old_batch.take() {
            self.send_late(&batch).await;
        }
        if let Some(request) = self.old_end.take() {
            self.trace("repeats an old EndTxn");
            let asked = self
                .coordinator
                .ask(&self.load, 5, &request, |response| response.error_code);
            asked.await;
        }
    }

    async fn send(
        &mut self,
        log: Log,
        requests: &[&ProduceRequest],
    ) -> Vec<Option<ProduceResponse>> {
        if !self.leaders.contains_key(&log) {
            let found = self.load.find_leader(log.name()).await;
            self.leaders
                .extend(found.map(|(connection, _)| (log, connection)));
        }
        let version = if self.is_v2() { 12 } else { 10 + up_to(1) };
        match self.leaders.get_mut(&log) {
            Some(leader) => leader.ask_each(version as i16, requests).await,
            None => Vec::new(),
        }
    }

    /// `None` if the batch must be sent again.
    fn offset_in(
        &mut self,
        log: Log,
        response: Option<ProduceResponse>,
    ) -> Result<Option<i64>, Failed> {
        use ResponseError::{
            ConcurrentTransactions, KafkaStorageError, NotEnoughReplicas,
            NotEnoughReplicasAfterAppend, NotLeaderOrFollower, OutOfOrderSequenceNumber,
            RequestTimedOut, UnknownProducerId, UnknownTopicOrPartition,
        };
        let Some(response) = response else {
            return Ok(None);
        };
        let answer = &response.responses[0].partition_responses[0];
        match ResponseError::try_from_code(answer.error_code) {
            None => Ok(Some(answer.base_offset)),
            Some(
                ConcurrentTransactions
                | KafkaStorageError
                | NotEnoughReplicas
                | NotEnoughReplicasAfterAppend
                | NotLeaderOrFollower
                | RequestTimedOut
                | UnknownTopicOrPartition,
            ) => Ok(None),
            // The partition has deleted the producer's earlier batches.
            Some(OutOfOrderSequenceNumber | UnknownProducerId) if log == Log::Deleting => {
                self.needs_init = true;
                Err(Failed)
            }
            // All replicas have lost their power, and with it the producer's unsynced batches.
            Some(OutOfOrderSequenceNumber | UnknownProducerId)
                if self.load.era.get() > self.initialized_in =>
            {
                self.needs_init = true;
                Err(Failed)
            }
            Some(error) => Err(self.fail(log.name(), error)),
        }
    }

    fn on_acknowledged(&self, batch: &Batch, base: i64, sent_in_era: u64) {
        let load = &self.load;
        self.trace(&format!("wrote {:?} at {base}", batch.log));
        for offset in base..base + i64::from(batch.header.record_count) {
            let mut ledger = load.transactions.borrow_mut();
            ledger.on_acknowledged(self.transaction, batch.log, offset, batch.key);
        }
        // The checks of the disks cover these batches too, unless all replicas lost their power while the ack was in flight. The ledger
        // still demands the batch if its transaction commits.
        if let Some(topic) = batch.log.topic().filter(|_| sent_in_era == load.era.get()) {
            let header = RecordBatchHeader {
                base_offset: Offset(base),
                ..batch.header
            };
            let mut history = load.history(topic).borrow_mut();
            history.on_sent(&header, batch.key);
            history.learn(&header, load.state(topic).log_start.0, load.now());
        }
    }

    /// Adds the group's offset for `Kept` to the transaction.
    pub async fn commit_offset(
        &mut self,
        group: &GroupId,
        group_coordinator: &mut Coordinator,
        offset: i64,
    ) -> Result<(), Failed> {
        let (producer_id, epoch) = (self.producer.0.0.into(), self.producer.1.0);
        if !self.is_v2() {
            let request = AddOffsetsToTxnRequest::default()
                .with_transactional_id(self.id.clone())
                .with_producer_id(producer_id)
                .with_producer_epoch(epoch)
                .with_group_id(group.clone());
            let asked = self
                .coordinator
                .insist(&self.load, 3, &request, |response| response.error_code);
            let added = asked.await;
            added.map_err(|error| self.fail("AddOffsetsToTxn", error))?;
        }
        let partition = TxnOffsetCommitRequestPartition::default().with_committed_offset(offset);
        let topic = TxnOffsetCommitRequestTopic::default()
            .with_name(topic_name(Log::Kept.name()))
            .with_partitions(vec![partition]);
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(self.id.clone())
            .with_group_id(group.clone())
            .with_producer_id(producer_id)
            .with_producer_epoch(epoch)
            .with_topics(vec![topic]);
        let version = if self.is_v2() { 5 } else { 3 };
        let asked = group_coordinator.insist(&self.load, version, &request, |response| {
            response.topics[0].partitions[0].error_code
        });
        let committed = asked.await.map(drop);
        self.coordinator.has_lost_request |=
            std::mem::take(&mut group_coordinator.has_lost_request);
        self.trace(&format!("sent input offset {offset}"));
        committed.map_err(|error| self.fail("TxnOffsetCommit", error))
    }

    /// Returns whether the commit was acknowledged.
    pub async fn commit(&mut self) -> bool {
        let (load, number) = (self.load.clone(), self.transaction);
        load.transactions.borrow_mut().on_commit_sent(number);
        let (ended, attempt_count) = self.end(true).await;
        match ended {
            Ok(()) => {
                load.transactions.borrow_mut().on_committed(number);
                load.counts.borrow_mut().transactions_committed += 1;
            }
            Err(Failed) if attempt_count == 1 => {
                load.transactions.borrow_mut().on_commit_refused(number);
            }
            Err(Failed) => {}
        }
        ended.is_ok()
    }

    /// Returns whether the abort was acknowledged. A producer that needs a new epoch leaves the abort to InitProducerId.
    pub async fn abort(&mut self) -> bool {
        self.load.counts.borrow_mut().transactions_aborted += 1;
        !self.needs_init && self.end(false).await.0.is_ok()
    }

    fn end_request(&self, commits: bool) -> EndTxnRequest {
        EndTxnRequest::default()
            .with_transactional_id(self.id.clone())
            .with_producer_id(self.producer.0.0.into())
            .with_producer_epoch(self.producer.1.0)
            .with_committed(commits)
    }

    /// The result and the number of attempts.
    async fn end(&mut self, commits: bool) -> (Result<(), Failed>, usize) {
        let request = self.end_request(commits);
        let version = if self.is_v2() { 5 } else { 3 };
        let mut attempt_count = 0;
        let result = loop {
            attempt_count += 1;
            let broker = self.coordinator.find(&self.load).await;
            self.load.transactions.borrow_mut().end_count += 1;
            self.load.transactions.borrow_mut().last_coordinator = Some(broker);
            self.trace(&format!("sends EndTxn to {broker}, commit: {commits}"));
            let asked = self
                .coordinator
                .ask(&self.load, version, &request, |response| {
                    response.error_code
                });
            if let Some(result) = asked.await {
                let ended_counts = &mut self.load.transactions.borrow_mut().ended_counts;
                *ended_counts.entry(broker).or_default() += u64::from(result.is_ok());
                break result;
            }
        };
        let result = result.map_err(|error| match error {
            // The classic flow's code for a commit that may have lost batches.
            ResponseError::UnknownProducerId if commits && !self.is_v2() => {
                self.fail("EndTxn", ResponseError::TransactionAbortable)
            }
            _ => self.fail("EndTxn", error),
        });
        let result = result.map(|response| {
            self.trace("has ended");
            if self.is_v2() {
                self.set_producer(response.producer_id.0, response.producer_epoch);
                self.old_end = Some(request);
            }
        });
        (result, attempt_count)
    }

    /// A timeout or another instance has ended the transaction. No other error is expected.
    fn fail(&mut self, request: &str, error: ResponseError) -> Failed {
        use ResponseError::{
            InvalidProducerEpoch, InvalidTxnState, ProducerFenced, TransactionAbortable,
        };
        assert!(
            matches!(
                error,
                InvalidProducerEpoch | InvalidTxnState | ProducerFenced | TransactionAbortable
            ),
            "a transactional producer gets {error:?} for {request}: {:?}, {:?}",
            self.id,
            self.producer
        );
        self.trace(&format!("gets {error:?} for {request}"));
        self.needs_init = true;
        Failed
    }

    fn is_v2(&self) -> bool {
        self.flow == TransactionFlow::V2
    }

    fn trace(&self, event: &str) {
        let (id, (producer_id, epoch)) = (self.id.as_str(), self.producer);
        trace_line(format_args!(
            "{id} ({producer_id}/{epoch}, {:?}) {:?} {event}",
            self.flow, self.transaction
        ));
    }
}
