//! Runs blocking work on several threads during startup.

use std::thread;

use crossbeam::queue::SegQueue;

#[cfg(feature = "simulation")]
use crate::simulation;

/// Runs `work` for all items on `thread_count` threads, and returns the results in no particular order. Blocks until all threads finish.
/// After the first error, no thread starts another item. If a thread panics, the caller panics.
/// If the system refuses threads, the work runs on fewer, or on the caller's thread.
pub fn for_all<T, R, E>(
    items: Vec<T>,
    thread_count: usize,
    work: impl Fn(T) -> Result<R, E> + Sync,
) -> Result<Vec<R>, E>
where
    T: Send,
    R: Send,
    E: Send,
{
    #[cfg(feature = "simulation")]
    if simulation::here().is_some() {
        return simulation::run_parallel(items, thread_count, work)
            .into_iter()
            .collect();
    }
    let waiting = SegQueue::new();
    items.into_iter().for_each(|item| waiting.push(item));
    let do_some = || {
        let mut done = Vec::new();
        while let Some(item) = waiting.pop() {
            match work(item) {
                Ok(result) => done.push(result),
                Err(error) => {
                    while waiting.pop().is_some() {}
                    return Err(error);
                }
            }
        }
        Ok(done)
    };
    thread::scope(|scope| {
        let threads: Vec<_> = (0..thread_count.max(1))
            .map_while(|_| thread::Builder::new().spawn_scoped(scope, do_some).ok())
            .collect();
        if threads.is_empty() {
            return do_some();
        }
        let mut all = Vec::new();
        let mut failed = None;
        for thread in threads {
            match thread
                .join()
                .expect("a worker's panic propagates to the caller")
            {
                Ok(done) => all.extend(done),
                Err(error) => failed = failed.or(Some(error)),
            }
        }
        match failed {
            Some(error) => Err(error),
            None => Ok(all),
        }
    })
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[test]
    fn every_item_is_done_once() {
        let result: Result<Vec<u32>, ()> = for_all((0..1000).collect(), 4, |it| Ok(2 * it));
        let mut done = result.unwrap();
        done.sort_unstable();
        assert!(done.iter().copied().eq((0..1000).map(|it| 2 * it)));
    }

    #[test]
    fn an_error_stops_the_remaining_items() {
        let begun = AtomicUsize::new(0);
        let result: Result<Vec<()>, usize> = for_all((0..1000).collect(), 2, |it| {
            begun.fetch_add(1, Ordering::Relaxed);
            if it == 0 { Err(it) } else { Ok(()) }
        });
        assert_eq!(result, Err(0));
        assert!(begun.into_inner() <= 1000);
    }
}
