//! Corelog: a message broker that speaks the Kafka protocol, with one shard per CPU core.
//!
//! The Rust API is [`client`], a blocking Kafka client. Its page has an example.
//!
//! # For contributors
//!
//! Owns: the public paths of the Rust API (`exports/`). It exports items of the inner crates only by name.
//! Must never know: how a broker works inside.
//! Runs on: the caller's thread.
//! After a crash: nothing here survives.

#[path = "exports/client.rs"]
pub mod client;
