//! A few low-priority threads with one bounded queue, for computations that must not delay an executor.

use std::{io, thread};

use crossbeam::channel::{self, Sender};

use crate::sync::answer::{Answer, answer};

/// At this nice value, a busy shard on the same core gets about nine times as much CPU time as a worker.
const NICENESS: i32 = 10;

type Job = Box<dyn FnOnce() + Send>;

/// A handle to a pool of worker threads. The threads exit when its last clone is dropped.
#[derive(Clone)]
pub struct WorkerPool(Sender<Job>);

impl WorkerPool {
    /// Starts `thread_count` low-priority threads. They inherit the caller's CPU affinity, so the caller must not be pinned to a core.
    pub fn start(name: &str, thread_count: usize) -> io::Result<Self> {
        Self::with_niceness(name, thread_count, NICENESS)
    }

    pub(crate) fn with_niceness(
        name: &str,
        thread_count: usize,
        niceness: i32,
    ) -> io::Result<Self> {
        let (sender, jobs) = channel::unbounded::<Job>();
        for _ in 0..thread_count {
            let jobs = jobs.clone();
            thread::Builder::new().name(name.into()).spawn(move || {
                // If this fails, the thread keeps the normal priority.
                let _ = rustix::process::nice(niceness);
                jobs.iter().for_each(|job| job());
            })?;
        }
        Ok(Self(sender))
    }

    /// Queues `work`, or returns `None` if `queued_max` jobs are waiting. Callers on several threads may exceed the limit by one each.
    pub fn submit<T: Send + 'static>(
        &self,
        queued_max: usize,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<Answer<T>> {
        if self.0.len() >= queued_max {
            return None;
        }
        let (sender, result) = answer();
        self.0.send(Box::new(move || sender.send(work()))).ok()?;
        Some(result)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_queue_refuses_work_and_a_higher_limit_still_admits_it() {
        let pool = WorkerPool::start("test", 1).unwrap();
        let ((starts, started), (release, released)) = (answer(), answer());
        let first = pool.submit(1, move || {
            starts.send(());
            released.wait()
        });
        started.wait().unwrap();
        let second = pool.submit(1, || 2).unwrap();
        assert!(pool.submit(1, || 3).is_none());
        let fourth = pool.submit(2, || 4).unwrap();
        release.send(1);
        assert_eq!(first.unwrap().wait(), Ok(Ok(1)));
        assert_eq!((second.wait(), fourth.wait()), (Ok(2), Ok(4)));
    }
}
