//! Disk, loopback and memory measurements without a broker. Each removes its files and closes its sockets.

pub mod appends;
pub mod disk;
pub mod memory;
pub mod network;
#[allow(unsafe_code)]
mod ring;
mod scratch_file;
pub mod sustained;
mod transfer;
