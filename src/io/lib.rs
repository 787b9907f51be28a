//! Disk, sockets, memory, time and the executors that drive them.
//!
//! Owns: all use of glommio, io_uring and epoll, and all `unsafe` code in the product; O_DIRECT files, Kafka connections as byte streams, the buffers for both,
//! the bounded queues between executors, and the clock.
//! Must never know: what the bytes mean. This module has no notion of records, requests or partitions.
//! Runs on: every executor. Each has its own pools, files, sockets and queues, which must not move to another executor. The types that may
//! move (`Chunk`, `ReadBytes`, received `Bytes`) are `Send`.
//! After a crash: the bytes of every completed `LogFile::write` and `MappedFile::store` are in the file. Only a sync makes them survive a power loss.

// Without the `simulation` feature, each match on a real or simulated handle has only one arm.
#![cfg_attr(
    not(feature = "simulation"),
    allow(clippy::infallible_destructuring_match)
)]

pub mod archive;
pub mod clock;
pub mod disk;
pub mod download;
mod driver;
pub mod executor;
mod files;
pub mod fs;
mod machine;
mod memory;
pub mod mesh;
pub mod net;
pub mod os_error;
pub mod random;
#[cfg(feature = "simulation")]
pub mod simulation;
mod sync;
mod test_hooks;
mod threads;
pub mod tls;
pub mod work_meter;

pub use files::{atomic_file, checksum_frame, dir, dir_lock, file_error, privacy};
pub use fs::bad_sectors;
pub use machine::{boot, cpu_quota, descriptors, memory_limit, mounts, page_cache, pod, terminal};
pub use memory::{chunk, page_allocator, page_toucher, recv};
pub use sync::{answer, event, fifo_lock, oneshot, semaphore};
pub use test_hooks::fault_point;
pub use test_hooks::{exercise, planted, reached};
pub use threads::{blocking, parallel, periodic_thread, worker_pool};
