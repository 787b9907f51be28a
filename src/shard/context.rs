//! The context that all parts of a shard share: clocks, metrics, config, the metadata image, open files, memory and the router to other
//! cores.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use crate::follower_reads::FollowerReads;
use crate::lease::ShardLease;
use crate::log_dirs::LogDirs;
use crate::lost_objects::LostObjects;
use crate::memory_share::{CacheLoans, MemoryShare};
use crate::partition_queue::PartitionQueue;
use crate::pinned_buffers::PinnedBuffers;
use crate::router::Router;
use crate::send_turns::SendTurns;
use crate::shared_budgets::{Reservation, SharedBudgets};
use crate::unanswered_batches::UnansweredBatches;
use corelog_base::config::BrokerConfig;
use corelog_base::metrics::{Counter, Gauge, ShardMetrics};
use corelog_base::model::{BrokerEpoch, NodeId, ShardId, TimestampMs, TopicName, TopicPartition};
use corelog_base::record::DecompressionLimits;
use corelog_controller::{ClusterWatch, ControllerClient};
use corelog_io::chunk::ChunkPool;
use corelog_io::clock::Clock;
use corelog_metadata::shards::ShardOwners;
use corelog_metadata::{MetadataImage, Partition};
use corelog_partition::followers::Followers;
use corelog_storage::cache::{Cache, CacheBudget};
use corelog_storage::producers::expiry::Expiry;
use corelog_storage::reading::open_files::OpenFiles;
use corelog_storage::reading::read_ahead::ReadAhead;
use corelog_tiering::{Location, Store};
use corelog_writer::log_dir::LogDir;
use corelog_writer::open_ring::OpenRing;
use corelog_writer::{Buffers, DiskScheduler};

/// Everything that a shard needs to start, except its partitions.
pub struct ShardSetup {
    pub router: Router,
    pub controller: ControllerClient,
    pub cluster: ClusterWatch,
    pub clock: Clock,
    pub metrics: ShardMetrics,
    pub image: Arc<MetadataImage>,
    pub config: Arc<BrokerConfig>,
    pub cache_budget: CacheBudget,
    pub memory: MemoryShare,
    /// The most segment files that this shard may keep open.
    pub open_files_max: usize,
}

/// The broker's log directories, with this shard's journal in each.
pub struct ShardLogDirs {
    pub all: LogDirs,
    /// The shard's open journal file in each log directory, in the order of `all`. `None`: the shard writes there without a journal.
    pub rings: Vec<Option<OpenRing>>,
}

impl ShardSetup {
    pub(super) fn new_buffers(&self) -> Buffers {
        let files = OpenFiles::new(self.open_files_max, self.clock.clone());
        let pool = ChunkPool::new(self.memory.free_chunks_bytes);
        let cache = Cache::new(
            self.cache_budget.share(),
            pool.clone(),
            self.metrics.clone(),
        );
        let read_ahead = ReadAhead::new(
            cache.clone(),
            self.memory.read_blocks_bytes,
            files.clone(),
            self.metrics.clone(),
            self.clock.clone(),
        )
        .with_index_limit(self.cache_loans().index_bytes);
        Buffers {
            pool,
            files,
            cache,
            read_ahead,
        }
    }

    fn cache_loans(&self) -> CacheLoans {
        let shard_count = usize::from(self.router.shard_count());
        CacheLoans::new(self.cache_budget.size_bytes() / shard_count, self.memory)
    }
}

pub struct ShardContext {
    router: Router,
    clock: Clock,
    /// The jumps of the wall clock that the metrics have counted.
    clock_step_count: Cell<u64>,
    metrics: ShardMetrics,
    config: RefCell<Arc<BrokerConfig>>,
    image: RefCell<Arc<MetadataImage>>,
    newest_image: RefCell<Arc<MetadataImage>>,
    me: NodeId,
    /// The epoch of this process's registration.
    broker_epoch: Option<BrokerEpoch>,
    controller: ControllerClient,
    lease: ShardLease,
    reviews: PartitionQueue,
    repairs: PartitionQueue,
    lost_objects: LostObjects,
    memory: MemoryShare,
    budgets: SharedBudgets,
    cache_loans: CacheLoans,
    pinned: PinnedBuffers,
    unanswered: UnansweredBatches,
    buffers: Buffers,
    log_dirs: LogDirs,
    disk: Rc<DiskScheduler>,
    send_turns: SendTurns,
    follower_reads: FollowerReads,
    is_stopping: Cell<bool>,
}

