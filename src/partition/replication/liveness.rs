//! Tracks whether the follower at the other end of a leader's replication connection is alive, based on its *reports* (its messages to the leader).

use corelog_io::clock::Monotonic;

/// A follower sends its leader a message (a report) at every heartbeat. After this many heartbeats without one, it counts as unreachable.
pub const SILENT_HEARTBEAT_COUNT: u32 = 5;

/// A follower's clients count for this many heartbeat intervals with a report. An interval without a report shows nothing, and a single report
/// may cover only a moment. Both are common if many connections share the catch-up rate, because each then reports rarely.
const FOLLOWER_BUSY_INTERVAL_COUNT: u32 = 2;

#[derive(Debug)]
pub struct Liveness {
    /// The number of heartbeats since the follower's last report.
    missed_count: u32,
    heard_at: Option<Monotonic>,
    /// The leader's count of client activity at the last heartbeat. It rises while any shard serves clients.
    served_count: u64,
    /// For how many more intervals the follower's clients count.
    follower_busy_count: u32,
    /// Until its first report, the follower counts as busy.
    has_reported: bool,
}

/// What the leader learns about the follower at one heartbeat of the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Heartbeat {
    /// Whether the follower has just become unreachable. True only once until the follower reports again.
    pub fell_silent: bool,
    /// The leader's broker has served clients since the previous heartbeat, or the follower's broker has recently reported some.
    pub had_clients: bool,
}

impl Liveness {
    pub fn new(served_count: u64) -> Self {
        Self {
            missed_count: 0,
            heard_at: None,
            served_count,
            follower_busy_count: 0,
            has_reported: false,
        }
    }

    /// When the follower last sent a report while it was subscribed to at least one partition.
    pub fn heard_at(&self) -> Option<Monotonic> {
        self.heard_at
    }

    /// Records a report from the follower, and returns whether the follower counted as unreachable until now. A peer that is subscribed to no
    /// partition has not shown that it is a registered broker, so its reports do not change `heard_at`.
    pub fn on_report(&mut self, has_clients: bool, is_subscribed: bool, now: Monotonic) -> bool {
        self.has_reported = true;
        if has_clients {
            self.follower_busy_count = FOLLOWER_BUSY_INTERVAL_COUNT;
        } else if self.missed_count > 0 {
            self.follower_busy_count = self.follower_busy_count.saturating_sub(1);
        }
        if is_subscribed {
            self.heard_at = Some(now);
        }
        std::mem::take(&mut self.missed_count) >= SILENT_HEARTBEAT_COUNT
    }

    pub fn on_heartbeat(&mut self, served_count: u64) -> Heartbeat {
        self.missed_count += 1;
        let leader_had_clients =
            std::mem::replace(&mut self.served_count, served_count) != served_count;
        Heartbeat {
            fell_silent: self.missed_count == SILENT_HEARTBEAT_COUNT,
            had_clients: !self.has_reported || self.follower_busy_count > 0 || leader_had_clients,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_silence_begins_once_and_ends_with_the_next_report() {
        let mut liveness = Liveness::new(0);
        let silent_at: Vec<_> = (1..20)
            .filter(|_| liveness.on_heartbeat(0).fell_silent)
            .collect();
        assert_eq!(silent_at, [SILENT_HEARTBEAT_COUNT]);
        assert!(liveness.on_report(false, false, Monotonic::ZERO));
        assert_eq!(liveness.heard_at(), None);
        assert!(!liveness.on_report(false, true, Monotonic::ZERO));
        assert_eq!(liveness.heard_at(), Some(Monotonic::ZERO));
    }

    #[test]
    fn the_clients_of_the_leader_count_for_one_heartbeat() {
        let mut liveness = Liveness::new(3);
        assert!(liveness.on_heartbeat(3).had_clients, "nothing is known yet");
        liveness.on_report(false, true, Monotonic::ZERO);
        assert!(!liveness.on_heartbeat(3).had_clients);
        assert!(liveness.on_heartbeat(4).had_clients);
        assert!(!liveness.on_heartbeat(4).had_clients);
    }

    #[test]
    fn the_clients_of_the_follower_count_until_it_has_reported_none_in_two_intervals() {
        let mut liveness = Liveness::new(0);
        let intervals: [&[bool]; 5] = [&[true, false], &[], &[false, false], &[], &[false]];
        let had_clients = intervals.map(|reports| {
            for has_clients in reports {
                liveness.on_report(*has_clients, true, Monotonic::ZERO);
            }
            liveness.on_heartbeat(0).had_clients
        });
        assert_eq!(had_clients, [true, true, true, true, false]);
    }
}
