//! The follower's side of replication.
//!
//! ```text
//! fetchers       one fetcher for each leader shard that this shard follows
//!   fetcher        one connection: subscribes, appends received batches, acknowledges durable batches
//!     subscription   one partition: when it may subscribe, and what it acknowledges
//!     inherited_losses  copies the leader's loss marks before a catch-up
//!     window_grant   how many bytes the leader may have in flight
//!     held_acks      acknowledgements that wait for the follower's throttle
//!     inbox          reads batches from the socket
//!       partial_run    receives a large run of batches in place, part by part
//! ```
//!
//! Owns: this shard's subscriptions, and the batches that have arrived only in part.
//! Must never know: the progress of other followers.
//! Runs on: the shard that hosts the follower replicas.
//! After a crash: no state survives. Each replica subscribes again from the end of its recovered log.

pub mod fetcher;
pub mod fetchers;
mod held_acks;
mod inbox;
pub(super) mod inherited_losses;
mod partial_run;
mod subscription;
mod window_grant;
