//! Detects that this node's disk hangs, and takes the node out of service until the disk responds again.
//!
//! ```text
//! no disk progress for   1/5 of log.dirs.hang.timeout.ms    report the stall to all other nodes, before each heartbeat
//!                        3/5                                resign as the active controller
//!                        5/5                                step aside: stop leading partitions, and ask to be fenced
//! ```
//!
//! The last two steps need other nodes that can take over, so nothing happens if all disks stall together. A node with a hung disk cannot store
//! new metadata, so it would keep naming itself as leader to clients. The active controller therefore sends it the current metadata image, which
//! the node uses for responses to clients but does not act on.
//!
//! Owns: what counts as a hung disk, when a broker steps aside (asks to be fenced), and when it returns to service.
//! Must never know: files or partitions. The shards and the periodic probe write report their disk operations through `DiskActivity`.
//! Runs on: the controller's executor, which never blocks on the disk.
//! After a crash: nothing survives.

mod monitor;
mod stepping_aside;
mod watch;

pub use corelog_io::disk::DiskActivity;
pub(super) use monitor::{DiskMonitor, relay_image};
pub use watch::DiskHealth;
