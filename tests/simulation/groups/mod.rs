//! Groups whose members use the consumer protocol and the classic protocol side by side, on a cluster under faults.
//!
//! Owns: what happens to the nodes (`scenario`), the members (`consumer_member`, `classic_member`), and who consumes what (`owners`).
//! Must never know: more of a group than its members receive in responses. Runs on: one thread for each seed. After a crash: the seed is all it takes.

mod app;
mod classic_member;
mod consumer_member;
mod owners;
mod scenario;

pub use scenario::run;
