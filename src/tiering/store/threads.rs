//! The threads that perform the requests to a real store, and the bounded queues before them.

use std::convert::Infallible;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::Builder;
use std::time::Duration;

use futures_lite::FutureExt;
use futures_lite::future::pending;
use tokio::runtime::{self, Handle};
use tokio::sync::{Semaphore, SemaphorePermit, oneshot};
use tokio::time::sleep;

use corelog_base::config::StoreAddress;
use corelog_io::answer::{AnswerSender, answer};
use corelog_io::executor::thread_limit::{self, Probed};

use super::bucket::Bucket;
use super::client::Environment;
use super::directory::Directory;
use super::progress::Progress;
use super::request::{Request, Response};
use super::retry::{self, LongRetries};
use super::uplink::Uplink;
use super::{Call, StoreResources};
use crate::error::{Failure, OpenError};
use crate::key::Key;

/// The limit on requests in flight per thread, for each `Class` in order: downloads, uploads, metadata and cleanup.
const IN_FLIGHT_MAX: [usize; 4] = [64, 32, 32, 16];

/// The requests of one class that are queued or in flight. Further ones fail with [`Failure::Busy`].
const QUEUED_MAX: usize = 16 * 1024;

/// A queued request checks this often whether the store hangs, and then fails with [`Failure::Busy`].
const QUEUE_CHECK_INTERVAL: Duration = Duration::from_secs(30);

/// The store threads' nice value. A busy shard on the same core gets three times as much CPU time as a store thread.
const NICENESS: i32 = 5;

/// The file descriptors that the store needs: a socket or file for each request in flight, and a few for each Tokio runtime.
pub(super) fn descriptor_count(thread_count: usize) -> u64 {
    (thread_count * (IN_FLIGHT_MAX.iter().sum::<usize>() + 4)) as u64
}

pub(super) struct Threads {
    threads: Vec<Thread>,
    next: AtomicUsize,
    queues: [Arc<Queue>; 4],
}

struct Thread {
    runtime: Handle,
    client: Client,
    /// The thread exits when this is dropped.
    _alive: oneshot::Sender<Infallible>,
}

/// Each thread has a client of its own, because a connection belongs to the runtime that opened it.
#[derive(Clone)]
enum Client {
    Bucket(Arc<Bucket>, Arc<Uplink>),
    Directory(Arc<Directory>),
}

struct Queue {
    places: Arc<Semaphore>,
    in_flight: Semaphore,
    /// Whether the last request that ended has timed out. Otherwise the store is at most slow, and queued requests wait.
    has_timed_out: AtomicBool,
}

/// A request on a thread of the store.
struct Job {
    key: Key,
    request: Request,
    long_retries: Option<Arc<LongRetries>>,
    /// Closes when the caller drops its future, which cancels the request. `None` if the request must continue even then.
    caller: Option<oneshot::Receiver<Infallible>>,
    sender: AnswerSender<Result<Response, Failure>>,
}

impl Threads {
    pub fn start(address: &StoreAddress, resources: StoreResources) -> Result<Self, OpenError> {
        let thread_count = resources.thread_count;
        let (mut directory, uplink) = (None, Arc::<Uplink>::default());
        let mut new_client = || match address {
            StoreAddress::Directory(root) => {
                let shared = directory
                    .get_or_insert_with(|| Arc::new(Directory::new(root.clone(), thread_count)));
                Ok(Client::Directory(Arc::clone(shared)))
            }
            StoreAddress::Bucket {
                service,
                bucket,
                prefix,
                endpoint,
            } => Environment::of_process()
                .client(*service, bucket, endpoint.as_deref())
                .map(|client| {
                    Client::Bucket(Arc::new(Bucket::new(client, prefix)), uplink.clone())
                }),
        };
        let threads = (0..thread_count)
            .map(|index| Thread::start(index, new_client()?, resources.blocking_count_max));
        Ok(Self {
            threads: threads.collect::<Result<_, _>>()?,
            next: AtomicUsize::new(0),
            queues: IN_FLIGHT_MAX.map(|in_flight_max| {
                Arc::new(Queue {
                    places: Arc::new(Semaphore::new(QUEUED_MAX)),
                    in_flight: Semaphore::new(in_flight_max * thread_count),
                    has_timed_out: AtomicBool::new(false),
                })
            }),
        })
    }

    pub fn expect_objects(&self) {
        for thread in &self.threads {
            if let Client::Directory(directory) = &thread.client {
                directory.expect_root();
            }
        }
    }

    pub fn submit(
        &self,
        key: Key,
        request: Request,
        long_retries: Option<Arc<LongRetries>>,
    ) -> Call {
        let queue = &self.queues[request.class() as usize];
        let Ok(place) = queue.places.clone().try_acquire_owned() else {
            return Box::pin(async { Err(Failure::Busy) });
        };
        let thread = &self.threads[self.next.fetch_add(1, Ordering::Relaxed) % self.threads.len()];
        let (client, queue) = (thread.client.clone(), queue.clone());
        let ((sender, response), (waiting, caller)) = (answer(), oneshot::channel());
        // These requests continue if the caller is dropped: a multipart upload that has begun must get the marker object that records its id,
        // and no caller waits for the deletion that aborts a dropped upload.
        let outlives_caller = matches!(request, Request::Begin { .. } | Request::Delete);
        let job = Job {
            key,
            long_retries: long_retries.filter(|_| !outlives_caller),
            caller: (!outlives_caller).then_some(caller),
            request,
            sender,
        };
        thread.runtime.spawn(async move {
            let _place = place;
            job.run(client, &queue).await;
        });
        Box::pin(async move {
            let _waiting = waiting;
            let closed = |_| Err(Failure::Other("the store's client has stopped".into()));
            response.await.unwrap_or_else(closed)
        })
    }
}

