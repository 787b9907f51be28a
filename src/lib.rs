//! Corelog: a message broker that speaks the Kafka protocol, with one shard per CPU core.
//!
//! The folders are layers, and each layer imports only the layers below it. `tests/architecture.rs` lists the allowed imports.
//! `ARCHITECTURE.md` gives an overview of the code.

pub mod admin;
pub mod api;
pub mod authorizer;
pub mod balance;
pub mod broker;
pub mod cli;
pub mod client;
pub mod controller;
pub mod coordinator;
pub mod group;
pub mod health;
pub mod io;
pub mod metadata;
pub mod partition;
pub mod peer;
pub mod quota;
pub mod replication;
pub mod sasl;
pub mod server;
pub mod shard;
pub mod skew;
pub mod storage;
pub mod transaction;

pub use corelog_base::{config, metrics, model, protocol, record};
