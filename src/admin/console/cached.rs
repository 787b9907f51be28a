//! Caches the results of slow, blocking work. The work runs only on demand, and only once at a time.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use tokio::sync::{Semaphore, oneshot};

use super::lock;
use crate::worker::spawn_low_priority;

/// A result younger than this is returned without running the work again.
const FRESH_FOR: Duration = Duration::from_secs(10);

/// A result older than this is never returned.
const USABLE_FOR: Duration = Duration::from_secs(60);

/// The most results in the cache. At this limit the oldest result is dropped.
const KEYS_MAX: usize = 8;

/// The cached results with their keys, the oldest first.
type Results<T> = VecDeque<(String, Aged<T>)>;

pub(super) struct Cached<T> {
    results: Arc<Mutex<Results<T>>>,
    running: Arc<Semaphore>,
    /// The pause after each run of the work. It limits the load that a client can cause by requesting a new key each time.
    rest: Duration,
}

pub(super) struct Aged<T> {
    pub(super) value: Arc<T>,
    finished: Instant,
}

impl<T> Aged<T> {
    pub(super) fn age(&self) -> Duration {
        self.finished.elapsed()
    }
}

impl<T: Send + Sync + 'static> Cached<T> {
    pub(super) fn new(rest: Duration) -> Self {
        Self {
            results: Arc::default(),
            running: Arc::new(Semaphore::new(1)),
            rest,
        }
    }

    /// Returns the result for `key`. If it is not fresh, this runs `work` on a new thread and passes it the previous result. If that takes longer
    /// than `patience`, the previous result is returned instead, and work that has started continues for later callers.
    pub(super) async fn get(
        &self,
        key: &str,
        patience: Duration,
        work: impl FnOnce(Option<Arc<T>>) -> T + Send + 'static,
    ) -> Option<Aged<T>> {
        if self.younger_than(FRESH_FOR, key).is_none() {
            let _in_time = tokio::time::timeout(patience, self.refresh(key, work)).await;
        }
        self.younger_than(USABLE_FOR, key)
    }

    async fn refresh(&self, key: &str, work: impl FnOnce(Option<Arc<T>>) -> T + Send + 'static) {
        let Ok(permit) = self.running.clone().acquire_owned().await else {
            return;
        };
        if self.younger_than(FRESH_FOR, key).is_some() {
            return;
        }
        let previous = self.younger_than(USABLE_FOR, key).map(|aged| aged.value);
        let (results, key, rest) = (self.results.clone(), key.to_owned(), self.rest);
        let (done, finished) = oneshot::channel::<()>();
        let started = spawn_low_priority("console-survey", move || {
            let value = Arc::new(work(previous));
            let finished = Instant::now();
            // Keep the replaced result so that it is freed after the lock is released. It may be large, and the admin thread takes the same lock.
            let _replaced = store(&mut lock(&results), key, Aged { value, finished });
            drop(done);
            thread::sleep(rest);
            drop(permit);
        });
        if started.is_ok() {
            let _closed = finished.await;
        }
    }

    fn younger_than(&self, age: Duration, key: &str) -> Option<Aged<T>> {
        let results = lock(&self.results);
        let (_, found) = results.iter().find(|(stored, _)| stored == key)?;
        (found.age() < age).then(|| Aged {
            value: found.value.clone(),
            finished: found.finished,
        })
    }
}

/// Stores `result`, and returns the entry that it replaced or evicted.
fn store<T>(results: &mut VecDeque<(String, T)>, key: String, result: T) -> Option<(String, T)> {
    let same_key = results.iter().position(|(stored, _)| *stored == key);
    let leaving = same_key.or((results.len() == KEYS_MAX).then_some(0));
    results.push_back((key, result));
    results.remove(leaving?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc::channel;

    const LONG: Duration = Duration::from_secs(600);

    fn block_on<T>(future: impl Future<Output = T>) -> T {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_time().build().unwrap().block_on(future)
    }

    #[test]
    fn work_that_hangs_delays_no_caller_and_is_not_started_twice() {
        let cached = Cached::new(Duration::ZERO);
        let (release, released) = channel();
        block_on(async {
            let short = Duration::from_millis(1);
            let hanging = move |_| released.recv().unwrap();
            assert!(cached.get("", short, hanging).await.is_none());
            assert!(cached.get("", short, |_| 2).await.is_none());
            assert!(cached.get("other", short, |_| 3).await.is_none());
            release.send(1).unwrap();
            assert_eq!(*cached.get("", LONG, |_| 4).await.unwrap().value, 1);
        });
    }

    #[test]
    fn the_oldest_key_is_dropped_at_the_limit() {
        let mut results = VecDeque::new();
        for key in 0..KEYS_MAX {
            assert_eq!(store(&mut results, key.to_string(), key), None);
        }
        assert_eq!(store(&mut results, "3".into(), 0), Some(("3".into(), 3)));
        assert_eq!(store(&mut results, "new".into(), 0), Some(("0".into(), 0)));
        assert_eq!(results.len(), KEYS_MAX);
    }
}
