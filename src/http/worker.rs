//! A thread that does the slow work of HTTP requests, one at a time.

use std::io;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;
use std::time::{Duration, Instant};

use tokio::sync::oneshot;

use corelog_base::model::limits::ADMIN_CONNECTIONS_MAX;

/// After each job, such as building a page, the worker sleeps this many times as long as the job took. So it uses at most a quarter of a core.
const REST_FACTOR: u32 = 3;

/// The upper bound of the sleep after a job. A job that was slow only because the thread was preempted must not delay the next job for long.
const REST_MAX: Duration = Duration::from_millis(500);

/// The nice value of low-priority threads. When such a thread competes with a shard for a core, it gets about a tenth of the CPU time.
const NICENESS: i32 = 10;

type Job = Box<dyn FnOnce() + Send>;

/// A handle to a worker thread. The thread exits when the handle is dropped.
pub struct Worker(SyncSender<Job>);

impl Worker {
    /// Starts a low-priority worker that sleeps between jobs, which limits the CPU time that HTTP clients can consume.
    pub fn start(name: &str) -> io::Result<Self> {
        let (sender, jobs) = sync_channel::<Job>(ADMIN_CONNECTIONS_MAX);
        spawn_low_priority(name, move || {
            for job in jobs {
                let started = Instant::now();
                job();
                thread::sleep((started.elapsed() * REST_FACTOR).min(REST_MAX));
            }
        })?;
        Ok(Self(sender))
    }

    /// Starts a worker that has normal priority and does not sleep between jobs, for requests that Kafka clients wait for.
    pub fn start_unpaced(name: &str, queued_max: usize) -> io::Result<Self> {
        let (sender, jobs) = sync_channel::<Job>(queued_max);
        let run = move || jobs.into_iter().for_each(|job| job());
        thread::Builder::new().name(name.to_owned()).spawn(run)?;
        Ok(Self(sender))
    }

    /// Runs `work` on the worker thread. Returns `None` if the queue is full. `work` is skipped if the caller has stopped waiting.
    pub async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let (done, result) = oneshot::channel();
        let job = move || {
            if !done.is_closed() {
                drop(done.send(work()));
            }
        };
        self.0.try_send(Box::new(job)).ok()?;
        result.await.ok()
    }
}

/// Runs `work` on a new low-priority thread. Threads that `work` starts inherit the priority. None of them may take a lock that a shard
/// takes, because they can be preempted for a long time.
pub fn spawn_low_priority(name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    let run = move || {
        // On Linux, `nice` affects only the calling thread. If it fails, the thread keeps the normal priority.
        let _ = rustix::process::nice(NICENESS);
        work();
    };
    thread::Builder::new()
        .name(name.to_owned())
        .spawn(run)
        .map(drop)
}
