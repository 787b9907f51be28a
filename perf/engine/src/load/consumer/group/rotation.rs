//! When a member leaves its group to force a rebalance.

use std::time::Duration;

/// One member's schedule for leaving the group. The members leave in round-robin order, one per interval. Times count from the load's start.
///
/// Leaving and rejoining can take longer than the time between two of a member's scheduled departures. So a member skips the departures that
/// fall due before it has an assignment again, and keeps each assignment for at least half an interval. Otherwise every member would leave
/// right after joining, and none would consume.
pub struct Rotation {
    interval: Duration,
    member_count: u32,
    /// When the member next leaves the group, as a multiple of `interval` since the load's start.
    turn: u32,
    has_left: bool,
    assigned_at: Duration,
}

impl Rotation {
    pub fn new(interval: Duration, member_number: u32, member_count: u32) -> Self {
        Self {
            interval,
            member_count,
            turn: member_number + 1,
            has_left: false,
            assigned_at: Duration::ZERO,
        }
    }

    pub fn on_left(&mut self) {
        self.has_left = true;
    }

    pub fn on_assigned(&mut self, now: Duration) {
        self.assigned_at = now;
        if std::mem::take(&mut self.has_left) {
            let late = now.saturating_sub(self.turn_at());
            let round = self.interval.saturating_mul(self.member_count);
            let rounds = (late.div_duration_f64(round) as u32).saturating_add(1);
            let turns = rounds.saturating_mul(self.member_count);
            self.turn = self.turn.saturating_add(turns);
        }
    }

    pub fn is_due(&self, now: Duration) -> bool {
        now >= self.turn_at() && now.saturating_sub(self.assigned_at) >= self.interval / 2
    }

    fn turn_at(&self) -> Duration {
        self.interval.saturating_mul(self.turn)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates 30 s and returns the times in seconds at which the first of two members leaves. Each rejoin takes `absence_s`.
    fn departures_s(interval_s: u64, absence_s: u64) -> Vec<u64> {
        let mut rotation = Rotation::new(Duration::from_secs(interval_s), 0, 2);
        let (mut departures, mut now_s) = (Vec::new(), 0);
        while now_s < 30 {
            if rotation.is_due(Duration::from_secs(now_s)) {
                departures.push(now_s);
                rotation.on_left();
                now_s += absence_s;
                rotation.on_assigned(Duration::from_secs(now_s));
            } else {
                now_s += 1;
            }
        }
        departures
    }

    #[test]
    fn a_member_that_returns_in_time_takes_each_of_its_turns() {
        assert_eq!(departures_s(4, 3), [4, 12, 20, 28]);
    }

    #[test]
    fn a_member_skips_the_turns_that_pass_during_its_absence() {
        assert_eq!(departures_s(2, 6), [2, 10, 18, 26]);
        assert_eq!(departures_s(2, 4), [2, 10, 18, 26]);
    }

    #[test]
    fn a_member_consumes_for_half_an_interval_before_it_leaves() {
        assert_eq!(departures_s(4, 7), [4, 13, 28]);
    }
}
