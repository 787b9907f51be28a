//! How a producer groups its records into transactions.
//!
//! As in the Java client, a producer has one transaction at a time. When the transaction is full, the producer waits for all its acks and then
//! ends it. A record counts as acked when its transaction has committed, and as rejected when its transaction has aborted.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::thread::sleep;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::batch::ProducerIdentity;
use super::outcome::Fate;
use super::span::BatchSpan;
use super::{Next, Path, Producer, ProducerPlan};
use crate::kafka::client::client_id::ClientId;
use crate::kafka::client::cluster::BrokerAddress;
use crate::kafka::client::error::{ClientError, ErrorCode};
use crate::kafka::client::failure::Failure;
use crate::kafka::client::transaction_coordinator::{Flow, Identity, TransactionCoordinator};
use crate::load::live::Live;
use crate::load::load_stage::LoadStage;
use crate::probe::clock::Clock;
use crate::probe::histogram::LatencyHistogram;

/// How long a new producer waits for its transaction coordinator. The `__transaction_state` topic may not exist yet.
const START_TIMEOUT_NS: u64 = 60_000_000_000;

/// How long retries continue after the load is stopped early.
const STOP_TIMEOUT_NS: u64 = 2_000_000_000;

/// The back-off after CONCURRENT_TRANSACTIONS, while the previous transaction completes. The Java client waits 20 ms or more.
const CONCURRENT_DELAY: Duration = Duration::from_millis(1);

/// The pause after other retriable errors. The Java client waits 100 ms.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// The default of `transaction.timeout.ms`.
pub const TRANSACTION_TIMEOUT_DEFAULT: Duration = Duration::from_secs(60);

/// A transaction ends when it reaches `records_max` or `duration_max`. At least one of them is set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransactionPlan {
    pub records_max: Option<u32>,
    /// How long a transaction accepts new records, as in `kafka-producer-perf-test`. The wait for their acks is extra.
    pub duration_max: Option<Duration>,
    /// Every n-th transaction is aborted on purpose.
    pub abort_every: Option<u32>,
    /// `transaction.timeout.ms`: the coordinator aborts a transaction that is open for longer.
    pub timeout: Duration,
}

/// The transactions that ended within the measured window.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct TransactionResult {
    pub aborts: u64,
    /// The time from the first EndTxn request to the response that acknowledges the commit.
    pub commit_latency: LatencyHistogram,
    /// The time from a committed transaction's first request to its EndTxn response.
    pub duration: LatencyHistogram,
}

impl TransactionResult {
    pub fn new() -> Self {
        Self::default()
    }

    pub fn merged_with(mut self, other: &Self) -> Self {
        self.aborts += other.aborts;
        self.commit_latency.merge(&other.commit_latency);
        self.duration.merge(&other.duration);
        self
    }
}

pub(super) struct Transactions {
    plan: TransactionPlan,
    contact: Contact,
    pub(super) flow: Flow,
    pub(super) identity: Identity,
    open: Option<Open>,
    ended_count: u64,
    /// The number of records in all finished transactions.
    ended_record_count: u64,
    /// The producer could not get a new epoch from the coordinator, so it sends nothing more.
    is_lost: bool,
    measured: TransactionResult,
}

struct Open {
    begun_ns: u64,
    is_full: bool,
    record_count: u64,
    /// The partitions added with AddPartitionsToTxn. Unused with `transaction.version` 2, where the leaders add them.
    added: BTreeSet<i32>,
}

/// The connection to the transaction coordinator. After an error, the coordinator is looked up again.
struct Contact {
    id: String,
    brokers: Vec<BrokerAddress>,
    client_id: ClientId,
    coordinator: Option<TransactionCoordinator>,
    clock: Clock,
    live: Arc<Live>,
}

impl Contact {
    fn init(&mut self, deadline_ns: u64, timeout: Duration) -> Result<Identity, ClientError> {
        self.ask(deadline_ns, |coordinator| coordinator.init(timeout))
    }

