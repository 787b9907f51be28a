//! Corelog: a message broker that speaks the Kafka protocol, with one shard per CPU core.
//!
//! Owns: the command line (`cli`), and the public paths of the Rust API. Every other folder of `src/` is a crate, which this crate
//! re-exports. `ARCHITECTURE.md` gives an overview of the code.
//! Must never know: how a broker works inside. `cli` starts one through `broker`, and talks to one through `client`.
//! Runs on: the main thread.
//! After a crash: nothing here survives.

pub mod cli;

pub use corelog_admin as admin;
pub use corelog_api as api;
pub use corelog_base::{config, metrics, model, protocol, record};
pub use corelog_broker as broker;
pub use corelog_client as client;
pub use corelog_client::skew;
pub use corelog_controller as controller;
pub use corelog_coordinator as coordinator;
pub use corelog_coordinator::{group, transaction};
pub use corelog_io as io;
pub use corelog_metadata as metadata;
pub use corelog_metadata::{authorizer, balance, health, quota};
pub use corelog_partition as partition;
pub use corelog_partition::replication;
pub use corelog_peer as peer;
#[doc(hidden)]
pub use corelog_registry as registry;
pub use corelog_sasl as sasl;
pub use corelog_server as server;
pub use corelog_shard as shard;
pub use corelog_storage as storage;
