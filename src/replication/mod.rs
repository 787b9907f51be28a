//! The rules of the stream from a leader's log into a follower's. `shard::copies` moves the bytes by them.
//!
//! Owns: where two logs part, what may be on its way, what a leader may send of its disk and what a follower takes. Must never know: sockets,
//! files, clocks, who is in sync. Runs on: the shards at both ends; nothing here waits. After a crash: nothing; followers subscribe again.

pub mod disk_pace;
pub mod divergence;
pub mod gapless;
pub mod probes;
pub mod receipts;
pub mod run_check;
pub mod window;
