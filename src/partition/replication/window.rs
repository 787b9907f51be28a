//! The flow-control window of one replication connection.
//!
//! A batch counts against the window from the time it is sent until it is durable on the follower. A slow follower therefore holds at most
//! one window of memory plus one run of batches at each end. The batches that it has missed (its backlog) are later read from the log. This
//! catch-up has its own share of the window. It yields to client traffic as long as it is at least twice as fast as the logs grow.
//! Otherwise it also takes the part of the window that live batches leave unused.
//!
//! Throttled catch-up has a share of at most the same size on top of the window. Its acknowledgements may be held back for long, and that
//! must not stall the other subscriptions.

use std::cell::Cell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use corelog_base::model::Offset;
use corelog_peer::replication_message::WindowDemand;

/// The flow-control window stays within these bounds, whatever size the follower grants.
pub const WINDOW_BYTES_MIN: usize = 256 * 1024;
pub const WINDOW_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The most bytes that one partition sends before the next partition is served. A single batch may
/// exceed this limit.
pub const RUN_BYTES_MAX: usize = 1024 * 1024;

/// A leader asks for this many times the window that it has recently filled, so a window that is too
/// small doubles with each round trip.
const WANTED_FACTOR: usize = 2;

/// The window that a leader has recently filled shrinks by this part in each period.
const FORGOTTEN_PART: usize = 16;

/// A run of batches that is smaller than this still counts as this many bytes of the flow-control window, because it occupies a whole memory page.
const RUN_COST_BYTES_MIN: usize = 4096;

/// Live batches and catch-up (older batches for a lagging follower) can each always use this part
/// of the flow-control window.
const RESERVED_PART: usize = 4;

/// If catch-up was less than twice as fast as the logs grew, it runs at full speed for this many periods (heartbeat intervals), even if
/// clients have to wait. Catching up takes priority over latency.
const HURRIED_PERIODS: u32 = 8;

/// Throttled catch-up may have its rate times this long in flight, or times two round trips if that
/// is longer. That covers a round trip and a write, and keeps bursts short.
const THROTTLED_TIME_MIN: Duration = Duration::from_millis(125);
const THROTTLED_BYTES_MIN: usize = 64 * 1024;

/// The priority with which a leader sends a run of batches to a follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PriorityClass {
    /// Batches that producers may be waiting for.
    Live,
    /// Catch-up: older batches that a lagging follower has missed.
    Backlog,
    /// Catch-up under a replication throttle.
    Throttled,
}

#[derive(Debug, Default)]
pub struct Window {
    granted_bytes: Cell<usize>,
    throttled_bytes: Cell<usize>,
    used_bytes: [Cell<usize>; 3],
    /// The largest window that the batches in flight have recently filled.
    filled_bytes: Cell<usize>,
    /// The bytes in flight when the last period ended, without the run that may exceed the window.
    period_end_bytes: Cell<usize>,
    /// Neither the leader's nor the follower's broker served clients in the last heartbeat interval, so catch-up need not slow down for them.
    is_alone: Cell<bool>,
    hurried_period_count: Cell<u32>,
    /// The number of offsets sent to lagging followers in this period (heartbeat interval), and the number by which the same logs grew meanwhile.
    sent_count: Cell<i64>,
    grown_count: Cell<i64>,
}

/// The runs of one partition's batches that were sent to the follower and are not acknowledged yet. Dropping this frees their window bytes.
#[derive(Debug)]
pub struct InFlight {
    window: Rc<Window>,
    runs: VecDeque<(Offset, PriorityClass, usize)>,
}

impl Window {
    pub fn grant(&self, bytes: usize) {
        self.granted_bytes
            .set(bytes.clamp(WINDOW_BYTES_MIN, WINDOW_BYTES_MAX));
    }

    /// Sizes the share of the window for throttled catch-up, from the replication throttle's rate.
    pub fn set_throttle(&self, bytes_per_second: f64, round_trip: Duration) {
        let time = THROTTLED_TIME_MIN.max(2 * round_trip);
        self.throttled_bytes
            .set((bytes_per_second * time.as_secs_f64()) as usize);
    }

    pub fn is_open(&self, priority: PriorityClass) -> bool {
        self.used(priority) < self.share_bytes(priority)
    }

