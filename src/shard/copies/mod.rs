//! Replication, shard to shard. In the order of reading:
//!
//! ```text
//! sources        which leading shards this one follows, and a connection to each
//!   source         one of them: subscribes, appends what arrives, acknowledges what is durable
//!     arrivals       batches off the socket
//!       arriving_run   a large run of them, in place and part by part
//!   cutter         truncates where the leader says so
//! feeds          the connections of followers
//!   feed           one of them: sends the chunks that are being written, and counts acknowledgements
//!     backlog        what memory no longer holds
//!     refills        whether a damaged follower can have back what it would drop
//!     outbox         what waits for the socket, live batches first
//! review         who is in sync, who waits in vain, what is to be asked of the controller
//!   hand_overs     leaders that make way
//!   vacancies      partitions that nobody leads
//!   petitions      asks it
//! scrubber       looks for damage in what a start has found
//! ```
//!
//! Owns: the connections between shards, and all that a copy asks of the controller. Must never know: clients. Runs on: the shard's core.
//! After a crash: nothing; a follower subscribes with what its log holds.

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
