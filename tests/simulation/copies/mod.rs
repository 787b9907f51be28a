//! Replicated partitions on three or five whole nodes, under load.
//!
//! Owns: the faults (`scenario`), the clients (`producer`, `consumer`, `group`, `offsets`, `admin`, `mover`, `shares`, `transactions`), the committed
//! batches (`history`), and the checks of the disks (`disks`, `journal`, `disk_rules`, `move_rules`, `remote_logs`). Must never know: more about a
//! node than its responses, its image and its files show. Runs on: one thread per seed. After a crash: the seed replays the run.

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

pub use disks::batch_at;
pub use journal::Journals;
pub use scenario::{Workload, run};