    /// Repeats `request` until it has a final result or `deadline_ns` has passed. A load that ends early shortens the deadline.
    fn ask<T>(
        &mut self,
        mut deadline_ns: u64,
        request: impl Fn(&mut TransactionCoordinator) -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        loop {
            let found = self.coordinator.take().map_or_else(
                || TransactionCoordinator::find(&self.brokers, &self.id, self.client_id),
                Ok,
            );
            let error = match found.and_then(|found| request(self.coordinator.insert(found))) {
                Ok(answer) => return Ok(answer),
                Err(error) => error,
            };
            let is_concurrent = error.code() == Some(ErrorCode::CONCURRENT_TRANSACTIONS);
            if !is_concurrent {
                self.coordinator = None;
            }
            let may_pass = error
                .code()
                .map_or(error.is_outage(), ErrorCode::is_retriable);
            if self.live.is_stopped() || self.live.stage() == LoadStage::Ending {
                deadline_ns = deadline_ns.min(self.clock.now_ns() + STOP_TIMEOUT_NS);
            }
            if !(is_concurrent || may_pass) || self.clock.now_ns() >= deadline_ns {
                return Err(error);
            }
            sleep(if is_concurrent {
                CONCURRENT_DELAY
            } else {
                RETRY_DELAY
            });
        }
    }
}

impl Transactions {
    pub(super) fn start(
        plan: TransactionPlan,
        producer: &ProducerPlan,
        clock: Clock,
        live: Arc<Live>,
    ) -> Result<Self, ClientError> {
        let topic = &producer.topic;
        let brokers: BTreeSet<_> = topic
            .brokers
            .iter()
            .chain(&topic.leaders)
            .cloned()
            .collect();
        let mut contact = Contact {
            id: format!("corelog-perf-{:08x}-{}", producer.run.0, producer.number.0),
            brokers: Vec::from_iter(brokers),
            client_id: producer.client_id,
            coordinator: None,
            clock,
            live,
        };
        let deadline_ns = clock.now_ns() + START_TIMEOUT_NS;
        Ok(Self {
            plan,
            identity: contact.init(deadline_ns, plan.timeout)?,
            flow: contact.ask(deadline_ns, TransactionCoordinator::flow)?,
            contact,
            open: None,
            ended_count: 0,
            ended_record_count: 0,
            is_lost: false,
            measured: TransactionResult::new(),
        })
    }

    pub(super) fn id(&self) -> &str {
        &self.contact.id
    }

    /// Lets the open transaction end without further records.
    pub(super) fn mark_full(&mut self) {
        if let Some(open) = &mut self.open {
            open.is_full = true;
        }
    }

    /// How many more records fit into the current transaction, after the `taken_count` records that are about to be sent.
    pub(super) fn room(&self, taken_count: u64) -> u32 {
        if self.open.as_ref().is_some_and(|open| open.is_full) {
            return 0;
        }
        let record_count = taken_count + self.open.as_ref().map_or(0, |open| open.record_count);
        let room = |max| u64::from(max).saturating_sub(record_count) as u32;
        self.plan.records_max.map_or(u32::MAX, room)
    }

    /// The schedule number of the first record that will not fit into the current transaction. None if `records_max` is not set.
    pub(super) fn end_record(&self) -> Option<u64> {
        Some(self.ended_record_count + u64::from(self.plan.records_max?))
    }

    /// Returns the transaction metrics. First it tries once to abort a transaction that is still open: until it timed out, that transaction
    /// would hold back the last stable offset and so block the final read of the log.
    pub(super) fn finish(mut self) -> TransactionResult {
        if self.open.is_some() {
            let _ = self.contact.init(0, self.plan.timeout);
        }
        self.measured
    }

    fn ends_at_ns(&self) -> Option<u64> {
        Some(self.open.as_ref()?.begun_ns + self.plan.duration_max?.as_nanos() as u64)
    }
}

impl Producer {
    /// Sends new records until the transaction is full, and then ends the transaction.
    pub(super) fn send_in_transaction(&mut self, now_ns: u64) -> Next {
        let transactions = self
            .transactions
            .as_ref()
            .expect("the plan has transactions");
        if transactions.is_lost {
            return Next::NothingToSend;
        }
        let is_due = transactions
            .ends_at_ns()
            .is_some_and(|at_ns| at_ns <= now_ns);
        if !is_due && transactions.room(0) > 0 && !self.outcomes.has_failed_transaction() {
            let next = self.send_new(now_ns);
            let transactions = self
                .transactions
                .as_ref()
                .expect("the plan has transactions");
            match (next, transactions.ends_at_ns()) {
                _ if transactions.room(0) == 0 => {}
                (Next::NothingToSend, _) if transactions.open.is_some() => {}
                (Next::At(at_ns), Some(ends_at_ns)) => return Next::At(at_ns.min(ends_at_ns)),
                (next, _) => return next,
            }
        }
        if !self.paths.iter().all(Path::is_idle) {
            return Next::WhenSocketIsReady;
        }
        if !self.outcomes.has_resends() {
            self.end_transaction();
        }
        Next::At(now_ns)
    }

