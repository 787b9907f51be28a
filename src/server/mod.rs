//! Serves client connections: splits bytes into frames, turns frames into requests, and sends the responses in request order.
//!
//! Owns: sockets, receive buffers, the order of responses, and the limits on in-flight requests.
//! Must never know: what a request means.
//! Runs on: the shard that accepted the connection.
//! After a crash: nothing survives. Clients reconnect.

pub mod accept;
pub mod admission;
pub mod connection;
pub mod frame_receiver;
pub mod in_flight;
pub mod pace;
pub mod per_ip;
pub mod response_order;
pub mod roster;
