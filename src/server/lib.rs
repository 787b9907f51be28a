//! Serves client connections: splits bytes into frames, turns frames into requests, and sends the responses in request order.
//!
//! Owns: sockets, receive buffers, the order of responses, the limits on connections and in-flight requests, and the login phase.
//! Must never know: what a request means.
//! Runs on: the shard that had the fewest connections when the connection arrived.
//! After a crash: nothing survives. Clients reconnect.

pub mod accept;
pub mod admission;
pub mod connection;
mod connection_rates;
pub mod connection_rules;
pub mod frame_receiver;
pub mod handshake;
pub mod in_flight;
mod large_requests;
pub mod login;
pub mod pace;
pub mod pending_logins;
pub mod per_ip;
mod rate;
pub mod response_order;
pub mod roster;
mod shard_choice;
