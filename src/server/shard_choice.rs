//! Gives each new connection to the shard that has the fewest. Any shard may accept a connection. The connection then waits in a queue of
//! the chosen shard, and counts for that shard from this moment, so that connections which arrive together spread too.
//!
//! A shard that leaves a connection waiting for `STALL_TIME` is stalled: other shards get its waiting connections, and it gets no new ones
//! until it runs again.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Waker};
use std::time::Duration;

use corelog_base::model::ShardId;
use corelog_io::clock::Monotonic;

/// The most connections of one listener that wait for one shard. At the limit, further connections wait in the listener's backlog.
const WAITING_MAX: usize = 16;

const STALL_TIME: Duration = Duration::from_secs(1);

/// The connection counts and queues of all shards. Clones share them.
pub(super) struct ShardChoice<T>(Arc<Mutex<Shards<T>>>);

struct Shards<T> {
    all: Vec<ShardState<T>>,
    /// The search for a shard starts here, so that short connections rotate over the shards with equal counts.
    next: usize,
}

struct ShardState<T> {
    /// Includes the waiting connections.
    connection_count: usize,
    is_stalled: bool,
    is_closed: bool,
    /// One queue for each listener, so that a flood on one listener does not delay the others.
    queues: Vec<Queue<T>>,
}

struct Queue<T> {
    /// Each connection with the time at which it entered the queue.
    waiting: VecDeque<(T, Monotonic)>,
    receiver: Option<Waker>,
}

/// Counts a connection for its shard until this value is dropped.
pub(super) struct ShardPermit<T> {
    choice: ShardChoice<T>,
    shard: ShardId,
}

impl<T> ShardChoice<T> {
    pub fn new(shard_count: usize, listener_count: usize) -> Self {
        let queue = |_| Queue {
            waiting: VecDeque::new(),
            receiver: None,
        };
        let shard = |_| ShardState {
            connection_count: 0,
            is_stalled: false,
            is_closed: false,
            queues: (0..listener_count).map(queue).collect(),
        };
        let all = (0..shard_count).map(shard).collect();
        Self(Arc::new(Mutex::new(Shards { all, next: 0 })))
    }

    /// Queues `connection` for the shard with the fewest. Returns the connection if that shard's queue is full, or if no shard runs.
    pub fn offer(&self, listener: usize, connection: T, now: Monotonic) -> Result<(), T> {
        let mut shards = self.lock();
        let has_room = |shard: &usize| shards.all[*shard].queues[listener].has_room();
        let Some(shard) = shards.with_fewest().filter(has_room) else {
            return Err(connection);
        };
        let receiver = shards.push(shard, listener, (connection, now));
        drop(shards);
        receiver.into_iter().for_each(Waker::wake);
        Ok(())
    }

    /// Waits for the next connection of `listener` that `shard` must serve.
    pub async fn next(&self, shard: ShardId, listener: usize) -> (T, ShardPermit<T>) {
        let connection = poll_fn(|cx| {
            let mut shards = self.lock();
            let own = &mut shards.all[shard.index()];
            own.is_stalled = false;
            let queue = &mut own.queues[listener];
            let Some((connection, _)) = queue.waiting.pop_front() else {
                queue.receiver = Some(cx.waker().clone());
                return Poll::Pending;
            };
            Poll::Ready(connection)
        });
        let (connection, choice) = (connection.await, self.clone());
        (connection, ShardPermit { choice, shard })
    }

    /// Gives the waiting connections of stalled shards to the others, even beyond `WAITING_MAX`. `running` is the calling shard, which is
    /// evidently not stalled. Call this periodically.
    pub fn relieve_stalled(&self, running: ShardId, now: Monotonic) {
        let (mut shards, mut receivers) = (self.lock(), Vec::new());
        shards.all[running.index()].is_stalled = false;
        for stalled in (0..shards.all.len()).filter(|shard| *shard != running.index()) {
            let queues = &shards.all[stalled].queues;
            let mut oldest = queues.iter().filter_map(|queue| queue.waiting.front());
            if !oldest.any(|(_, since)| now.since(*since) >= STALL_TIME) {
                continue;
            }
            shards.all[stalled].is_stalled = true;
            for (listener, connection) in shards.all[stalled].take_waiting() {
                let shard = shards.with_fewest().unwrap_or(stalled);
                receivers.extend(shards.push(shard, listener, (connection, now)));
            }
        }
        drop(shards);
        receivers.into_iter().for_each(Waker::wake);
    }

    /// Gives `shard` no more connections, and drops those that wait for it.
    pub fn close(&self, shard: ShardId) {
        let mut shards = self.lock();
        shards.all[shard.index()].is_closed = true;
        let _dropped_after_unlocking = shards.all[shard.index()].take_waiting();
        drop(shards);
    }

