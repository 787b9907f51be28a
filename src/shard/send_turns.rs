//! Keeps long responses from starving producers. A consumer that is far behind always has more to read, so ten of them would take ten
//! time slices of the shard for each slice of a producer.
//!
//! While the shard has producers, its long responses are sent one turn at a time. Before each turn the shard polls for I/O and runs its other
//! tasks. A turn sends `PIECE_BYTES` of a response, or more if those tasks took long, so responses get about a third of a saturated shard.

use std::cell::Cell;
use std::time::Duration;

use corelog_io::clock::{Clock, Monotonic};
use corelog_io::executor;
use corelog_io::fifo_lock::FifoLock;

/// A connection that sends a long response, or several responses together, calls `SendTurns::wait` each time it has sent this many bytes.
pub const PIECE_BYTES: usize = 256 * 1024;

/// The shard counts as having producers for this long after a produce request or an append.
const PRODUCING_FOR: Duration = Duration::from_millis(100);

/// A sleep this short lasts until the executor's next I/O poll, where it checks its timers: once no task is runnable, or a time slice ends.
const UNTIL_NEXT_POLL: Duration = Duration::from_micros(2);

/// The longest time for which responses may send without yielding. That time grows with the time that other tasks took, so without this limit
/// a stall of the whole process would let responses block producers for long afterwards.
const TURN_MAX: Duration = Duration::from_millis(5);

pub struct SendTurns {
    clock: Clock,
    /// Set by each produce request and append. It is a flag and not a timestamp, so that the produce path need not read the clock.
    has_produced: Cell<bool>,
    producing_until: Cell<Option<Monotonic>>,
    turn_ends: Cell<Option<Monotonic>>,
    fifo_lock: FifoLock,
}

impl SendTurns {
    pub fn new(clock: Clock) -> Self {
        Self {
            clock,
            has_produced: Cell::new(false),
            producing_until: Cell::new(None),
            turn_ends: Cell::new(None),
            fifo_lock: FifoLock::default(),
        }
    }

    pub fn on_produce(&self) {
        self.has_produced.set(true);
    }

    /// Completes when a long response may send its next piece. The lock is not held while the piece is sent, so a slow consumer delays no
    /// other consumer.
    pub async fn wait(&self) {
        let now = self.clock.monotonic();
        if self.has_produced.take() {
            self.producing_until.set(Some(now + PRODUCING_FOR));
        }
        if Some(now) >= self.producing_until.get() || Some(now) < self.turn_ends.get() {
            return;
        }
        let _turn = self.fifo_lock.take().await;
        let started = self.clock.monotonic();
        if Some(started) < self.turn_ends.get() {
            return;
        }
        executor::sleep(UNTIL_NEXT_POLL).await;
        let now = self.clock.monotonic();
        self.turn_ends
            .set(Some(now + TURN_MAX.min(now.since(started) / 2)));
    }
}

#[cfg(test)]
mod tests {
    use futures_lite::future::poll_once;

    use super::*;
    use corelog_io::simulation::run_alone;

    #[test]
    fn a_long_response_waits_only_while_the_shard_has_producers() {
        run_alone(async |_disk| {
            let fifo_lock = SendTurns::new(Clock::system());
            assert!(poll_once(fifo_lock.wait()).await.is_some());
            fifo_lock.on_produce();
            assert!(poll_once(fifo_lock.wait()).await.is_none());
            fifo_lock.wait().await;
            executor::sleep(PRODUCING_FOR).await;
            assert!(poll_once(fifo_lock.wait()).await.is_some());
        });
    }
}
