//! Disk, sockets, memory, time and the executors that drive them.
//!
//! Owns: the only use of glommio and the only `unsafe` in the product; O_DIRECT files, Kafka's sockets as byte
//! streams, the buffers both fill, the bounded lanes between executors, the clock. Must never know: what the bytes
//! mean. No record, no request, no partition. Runs on: every executor has its own pools, files, sockets and lanes,
//! and none of these may move to another; what may (`Chunk`, `ReadBytes`, received `Bytes`) says so by being `Send`.
//! After a crash: what a completed `LogFile::write` covered is in the file; nothing else here survives.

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
pub mod event;
pub mod executor;
pub mod exercise;
pub(crate) mod fault_point;
pub mod file_error;
pub mod fs;
pub mod memory_limit;
pub mod mesh;
pub mod net;
pub mod oneshot;
pub mod os_error;
mod page_allocator;
pub mod page_toucher;
pub mod parallel;
pub mod planted;
mod pool;
pub mod random;
pub mod recv;
#[cfg(feature = "simulation")]
pub mod simulation;
pub mod turns;
