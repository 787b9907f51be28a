//! Admin requests to transaction coordinators.

use std::time::{Duration, Instant};

use kafka_protocol::messages::describe_transactions_response::TransactionState;
use kafka_protocol::messages::{
    ApiKey, DescribeTransactionsRequest, FindCoordinatorRequest, InitProducerIdRequest,
    ListTransactionsRequest, TransactionalId,
};

use corelog_base::model::{NodeId, ProducerEpoch, ProducerId, TimestampMs};

use super::cluster::Cluster;
use super::connection::Connection;
use super::error::{ClientError, ErrorCode};
use super::metadata::{Broker, TopicPartition, host_and_port, text};

/// Kafka's names for the states of a transaction that has begun and whose markers are not all written.
pub const OPEN_STATES: [&str; 4] = [
    "Ongoing",
    "PrepareCommit",
    "PrepareAbort",
    "PrepareEpochFence",
];

/// The most transactional ids in one DescribeTransactions request. More are sent in further requests.
const DESCRIBED_PER_REQUEST_MAX: usize = 1_000;

/// The backoff before InitProducerId is retried after CONCURRENT_TRANSACTIONS, while the fenced producer's transaction is still ending.
const ABORT_RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// FindCoordinator's key type for a transactional id.
const TRANSACTION_KEY: i8 = 1;

/// A transactional id and its latest transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Transaction {
    pub id: String,
    pub coordinator: NodeId,
    /// Kafka's name for the state, such as `Ongoing`.
    pub state: String,
    pub producer_id: ProducerId,
    pub producer_epoch: ProducerEpoch,
    pub timeout_ms: i32,
    /// `None` unless the transaction is open.
    pub start_time: Option<TimestampMs>,
    /// The partitions of the open transaction. Apache Kafka leaves out those that already have their marker.
    pub partitions: Vec<TopicPartition>,
}

impl Transaction {
    pub fn is_open(&self) -> bool {
        OPEN_STATES.contains(&self.state.as_str())
    }

    fn read(described: &TransactionState, coordinator: NodeId) -> Self {
        let partitions = described.topics.iter().flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(|&index| TopicPartition::new(&topic.topic, index))
        });
        let mut partitions: Vec<_> = partitions.collect();
        partitions.sort_unstable();
        let state = described.transaction_state.to_string();
        let start_time_ms = described.transaction_start_time_ms;
        Self {
            id: described.transactional_id.to_string(),
            coordinator,
            producer_id: ProducerId(described.producer_id.0),
            producer_epoch: ProducerEpoch(described.producer_epoch),
            timeout_ms: described.transaction_timeout_ms,
            start_time: (OPEN_STATES.contains(&state.as_str()) && start_time_ms >= 0)
                .then_some(TimestampMs(start_time_ms)),
            state,
            partitions,
        }
    }
}

fn about(id: &str) -> String {
    format!("transactional id '{id}'")
}

impl Cluster {
    /// The transactional ids of all brokers that were in one of these states, or in any state if `states` is empty. Sorted by id.
    pub fn transactions(&mut self, states: &[&str]) -> Result<Vec<Transaction>, ClientError> {
        self.until_ready(|cluster| {
            let mut all = Vec::new();
            for broker in cluster.brokers()? {
                all.extend(cluster.ask(&broker.address, |connection| {
                    transactions_on(connection, broker.node, states)
                })?);
            }
            all.sort_by(|a, b| a.id.cmp(&b.id));
            all.dedup_by(|a, b| a.id == b.id);
            Ok(all)
        })
    }

    /// Describes one transactional id. Fails with TRANSACTIONAL_ID_NOT_FOUND if it does not exist.
    pub fn transaction(&mut self, id: &str) -> Result<Transaction, ClientError> {
        let request = DescribeTransactionsRequest::default()
            .with_transactional_ids(vec![TransactionalId(text(id))]);
        self.until_ready(|cluster| {
            let coordinator = cluster.transaction_coordinator(id)?;
            cluster.ask(&coordinator.address, |broker| {
                let response = broker.call(&request)?;
                let [described] = &response.transaction_states[..] else {
                    return Err(broker.protocol(format!(
                        "a DescribeTransactions response that is not about {}",
                        about(id)
                    )));
                };
                broker.refuse_error(
                    ApiKey::DescribeTransactions,
                    &about(id),
                    described.error_code,
                    None,
                )?;
                Ok(Transaction::read(described, coordinator.node))
            })
        })
    }

    /// Fences the id's producer, as a new producer with that id would. An ongoing transaction is aborted, and one that is already
    /// committing still commits. Returns when the markers are written.
    pub fn fence_producer(
        &mut self,
        id: &str,
        transaction_timeout_ms: i32,
    ) -> Result<(), ClientError> {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(TransactionalId(text(id))))
            .with_transaction_timeout_ms(transaction_timeout_ms);
        let deadline = Instant::now() + self.options().response_timeout;
        self.until_ready(|cluster| {
            let coordinator = cluster.transaction_coordinator(id)?;
            loop {
                let fenced = cluster.ask(&coordinator.address, |broker| {
                    let response = broker.call(&request)?;
                    broker.refuse_error(
                        ApiKey::InitProducerId,
                        &about(id),
                        response.error_code,
                        None,
                    )
                });
                match &fenced {
                    Err(error)
                        if error.code() == Some(ErrorCode::CONCURRENT_TRANSACTIONS)
                            && Instant::now() < deadline
                            && cluster.wait().back_off(error, ABORT_RETRY_INTERVAL) => {}
                    _ => return fenced,
                }
            }
        })
    }

    fn transaction_coordinator(&mut self, id: &str) -> Result<Broker, ClientError> {
        let request = FindCoordinatorRequest::default()
            .with_key(text(id))
            .with_key_type(TRANSACTION_KEY);
        self.ask(&self.contact(), |broker| {
            let response = broker.call(&request)?;
            let message = response.error_message.as_deref();
            broker.refuse_error(
                ApiKey::FindCoordinator,
                &about(id),
                response.error_code,
                message,
            )?;
            Ok(Broker {
                node: NodeId(response.node_id.0),
                address: host_and_port(&response.host, response.port),
            })
        })
    }
}

fn transactions_on(
    broker: &mut Connection,
    node: NodeId,
    states: &[&str],
) -> Result<Vec<Transaction>, ClientError> {
    let filters = states.iter().map(|state| text(state)).collect();
    let listed = broker.call(&ListTransactionsRequest::default().with_state_filters(filters))?;
    broker.refuse_error(
        ApiKey::ListTransactions,
        "transactions",
        listed.error_code,
        None,
    )?;
    let mut transactions = Vec::new();
    for chunk in listed.transaction_states.chunks(DESCRIBED_PER_REQUEST_MAX) {
        let ids = chunk
            .iter()
            .map(|listed| listed.transactional_id.clone())
            .collect();
        let response =
            broker.call(&DescribeTransactionsRequest::default().with_transactional_ids(ids))?;
        for described in &response.transaction_states {
            // Skip a transactional id that has expired since ListTransactions returned it.
            if described.error_code == ErrorCode::TRANSACTIONAL_ID_NOT_FOUND.0 {
                continue;
            }
            let about = about(&described.transactional_id);
            broker.refuse_error(
                ApiKey::DescribeTransactions,
                &about,
                described.error_code,
                None,
            )?;
            transactions.push(Transaction::read(described, node));
        }
    }
    Ok(transactions)
}
