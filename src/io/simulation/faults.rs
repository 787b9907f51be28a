//! The rates of simulated disk and network faults.

use std::time::Duration;

/// The fault rates of a node's disk. Each rate is a share of the disk's operations, from 0 to 1.
#[derive(Clone, Copy, Debug, Default)]
pub struct DiskFaults {
    /// Operations that fail with EIO. Such an operation may still take effect, partly or fully.
    pub fails: f64,
    /// Like `fails`, but only for syncs.
    pub sync_fails: f64,
    /// Like `fails`, but only for changes whose description contains this text, as in `World::kill_in`.
    pub fails_in: Option<(&'static str, f64)>,
    /// Operations that need space and fail with ENOSPC, although the disk has room.
    pub no_space: f64,
    /// Reads and writes that transfer fewer bytes than requested.
    pub short: f64,
    /// Operations that are delayed: a blocking one by `stall`, an asynchronous one by up to `stall`.
    pub stalls: f64,
    pub stall: Duration,
    /// No asynchronous request and no blocking call completes while this is set.
    pub hangs: bool,
    /// The share of asynchronous writes to segment files that take up to `stall` longer. Writes to the journal (the write-ahead log) stay fast.
    pub segment_write_stalls: f64,
    /// Opens that fail because no file descriptor is left (EMFILE).
    pub no_descriptor: f64,
    /// Opening a file whose path contains this text always fails with EMFILE.
    pub no_descriptor_in: Option<&'static str>,
}

/// The fault rates of the network between all nodes.
#[derive(Clone, Copy, Debug)]
pub struct NetworkFaults {
    pub delay_max: Duration,
    /// The share of packets that arrive up to `late` later, as if they were lost and retransmitted.
    pub late_share: f64,
    pub late: Duration,
    /// The share of packets that reset their connection instead of arriving.
    pub reset: f64,
}

impl Default for NetworkFaults {
    fn default() -> Self {
        Self {
            delay_max: Duration::from_micros(300),
            late_share: 0.0,
            late: Duration::from_millis(200),
            reset: 0.0,
        }
    }
}
