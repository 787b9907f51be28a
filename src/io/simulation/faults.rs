//! The rates of simulated disk and network faults.

use std::time::Duration;

/// Of a node's disk; shares of its operations, from 0 to 1.
#[derive(Clone, Copy, Debug, Default)]
pub struct DiskFaults {
    /// EIO, without effect or with part of it.
    pub fails: f64,
    /// The same, of syncs alone.
    pub sync_fails: f64,
    /// The same, of the changes whose description has these words, as in `World::kill_in`.
    pub fails_in: Option<(&'static str, f64)>,
    /// A write that no space is found for although there is some (ENOSPC).
    pub no_space: f64,
    /// Less is written or read than was asked for.
    pub short: f64,
    /// It answers after `stall` instead of at once.
    pub stalls: f64,
    pub stall: Duration,
    /// No asynchronous request and no blocking call completes while this is set.
    pub hangs: bool,
    /// The share of asynchronous writes to segment files that take up to `stall` longer, while the journal stays fast.
    pub segment_write_stalls: f64,
    /// A file that is opened finds no descriptor (EMFILE).
    pub no_descriptor: f64,
    /// The same, of every file whose path contains these words.
    pub no_descriptor_in: Option<&'static str>,
}

/// Of the network between all nodes.
#[derive(Clone, Copy, Debug)]
pub struct NetworkFaults {
    pub delay_max: Duration,
    /// The share of pieces that arrive late, by `late` (a packet that was lost and sent again).
    pub late_share: f64,
    pub late: Duration,
    /// The share of pieces whose connection is reset instead.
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
