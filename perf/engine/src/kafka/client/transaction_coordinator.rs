//! A transactional producer's requests to its coordinator.

use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::{
    AddPartitionsToTxnRequest, ApiKey, ApiVersionsRequest, EndTxnRequest, InitProducerIdRequest,
    ResponseHeader, TopicName, TransactionalId,
};
use kafka_protocol::protocol::{Decodable, Request, StrBytes};

use super::client_id::ClientId;
use super::cluster::BrokerAddress;
use super::connection::Connection;
use super::coordinator::{KEY_TYPE_TRANSACTION, find_coordinator_of};
use super::error::ClientError;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flow {
    /// The producer adds each partition to the transaction with AddPartitionsToTxn before it writes to that partition.
    Classic,
    /// KIP-890: the partition leaders add their partitions to the transaction, and each transaction has a new producer epoch.
    V2,
}

/// A producer id and its epoch.
pub type Identity = (i64, i16);

pub struct TransactionCoordinator {
    connection: Connection,
    id: TransactionalId,
}

impl TransactionCoordinator {
    /// Asks one broker after another for the coordinator.
    pub fn find(
        brokers: &[BrokerAddress],
        id: &str,
        client_id: ClientId,
    ) -> Result<Self, ClientError> {
        let ask = |broker: &BrokerAddress| {
            find_coordinator_of(&mut Connection::open(&broker.0)?, KEY_TYPE_TRANSACTION, id)
        };
        let (first, others) = brokers.split_first().expect("a topic has a broker");
        let found = others
            .iter()
            .fold(ask(first), |found, other| found.or_else(|_| ask(other)))?;
        Ok(Self {
            connection: Connection::open_as(&found.0, client_id)?,
            id: TransactionalId(StrBytes::from_string(id.to_owned())),
        })
    }

    /// Chooses the transaction protocol (`Flow`) from the cluster's finalized `transaction.version`, as the Java client does.
    pub fn flow(&mut self) -> Result<Flow, ClientError> {
        let (versions, address) = (self.connection.versions(), self.connection.address());
        if versions.choose(address, ApiKey::EndTxn, 5, 5).is_err() {
            return Ok(Flow::Classic);
        }
        let request = ApiVersionsRequest::default()
            .with_client_software_name(StrBytes::from_static_str(ClientId::OWN.name()))
            .with_client_software_version(StrBytes::from_static_str(env!("CARGO_PKG_VERSION")));
        let features = self
            .call(ApiKey::ApiVersions, &request, 3)?
            .finalized_features;
        let is_v2 = features.iter().any(|feature| {
            feature.name.as_str() == "transaction.version" && feature.max_version_level >= 2
        });
        Ok(if is_v2 { Flow::V2 } else { Flow::Classic })
    }

    /// Sends InitProducerId, which aborts any open transaction and starts a new producer epoch.
    pub fn init(&mut self, timeout: Duration) -> Result<Identity, ClientError> {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(self.id.clone()))
            .with_transaction_timeout_ms(i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX));
        let response = self.connection.call(&request, 0, 1)?;
        self.connection
            .refuse_error(ApiKey::InitProducerId, response.error_code, None)?;
        Ok((response.producer_id.0, response.producer_epoch))
    }

    pub fn add_partitions(
        &mut self,
        (producer_id, epoch): Identity,
        topic: &str,
        partitions: &[i32],
    ) -> Result<(), ClientError> {
        let topic = AddPartitionsToTxnTopic::default()
            .with_name(TopicName(StrBytes::from_string(topic.to_owned())))
            .with_partitions(partitions.to_vec());
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(self.id.clone())
            .with_v3_and_below_producer_id(producer_id.into())
            .with_v3_and_below_producer_epoch(epoch)
            .with_v3_and_below_topics(vec![topic]);
        let topics = self
            .call(ApiKey::AddPartitionsToTxn, &request, 1)?
            .results_by_topic_v3_and_below;
        let results = topics.iter().flat_map(|topic| &topic.results_by_partition);
        // Pick the real error: if one partition fails, the others report OPERATION_NOT_ATTEMPTED.
        let code = results
            .map(|result| result.partition_error_code)
            .filter(|code| *code != 0)
            .min_by_key(|code| *code == ResponseError::OperationNotAttempted.code())
            .unwrap_or(0);
        self.connection
            .refuse_error(ApiKey::AddPartitionsToTxn, code, None)
    }

    /// Commits or aborts the transaction with EndTxn. Returns the producer id and epoch for the next transaction.
    pub fn end(
        &mut self,
        identity: Identity,
        flow: Flow,
        commits: bool,
    ) -> Result<Identity, ClientError> {
        let request = EndTxnRequest::default()
            .with_transactional_id(self.id.clone())
            .with_producer_id(identity.0.into())
            .with_producer_epoch(identity.1)
            .with_committed(commits);
        let version = if flow == Flow::V2 { 5 } else { 1 };
        let response = self.call(ApiKey::EndTxn, &request, version)?;
        self.connection
            .refuse_error(ApiKey::EndTxn, response.error_code, None)?;
        Ok(match flow {
            Flow::Classic => identity,
            Flow::V2 => (response.producer_id.0, response.producer_epoch),
        })
    }

    /// Sends a request and decodes its response here, for an API or version that the `corelog_client` crate does not support.
    fn call<R: Request>(
        &mut self,
        key: ApiKey,
        request: &R,
        version: i16,
    ) -> Result<R::Response, ClientError> {
        self.connection.send(request, version)?;
        let mut frame = Vec::new();
        let size_bytes = self.connection.receive(&mut frame)?;
        let mut frame = Bytes::from(frame).slice(..size_bytes);
        ResponseHeader::decode(&mut frame, key.response_header_version(version))
            .and_then(|_| R::Response::decode(&mut frame, version))
            .map_err(|error| self.connection.protocol(format!("{key:?}: {error}")))
    }
}