    fn lock(&self) -> MutexGuard<'_, Shards<T>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<T> Shards<T> {
    fn with_fewest(&self) -> Option<usize> {
        (self.next..self.all.len())
            .chain(0..self.next)
            .filter(|shard| !self.all[*shard].is_stalled && !self.all[*shard].is_closed)
            .min_by_key(|shard| self.all[*shard].connection_count)
    }

    /// Returns the task to wake once the lock is released.
    fn push(&mut self, shard: usize, listener: usize, entry: (T, Monotonic)) -> Option<Waker> {
        self.next = shard + 1;
        let chosen = &mut self.all[shard];
        chosen.connection_count += 1;
        chosen.queues[listener].waiting.push_back(entry);
        chosen.queues[listener].receiver.take()
    }
}

impl<T> ShardState<T> {
    /// Empties the queues. Returns each connection with its listener.
    fn take_waiting(&mut self) -> Vec<(usize, T)> {
        let mut all = Vec::new();
        for (listener, queue) in self.queues.iter_mut().enumerate() {
            let waiting = queue.waiting.drain(..);
            all.extend(waiting.map(|(connection, _)| (listener, connection)));
        }
        self.connection_count -= all.len();
        all
    }
}

impl<T> Queue<T> {
    fn has_room(&self) -> bool {
        self.waiting.len() < WAITING_MAX
    }
}

impl<T> Clone for ShardChoice<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T> Drop for ShardPermit<T> {
    fn drop(&mut self) {
        self.choice.lock().all[self.shard.index()].connection_count -= 1;
    }
}

#[cfg(test)]
mod tests {
    use futures_lite::future::{block_on, poll_once};

    use super::*;

    const START: Monotonic = Monotonic::ZERO;

    fn take_all(choice: &ShardChoice<()>, shard: u16, listener: usize) -> Vec<ShardPermit<()>> {
        let next = || block_on(poll_once(choice.next(ShardId(shard), listener)));
        let taken = std::iter::from_fn(next);
        taken.map(|((), permit)| permit).collect()
    }

    fn counts(choice: &ShardChoice<()>) -> Vec<usize> {
        let shards = choice.lock();
        Vec::from_iter(shards.all.iter().map(|shard| shard.connection_count))
    }

    fn offer(choice: &ShardChoice<()>, count: usize) {
        (0..count).for_each(|_| choice.offer(0, (), START).unwrap());
    }

    #[test]
    fn connections_of_all_listeners_spread_before_any_shard_has_taken_one() {
        let choice = ShardChoice::new(15, 2);
        (0..15).for_each(|number| choice.offer(number % 2, (), START).unwrap());
        assert_eq!(counts(&choice), [1; 15]);
    }

    #[test]
    fn new_connections_replace_the_closed_ones() {
        let choice = ShardChoice::new(3, 1);
        offer(&choice, 9);
        drop(take_all(&choice, 1, 0));
        assert_eq!(counts(&choice), [3, 0, 3]);
        offer(&choice, 3);
        assert_eq!(counts(&choice), [3, 3, 3]);
    }

    #[test]
    fn short_connections_rotate_over_the_shards() {
        let choice = ShardChoice::new(3, 1);
        for shard in [0, 1, 2, 0] {
            offer(&choice, 1);
            assert_eq!(take_all(&choice, shard, 0).len(), 1);
        }
    }

    #[test]
    fn a_full_queue_delays_only_its_listener() {
        let choice = ShardChoice::new(1, 2);
        offer(&choice, WAITING_MAX);
        assert!(choice.offer(0, (), START).is_err());
        assert!(choice.offer(1, (), START).is_ok());
    }

    #[test]
    fn a_stalled_shard_loses_its_waiting_connections_and_gets_none_until_it_runs() {
        let choice = ShardChoice::new(2, 1);
        offer(&choice, 4);
        let _served = take_all(&choice, 0, 0);
        choice.relieve_stalled(ShardId(0), START + STALL_TIME / 2);
        assert_eq!(counts(&choice), [2, 2]);
        choice.relieve_stalled(ShardId(0), START + STALL_TIME);
        offer(&choice, 1);
        assert_eq!(counts(&choice), [5, 0]);
        assert!(take_all(&choice, 1, 0).is_empty());
        offer(&choice, 2);
        assert_eq!(counts(&choice), [5, 2]);
    }

    #[test]
    fn a_closed_shard_gets_no_connections() {
        let choice = ShardChoice::new(2, 1);
        offer(&choice, 2);
        choice.close(ShardId(1));
        offer(&choice, 2);
        assert_eq!(counts(&choice), [3, 0]);
    }
}
