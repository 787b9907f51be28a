//! Turns key stores, trust stores and `ssl.*` configs into rustls configurations, and certificates into principals.
//!
//! Owns: the store formats, the reload of changed stores, principal mapping, and the wording of TLS failures. `io::net` encrypts connections.
//! Must never know: which listener or client uses a configuration, or what a principal may do.
//! Runs on: any thread. Loading stores does blocking I/O, so it stays off the executors. rustls uses the real clock and real randomness, so the
//! simulation uses no TLS.
//! After a crash: the stores are read again.

mod configs;
mod defect;
mod der;
mod error;
mod failure;
mod failure_log;
pub mod handshake_threads;
mod host_names;
mod http;
mod jks;
mod keys;
mod node_certificate;
mod pem;
mod pkcs12;
mod principal_rules;
mod resolver;
mod server;
mod stores;
mod subject;
#[cfg(test)]
mod tests;
mod trust;
mod usage;
mod verifiers;

pub use configs::client_config;
pub(super) use configs::client_config_trusting;
pub use error::{StoreProblem, TlsError};
pub use failure::{FailureCause, TlsFailure, explain};
pub use handshake_threads::HandshakePriority;
pub use host_names::HostNames;
pub use http::agent as http_agent;
pub use principal_rules::PrincipalRules;
pub use server::ServerTls;
pub use stores::trusted_certificates;
pub use subject::CertificateFacts;
