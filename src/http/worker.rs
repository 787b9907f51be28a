//! A thread that does the slow work of HTTP requests, one at a time.

use std::io;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;
use std::time::{Duration, Instant};

use tokio::sync::oneshot;

use corelog_base::model::limits::ADMIN_CONNECTIONS_MAX;

/// After a page the worker rests this many times as long as the page took, so it uses at most a quarter of a core.
const REST_FACTOR: u32 = 3;

/// A page that was slow only because the thread was preempted must not delay the next page for long.
const REST_MAX: Duration = Duration::from_millis(500);

/// At this niceness the kernel gives a thread about a tenth of a core that a shard also wants.
const NICENESS: i32 = 10;

type Job = Box<dyn FnOnce() + Send>;

/// The thread ends when this handle is dropped.
pub struct Worker(SyncSender<Job>);

impl Worker {
    /// A worker with a low priority and a limit on the CPU time that HTTP clients can cause.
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

    /// A worker that never rests, for requests that Kafka clients wait for.
    pub fn start_unpaced(name: &str, queued_max: usize) -> io::Result<Self> {
        let (sender, jobs) = sync_channel::<Job>(queued_max);
        let run = move || jobs.into_iter().for_each(|job| job());
        thread::Builder::new().name(name.to_owned()).spawn(run)?;
        Ok(Self(sender))
    }

    /// `None` if the queue is full. `work` is skipped if the caller has stopped waiting.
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

/// Threads that `work` starts inherit the priority. They must take no lock that a shard takes, because they may be preempted for long.
pub fn spawn_low_priority(name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    let run = move || {
        // Linux applies this to the calling thread only. If it fails, the thread keeps the normal priority.
        let _ = rustix::process::nice(NICENESS);
        work();
    };
    thread::Builder::new()
        .name(name.to_owned())
        .spawn(run)
        .map(drop)
}
