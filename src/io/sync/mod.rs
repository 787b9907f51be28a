//! Channels, events and locks for tasks.

pub mod answer;
pub mod event;
pub mod oneshot;
pub mod slots;
pub mod fifo_lock;
