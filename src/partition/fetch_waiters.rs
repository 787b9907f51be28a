//! Tracks the fetches (long polls) that wait for more committed bytes in a partition, and the fetch sessions that watch the partition.

use corelog_io::planted::Planted;

/// The smallest number of waiters on a partition that triggers a sweep of finished fetches. The number of connections bounds the number of
/// waiters.
const FETCH_WAITERS_SWEEP_COUNT: usize = 64;

/// A fetch that waits for bytes from this partition, and possibly from other partitions.
pub trait WaitsForBytes {
    /// Counts `bytes` newly available bytes. Returns whether the fetch now has all the bytes that it waits for.
    fn count(&mut self, bytes: u64) -> bool;

    /// Whether the fetch has stopped waiting.
    fn is_over(&self) -> bool;

    /// Notifies the waiter that a fetch would now get a different response, although no bytes were added. Only a fetch session needs to know.
    fn note_change(&mut self) {}
}

/// The long polls of one partition. Each advance of the high watermark costs one addition per poll. A poll is woken only when it has enough
/// bytes.
#[derive(Debug)]
pub struct FetchWaiters<W> {
    waiting: Vec<Waiter<W>>,
    /// At this many waiters, finished polls are swept out before another poll is added. The threshold is a multiple of the number that
    /// survived the last sweep, so the amortized cost of sweeping is one or two steps per new poll.
    sweep_at_count: usize,
}

#[derive(Debug)]
struct Waiter<W> {
    poll: W,
    /// How many more bytes of this partition fit into the poll's response.
    room_bytes: u64,
}

impl<W> Default for FetchWaiters<W> {
    fn default() -> Self {
        Self {
            waiting: Vec::new(),
            sweep_at_count: FETCH_WAITERS_SWEEP_COUNT,
        }
    }
}

impl<W: WaitsForBytes> FetchWaiters<W> {
    /// Registers `poll`. Bytes committed from now on count towards the poll, up to `room_bytes` in total.
    /// The byte that fills that room ends the poll, because a longer wait would only build a backlog.
    pub fn push(&mut self, poll: W, room_bytes: u64) {
        if self.waiting.len() >= self.sweep_at_count {
            self.waiting.retain(|waiter| !waiter.poll.is_over());
            self.sweep_at_count = FETCH_WAITERS_SWEEP_COUNT.max(2 * self.waiting.len());
        }
        self.waiting.push(Waiter { poll, room_bytes });
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Counts `bytes` newly committed bytes. Removes and returns the polls that now have enough bytes or have already finished.
    pub fn on_grown(&mut self, bytes: u64) -> impl Iterator<Item = W> {
        let is_done = move |waiter: &mut Waiter<W>| {
            let counted = bytes.min(waiter.room_bytes);
            waiter.room_bytes -= counted;
            waiter.poll.is_over()
                || counted > 0 && (waiter.poll.count(counted) || waiter.room_bytes == 0)
        };
        let done = self.waiting.extract_if(.., is_done);
        done.map(|waiter| waiter.poll)
            .filter(|_| !Planted::LongPollSleepsOn.is_here())
    }

    /// Notifies every waiter that the partition has changed without gaining bytes. Ends no long poll.
    pub fn note_change(&mut self) {
        for waiter in &mut self.waiting {
            waiter.poll.note_change();
        }
    }

    /// Removes and returns all polls. Used when the partition goes away.
    pub fn fire_all(&mut self) -> impl Iterator<Item = W> {
        self.waiting.drain(..).map(|waiter| waiter.poll)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;
    use std::rc::Rc;

    /// Holds the number of bytes that the poll still needs, and the number of calls to `count`.
    #[derive(Clone, Default)]
    struct Poll(Rc<(Cell<u64>, Cell<u32>)>);

    impl Poll {
        fn lacking(bytes: u64) -> Self {
            let poll = Self::default();
            poll.0.0.set(bytes);
            poll
        }
    }

    impl WaitsForBytes for Poll {
        fn count(&mut self, bytes: u64) -> bool {
            let (lacks, counts) = &*self.0;
            lacks.set(lacks.get().saturating_sub(bytes));
            counts.set(counts.get() + 1);
            lacks.get() == 0
        }

        fn is_over(&self) -> bool {
            self.0.0.get() == 0
        }
    }

    #[test]
    fn a_poll_is_woken_once_when_it_has_all_its_bytes() {
        let (mut waiters, poll) = (FetchWaiters::default(), Poll::lacking(1_000));
        waiters.push(poll.clone(), u64::MAX);
        for _ in 0..9 {
            assert_eq!(waiters.on_grown(100).count(), 0);
        }
        assert_eq!(waiters.on_grown(100).count(), 1);
        assert_eq!(waiters.on_grown(100).count(), 0);
        assert_eq!(poll.0.1.get(), 10);
    }

    #[test]
    fn a_poll_ends_when_a_partition_fills_its_room_unless_it_has_none() {
        let mut waiters = FetchWaiters::default();
        waiters.push(Poll::lacking(1_000), 60);
        waiters.push(Poll::lacking(1_000), 0);
        let woken_counts = [59, 1, 5_000].map(|bytes| waiters.on_grown(bytes).count());
        assert_eq!(woken_counts, [0, 1, 0]);
    }

    #[test]
    fn the_bytes_of_several_partitions_add_up() {
        let poll = Poll::lacking(100);
        let (mut one, mut other) = (FetchWaiters::default(), FetchWaiters::default());
        one.push(poll.clone(), 70);
        other.push(poll.clone(), 70);
        assert_eq!(one.on_grown(60).count(), 0);
        assert_eq!(other.on_grown(39).count(), 0);
        assert_eq!(other.on_grown(1).count(), 1);
        assert_eq!(one.on_grown(1).count(), 1, "it is over, and forgotten");
        assert_eq!(one.on_grown(1).count(), 0);
    }

    #[test]
    fn finished_polls_are_swept_out_and_waiting_polls_are_kept() {
        let mut waiters = FetchWaiters::default();
        let waiting: Vec<_> = (0..100).map(|_| Poll::lacking(1)).collect();
        for poll in &waiting {
            waiters.push(poll.clone(), 1);
        }
        for _ in 0..10_000 {
            waiters.push(Poll::lacking(0), 1);
        }
        assert!(waiters.waiting.len() <= 2 * waiting.len());
        assert_eq!(waiters.fire_all().filter(|it| !it.is_over()).count(), 100);
    }
}
