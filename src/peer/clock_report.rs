//! The message with which the nodes compare their wall clocks.

/// A node's time when it sent the message, in milliseconds since 1970. The archived (rkyv) layout
/// is the wire format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct ClockReport {
    pub wall_ms: i64,
    /// The wall clock without the recent forward jumps that the node saw while it ran.
    pub steady_ms: i64,
    /// The same, also without the time that the node cannot account for since its last run.
    pub certain_ms: i64,
}

impl ClockReport {
    /// What the same clocks show `ms` later.
    #[must_use]
    pub fn plus(self, ms: i64) -> Self {
        Self {
            wall_ms: self.wall_ms.saturating_add(ms),
            steady_ms: self.steady_ms.saturating_add(ms),
            certain_ms: self.certain_ms.saturating_add(ms),
        }
    }
}
