//! A deterministic simulation of time, tasks, disks and networks for several nodes, on one thread and from one seed.
//!
//! All code in `io` that interacts with the operating system first calls `context::here`. Inside a [`World`] the simulation handles the
//! operation, and elsewhere the kernel does. The seed alone determines the run: the order of tasks, the length of every wait, which
//! operations fail and what survives a power loss.
//!
//! The simulation keeps these guarantees of `io`, and may reorder everything else:
//!
//! - `spawn_local` immediately runs the task until it first waits.
//! - Connections and the queues between executors (`mesh`, `foreign_queue`) are FIFO.
//! - Every read sees all writes that completed before it.
//!
//! This module needs the `simulation` feature, which release builds do not enable.

mod alone;
mod blocking;
mod context;
mod device;
mod direct_files;
mod disk;
mod disks;
mod faults;
mod files;
mod mapping;
mod network;
mod node;
mod panics;
mod process;
mod queue;
mod schedule;
mod socket;
mod task;
#[cfg(test)]
mod tests;
mod trace;
mod world;

pub(crate) use blocking::{on_blocking_thread, pause, run_parallel};
pub(crate) use context::here;
pub(crate) use context::planted_here;
pub(crate) use device::DeviceFile;
pub(crate) use disk::Stat;
pub(crate) use files::{
    SimulatedFile, SimulatedOpen, clock, create_dir, create_dir_all, hard_link, list, random_u64,
    read, remove_dir, remove_dir_all, remove_file, rename, space, stat,
};
pub(crate) use mapping::SimulatedMapping;
pub(crate) use network::{SimulatedAccepted, SimulatedListener, bind, connect};
pub(crate) use queue::SimulatedQueue;
pub(crate) use schedule::{Spawned, sleep, spawn_executor, tick_event, yields_here};
pub(crate) use socket::SimulatedStream;
pub(crate) use task::{SimulatedTask, spawn};

pub use alone::{TestDisk, break_test_sector, run_alone};
pub use context::are_disks_untouched;
pub(crate) use context::{boot_count, mount_number};
pub use direct_files::{Files, break_sector};
pub use disk::PowerLoss;
pub use disks::{DiskId, DiskSnapshot, OneDisk};
pub use faults::{DiskFaults, NetworkFaults};
pub use node::NodeId;
pub use world::{DiskCopy, Outcome, Running, World, packet_count, trace_line};
pub(crate) use world::{count_reached, truncation_interval};
