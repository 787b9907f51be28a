//! A minimal Kafka client on blocking sockets. It measures brokers, so it must not hide anything that a broker does.
//!
//! This module chooses the API versions and implements the few APIs that a load needs, but knows nothing about the load. The connections
//! come from Corelog's client, which works with any broker. All calls run on the caller's thread. The requests work with all brokers since
//! Kafka 1.1. Only zstd, `transaction.version` 2 (KIP-890), the consumer group protocol (KIP-848) and ElectLeaders need a later broker.

pub mod batches;
pub mod client_id;
pub mod cluster;
pub mod connection;
pub mod coordinator;
pub mod error;
pub mod failure;
#[cfg(any(test, feature = "testing"))]
pub mod fake_broker;
#[cfg(test)]
pub mod fake_coordinator;
pub mod fetch;
pub(crate) mod fetch_session;
pub mod named_cluster;
pub mod offsets;
pub mod placement;
pub mod quotas;
pub mod replication;
pub mod transaction_coordinator;
pub mod wire;
