//! The disk health state that the controller thread shares with other threads. They report their disk activity here, and read stalls and faults.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use corelog_io::clock::{Clock, Monotonic};
use corelog_io::disk::{ActivityTimes, DiskActivity};
use corelog_metadata::MetadataImage;
use corelog_metadata::health::NodeFault;

/// A thread-safe handle to this node's disk health. Clones share the same state.
#[derive(Clone, Debug, Default)]
pub struct DiskHealth(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    lease_revoked_until_ns: AtomicU64,
    is_offline: AtomicBool,
    /// Whether `relayed_image` is set, so that requests can check that without taking the lock.
    has_relayed_image: AtomicBool,
    locked: Mutex<Locked>,
}

#[derive(Debug, Default)]
struct Locked {
    /// Each thread's record of when its disk operations last made progress, by log directory. The key `None` is the metadata log's directory.
    activities: BTreeMap<Option<String>, Vec<Arc<ActivityTimes>>>,
    relayed_image: Option<Arc<MetadataImage>>,
    directory: String,
    stall: Duration,
    faults: Vec<NodeFault>,
}

impl DiskHealth {
    /// Creates the tracker through which an executor reports its disk operations in one log directory, or with `None` in the directory of the metadata
    /// log. Call this once per executor. Each directory is timed separately, because writes that complete on another disk would hide a hang.
    pub fn new_activity(&self, directory: Option<String>, clock: Clock) -> DiskActivity {
        let (activity, times) = ActivityTimes::with_activity(clock);
        let mut locked = self.lock();
        locked.activities.entry(directory).or_default().push(times);
        activity
    }

    pub fn set_offline(&self) {
        self.0.is_offline.store(true, SeqCst);
    }

    /// When a write of log data last completed in `directory`. `None` is the home directory.
    pub fn written_at(&self, directory: &Option<String>) -> Monotonic {
        let locked = self.lock();
        last_write(locked.activities.get(directory).map_or(&[], Vec::as_slice))
    }

    /// The absolute path of this node's data directory.
    pub fn directory(&self) -> String {
        self.lock().directory.clone()
    }

    /// How long this node's disk has made no progress.
    pub fn stall(&self) -> Duration {
        self.lock().stall
    }

    /// The faults of all nodes, as far as this node knows them.
    pub fn faults(&self) -> Vec<NodeFault> {
        self.lock().faults.clone()
    }

    /// The expiry time of the last lease (the controller's promise not to fence this broker) that the broker gave up because its disk hung.
    /// A lease that expires at or before this time is invalid.
    #[inline]
    pub fn lease_revoked_until(&self) -> Monotonic {
        Monotonic::ZERO + Duration::from_nanos(self.0.lease_revoked_until_ns.load(SeqCst))
    }

    /// A committed metadata image that the active controller sent because this node's disk hangs. It is newer than this node's own image and is
    /// not stored on its disk, so only responses to clients may use it.
    #[inline]
    pub fn relayed_image(&self) -> Option<Arc<MetadataImage>> {
        if !self.0.has_relayed_image.load(SeqCst) {
            return None;
        }
        self.lock().relayed_image.clone()
    }

    pub(super) fn set_directory(&self, directory: String) {
        self.lock().directory = directory;
    }

    /// Whether the directory of the metadata log has failed, or all log directories have.
    pub fn is_offline(&self) -> bool {
        self.0.is_offline.load(SeqCst)
    }

    /// Returns the longest disk stall of any directory, and that directory. `measure` computes one directory's stall from two times: since when
    /// its pending operations have made no progress (`None` if there are none), and when its last write completed.
    pub(super) fn longest_stall(
        &self,
        mut measure: impl FnMut(Option<Monotonic>, Monotonic) -> Duration,
    ) -> (Duration, String) {
        let locked = self.lock();
        let mut longest = (measure(None, Monotonic::ZERO), &locked.directory);
        for (directory, all) in &locked.activities {
            let waits_since = all.iter().filter_map(|times| times.waits_since()).min();
            let stall = measure(waits_since, last_write(all));
            if stall > longest.0 {
                longest = (stall, directory.as_ref().unwrap_or(&locked.directory));
            }
        }
        (longest.0, longest.1.clone())
    }

    pub(super) fn revoke_lease(&self, until: Monotonic) {
        let revoked_until_ns = &self.0.lease_revoked_until_ns;
        revoked_until_ns.fetch_max(until.as_ns(), SeqCst);
    }

    pub(super) fn set_relayed_image(&self, image: Option<Arc<MetadataImage>>) {
        let has_image = image.is_some();
        self.lock().relayed_image = image;
        self.0.has_relayed_image.store(has_image, SeqCst);
    }

    pub(super) fn show(&self, stall: Duration, faults: Vec<NodeFault>) {
        let mut locked = self.lock();
        (locked.stall, locked.faults) = (stall, faults);
    }

    fn lock(&self) -> MutexGuard<'_, Locked> {
        self.0.locked.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn last_write(activities: &[Arc<ActivityTimes>]) -> Monotonic {
    let times = activities.iter().map(|times| times.written_at());
    times.max().unwrap_or(Monotonic::ZERO)
}
