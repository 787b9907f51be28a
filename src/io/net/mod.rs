//! TCP: one listener per executor on a shared address, and connections that are split into a read half and a write half.
//!
//! [`bind`] is called once, before the executors start, so that an address in use causes one clear error. The kernel spreads connections
//! over the listening sockets. An [`Accepted`] socket can still be sent to another executor and become a [`Connection`] there.
//! After a TLS handshake a connection encrypts its traffic, and its TLS session moves with it to the other executor.

mod connection;
mod error;
mod listener;
mod name;
mod tcp;
#[cfg(test)]
mod tests;
mod tls_handshake;
mod tls_session;

pub use connection::{Closer, Connection, LowWaterMark, Reader, Writer};
pub use error::{ConnectionOperation, NetError};
pub use listener::{Accepted, BoundListener, Listener, bind};
pub use name::{host_name, resolve};
pub use tls_session::TLS_BYTES_PER_CONNECTION;
