//! Three or five whole nodes as one cluster.
//!
//! Owns: what happens to them (`scenario`, `security`, `upgrade`), what clients do and were told (`client`), and what no node may ever show (`watcher`).
//! Must never know: more of a node than its clients and its console do. Runs on: one thread for each seed. After a crash: the seed is all it takes.

mod client;
mod creation;
pub mod machine;
mod scenario;
mod security;
pub mod stage;
mod upgrade;
mod watcher;

pub use scenario::run;
