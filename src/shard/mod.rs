//! One shard: everything that one core does with the partitions that it owns.
//!
//! Owns: its partitions, their open files, chunks and reads, the coordinators of groups, and the tasks that write, sync and keep them. Must never know: API
//! versions, Kafka error codes, sockets. Runs on: its own core, in one executor; nothing here is shared with another core but
//! messages. After a crash: its partitions' directories; what it held in memory was not confirmed.
//!
//! `runtime` executes commands with the `parts`. These stand in folders, of which each uses only those before it: `hosted`, `write`, `read`,
//! `upkeep`, `groups`, `lifecycle`, `copies`.
//!
//! A borrow of a partition's replica is never held across an await.

mod attention;
pub mod cache_budget;
pub mod call;
pub mod command;
pub mod context;
mod copies;
pub mod disk_guard;
mod groups;
mod growth_budget;
mod hosted;
mod housekeeping;
mod lease;
pub mod lifecycle;
pub mod log_dir;
pub mod long_poll;
pub mod memory_share;
mod parts;
pub mod placement;
mod read;
mod reply_group;
mod retention_clock;
pub mod router;
pub mod runtime;
pub mod shared_high_watermarks;
mod slots;
#[cfg(test)]
mod test_shard;
pub mod upkeep;
mod write;
