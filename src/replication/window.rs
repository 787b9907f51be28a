//! The credit of one connection: batches count against it from their sending until the follower has them durable. So a slow follower
//! holds one window of memory at either end, and one run of batches more; what it has missed is then read from the log. That backlog has a
//! part of the credit, and makes way for clients as long as it gains on its logs.

use std::cell::Cell;
use std::collections::VecDeque;
use std::rc::Rc;

use crate::model::Offset;

/// Whatever a follower grants.
pub const WINDOW_BYTES_MIN: usize = 256 * 1024;
pub const WINDOW_BYTES_MAX: usize = 16 * 1024 * 1024;

/// A small run counts as so much: it holds a page.
const RUN_COST_BYTES_MIN: usize = 4096;

/// What catches up has at most this part of the window.
const BACKLOG_PART: usize = 4;

/// A backlog that has not gained on its logs goes at full speed for so many periods, whoever waits: to catch up goes before latency.
const HURRIED_PERIODS: u32 = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lane {
    Live,
    Backlog,
}

#[derive(Debug, Default)]
pub struct Window {
    granted_bytes: Cell<usize>,
    used_bytes: [Cell<usize>; 2],
    /// In the last period neither end had clients.
    is_alone: Cell<bool>,
    hurried_period_count: Cell<u32>,
    /// In this period, in offsets: how far backlogs got on, and how much their logs grew.
    sent_count: Cell<i64>,
    grown_count: Cell<i64>,
}

/// What one subscription has on its way; given back when it is dropped.
#[derive(Debug)]
pub struct InFlight {
    window: Rc<Window>,
    runs: VecDeque<(Offset, Lane, usize)>,
}

impl Window {
    pub fn grant(&self, bytes: usize) {
        self.granted_bytes
            .set(bytes.clamp(WINDOW_BYTES_MIN, WINDOW_BYTES_MAX));
    }

    pub fn is_open(&self, lane: Lane) -> bool {
        let backlog_bytes = self.granted_bytes.get() / BACKLOG_PART;
        self.used_bytes[lane as usize].get()
            < match lane {
                Lane::Live => self.granted_bytes.get() - backlog_bytes,
                Lane::Backlog => backlog_bytes,
            }
    }

    pub fn backlog_bytes(&self) -> usize {
        self.granted_bytes.get() / BACKLOG_PART
    }

    /// Whether a backlog is on its way that is to keep the queues of the network and of the follower's disk short.
    pub fn backlog_makes_way(&self) -> bool {
        self.used_bytes[Lane::Backlog as usize].get() > 0
            && !self.is_alone.get()
            && self.hurried_period_count.get() == 0
    }

    /// A log has grown by `grown_count` offsets while its backlog got on by `sent_count`.
    pub fn on_backlog_sent(&self, sent_count: i64, grown_count: i64) {
        self.sent_count.update(|it| it.saturating_add(sent_count));
        self.grown_count.update(|it| it.saturating_add(grown_count));
    }

    /// A backlog gains if it is twice as fast as its logs.
    pub fn end_period(&self, had_clients: bool) {
        self.is_alone.set(!had_clients);
        if self.sent_count.take() / 2 < self.grown_count.take() {
            self.hurried_period_count.set(HURRIED_PERIODS);
        } else {
            self.hurried_period_count.update(|it| it.saturating_sub(1));
        }
    }
}

impl InFlight {
    pub fn new(window: &Rc<Window>) -> Self {
        Self {
            window: window.clone(),
            runs: VecDeque::new(),
        }
    }

    /// Batches up to `end`.
    pub fn on_sent(&mut self, end: Offset, lane: Lane, size_bytes: usize) {
        let cost_bytes = size_bytes.max(RUN_COST_BYTES_MIN);
        self.window.used_bytes[lane as usize].update(|it| it + cost_bytes);
        self.runs.push_back((end, lane, cost_bytes));
    }

    pub fn on_acknowledged(&mut self, durable: Offset) {
        let count = self.runs.partition_point(|(end, ..)| *end <= durable);
        for (_, lane, cost_bytes) in self.runs.drain(..count) {
            self.window.used_bytes[lane as usize].update(|it| it - cost_bytes);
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
    fn a_backlog_leaves_live_batches_their_credit_and_gives_its_own_back_when_acknowledged_or_ended()
     {
        let window = Rc::new(Window::default());
        window.grant(usize::MAX);
        let mut sent = InFlight::new(&window);
        sent.on_sent(Offset(5), Lane::Backlog, WINDOW_BYTES_MAX);
        sent.on_acknowledged(Offset(4));
        assert!(window.is_open(Lane::Live) && !window.is_open(Lane::Backlog));
        sent.on_sent(Offset(9), Lane::Live, WINDOW_BYTES_MAX);
        sent.on_acknowledged(Offset(5));
        assert!(!window.is_open(Lane::Live) && window.is_open(Lane::Backlog));
        drop(sent);
        assert!(window.is_open(Lane::Live));
    }

    #[test]
    fn a_backlog_makes_way_for_clients_as_long_as_it_gains_on_its_log() {
        let window = Rc::new(Window::default());
        let after_period = |grown_count, had_clients| {
            window.on_backlog_sent(100, grown_count);
            window.end_period(had_clients);
            window.backlog_makes_way()
        };
        assert!(!after_period(0, true), "there is none");
        let mut sent = InFlight::new(&window);
        sent.on_sent(Offset(1), Lane::Backlog, 1);
        assert!(after_period(50, true));
        assert!(!after_period(0, false));
        assert!(!after_period(51, true));
        assert!((1..HURRIED_PERIODS).all(|_| !after_period(0, true)));
        assert!(after_period(0, true));
    }
}
