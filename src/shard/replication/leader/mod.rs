//! The leader's side of replication.
//!
//! ```text
//! connections    all connections that follower shards have opened to this shard
//!   connection     one connection: sends the chunks that are being written, and counts acknowledgements
//!     outbox         queues data for the socket, live batches first
//! ```
//!
//! Owns: the subscriptions of followers, and the batches that wait for their sockets.
//! Must never know: the controller. It records each follower's progress, from which `isr` derives ISR changes.
//! Runs on: the shard that leads the partitions.
//! After a crash: no state survives, and followers subscribe again.

mod connection;
pub mod connections;
mod outbox;
