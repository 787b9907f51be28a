//! SCRAM (RFC 5802) as Kafka uses it: without channel binding and without SASLprep.
//!
//! ```text
//! client-first   n,,n=USER,r=CLIENT_NONCE
//! server-first   r=NONCE,s=SALT,i=ITERATIONS        NONCE is CLIENT_NONCE and the server's nonce
//! client-final   c=biws,r=NONCE,p=PROOF
//! server-final   v=SIGNATURE
//! ```
//!
//! Owns: the derivation of keys from passwords, and both sides of the exchange.
//! Must never know: where credentials are stored.
//! Runs on: any thread. [`salted_password`] takes milliseconds, so it must not run on a shard.
//! After a crash: nothing survives.

pub(super) mod client;
mod keys;
pub(super) mod server;

pub use keys::{ITERATIONS_MAX, ITERATIONS_MIN, credential, key_bytes, new_salt, salted_password};
pub(super) use keys::{decoy_credential, is_password_of};

/// The GS2 header `n,,` in Base64.
const NO_CHANNEL_BINDING: &str = "biws";
