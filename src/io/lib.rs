//! Disk, sockets, memory, time and the executors that drive them.
//!
//! Owns: all use of glommio and all `unsafe` code in the product; O_DIRECT files, Kafka connections as byte streams, the buffers for both,
//! the bounded queues between executors, and the clock.
//! Must never know: what the bytes mean. This module has no notion of records, requests or partitions.
//! Runs on: every executor. Each has its own pools, files, sockets and queues, which must not move to another executor. The types that may
//! move (`Chunk`, `ReadBytes`, received `Bytes`) are `Send`.
//! After a crash: the bytes of every completed `LogFile::write` are in the file. Nothing else in this module survives.

// Without the feature there is one world, and a match that tells them apart has one arm.
#![cfg_attr(
    not(feature = "simulation"),
    allow(clippy::infallible_destructuring_match)
)]

pub mod answer;
pub mod archive;
pub mod atomic_file;
pub mod blocking;
pub mod boot;
pub mod checksum_frame;
pub mod chunk;
pub mod clock;
mod control_groups;
pub mod cpu_quota;
pub mod descriptors;
pub mod dir;
pub mod dir_lock;
pub mod disk;
pub mod download;
pub mod event;
pub mod executor;
pub mod exercise;
#[doc(hidden)]
pub mod fault_point;
pub mod file_error;
pub mod fs;
pub mod memory_limit;
pub mod mesh;
pub mod net;
pub mod oneshot;
pub mod os_error;
pub mod page_allocator;
pub mod page_toucher;
pub mod parallel;
pub mod periodic_thread;
pub mod planted;
mod pool;
pub mod random;
pub mod reached;
pub mod recv;
#[cfg(feature = "simulation")]
pub mod simulation;
pub mod terminal;
pub mod tls;
pub mod turns;
pub mod worker_pool;
