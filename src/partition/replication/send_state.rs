//! The leader's state of one follower's replication subscription: what it has sent, and which task sends the next run (sequence) of batches.
//!
//! ```text
//!            the follower lags, or its next batches have left memory
//!    Live  ---------------------------------------------------------->  Backlog or Throttled
//!          <----------------------------------------------------------
//!            one backlog run has been sent, or the throttle no longer applies
//! ```
//!
//! Invariants:
//! - Runs of batches are sent in offset order and without gaps, and each has at least one offset.
//! - Nothing beyond the log end is sent.
//! - The follower acknowledges only what it had when it subscribed, or what was sent since.
//! - The high watermark that is sent never decreases.

use std::rc::Rc;

use crate::followers::ProbeRound;
use crate::replication::window::{InFlight, PriorityClass, Window};
use corelog_base::model::Offset;

#[derive(Debug)]
pub struct SendState {
    next: Offset,
    /// The leader's log end offset when it last sent batches, or when the follower subscribed if it has sent none.
    log_end: Offset,
    in_flight: InFlight,
    sent_high_watermark: Offset,
    probed_round: ProbeRound,
    priority: PriorityClass,
}

/// The follower has acknowledged an offset that it cannot have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NeverSent;

impl SendState {
    /// Creates the state of a new replication subscription, for a follower whose log is a prefix of the leader's log and ends at `from`.
    pub fn new(from: Offset, log_end: Offset, window: &Rc<Window>) -> Self {
        assert!(from <= log_end, "a follower with a longer log truncates");
        Self {
            next: from,
            log_end,
            in_flight: InFlight::new(window),
            sent_high_watermark: Offset::UNKNOWN,
            probed_round: ProbeRound::default(),
            priority: PriorityClass::Live,
        }
    }

    /// The next offset to send.
    pub fn next(&self) -> Offset {
        self.next
    }

    pub fn priority(&self) -> PriorityClass {
        self.priority
    }

    /// Whether the last run reached what was then the end of the log.
    pub fn has_sent_all(&self) -> bool {
        self.next >= self.log_end
    }

    /// Whether the next batches may be sent with `PriorityClass::Live` instead of as catch-up, given that the log is written up to `written`. A
    /// lagging follower gets that priority only if the high watermark waits for it (`is_awaited`).
    pub fn may_send_live(&self, written: Offset, is_awaited: bool) -> bool {
        self.priority == PriorityClass::Live && (is_awaited || self.next >= written)
    }

    /// Switches this follower from live sending to catch-up: the catch-up task for `priority` sends its next batches.
    pub fn begin_catch_up(&mut self, priority: PriorityClass) {
        assert!(
            self.priority == PriorityClass::Live && priority != PriorityClass::Live,
            "one task at a time sends for a subscription"
        );
        self.priority = priority;
    }

    pub fn end_catch_up(&mut self) {
        self.priority = PriorityClass::Live;
    }

    /// Records that a run of batches with `size_bytes` was sent in the current priority class, and that the run ends at `end`.
    pub fn on_run_sent(&mut self, end: Offset, size_bytes: usize, log_end: Offset) {
        assert!(
            self.next < end && end <= log_end,
            "a run continues the previous run and lies in the log"
        );
        self.in_flight.on_sent(end, self.priority, size_bytes);
        if self.priority != PriorityClass::Live {
            self.in_flight
                .window()
                .on_backlog_sent(end.since(self.next), log_end.since(self.log_end));
        }
        (self.next, self.log_end) = (end, log_end);
    }

    pub fn on_high_watermark_sent(&mut self, high_watermark: Offset) {
        assert!(
            high_watermark >= self.sent_high_watermark,
            "a leader's high watermark never decreases"
        );
        self.sent_high_watermark = high_watermark;
    }

    pub fn has_sent_high_watermark(&self, high_watermark: Offset) -> bool {
        self.sent_high_watermark >= high_watermark
    }

    /// Processes the follower's ack: the batches that end at or below `durable` no longer count against the flow-control window.
    pub fn on_acknowledged(&mut self, durable: Offset) -> Result<(), NeverSent> {
        if !(Offset::ZERO..=self.next).contains(&durable) {
            return Err(NeverSent);
        }
        self.in_flight.on_acknowledged(durable);
        Ok(())
    }

    /// Returns true once for each new leader check `round`. The caller must then send this follower a probe ("do you still follow me?").
    pub fn take_probe(&mut self, round: ProbeRound) -> bool {
        let is_new = self.probed_round < round;
        self.probed_round = self.probed_round.max(round);
        is_new
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::followers::Followers;
    use crate::replication::window::WINDOW_BYTES_MAX;

    fn subscribed_at(from: i64) -> (SendState, Rc<Window>) {
        let window = Rc::new(Window::default());
        window.grant(WINDOW_BYTES_MAX);
        (SendState::new(Offset(from), Offset(20), &window), window)
    }

    #[test]
    fn a_follower_acknowledges_only_what_was_sent() {
        let (mut state, _) = subscribed_at(5);
        assert_eq!(state.on_acknowledged(Offset(5)), Ok(()));
        assert_eq!(state.on_acknowledged(Offset(6)), Err(NeverSent));
        assert_eq!(state.on_acknowledged(Offset(-1)), Err(NeverSent));
        state.on_run_sent(Offset(9), 100, Offset(20));
        assert_eq!(state.on_acknowledged(Offset(9)), Ok(()));
    }

    #[test]
    fn a_lagging_follower_is_live_only_if_the_high_watermark_waits_for_it() {
        let (mut state, _) = subscribed_at(5);
        assert!(state.may_send_live(Offset(5), false));
        assert!(!state.may_send_live(Offset(6), false));
        assert!(state.may_send_live(Offset(6), true));
        state.begin_catch_up(PriorityClass::Backlog);
        assert!(!state.may_send_live(Offset(5), true));
    }

    #[test]
    fn a_run_is_charged_to_the_priority_class_in_which_it_was_sent() {
        let (mut state, window) = subscribed_at(5);
        state.begin_catch_up(PriorityClass::Throttled);
        state.on_run_sent(Offset(9), WINDOW_BYTES_MAX, Offset(20));
        state.end_catch_up();
        let open = || {
            [
                PriorityClass::Live,
                PriorityClass::Backlog,
                PriorityClass::Throttled,
            ]
            .map(|priority| window.is_open(priority))
        };
        assert_eq!(open(), [true, true, false]);
        state.on_acknowledged(Offset(9)).unwrap();
        assert_eq!(open(), [true; 3]);
    }

    #[test]
    fn each_round_is_probed_once() {
        let (mut state, _) = subscribed_at(5);
        assert!(!state.take_probe(ProbeRound::default()));
        let round = Followers::default().begin_probe_round();
        assert_eq!(
            [state.take_probe(round), state.take_probe(round)],
            [true, false]
        );
    }

    #[test]
    #[should_panic(expected = "a run continues the previous run")]
    fn a_run_is_never_sent_twice() {
        subscribed_at(5).0.on_run_sent(Offset(5), 100, Offset(20));
    }
}
