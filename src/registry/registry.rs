//! One node's schema registry: its in-memory `Store`, and the threads that keep it current and commit changes.

use std::io;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use serde_json::Value;
use tokio::time::{sleep, timeout, timeout_at};

use crate::error::{ApiError, Code};
use crate::log::follower::Follower;
use crate::log::topic::{Link, TOPIC};
use crate::log::writer::Writer;
use crate::metrics::{MetricValue, Metrics};
use crate::reader::Reader;
use crate::rules::{Plan, Store};
use corelog_base::config::BrokerConfig;
use corelog_controller::ClusterWatch;
use corelog_http::viewer::Viewer;
use corelog_http::worker::Worker as Queue;
use corelog_schema::Worker;

/// How long a read may wait to catch up with `_schemas`, and how long a change may take from being queued to being committed.
const WAIT_MAX: Duration = Duration::from_secs(15);

/// How long a look-up by id waits to catch up with `_schemas`, before it answers from the node's current state.
const LOOKUP_WAIT_MAX: Duration = Duration::from_secs(1);
const OUTAGE_LOOKUP_WAIT_MAX: Duration = Duration::from_millis(200);

/// The capacity of each of the queues `changes` and `slow_reads`. A further request gets the status 429.
const QUEUED_REQUESTS_MAX: usize = 256;

const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(1);

pub struct Registry {
    store: Arc<Store>,
    follower: Follower,
    /// Only the thread of the `changes` queue takes this lock.
    writer: Arc<Mutex<Writer>>,
    changes: Queue,
    /// The queue for reads that need the schema worker process, or whose response may be large.
    slow_reads: Queue,
    is_open: AtomicBool,
    pub(crate) metrics: Arc<Metrics>,
}

fn queue_is_full() -> ApiError {
    Code::Busy.with(format!(
        "More than {QUEUED_REQUESTS_MAX} requests are waiting. Try again."
    ))
}

impl Registry {
    pub(crate) fn start(
        config: &BrokerConfig,
        cluster: &ClusterWatch,
        memory_bytes_max: usize,
    ) -> io::Result<Self> {
        let store = Arc::new(Store::new(Worker::child_process(), memory_bytes_max));
        let metrics = Arc::new(Metrics::default());
        metrics.is_following.store(true, Relaxed);
        let config = Arc::new(config.clone());
        let link = || Link::new(config.clone(), cluster.clone());
        let follower = Follower::start(link(), store.clone(), metrics.clone())?;
        Ok(Self {
            writer: Arc::new(Mutex::new(Writer::new(
                link(),
                follower.clone(),
                metrics.clone(),
            ))),
            changes: Queue::start_unpaced("registry-write", QUEUED_REQUESTS_MAX)?,
            slow_reads: Queue::start_unpaced("registry-read", QUEUED_REQUESTS_MAX)?,
            is_open: AtomicBool::new(false),
            store,
            follower,
            metrics,
        })
    }

    pub(crate) fn open(&self) {
        self.is_open.store(true, Release);
    }

    /// Fails until the node has loaded its users and ACLs.
    pub(crate) fn check_open(&self) -> Result<(), ApiError> {
        if self.is_open.load(Acquire) {
            return Ok(());
        }
        Err(Code::Starting.with("This node is starting."))
    }

    pub fn worker(&self) -> &Worker {
        &self.store.worker
    }

    pub fn metric_values(&self) -> Vec<MetricValue> {
        self.metrics.metric_values(&self.store)
    }

    /// Returns a reader without catching up first, so it may lag behind `_schemas`.
    pub(crate) fn reader(&self, viewer: &Viewer) -> Reader {
        Reader {
            store: self.store.clone(),
            viewer: viewer.clone(),
        }
    }

    /// A reader that sees every change that any node has acknowledged before this call.
    pub async fn read(&self, viewer: &Viewer) -> Result<Reader, ApiError> {
        self.check_open()?;
        let deadline = tokio::time::Instant::now() + WAIT_MAX;
        let mut last_error = None;
        while let Ok(outcome) = timeout_at(deadline, self.follower.catch_up()).await {
            match outcome {
                Err(error) if error.is(Code::Unavailable) => last_error = Some(error),
                outcome => return outcome.map(|()| self.reader(viewer)),
            }
        }
        Err(last_error.unwrap_or_else(|| {
            Code::Unavailable.with(format!("This node is still reading the topic {TOPIC}."))
        }))
    }

    /// Like `read`, but blocks and makes only one attempt. It must not be called on an async thread.
    pub fn read_blocking(&self, viewer: &Viewer) -> Result<Reader, ApiError> {
        self.check_open()?;
        self.follower.catch_up_blocking()?;
        Ok(self.reader(viewer))
    }

    /// Answers a question about a schema id. An id's schema never changes, so if `_schemas` is unavailable, this answers from the node's current
    /// state where it can, and consumers keep working.
    pub(crate) async fn ask_by_id<T>(
        &self,
        viewer: &Viewer,
        question: impl Fn(&Reader) -> Result<T, ApiError>,
    ) -> Result<T, ApiError> {
        let is_following = self.metrics.is_following.load(Relaxed);
        let wait = if is_following {
            LOOKUP_WAIT_MAX
        } else {
            OUTAGE_LOOKUP_WAIT_MAX
        };
        let is_current = matches!(timeout(wait, self.follower.catch_up()).await, Ok(Ok(())));
        match question(&self.reader(viewer)) {
            Err(_) if !is_current => question(&self.read(viewer).await?),
            answer => answer,
        }
    }

    pub(crate) async fn read_slowly<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, ApiError> + Send + 'static,
    ) -> Result<T, ApiError> {
        self.slow_reads.run(work).await.ok_or_else(queue_is_full)?
    }

    /// Commits what `plan` returns for the newest state. `plan` runs again if another change comes first.
    pub(crate) async fn change(
        &self,
        plan: impl FnMut(&Store) -> Result<Plan, ApiError> + Send + 'static,
    ) -> Result<Value, ApiError> {
        let deadline = Instant::now() + WAIT_MAX;
        self.with_writer(move |writer, store| {
            if Instant::now() >= deadline {
                return Err(Code::Unavailable
                    .with("Earlier changes took too long. This change was not stored."));
            }
            writer.commit(store, deadline, plan)
        })
        .await?
    }

    async fn with_writer<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Writer, &Store) -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let (writer, store) = (self.writer.clone(), self.store.clone());
        let job = move || {
            work(
                &mut writer.lock().unwrap_or_else(PoisonError::into_inner),
                &store,
            )
        };
        self.changes.run(job).await.ok_or_else(queue_is_full)
    }

    /// Runs `Writer::maintain` every `MAINTENANCE_INTERVAL`, once the registry is open. Never returns.
    pub(crate) async fn maintain(self: Arc<Self>) {
        while self.check_open().is_err() {
            sleep(MAINTENANCE_INTERVAL / 20).await;
        }
        loop {
            // Ignore a full queue: the queued changes catch up with `_schemas` themselves.
            drop(self.with_writer(Writer::maintain).await);
            sleep(MAINTENANCE_INTERVAL).await;
        }
    }
}
