//! The HTTP code that the admin listener and the schema registry share.
//!
//! Owns: accepting HTTP connections within limits, TLS handshakes, logins, worker threads, and the credentials of the node's own Kafka client.
//! Must never know: routes, or what a request means.
//! Runs on: the listeners' own threads, which are not pinned to a core.
//! After a crash: nothing here survives.

pub mod connection_limit;
pub mod host_check;
pub mod login;
pub mod own_client;
pub mod viewer;
pub mod worker;
