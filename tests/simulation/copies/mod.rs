//! Replicated partitions on three or five whole nodes, under load.
//!
//! Owns: what happens to the nodes (`scenario`), the clients (`producer`, `consumer`, `group`, `offsets`, `admin`, `mover`, `shares`, `transactions`), what they were told (`history`), and
//! what the disks must hold by that (`disks`, `journal`,
//! `disk_rules`, `move_rules`, `remote_logs`). Must never know: more of a node than its clients, its image and its files tell. Runs on: one
//! thread for each seed. After a crash: the seed is all it takes.

mod admin;
mod consumer;
mod disk_rules;
mod disks;
mod group;
mod history;
mod journal;
mod load;
mod move_rules;
mod mover;
mod offsets;
mod producer;
mod remote_logs;
mod scenario;
mod shares;
mod transactions;

pub use scenario::{Workload, run};
