//! Defines the basic domain types: ids, offsets, epochs and limits.
//!
//! Owns: newtypes and named constants.
//! Must never know: how anything is stored, sent or scheduled.
//! Runs on: any core. Everything here is plain data.
//! After a crash: nothing survives, because this module persists nothing itself.

pub mod api_key;
mod counted;
mod epoch;
mod id;
pub mod internal_topic;
pub mod limits;
pub mod losses;
pub mod mirror;
mod offset;
pub mod placement;
mod principal;
mod producer;
mod scram;
mod secret;
mod security_protocol;
pub mod share_state;
mod timestamp;
mod tls_settings;
mod transaction;

pub use counted::counted;
pub use epoch::{AssignmentEpoch, BrokerEpoch, ImageVersion, LeaderEpoch};
pub use id::{NodeId, PartitionIndex, ShardId, TopicId, TopicName, TopicNameError, TopicPartition};
pub use offset::{FilePosition, LogMark, Offset};
pub use principal::Principal;
pub use producer::{ProducerEpoch, ProducerId, Sequence};
pub use scram::{ScramCredential, ScramMechanism};
pub use secret::{Secret, without_secret};
pub use security_protocol::SecurityProtocol;
pub use timestamp::TimestampMs;
pub use tls_settings::{ClientAuth, KeyStore, TlsSettings, TrustStore};
pub use transaction::{
    CoordinatorEpoch, IsolationLevel, Marker, TransactionFlow, TransactionOutcome, TransactionalId,
};
