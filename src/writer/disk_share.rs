//! Divides the budgets of a log directory among its shards, in proportion to their recent appends. So the total does not grow with the number
//! of shards, and a lone busy shard gets all of it.
//!
//! No shard gets less than an equal share, so that an idle shard can start at once. The shares therefore add up to less than twice a budget.

use std::cell::Cell;
use std::time::Duration;

use corelog_io::clock::Monotonic;

/// A share follows the appends of the last period of at least this length.
const PERIOD: Duration = Duration::from_millis(500);

/// The bytes appended to a log directory since startup.
#[derive(Clone, Copy, Debug, Default)]
pub struct AppendedBytes {
    pub own: u64,
    pub of_all_shards: u64,
}

pub struct DiskShare {
    fraction_min: f64,
    fraction: Cell<f64>,
    period_start: Cell<(Monotonic, AppendedBytes)>,
}

impl DiskShare {
    pub fn new(shard_count: u16, now: Monotonic) -> Self {
        let fraction_min = 1.0 / f64::from(shard_count);
        Self {
            fraction_min,
            fraction: Cell::new(fraction_min),
            period_start: Cell::new((now, AppendedBytes::default())),
        }
    }

    /// The share of the only shard that appends.
    #[cfg(test)]
    pub fn lone(shard_count: u16) -> Self {
        Self {
            fraction: Cell::new(1.0),
            ..Self::new(shard_count, Monotonic::ZERO)
        }
    }

    /// This shard's part of `budget_bytes`.
    pub fn of(&self, budget_bytes: u64) -> u64 {
        (budget_bytes as f64 * self.fraction.get()) as u64
    }

    /// A period without any appends changes no share, because the work of the earlier appends may be unfinished.
    pub fn observe(&self, appended: AppendedBytes, now: Monotonic) {
        let (since, before) = self.period_start.get();
        if now.since(since) < PERIOD {
            return;
        }
        self.period_start.set((now, appended));
        let all_bytes = appended.of_all_shards - before.of_all_shards;
        if all_bytes > 0 {
            let fraction = (appended.own - before.own) as f64 / all_bytes as f64;
            self.fraction.set(fraction.max(self.fraction_min));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_follows_the_appends_and_is_never_below_an_equal_one() {
        let (mut now, mut appended) = (Monotonic::ZERO, AppendedBytes::default());
        let share = DiskShare::new(64, now);
        assert_eq!(share.of(6_400), 100);
        let shares = [(10, 10), (0, 0), (10, 40), (0, 40)].map(|(own_bytes, all_bytes)| {
            appended.own += own_bytes;
            appended.of_all_shards += all_bytes;
            now = now + PERIOD;
            share.observe(appended, now);
            share.of(6_400)
        });
        assert_eq!(shares, [6_400, 6_400, 1_600, 100]);
    }
}
