//! A shard: all the work that one core does for the partitions that it owns.
//!
//! Owns: its partitions with their open files, batch buffers (chunks) and reads, the coordinators, the writer, and the tasks that clean up logs.
//! Must never know: API versions, Kafka error codes, sockets.
//! Runs on: its own core, in one executor. Shards talk through messages and share little else: the log directories' state, memory budgets,
//! the rates of background work, the counters of long polls and the high watermark file.
//! After a crash: the partition directories and the journal (the shard's write-ahead log) remain. The ack buffer (a file in the page cache)
//! remains unless the machine crashed. Records that were only in the process's memory had not been acknowledged, except with `write.caching`.
//!
//! `runtime` executes commands with the shard's components (`parts`). These are grouped in folders, and each folder uses only those listed before
//! it: `log_dirs`, `hosted`, `write`, `remote`, `read`, `shares`, `upkeep`, `coordinators`, `groups`, `transactions`, `lifecycle`, `replication`,
//! `tiering`.
//!
//! A borrow of a partition's replica is never held across an await.

pub mod call;
pub mod command;
pub mod context;
mod continuing_producers;
mod coordinators;
pub mod countdown;
mod damage_report;
pub mod data_waiter;
mod follower_reads;
mod groups;
mod hosted;
mod housekeeping;
mod lease;
pub mod lifecycle;
pub mod log_dirs;
pub mod long_poll;
mod lost_objects;
pub mod memory_share;
mod not_serving;
pub mod partition_error;
mod partition_queue;
mod parts;
mod pinned_buffers;
mod read;
pub mod read_item;
mod remote;
mod replication;
mod reply_group;
pub mod router;
pub mod runtime;
mod sampler;
pub mod send_turns;
pub mod session_watch;
pub mod share_command;
pub mod share_sessions;
pub mod shared_budgets;
mod shares;
#[cfg(test)]
mod test_shard;
#[cfg(test)]
mod tests;
mod tiering;
mod topic_traffic;
mod transaction_calls;
mod transactions;
mod unanswered_batches;
mod unavailable;
pub mod upkeep;
pub mod verification;
mod write;

pub use corelog_base::model::placement;
pub use corelog_writer::{disk_guard, log_dir, open_ring, shared_high_watermarks};