impl ShardContext {
    pub(super) fn new(
        setup: ShardSetup,
        budgets: SharedBudgets,
        buffers: Buffers,
        log_dirs: LogDirs,
        disk: &Rc<DiskScheduler>,
    ) -> Rc<Self> {
        let cache_loans = setup.cache_loans();
        let (me, shard_count) = (setup.config.node_id, setup.router.shard_count());
        (setup.router.owners).replace(ShardOwners::of(&setup.image, me, shard_count));
        let ShardSetup {
            clock,
            metrics,
            memory,
            ..
        } = setup;
        Rc::new(Self {
            budgets,
            cache_loans,
            pinned: PinnedBuffers::new(cache_loans.pinned_bytes),
            unanswered: UnansweredBatches::new(memory.request_bytes),
            router: setup.router,
            newest_image: RefCell::new(unshared(&setup.image)),
            me,
            broker_epoch: setup.image.nodes().broker(me).map(|broker| broker.epoch),
            controller: setup.controller,
            lease: ShardLease::new(setup.cluster),
            reviews: PartitionQueue::default(),
            repairs: PartitionQueue::default(),
            lost_objects: LostObjects::default(),
            clock_step_count: Cell::new(0),
            send_turns: SendTurns::new(clock.clone()),
            follower_reads: FollowerReads::default(),
            log_dirs,
            disk: disk.clone(),
            config: RefCell::new(unshared(&setup.config)),
            image: RefCell::new(setup.image),
            is_stopping: Cell::new(false),
            clock,
            metrics,
            memory,
            buffers,
        })
    }

    pub fn router(&self) -> &Router {
        &self.router
    }

    pub fn clock(&self) -> &Clock {
        &self.clock
    }

    pub fn metrics(&self) -> &ShardMetrics {
        &self.metrics
    }

    pub fn memory(&self) -> MemoryShare {
        self.memory
    }

    /// The object store of tiered storage. `None` unless `remote.log.storage.system.enable` is set.
    pub fn store(&self) -> Option<&Store> {
        self.budgets.store.as_ref()
    }

    /// Where this cluster keeps a partition's objects in the store.
    pub fn store_location(&self, partition: TopicPartition) -> Location {
        let cluster = self.image.borrow().cluster_id();
        Location { cluster, partition }
    }

    pub(super) fn budgets(&self) -> &SharedBudgets {
        &self.budgets
    }

    /// The broker-wide total of a memory budget of which each shard has `share_bytes`.
    pub(super) fn of_all_shards(&self, share_bytes: usize) -> usize {
        share_bytes.saturating_mul(usize::from(self.router.shard_count()))
    }

    /// The memory limit for the groups and transactional ids of all shards together.
    pub(super) fn coordinator_bytes_max(&self) -> usize {
        self.of_all_shards(self.memory.group_bytes)
    }

    pub(super) fn cache_loans(&self) -> CacheLoans {
        self.cache_loans
    }

    pub(super) fn pinned(&self) -> &PinnedBuffers {
        &self.pinned
    }

    pub(super) fn unanswered(&self) -> &UnansweredBatches {
        &self.unanswered
    }

    /// The limits for decompressing one batch on this shard.
    pub(super) fn decompression_limits(&self) -> DecompressionLimits {
        DecompressionLimits::holding(self.memory.decompression_window_bytes)
    }

    /// The decompression limits with the memory of all shards combined. `None` if they are no larger than this shard's own limits.
    pub(super) fn large_decompression_limits(&self) -> Option<DecompressionLimits> {
        let bounds = DecompressionLimits::holding(
            self.of_all_shards(self.memory.decompression_window_bytes),
        );
        (bounds != self.decompression_limits()).then_some(bounds)
    }

