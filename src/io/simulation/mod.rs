//! A world on one thread, from one seed: time, tasks, disks and networks of several nodes.
//!
//! Everything in `io` that touches the outside asks [`context::here`] first. Inside a [`World`] it gets this one's answer,
//! elsewhere the kernel's. One seed gives one run: the order of tasks, the length of every wait, what fails and what a power loss
//! leaves are drawn from it, and nothing else decides anything.
//!
//! What is kept of io's contract: `spawn_local` runs to its first wait at once; lanes, connections and foreign lanes are first in
//! first out; a write that has completed is seen by every later read. Everything else happens in any order.
//!
//! Only with the feature `simulation`, which a release does not have.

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
pub(in crate::io) use world::truncation_interval;
pub use world::{DiskCopy, Outcome, Running, World, tell};