    pub fn share_bytes(&self, priority: PriorityClass) -> usize {
        let reserved_bytes = self.granted_bytes.get() / RESERVED_PART;
        let most_bytes = self.granted_bytes.get() - reserved_bytes;
        match priority {
            PriorityClass::Live => {
                let backlog_bytes = self.used(PriorityClass::Backlog);
                self.granted_bytes.get() - backlog_bytes.clamp(reserved_bytes, most_bytes)
            }
            // Leave room above the live batches in flight, so that they can win their share back.
            PriorityClass::Backlog if self.is_hurried() => most_bytes
                .saturating_sub(self.used(PriorityClass::Live))
                .max(reserved_bytes),
            PriorityClass::Backlog => reserved_bytes,
            PriorityClass::Throttled => {
                reserved_bytes.min(self.throttled_bytes.get().max(THROTTLED_BYTES_MIN))
            }
        }
    }

    /// The window to ask the follower for. It changes in steps, so that few messages carry it.
    pub fn demand(&self) -> WindowDemand {
        let wanted_bytes =
            (WANTED_FACTOR * self.filled_bytes.get()).next_multiple_of(WINDOW_BYTES_MIN);
        WindowDemand {
            wanted_bytes: wanted_bytes.clamp(WINDOW_BYTES_MIN, WINDOW_BYTES_MAX),
            used_bytes: self.period_end_bytes.get(),
        }
    }

    /// Whether catch-up data is in flight and must yield to clients, by keeping the queues of the network and the follower's disk short.
    pub fn should_catch_up_yield(&self) -> bool {
        self.used(PriorityClass::Backlog) + self.used(PriorityClass::Throttled) > 0
            && !self.is_alone.get()
            && !self.is_hurried()
    }

    /// Records that catch-up has sent `sent_count` offsets of a log while the log grew by `grown_count` offsets.
    pub fn on_backlog_sent(&self, sent_count: i64, grown_count: i64) {
        self.sent_count.update(|it| it.saturating_add(sent_count));
        self.grown_count.update(|it| it.saturating_add(grown_count));
    }

    /// Ends a measurement period (heartbeat interval). If catch-up was less than twice as fast as the logs grew, it stops yielding to clients.
    pub fn end_period(&self, had_clients: bool) {
        self.is_alone.set(!had_clients);
        if self.sent_count.take() / 2 < self.grown_count.take() {
            self.hurried_period_count.set(HURRIED_PERIODS);
        } else {
            self.hurried_period_count.update(|it| it.saturating_sub(1));
        }
        self.filled_bytes
            .update(|bytes| bytes - bytes / FORGOTTEN_PART);
        self.note_filled();
        let used_bytes = self.used(PriorityClass::Live) + self.used(PriorityClass::Backlog);
        self.period_end_bytes
            .set(used_bytes.saturating_sub(RUN_BYTES_MAX));
    }

    fn used(&self, priority: PriorityClass) -> usize {
        self.used_bytes[priority as usize].get()
    }

    fn is_hurried(&self) -> bool {
        self.hurried_period_count.get() > 0
    }

    /// Raises `filled_bytes` to the smallest window whose shares hold the batches in flight.
    fn note_filled(&self) {
        let [mut large_bytes, backlog_bytes, mut small_bytes] =
            self.used_bytes.each_ref().map(Cell::get);
        if self.is_hurried() {
            large_bytes += backlog_bytes;
        } else {
            small_bytes = small_bytes.max(backlog_bytes);
        }
        let filled_bytes =
            (large_bytes + large_bytes / (RESERVED_PART - 1)).max(small_bytes * RESERVED_PART);
        self.filled_bytes
            .update(|bytes| bytes.max(filled_bytes.min(WINDOW_BYTES_MAX)));
    }
}

impl InFlight {
    pub fn new(window: &Rc<Window>) -> Self {
        Self {
            window: window.clone(),
            runs: VecDeque::new(),
        }
    }

    pub fn window(&self) -> &Window {
        &self.window
    }

    /// Counts a sent run of batches, which ends at the offset `end`, against the flow-control window.
    pub fn on_sent(&mut self, end: Offset, priority: PriorityClass, size_bytes: usize) {
        let cost_bytes = size_bytes.max(RUN_COST_BYTES_MIN);
        self.window.used_bytes[priority as usize].update(|it| it + cost_bytes);
        self.window.note_filled();
        self.runs.push_back((end, priority, cost_bytes));
    }

