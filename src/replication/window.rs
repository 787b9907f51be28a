//! The credit of one connection: batches count against it from their sending until the follower has them durable. So a slow follower
//! holds one window of memory at either end, and one run of batches more; what it has missed is then read from the log.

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
/// Batches that producers wait for queue behind it, on the wire and at the disk: beside them it is halved so often, once in each period.
const HALVINGS_MAX: u32 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lane {
    Live,
    Backlog,
}

#[derive(Debug, Default)]
pub struct Window {
    granted_bytes: Cell<usize>,
    used_bytes: [Cell<usize>; 2],
    halving_count: Cell<u32>,
    /// In this period.
    had_producers: Cell<bool>,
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
                Lane::Backlog => self.backlog_bytes(),
            }
    }

    pub fn backlog_bytes(&self) -> usize {
        (self.granted_bytes.get() / BACKLOG_PART)
            .min((WINDOW_BYTES_MAX / BACKLOG_PART) >> self.halving_count.get())
    }

    pub fn end_period(&self) {
        match self.had_producers.take() {
            true => self.halving_count.update(|it| HALVINGS_MAX.min(it + 1)),
            false => self.widen_backlog(),
        }
    }

    /// A log has grown by `grown_count` offsets while its backlog got on by `sent_count`. To catch up goes before anybody's latency.
    pub fn keep_ahead(&self, sent_count: i64, grown_count: i64) {
        self.had_producers.update(|it| it || grown_count > 0);
        if sent_count / 2 < grown_count {
            self.widen_backlog();
        }
    }

    fn widen_backlog(&self) {
        self.halving_count.update(|it| it.saturating_sub(1));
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
        self.window
            .had_producers
            .update(|it| it || lane == Lane::Live);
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
    fn a_backlog_makes_way_for_live_batches_as_long_as_it_gains_on_its_log() {
        let window = Rc::new(Window::default());
        window.grant(usize::MAX);
        let whole_bytes = window.backlog_bytes();
        for _ in 0..10 {
            InFlight::new(&window).on_sent(Offset(1), Lane::Live, 1);
            window.end_period();
            window.keep_ahead(100, 0);
        }
        assert_eq!(window.backlog_bytes(), whole_bytes / 8);
        window.keep_ahead(100, 51);
        assert_eq!(window.backlog_bytes(), whole_bytes / 4);
        (0..10).for_each(|_| window.end_period());
        assert_eq!(window.backlog_bytes(), whole_bytes);
    }
}
