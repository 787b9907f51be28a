//! `corelog mirror run`: keeps mirror topics and their groups up to date.
//!
//! Owns: the checks at the start, the threads, and the reports in the state topic.
//! Must never know: terminals or signals.
//! Runs on: a planner thread, a thread for groups, a thread for reports, and a worker for each
//! source broker.
//! After a crash: a new process continues at the target's log ends.

mod board;
mod creation;
mod group_loop;
mod planner;
mod protection;
mod reporter;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, sync_channel};
use std::sync::{Arc, Mutex};
use std::thread::{self, Thread};
use std::time::Duration;

use corelog_base::model::mirror::MirrorState;

use crate::acls::AclCopy;
use crate::copy::Pace;
use crate::error::MirrorError;
use crate::inventory::Inventory;
use crate::pattern::Pattern;
use crate::state::{self, STATE_TOPIC, Store};
use crate::status::Status;
use crate::wire::{Endpoint, Link, retry};
use crate::{lock, source};
use board::Board;
use planner::Planner;

/// How long a start waits for the leader of the state topic.
const START_TIME_MAX: Duration = Duration::from_secs(60);

/// How long a stop waits for the last report.
const STOP_TIME_MAX: Duration = Duration::from_secs(3);

pub struct Options {
    pub source: Endpoint,
    pub target: Endpoint,
    pub topics: Pattern,
    pub groups: Pattern,
    pub bytes_per_s: Option<u64>,
    /// `None` uses each source topic's, or the target's `default.replication.factor` if it is higher.
    pub replication_factor: Option<i16>,
    /// Whether the copies may be readable to clients that the source denies.
    pub skips_acls: bool,
}

struct Shared {
    options: Options,
    source_cluster: String,
    target_cluster: String,
    pace: Arc<Pace>,
    /// `None` until the planner's first pass has ended.
    board: Mutex<Option<Arc<Board>>>,
    group_warnings: Mutex<Vec<String>>,
    report_warning: Mutex<Option<String>>,
    fatal: Mutex<Option<MirrorError>>,
    is_stopped: AtomicBool,
}

impl Shared {
    fn board(&self) -> Option<Arc<Board>> {
        lock(&self.board).clone()
    }

    fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::Relaxed)
    }

    fn acls(&self, source: &mut Link, target: &mut Link, store: &mut Store) -> AclCopy {
        if self.options.skips_acls {
            return AclCopy::Needless;
        }
        AclCopy::read(source, target, store)
    }

    fn fail(&self, error: MirrorError) {
        *lock(&self.fatal) = Some(error);
    }
}

/// A running mirror. Dropping it stops the copy, and reports that in the state topic.
pub struct Mirror {
    shared: Arc<Shared>,
    reporter: Thread,
    reporter_exit: Receiver<()>,
}

impl Mirror {
    /// Fails without changing anything if either cluster is unreachable or is the wrong one.
    pub fn start(options: Options) -> Result<Self, MirrorError> {
        let (mut source, mut target) = (Link::new(&options.source), Link::new(&options.target));
        let original =
            retry(source.timeout(), || source.layout_of(&[])).map_err(MirrorError::Source)?;
        let mut inventory = retry(target.timeout(), || {
            Inventory::read(&mut target, &options.topics)
        })?;
        if original.cluster_id == inventory.layout.cluster_id {
            return Err(MirrorError::SameCluster(original.cluster_id));
        }
        inventory
            .mirrors
            .retain(|_, topic| topic.config.state != MirrorState::Promoted);
        source::check_cluster(&original, &inventory.mirrors)?;
        if !inventory.layout.topics.contains_key(STATE_TOPIC) {
            retry(target.timeout(), || {
                creation::check_support(&mut target, &original)
            })
            .map_err(MirrorError::Unsupported)?;
            retry(target.timeout(), || state::create_topic(&mut target))?;
        }
        // Wait out an election, as the running mirror would.
        let store = retry(START_TIME_MAX, || Store::load(&mut target))?;
        // The next start tries again.
        let _forgotten = store.forget_deleted_topics(&mut target);
        let shared = Arc::new(Shared {
            source_cluster: original.cluster_id,
            target_cluster: inventory.layout.cluster_id,
            pace: Arc::new(Pace::new(options.bytes_per_s)),
            options,
            board: Mutex::default(),
            group_warnings: Mutex::default(),
            report_warning: Mutex::default(),
            fatal: Mutex::default(),
            is_stopped: AtomicBool::new(false),
        });
        let (exit, reporter_exit) = sync_channel(0);
        let link = Link::new(&target.endpoint());
        let reporter = spawn("mirror-reports", &shared, move |shared| {
            reporter::run(&shared, link);
            drop(exit);
        })?;
        let mirror = Self {
            shared,
            reporter,
            reporter_exit,
        };
        let (from, to) = (Link::new(&source.endpoint()), Link::new(&target.endpoint()));
        spawn("mirror-groups", &mirror.shared, |shared| {
            group_loop::run(&shared, from, to)
        })?;
        spawn("mirror-planner", &mirror.shared, |shared| {
            Planner::new(shared, source, target, store).run()
        })?;
        Ok(mirror)
    }

    /// What this process knows now, or the error that has ended the copy. `None` while it starts.
    pub fn status(&self) -> Result<Option<Status>, MirrorError> {
        lock(&self.shared.fatal)
            .take()
            .map_or_else(|| Ok(reporter::status(&self.shared)), Err)
    }

    /// The bytes of batches that the target has acknowledged to this process.
    pub fn copied_bytes(&self) -> u64 {
        self.shared.pace.copied_bytes()
    }
}

impl Drop for Mirror {
    fn drop(&mut self) {
        self.shared.is_stopped.store(true, Ordering::Relaxed);
        self.reporter.unpark();
        let _in_time = self.reporter_exit.recv_timeout(STOP_TIME_MAX);
    }
}

fn spawn(
    name: &str,
    shared: &Arc<Shared>,
    work: impl FnOnce(Arc<Shared>) + Send + 'static,
) -> Result<Thread, MirrorError> {
    let shared = shared.clone();
    let handle = thread::Builder::new()
        .name(name.to_owned())
        .spawn(|| work(shared));
    Ok(handle.map_err(MirrorError::Thread)?.thread().clone())
}
