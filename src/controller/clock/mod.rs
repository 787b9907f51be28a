//! The time by which records, tombstones, offsets and ids expire. Correcting a clock does not bring
//! deleted data back, so one wrong clock must make nothing look older than it is.
//!
//! The *judging* time computes ages, and errs towards the past. The *stamping* time goes into
//! timestamps whose age is computed later, and errs towards the future.
//!
//! | The node has heard from | Judging time | Stamping time |
//! |---|---|---|
//! | Other members, from cluster level 10 | The latest time that more than half of the clocks have reached, and at most its own | Its own, or the latest time that half of the clocks have certainly reached |
//! | No other node | Its own, without recent forward jumps and unexplained downtime | Its own, without recent backward jumps |
//!
//! `own` has what one node can tell about its clock, `agreement` compares the nodes, and `watch`
//! shares the result between threads. A member's last report stays valid while the member is down,
//! because the monotonic clock carries it forward.

mod agreement;
mod own;
mod watch;

pub use own::ClockMemory;
pub use watch::ClockWatch;

/// Clocks that differ by no more than this agree, and a smaller step is no jump.
const TOLERANCE_MS: i64 = 60_000;

#[cfg(test)]
mod tests;