    /// Reserves the `large_decompression_limits`. Waits until no other batch validation or offset lookup on this broker is using them.
    pub(super) async fn reserve_large_decompression_limits(
        &self,
    ) -> Option<(DecompressionLimits, Reservation)> {
        let bounds = self.large_decompression_limits()?;
        Some((bounds, self.budgets.large_decompression.reserve_all().await))
    }

    /// The broker's first log directory. For the log directory of a given partition, use `partition.writer().log_dir()`.
    pub fn log_dir(&self) -> &LogDir {
        self.disk.log_dir()
    }

    pub(super) fn log_dirs(&self) -> &LogDirs {
        &self.log_dirs
    }

    pub fn config(&self) -> Arc<BrokerConfig> {
        self.config.borrow().clone()
    }

    pub(super) fn set_config(&self, config: Arc<BrokerConfig>) {
        *self.config.borrow_mut() = config;
    }

    pub fn image(&self) -> Arc<MetadataImage> {
        self.image.borrow().clone()
    }

    pub(super) fn set_image(&self, image: Arc<MetadataImage>) {
        *self.image.borrow_mut() = image;
    }

    /// The metadata image that decides leadership and answers client requests. It is ahead of `image` while partition directories are being created
    /// or removed, so that failovers never wait for that.
    pub fn newest_image(&self) -> Arc<MetadataImage> {
        self.newest_image.borrow().clone()
    }

    /// Reads `newest_image` without touching its reference count, which all cores share.
    #[inline]
    pub fn read_newest_image<T>(&self, read: impl FnOnce(&MetadataImage) -> T) -> T {
        read(&self.newest_image.borrow())
    }

    /// The image of the committed metadata log on this node. Use it to decide whether a topic exists: the shard's own images may be older, and
    /// they lack a recreated topic until the old topic's directories are gone.
    pub fn committed_image(&self) -> Arc<MetadataImage> {
        let view = self.lease.cluster().view();
        view.map_or_else(|| self.newest_image(), |view| view.image.clone())
    }

    /// Whether this shard's replica of partition `id` is still the one that the partition state `newest` assigns to this broker. False once a
    /// reassignment has removed the replica and until the shard has deleted it, even if a later reassignment has given the partition back.
    pub(super) fn hosts_assigned_replica(&self, id: TopicPartition, newest: &Partition) -> bool {
        let image = self.image.borrow();
        let hosted = image
            .partition(id)
            .and_then(|state| state.assignment_epoch(self.me));
        hosted.is_some() && hosted == newest.assignment_epoch(self.me)
    }

    pub(super) fn set_newest_image(&self, image: Arc<MetadataImage>) {
        self.router.owners.replace(self.owners_in(&image));
        *self.newest_image.borrow_mut() = unshared(&image);
    }

    /// Which shards own this broker's replicas in `image`. Ignores the image if another process has registered with this node id.
    pub(super) fn owners_in(&self, image: &MetadataImage) -> ShardOwners {
        if image.nodes().broker(self.me).map(|broker| broker.epoch) == self.broker_epoch {
            ShardOwners::of(image, self.me, self.router.shard_count())
        } else {
            self.router.owners.borrow().clone()
        }
    }

    pub(super) fn me(&self) -> NodeId {
        self.me
    }

    pub(super) fn controller(&self) -> &ControllerClient {
        &self.controller
    }

    pub(super) fn cluster(&self) -> &ClusterWatch {
        self.lease.cluster()
    }

    /// Whether the broker holds its lease: the controller's promise not to fence it yet. If the lease has expired, this first checks for a renewal.
    pub(super) fn holds_lease(&self) -> bool {
        let now = self.clock.monotonic();
        if !self.lease.holds(now) {
            self.renew_lease();
        }
        self.lease.holds(now)
    }

    /// Grants a lease for an hour, because a test shard has no controller.
    #[cfg(test)]
    pub(super) fn grant_lease(&self) {
        self.lease
            .grant_until(self.clock.monotonic() + std::time::Duration::from_secs(3_600));
    }

    #[cfg(test)]
    pub(super) fn end_lease(&self) {
        self.lease.grant_until(self.clock.monotonic());
    }

