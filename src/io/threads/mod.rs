//! Threads for work that must stay off the executors.

pub mod blocking;
pub mod parallel;
pub mod periodic_thread;
pub mod worker_pool;
