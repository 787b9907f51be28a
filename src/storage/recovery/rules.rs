//! The caller's inputs to the recovery of a log.

#[derive(Clone, Copy, Debug)]
pub struct RecoveryRules {
    /// `index.interval.bytes`
    pub index_interval_bytes: u64,
    /// The current time on the monotonic clock. Every producer that recovery finds counts as last seen at this time.
    pub now_ns: u64,
    /// Whether a log may end below its recovery point. If not, recovery fails and leaves such a log as it is, so a retry gets the same result.
    pub may_lack_synced: bool,
}
