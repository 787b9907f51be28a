//! Spreads a broker's uploads over time while any shard appends. Otherwise each roll would start a burst at the store's full speed, which competes
//! with the clients for the network, the cores and sometimes the disk.

use std::time::Duration;

use corelog_io::clock::Monotonic;

/// Uploads run at this multiple of the broker's append rate, so a backlog shrinks as fast as it has grown.
const APPEND_RATE_FACTOR: f64 = 2.0;

/// The lowest upload rate, so that a low append rate does not hold up a large backlog.
const BYTES_PER_SECOND_MIN: f64 = 64e6;

/// The append rate is an average over at least this long.
const AVERAGE_TIME_MIN: Duration = Duration::from_secs(1);

#[derive(Default)]
pub struct UploadPace {
    /// When the current averaging period began, and the broker's total of appended bytes at that time.
    sampled: (Monotonic, u64),
    /// The upload rate limit. `None`: the broker appended nothing in the last period, so uploads do not wait.
    bytes_per_second: Option<f64>,
    next_start: Monotonic,
}

impl UploadPace {
    /// Updates the upload rate from the broker's total of appended bytes. Call this regularly.
    pub fn observe(&mut self, appended_bytes: u64, now: Monotonic) {
        let (since, before_bytes) = self.sampled;
        let elapsed = now.since(since);
        if elapsed < AVERAGE_TIME_MIN {
            return;
        }
        let append_rate = (appended_bytes - before_bytes) as f64 / elapsed.as_secs_f64();
        self.bytes_per_second = (appended_bytes > before_bytes)
            .then_some((APPEND_RATE_FACTOR * append_rate).max(BYTES_PER_SECOND_MIN));
        self.sampled = (now, appended_bytes);
    }

    /// Reserves the time to upload `size_bytes` at the current rate, and returns how long the caller must wait before it starts.
    pub fn reserve(&mut self, size_bytes: u64, now: Monotonic) -> Duration {
        let Some(rate) = self.bytes_per_second else {
            return Duration::ZERO;
        };
        let start = self.next_start.max(now);
        self.next_start = start + Duration::from_secs_f64(size_bytes as f64 / rate);
        start.since(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: u64 = 1_000_000;

    #[test]
    fn uploads_follow_each_other_at_twice_the_append_rate_and_do_not_wait_without_appends() {
        let mut now = Monotonic::default();
        let (mut pace, mut appended_bytes) = (UploadPace::default(), 0);
        let mut waits_ms_after = |second_bytes: u64| {
            now = now + Duration::from_secs(1);
            appended_bytes += second_bytes;
            pace.observe(appended_bytes, now);
            [(); 3].map(|()| pace.reserve(8 * MB, now).as_millis())
        };
        assert_eq!(waits_ms_after(100 * MB), [0, 40, 80]);
        assert_eq!(waits_ms_after(1), [0, 125, 250]);
        assert_eq!(waits_ms_after(0), [0, 0, 0]);
    }
}
