//! A deterministic simulation of time, tasks, disks and networks for several nodes, on one thread and from one seed.
//!
//! All code in `io` that interacts with the operating system first calls `context::here`. Inside a [`World`] the simulation handles the
//! operation, and elsewhere the kernel does. The seed alone determines the run: the order of tasks, the length of every wait, which
//! operations fail and what survives a power loss.
//!
//! The simulation keeps these guarantees of `io`, and may reorder everything else:
//!
//! - `spawn_local` immediately runs the task until it first waits.
//! - Connections, mesh queues and foreign queues are FIFO.
//! - Every read sees all writes that completed before it.
//!
//! This module needs the `simulation` feature, which release builds do not enable.

#[cfg(test)]
mod alone;
mod blocking;
mod context;
mod device;
mod disk;
mod faults;
mod files;
mod lane;
mod network;
mod node;
mod onlooker;
mod schedule;
mod socket;
mod task;
#[cfg(test)]
mod tests;
mod trace;
mod world;

pub(in crate::io) use blocking::{on_blocking_thread, pause, run_parallel};
pub(in crate::io) use context::here;
pub(in crate::io) use context::planted_here;
pub(in crate::io) use device::DeviceFile;
pub(in crate::io) use disk::Stat;
pub(in crate::io) use files::{
    SimulatedFile, SimulatedOpen, clock, create_dir, create_dir_all, hard_link, list, random_u64,
    read, remove_dir, remove_dir_all, remove_file, rename, space, stat,
};
pub(in crate::io) use lane::SimulatedLane;
pub(in crate::io) use network::{SimulatedAccepted, SimulatedListener, bind, connect};
pub(in crate::io) use schedule::{Spawned, sleep, spawn_executor, tick_event, yields_here};
pub(in crate::io) use socket::SimulatedStream;
pub(in crate::io) use task::{SimulatedTask, spawn};

#[cfg(test)]
pub use alone::{TestDisk, run_alone};
pub(in crate::io) use context::boot_count;
pub use disk::PowerLoss;
pub use faults::{DiskFaults, NetworkFaults};
pub use node::NodeId;
pub use onlooker::Files;
pub use world::{DiskCopy, Outcome, Running, World, tell};
pub(in crate::io) use world::{count_reached, truncation_interval};
