//! The basic types and formats that all other crates share.
//!
//! Owns: ids, offsets and limits (`model`), config definitions, metrics, record batches, Kafka's framing (`protocol`), and the parser
//! for free-form JSON. Each of the other modules imports only `model`.
//! Must never know: sockets, executors, partition logs or the cluster.
//! Runs on: any thread.
//! After a crash: nothing here survives.

pub mod checked_json;
pub mod config;
pub mod metrics;
pub mod model;
pub mod protocol;
pub mod record;
