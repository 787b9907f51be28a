//! The SASL mechanisms PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 and OAUTHBEARER, for servers and clients.
//!
//! Owns: the messages of each mechanism, the JAAS syntax, password and token checks, and the signing keys of a token issuer.
//! Must never know: how messages travel, where SCRAM credentials are stored, or what a user may do.
//! Runs on: any thread. Setting up an [`Authenticator`] blocks, and so do the checks that [`Authenticator::is_slow`] names.
//! After a crash: nothing survives. Clients log in again.

mod authenticator;
mod client_login;
mod failure;
pub mod jaas;
mod jwt;
mod key_schedule;
mod key_set;
mod key_source;
mod mechanism;
mod oauth_bearer;
mod plain;
pub mod scram;
mod server_login;
mod setup;
#[cfg(test)]
mod tests;

pub use authenticator::{Authenticator, Identity, ScramLookup};
pub use client_login::{ClientLogin, ClientLoginError};
pub use failure::{LoginFailure, TokenError};
pub use mechanism::Mechanism;
pub use server_login::{ServerLogin, Step};
pub use setup::SetupError;
