//! Replicates partitions from leader shards to follower shards. The files, in reading order:
//!
//! ```text
//! sources        follower side: one connection to each leader shard that this shard follows
//!   source         one connection: subscribes, appends received batches, acknowledges durable batches
//!     arrivals       reads batches from the socket
//!       arriving_run   receives a large run of batches in place, part by part
//!   cutter         truncates a log as the leader instructs
//! feeds          leader side: the connections from followers
//!   feed           one connection: sends the chunks that are being written, and counts acknowledgements
//!     backlog        reads batches that are no longer in memory
//!     refills        checks that the leader can restore what a damaged follower would delete
//!     outbox         queues data for the socket, live batches first
//! review         checks the ISR, fails pending acks that cannot succeed, decides what to request from the controller
//!   hand_overs     transfers leadership
//!   vacancies      handles partitions without a leader
//!   petitions      sends the requests to the controller
//! scrubber       scans the logs found at startup for damage
//! ```
//!
//! Owns: the connections between shards, and all requests from a replica to the controller.
//! Must never know: clients.
//! Runs on: the shard's core.
//! After a crash: no state here survives. A follower subscribes again from the end of its log.

mod arrivals;
mod arriving_run;
mod backlog;
pub(super) mod cutter;
mod feed;
pub(super) mod feeds;
pub(super) mod hand_overs;
mod outbox;
mod petitions;
mod refills;
pub(super) mod review;
pub(super) mod scrubber;
mod source;
pub(super) mod sources;
mod vacancies;
