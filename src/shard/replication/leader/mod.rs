//! The leader's side of replication.
//!
//! ```text
//! connections        all connections that follower shards have opened to this shard
//!   connection         one connection: receives reports and sends messages
//!     catch_up           background tasks that send older batches, under a throttle if one applies
//!     subscriptions      accepts subscriptions, or tells the follower to truncate
//!       known_commits      takes a follower's higher high watermark while the ISR is too small
//!       subscription       one partition: sends newly appended batches, and counts acknowledgements
//!       sender             chooses the next message, within the follower's window
//!         outbox             queues data for the socket, live batches first
//! ```
//!
//! Owns: the subscriptions of followers, and the batches that wait for their sockets.
//! Must never know: the controller. It records each follower's progress, from which `isr` derives ISR changes.
//! Runs on: the shard that leads the partitions.
//! After a crash: no state survives, and followers subscribe again.

mod catch_up;
mod connection;
pub mod connections;
mod known_commits;
mod outbox;
mod sender;
mod subscription;
mod subscriptions;
