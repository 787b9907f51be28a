//! The paths of the broker's internals that 0.2.0 released. They only keep older programs compiling, so add nothing here.
//! If an item moves, change its `pub use` and keep its path.

#![allow(deprecated)]

pub mod admin;
pub mod api;
pub mod authorizer;
pub mod balance;
pub mod broker;
pub mod config;
pub mod controller;
pub mod coordinator;
pub mod group;
pub mod health;
pub mod io;
pub mod metadata;
pub mod metrics;
pub mod model;
pub mod partition;
pub mod peer;
pub mod protocol;
pub mod quota;
pub mod record;
pub mod registry;
pub mod replication;
pub mod sasl;
pub mod server;
pub mod shard;
pub mod storage;
pub mod transaction;

pub use super::client::skew;
