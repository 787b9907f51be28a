//! Finds the hottest partitions, shards and keys of a topic, for `corelog topic hot` and the console.
//!
//! Record counts come from offsets and are exact. Keys come from batches that are fetched on demand, so the produce path does no extra work.
//!
//! Owns: the choice of the sampled batches, the Misra-Gries sketch that counts their keys, and hiding the keys unless `hot.keys.visible` is set.
//! Must never know: the server side of this process, terminals or HTML.
//! Runs on: the calling thread, which it blocks. It never runs on a shard's core.
//! After a crash: nothing here survives.

mod measure;
mod report;
mod sample;
mod sketch;

pub use measure::{KEYS_VISIBLE_CONFIG, Options, Period, measure};
pub use report::{HotKey, Load, PartitionLoad, ShardLoad, Skew};
