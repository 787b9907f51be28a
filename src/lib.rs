//! Corelog: a message broker that speaks the Kafka protocol, with one shard per CPU core.
//!
//! The Rust API is [`client`], a blocking Kafka client. Its page has an example. The hidden paths, such as
//! `corelog::storage`, are the broker's internals, and can change in any release.
//!
//! # For contributors
//!
//! Owns: the command line (`cli`), and the public paths of the Rust API (`exports/`). It exports items of the inner crates only by name.
//! Must never know: how a broker works inside. `cli` starts one through `corelog_broker`, and talks to one through `corelog_client`.
//! Runs on: the main thread.
//! After a crash: nothing here survives.

#[doc(hidden)]
pub mod cli;
#[path = "exports/client.rs"]
pub mod client;
#[doc(hidden)]
#[path = "exports/released/mod.rs"]
mod released;

#[doc(hidden)]
pub use released::*;
