//! Channels, events and locks for tasks.

pub mod answer;
pub mod event;
pub mod fifo_lock;
pub mod oneshot;
pub mod semaphore;
