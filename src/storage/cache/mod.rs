//! A shard's cache: the newest chunks (write buffers) of its logs, and the blocks that it has read from disk or from the remote store.
//!
//! Owns: what stays in memory and what is evicted, and the budget that all shards share.
//! Must never know: how bytes are read or written. Bytes that are not in their segment yet belong to the appender, so they are never evicted.
//! Runs on: the shard's core. Any thread may change the budget's limit.
//! After a crash: nothing survives, and nothing needs to.

mod ages;
mod block;
mod budget;
mod contents;
mod packer;
mod stamp;
mod tail;
#[cfg(test)]
mod tests;

pub use block::{Block, RemoteSegmentKey, Retention};
pub use budget::{CacheBudget, CacheShare};
pub use contents::Cache;
pub use tail::{TailCache, gather};