    pub(super) fn renew_lease(&self) {
        self.lease.renew(self.newest_image.borrow().version());
    }

    /// The number of in-sync replicas, including the leader. While the controller quorum is lost, the ISR cannot shrink, so disconnected
    /// followers are left out of the count.
    pub(super) fn in_sync_count(&self, followers: &Followers) -> usize {
        if self.lease.is_deserted() {
            followers.subscribed_count()
        } else {
            followers.in_sync_count()
        }
    }

    /// The partitions that `IsrReview` must check, because they may need a request to the controller, such as an ISR change.
    pub(super) fn reviews(&self) -> &PartitionQueue {
        &self.reviews
    }

    /// The partitions in which a damaged segment was found.
    pub(super) fn repairs(&self) -> &PartitionQueue {
        &self.repairs
    }

    pub(super) fn lost_objects(&self) -> &LostObjects {
        &self.lost_objects
    }

    pub(super) fn files(&self) -> &OpenFiles {
        &self.buffers.files
    }

    pub(super) fn cache(&self) -> &Cache {
        &self.buffers.cache
    }

    pub(super) fn read_ahead(&self) -> &ReadAhead {
        &self.buffers.read_ahead
    }

    /// The read-ahead to use for a fetch from `topic`. Blocks read from the schema registry's topic do not stay in the cache: the registry reads
    /// its topic once and keeps the contents, so the cache would hold them a second time.
    pub(super) fn read_ahead_for(&self, topic: &TopicName) -> ReadAhead {
        if self.config.borrow().is_registry_topic(topic.as_str()) {
            self.buffers.read_ahead.transient()
        } else {
            self.buffers.read_ahead.clone()
        }
    }

    pub(super) fn pool(&self) -> &ChunkPool {
        &self.buffers.pool
    }

    /// Whether this is shard 0, which does the work that is needed only once per broker.
    pub(super) fn is_first(&self) -> bool {
        self.router.me() == ShardId(0)
    }

    pub fn is_stopping(&self) -> bool {
        self.is_stopping.get()
    }

    pub(super) fn set_stopping(&self) {
        self.is_stopping.set(true);
    }

    /// The disk scheduler. Use it only for the rate limits and counters that all log directories share.
    pub(super) fn disk(&self) -> &DiskScheduler {
        &self.disk
    }

    /// The count of client activity from which a new replication connection starts. On a busy broker it is already behind, because the
    /// connection's first heartbeat may come before the next request.
    pub(crate) fn earlier_served_count(&self) -> u64 {
        let is_busy = self.disk.has_clients();
        self.disk.served_count() - u64::from(is_busy)
    }

    pub fn send_turns(&self) -> &SendTurns {
        &self.send_turns
    }

    pub(super) fn follower_reads(&self) -> &FollowerReads {
        &self.follower_reads
    }

    /// The current time for computing ages, as retention does. One wrong clock cannot advance it.
    pub(super) fn judging_time(&self) -> TimestampMs {
        self.cluster().clock().judging(self.clock())
    }

    pub(super) fn producer_expiry(&self) -> Expiry {
        Expiry {
            now: self.judging_time(),
            now_ns: self.clock.monotonic().as_ns(),
            after_ms: self.config().producer_id_expiration_ms,
        }
    }

    /// The current time, for a timestamp whose age is computed later. One wrong clock cannot set it back.
    pub(super) fn stamping_time(&self) -> TimestampMs {
        self.cluster().clock().stamping(self.clock())
    }

    pub(super) fn publish_clock_metrics(&self) {
        let watch = self.cluster().clock();
        let step_count = watch.step_count();
        let new_count = step_count - self.clock_step_count.replace(step_count);
        self.metrics().count(Counter::ClockSteps, new_count);
        self.metrics()
            .set_gauge(Gauge::ClockHeldMs, watch.held_ms());
    }
}

/// A copy with a reference count of its own. Each request clones the `Arc` several times, and all
/// cores would otherwise write to one cache line.
fn unshared<T: Clone>(shared: &Arc<T>) -> Arc<T> {
    Arc::new(T::clone(shared))
}