    /// Adds the batches to the open transaction, and begins a transaction if none is open.
    pub(super) fn enter_transaction(&mut self, spans: &[BatchSpan], now_ns: u64) {
        let Some(transactions) = &mut self.transactions else {
            return;
        };
        let open = transactions.open.get_or_insert_with(|| Open {
            begun_ns: now_ns,
            is_full: false,
            record_count: 0,
            added: BTreeSet::new(),
        });
        open.record_count += spans
            .iter()
            .map(|span| u64::from(span.record_count))
            .sum::<u64>();
        if transactions.flow == Flow::V2 {
            return;
        }
        let partitions = spans.iter().map(|span| span.partition as i32);
        let new: Vec<_> = partitions
            .filter(|index| open.added.insert(*index))
            .collect();
        if !new.is_empty() {
            let (identity, topic) = (transactions.identity, &self.plan.topic.name);
            let add = |coordinator: &mut TransactionCoordinator| {
                coordinator.add_partitions(identity, topic, &new)
            };
            if let Err(error) = transactions.contact.ask(self.plan.drain_until_ns, add) {
                self.outcomes
                    .fail_transaction(Failure::from(&error), &self.live);
            }
        }
    }

    fn end_transaction(&mut self) {
        let transactions = self
            .transactions
            .as_mut()
            .expect("the plan has transactions");
        let open = transactions.open.take().expect("a transaction has begun");
        transactions.ended_record_count += open.record_count;
        transactions.ended_count += 1;
        let (identity, flow, deadline_ns) = (
            transactions.identity,
            transactions.flow,
            self.plan.drain_until_ns,
        );
        let is_aborted = |every: u32| transactions.ended_count.is_multiple_of(every.into());
        let commits = !transactions.plan.abort_every.is_some_and(is_aborted);
        let started_ns = self.clock.now_ns();
        let ended = match self.outcomes.take_transaction_failure() {
            Some(failure) => Err(Fate::Failed(failure)),
            None => {
                let end = |coordinator: &mut TransactionCoordinator| {
                    coordinator.end(identity, flow, commits)
                };
                let ended = transactions.contact.ask(deadline_ns, end);
                let fate = if commits { Fate::Unknown } else { Fate::Failed };
                ended.map_err(|error| fate(Failure::from(&error)))
            }
        };
        let ended_ns = self.clock.now_ns();
        let fate = match ended {
            Ok(_) if commits => Fate::Committed,
            Ok(_) => Fate::Aborted,
            Err(fate) => fate,
        };
        if self.plan.window.contains(ended_ns) {
            let measured = &mut transactions.measured;
            match fate {
                Fate::Committed => {
                    measured.commit_latency.record_ns(ended_ns - started_ns);
                    measured.duration.record_ns(ended_ns - open.begun_ns);
                }
                Fate::Aborted | Fate::Failed(_) => measured.aborts += 1,
                Fate::Unknown(_) => {}
            }
        }
        self.outcomes.settle(fate, &self.live);
        // If the transaction could not be ended, get a new producer epoch: the sequences may have gaps, which only a new epoch resolves.
        match ended.or_else(|_| {
            transactions
                .contact
                .init(deadline_ns, transactions.plan.timeout)
        }) {
            Ok(next) if next == identity => {}
            Ok(next @ (id, epoch)) => {
                transactions.identity = next;
                self.encoder
                    .begin_epoch(ProducerIdentity { id, epoch }, &self.outcomes.ledger);
            }
            Err(_) => transactions.is_lost = true,
        }
        // Count the connections as free only from now, so that the wait for the coordinator is not reported as the load generator's own delay.
        for path in &mut self.paths {
            if let Path::Up { free_since_ns, .. } = path {
                *free_since_ns = self.clock.now_ns();
            }
        }
    }
}
