//! The loop that copies from one source broker. The next fetch is in flight while the target
//! replicates the previous one.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, Weak};
use std::thread::{self, Thread, sleep};
use std::time::{Duration, Instant};

use corelog_client::time::now;

use super::cursor::Cursor;
use super::outbox::{CursorRun, Outbox};
use super::session::{Fetched, Session};
use super::{Pace, Task, upkeep};
use crate::lock;
use crate::state::Problem;
use crate::wire::{Address, Endpoint, Failure, Link};

/// The pause of a worker that has nothing to fetch.
const IDLE_PAUSE: Duration = Duration::from_millis(50);

/// After a fetch of fewer bytes, a worker pauses so that light traffic needs fewer requests.
const LINGER_BELOW_BYTES: usize = 64 * 1024;
const LINGER: Duration = Duration::from_millis(5);

/// How often log starts are followed and gaps are looked for.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(1);

/// The longest wait that a source's quota can impose between two fetches.
const THROTTLE_MAX: Duration = Duration::from_secs(30);

const RAISE_QUOTA: &str =
    "raise consumer_byte_rate for the mirror's user or the client id corelog-mirror";

/// After a longer gap between two fetches by name, a partition is compared again, so that the
/// records and commits of a recreated topic do not continue the copy. No deletion relies on this.
pub(crate) const FETCH_GAP_MAX: Duration = Duration::from_secs(2);

/// What all workers share.
#[derive(Clone)]
pub(crate) struct Setup {
    pub(crate) source: Endpoint,
    pub(crate) target: Endpoint,
    pub(crate) pace: Arc<Pace>,
}

#[derive(Default)]
struct Mailbox {
    /// A newer list replaces one that the worker has not taken yet.
    tasks: Option<Vec<Task>>,
    warning: Option<String>,
}

/// The worker exits when its handle is dropped.
pub(crate) struct WorkerHandle(Arc<Mutex<Mailbox>>);

impl WorkerHandle {
    /// The worker unparks the calling thread when it needs newer leaders.
    pub(crate) fn spawn(broker: Address, setup: &Setup) -> io::Result<Self> {
        let mailbox = Arc::default();
        let worker = Worker {
            mailbox: Arc::downgrade(&mailbox),
            planner: thread::current(),
            pace: setup.pace.clone(),
            source: Link::new(&setup.source),
            target: Link::new(&setup.target),
            cursors: Vec::new(),
            session: Session::new(broker),
            outbox: Outbox::default(),
            fetch_due: Instant::now(),
        };
        thread::Builder::new()
            .name("mirror-copy".to_owned())
            .spawn(|| worker.run())?;
        Ok(Self(mailbox))
    }

    /// Replaces the worker's partitions.
    pub(crate) fn assign(&self, tasks: Vec<Task>) {
        assert!(tasks.is_sorted_by_key(|task| &task.name));
        lock(&self.0).tasks = Some(tasks);
    }

    pub(crate) fn warning(&self) -> Option<String> {
        lock(&self.0).warning.clone()
    }
}

struct Worker {
    mailbox: Weak<Mutex<Mailbox>>,
    planner: Thread,
    pace: Arc<Pace>,
    source: Link,
    target: Link,
    /// Sorted by name.
    cursors: Vec<Cursor>,
    session: Session,
    outbox: Outbox,
    /// The time of the last fetch, plus the waits for a quota or the rate limit since. Comparisons
    /// after each wait would exceed those limits.
    fetch_due: Instant,
}

impl Worker {
    fn run(mut self) {
        let mut upkeep_due = Instant::now();
        while let Some(mailbox) = self.mailbox.upgrade() {
            let tasks = lock(&mailbox).tasks.take();
            if let Some(tasks) = tasks {
                self.collect();
                self.adopt(tasks);
            }
            if Instant::now() >= upkeep_due {
                self.collect();
                let warning = upkeep::follow_log_starts(
                    &mut self.source,
                    &mut self.target,
                    &mut self.cursors,
                );
                lock(&mailbox).warning = warning.or_else(|| self.quota_warning());
                let fillers = upkeep::close_gaps(&mut self.source, &mut self.cursors);
                self.outbox.send(&mut self.target, &self.cursors, fillers);
                upkeep_due = Instant::now() + UPKEEP_INTERVAL;
            }
            self.copy_once();
        }
    }

