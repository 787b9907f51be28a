//! The possible outcomes of a coordinator's write to its log.

/// Every write ends exactly once, as `Committed` or `Refused`. Writes are committed in the order in which they were made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteOutcome {
    /// The high watermark has passed the records.
    Committed,
    /// The records are in the log but not committed yet. Their clients get an error now, and `Committed` may still follow.
    TimedOut(WriteRefused),
    /// The records were never appended.
    Refused(WriteRefused),
}

/// Why the log rejected a write, or did not commit the write in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteRefused {
    /// A temporary failure, so a retry may succeed.
    Unavailable,
    /// This broker does not lead the partition, or its disk has failed.
    NotCoordinator,
    /// The records are larger than the log accepts.
    TooLarge,
}