    pub fn on_acknowledged(&mut self, durable: Offset) {
        let count = self.runs.partition_point(|(end, ..)| *end <= durable);
        for (_, priority, cost_bytes) in self.runs.drain(..count) {
            self.window.used_bytes[priority as usize].update(|it| it - cost_bytes);
        }
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        self.on_acknowledged(Offset(i64::MAX));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn catch_up_leaves_credit_for_live_batches_and_releases_its_own_when_acknowledged_or_ended() {
        let window = Rc::new(Window::default());
        window.grant(usize::MAX);
        let mut sent = InFlight::new(&window);
        sent.on_sent(Offset(5), PriorityClass::Backlog, WINDOW_BYTES_MAX);
        sent.on_acknowledged(Offset(4));
        assert!(window.is_open(PriorityClass::Live) && !window.is_open(PriorityClass::Backlog));
        sent.on_sent(Offset(9), PriorityClass::Live, WINDOW_BYTES_MAX);
        sent.on_acknowledged(Offset(5));
        assert!(!window.is_open(PriorityClass::Live) && window.is_open(PriorityClass::Backlog));
        drop(sent);
        assert!(window.is_open(PriorityClass::Live));
    }

    #[test]
    fn the_throttled_share_follows_the_rate_within_its_bounds() {
        let window = Window::default();
        window.grant(WINDOW_BYTES_MAX);
        let share_bytes = |rate| {
            window.set_throttle(rate, Duration::from_millis(1));
            window.share_bytes(PriorityClass::Throttled)
        };
        assert_eq!(share_bytes(0.0), THROTTLED_BYTES_MIN);
        assert_eq!(share_bytes(8e6), 1_000_000);
        assert_eq!(share_bytes(f64::MAX), WINDOW_BYTES_MAX / RESERVED_PART);
        window.set_throttle(1e6, Duration::from_secs(1));
        assert_eq!(window.share_bytes(PriorityClass::Throttled), 2_000_000);
    }

    /// Sends runs that end at `end` until the share is full, and returns their MiB.
    fn fill(sent: &mut InFlight, priority: PriorityClass, end: i64) -> usize {
        let mut sent_bytes = 0;
        while sent.window().is_open(priority) {
            sent.on_sent(Offset(end), priority, RUN_COST_BYTES_MIN);
            sent_bytes += RUN_COST_BYTES_MIN;
        }
        sent_bytes >> 20
    }

    #[test]
    fn catch_up_that_does_not_gain_borrows_the_live_share_until_live_batches_need_it() {
        let window = Rc::new(Window::default());
        window.grant(WINDOW_BYTES_MAX);
        window.on_backlog_sent(100, 100);
        window.end_period(true);
        let (mut backlog, mut live) = (InFlight::new(&window), InFlight::new(&window));
        let round_trips = [1, 2, 3].map(|end| {
            backlog.on_acknowledged(Offset(end - 1));
            let backlog_mib = fill(&mut backlog, PriorityClass::Backlog, end);
            live.on_acknowledged(Offset(end - 1));
            (backlog_mib, fill(&mut live, PriorityClass::Live, end))
        });
        assert_eq!(round_trips, [(12, 4), (8, 8), (4, 12)]);
    }

    #[test]
    fn a_full_window_doubles_with_each_round_trip_and_an_idle_one_shrinks_to_the_minimum() {
        for priority in [PriorityClass::Live, PriorityClass::Backlog] {
            let window = Rc::new(Window::default());
            window.grant(1 << 20);
            let wanted_mib = [(); 5].map(|()| {
                fill(&mut InFlight::new(&window), priority, 1);
                window.grant(window.demand().wanted_bytes);
                window.demand().wanted_bytes >> 20
            });
            assert_eq!(wanted_mib, [2, 4, 8, 16, 16]);
            (0..80).for_each(|_| window.end_period(true));
            assert_eq!(window.demand(), Window::default().demand());
        }
    }

    #[test]
    fn catch_up_yields_to_clients_as_long_as_it_gains_on_its_log() {
        let window = Rc::new(Window::default());
        let after_period = |grown_count, had_clients| {
            window.on_backlog_sent(100, grown_count);
            window.end_period(had_clients);
            window.should_catch_up_yield()
        };
        assert!(!after_period(0, true), "there is none");
        let mut sent = InFlight::new(&window);
        sent.on_sent(Offset(1), PriorityClass::Backlog, 1);
        assert!(after_period(50, true));
        assert!(!after_period(0, false));
        assert!(!after_period(51, true));
        assert!((1..HURRIED_PERIODS).all(|_| !after_period(0, true)));
        assert!(after_period(0, true));
    }
}