    fn copy_once(&mut self) {
        let runs = self.fetch().unwrap_or_else(|failure| {
            self.session.restart();
            for cursor in self
                .cursors
                .iter_mut()
                .filter(|cursor| cursor.position().is_some())
            {
                cursor.fail(Problem::at_source(&failure));
            }
            Vec::new()
        });
        if self.cursors.iter().any(Cursor::needs_route) {
            self.planner.unpark();
        }
        upkeep::resolve_ranges(&mut self.source, &mut self.target, &mut self.cursors);
        upkeep::place(&mut self.target, &mut self.cursors);
        let size_bytes = runs.iter().map(|(_, run)| run.size_bytes()).sum();
        self.fetch_due += self.pace.admit(size_bytes);
        self.outbox.send(&mut self.target, &self.cursors, runs);
        if size_bytes < LINGER_BELOW_BYTES {
            sleep(LINGER);
        }
    }

    fn quota_warning(&self) -> Option<String> {
        let is_limiting = self.session.quota().is_limiting(Instant::now());
        is_limiting.then(|| {
            format!(
                "a quota of {} slows the copy; {RAISE_QUOTA}",
                self.session.broker()
            )
        })
    }

    fn wait_for_quota(&mut self, wait: Duration) {
        if self.session.quota().is_starved() {
            let reason =
                format!("its quota is used up, or too small for a single batch; {RAISE_QUOTA}");
            let problem = Problem::at_source(&Failure::retriable(reason));
            for cursor in self
                .cursors
                .iter()
                .filter(|cursor| cursor.position().is_some())
            {
                lock(&cursor.task().report).set_problem(Some(problem.clone()));
            }
        }
        self.fetch_due += wait;
        sleep(wait);
    }

    fn collect(&mut self) {
        self.pace
            .count(self.outbox.collect(&mut self.target, &mut self.cursors));
    }

    fn has_gap(&self) -> bool {
        self.session.is_by_name() && self.fetch_due.elapsed() > FETCH_GAP_MAX
    }

    /// Fetches once, and meanwhile collects the acknowledgements of the previous runs.
    fn fetch(&mut self) -> Result<Vec<CursorRun>, Failure> {
        if self.has_gap() {
            self.collect();
            self.cursors.iter_mut().for_each(Cursor::compare_again);
        }
        self.fetch_due = Instant::now();
        if self
            .cursors
            .iter()
            .all(|cursor| cursor.position().is_none())
        {
            self.collect();
            self.session.restart();
            sleep(IDLE_PAUSE);
            return Ok(Vec::new());
        }
        let asked = now();
        let bytes_max = self.pace.fetch_bytes();
        let sent = self
            .session
            .send(&mut self.source, &self.cursors, bytes_max);
        self.collect();
        let parts = match self
            .session
            .receive(&mut self.source, sent?, &self.cursors)?
        {
            Fetched::Parts(parts) => parts,
            Fetched::Nothing { wait } => {
                self.wait_for_quota(wait.min(THROTTLE_MAX));
                return Ok(Vec::new());
            }
        };
        let (time, instant) = (now(), Instant::now());
        if self.has_gap() {
            // The request may have reached the source late.
            let fetched = self
                .cursors
                .iter_mut()
                .filter(|cursor| cursor.position().is_some());
            fetched.for_each(Cursor::compare_again);
        }
        let runs = parts
            .iter()
            .filter_map(|(index, part)| Some((*index, self.cursors[*index].receive(part, time)?)))
            .collect();
        for cursor in &mut self.cursors {
            cursor.note_fetch(asked, instant);
        }
        Ok(runs)
    }

    /// Keeps the cursors of the partitions that stay. A recreated topic has new reports.
    fn adopt(&mut self, tasks: Vec<Task>) {
        let identity = |task: &Task| (Arc::as_ptr(&task.report), task.topic.source_id);
        if tasks
            .iter()
            .map(identity)
            .ne(self.cursors.iter().map(|cursor| identity(cursor.task())))
        {
            self.session.restart();
        }
        let mut known: BTreeMap<_, _> = self
            .cursors
            .drain(..)
            .map(|cursor| (identity(cursor.task()), cursor))
            .collect();
        for task in tasks {
            self.cursors.push(match known.remove(&identity(&task)) {
                Some(mut cursor) => {
                    cursor.update(task);
                    cursor
                }
                None => Cursor::new(task),
            });
        }
    }
}
