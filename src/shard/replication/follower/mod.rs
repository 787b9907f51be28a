//! The follower's side of replication.
//!
//! ```text
//! fetchers       one fetcher for each leader shard that this shard follows
//!   fetcher        one connection: subscribes, appends received batches, acknowledges durable batches
//!     subscription   one partition: when it may subscribe, and what it acknowledges
//!     held_acks      acknowledgements that wait for the follower's throttle
//!     inbox          reads batches from the socket
//!       partial_run    receives a large run of batches in place, part by part
//! truncations    truncates logs as their leaders instruct
//! inherited_losses  copies the leader's loss marks during catch-up
//! ```
//!
//! Owns: this shard's subscriptions, and the batches that have arrived only in part.
//! Must never know: the progress of other followers.
//! Runs on: the shard that hosts the follower replicas.
//! After a crash: no state survives. Each replica subscribes again from the end of its recovered log.

mod fetcher;
pub mod fetchers;
mod held_acks;
mod inbox;
pub mod inherited_losses;
mod partial_run;
mod subscription;
pub mod truncations;
