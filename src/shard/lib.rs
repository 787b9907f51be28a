//! A shard: all the work that one core does for the partitions that it owns.
//!
//! Owns: its partitions with their open files, chunks and reads, the coordinators, and the tasks that write, sync and clean up logs.
//! Must never know: API versions, Kafka error codes, sockets.
//! Runs on: its own core, in one executor. Shards talk through messages and share little else: the log directory's state, memory budgets,
//! the rates of background work, the counters of long polls and the high watermark file.
//! After a crash: the partition directories and the journal remain. Records that were only in memory had not been acknowledged, except
//! with `write.caching`.
//!
//! `runtime` executes commands with the `parts`. The parts are grouped in folders, and each folder uses only those before it: `hosted`,
//! `write`, `remote`, `read`, `upkeep`, `coordinators`, `groups`, `transactions`, `lifecycle`, `replication`, `tiering`.
//!
//! A borrow of a partition's replica is never held across an await.

mod attention;
pub mod call;
pub mod command;
pub mod context;
mod continuing_producers;
mod coordinators;
#[path = "../writer/disk_guard.rs"]
pub mod disk_guard;
#[path = "../writer/disk_limit.rs"]
mod disk_limit;
#[path = "../writer/disk_scheduler.rs"]
mod disk_scheduler;
mod follower_reads;
mod groups;
mod growth_budget;
mod hosted;
mod housekeeping;
mod lease;
pub mod lifecycle;
#[path = "../writer/log_dir.rs"]
pub mod log_dir;
pub mod long_poll;
mod lost_objects;
pub mod memory_share;
#[path = "../writer/open_ring.rs"]
pub mod open_ring;
#[path = "../writer/paid_until.rs"]
mod paid_until;
mod parts;
mod pinned_buffers;
mod read;
mod remote;
mod replication;
mod reply_group;
mod retention_clock;
pub mod router;
pub mod runtime;
mod sampler;
pub mod send_turns;
pub mod session_watch;
pub mod shared_budgets;
#[path = "../writer/shared_high_watermarks.rs"]
pub mod shared_high_watermarks;
#[path = "../io/sync/slots.rs"]
mod slots;
#[path = "../writer/sync_interval.rs"]
mod sync_interval;
#[cfg(test)]
mod test_shard;
#[cfg(test)]
mod tests;
mod tiering;
mod topic_traffic;
mod transaction_calls;
mod transactions;
mod unanswered_batches;
pub mod upkeep;
pub mod verification;
mod write;

pub use corelog_base::model::placement;