impl Thread {
    fn start(index: usize, client: Client, blocking_count_max: usize) -> Result<Self, OpenError> {
        let runtime = runtime::Builder::new_current_thread()
            .enable_all()
            .max_blocking_threads(blocking_count_max)
            // See `start_blocking_pool`.
            .thread_keep_alive(Duration::MAX)
            .thread_name("store-blocking")
            .build()?;
        let handle = runtime.handle().clone();
        let (alive, dropped) = oneshot::channel();
        let (sender, started) = answer();
        Builder::new()
            .name(format!("store-{index}"))
            .spawn(move || {
                // If this fails, the thread keeps the normal priority.
                let _ = rustix::process::nice(NICENESS);
                sender.send(start_blocking_pool(runtime.handle()));
                let _closed = runtime.block_on(dropped);
                runtime.shutdown_background();
            })?;
        started.wait().expect("the thread reports its start")?;
        Ok(Self {
            runtime: handle,
            client,
            _alive: alive,
        })
    }
}

/// Starts the pool's first thread, which never exits. If the system refuses a thread, Tokio queues the work for the pool's other threads,
/// and panics if there is none.
fn start_blocking_pool(runtime: &Handle) -> io::Result<()> {
    if thread_limit::probe(1) != Probed::AllStarted {
        return Err(io::Error::other("the limit on threads is reached"));
    }
    drop(runtime.spawn_blocking(|| ()));
    Ok(())
}

impl Queue {
    async fn enter(&self) -> Result<SemaphorePermit<'_>, Failure> {
        let give_up = async {
            loop {
                sleep(QUEUE_CHECK_INTERVAL).await;
                if self.has_timed_out.load(Ordering::Relaxed) {
                    return Err(Failure::Busy);
                }
            }
        };
        let permit = async { self.in_flight.acquire().await.map_err(|_| Failure::Busy) };
        permit.or(give_up).await
    }
}

impl Job {
    /// Runs the request and sends the response. Returns when the request's resources are free, which may be later.
    async fn run(self, client: Client, queue: &Queue) {
        let Self {
            key,
            request,
            long_retries,
            mut caller,
            sender,
        } = self;
        let _permit = match cancellation(&mut caller).or(queue.enter()).await {
            Ok(permit) => permit,
            Err(failure) => return sender.send(Err(failure)),
        };
        let answer = |response| {
            let has_timed_out = matches!(response, Err(Failure::TimedOut { .. }));
            queue.has_timed_out.store(has_timed_out, Ordering::Relaxed);
            sender.send(response);
        };
        let long_retries = long_retries.as_deref();
        match client {
            Client::Bucket(bucket, uplink) => {
                let work = retry::perform(&bucket, &uplink, (&key, &request), long_retries);
                answer(cancellation(&mut caller).or(work).await);
            }
            Client::Directory(directory) => {
                perform_blocking(directory, (&key, request), long_retries, answer).await;
            }
        }
    }
}

async fn cancellation<T>(caller: &mut Option<oneshot::Receiver<Infallible>>) -> Result<T, Failure> {
    let Some(caller) = caller else {
        return pending().await;
    };
    let _closed = caller.await;
    Err(Failure::Other("the call was cancelled".into()))
}

/// Runs a request on a directory store. A blocking call cannot be cancelled, so with `long_retries` this waits longer instead of retrying. A call
/// that has timed out counts as in flight until it returns, so that threads and buffers cannot pile up on a hung file system.
async fn perform_blocking(
    directory: Arc<Directory>,
    (key, request): (&Key, Request),
    long_retries: Option<&LongRetries>,
    answer: impl FnOnce(Result<Response, Failure>),
) {
    let (progress, idle_max) = (Progress::start(), request.idle_max());
    let call = tokio::task::spawn_blocking({
        let (key, progress) = (key.clone(), progress.clone());
        move || directory.perform(&key, request, &progress)
    });
    let mut work = pin!(async {
        let stopped = |error: tokio::task::JoinError| Err(Failure::Other(error.to_string()));
        call.await.unwrap_or_else(stopped)
    });
    let mut response = (&mut work).or(progress.time_out(|| idle_max)).await;
    if let (Err(failure @ Failure::TimedOut { .. }), Some(retries)) = (&response, long_retries) {
        retries.record(key, failure.clone());
        response = (&mut work)
            .or(progress.time_out(|| idle_max + retries.time_max))
            .await;
    }
    let is_running = matches!(response, Err(Failure::TimedOut { .. }));
    answer(response);
    if is_running {
        let _late = work.await;
    }
}
