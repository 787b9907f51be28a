//! Truncates follower logs to remove records that the leader does not have, and records that are damaged. Each follower subscribes again
//! after its log has been reopened. Resets of a log to the state in the remote store use the same queue, also on replicas that are about to lead.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;

use crate::context::ShardContext;
use crate::hosted::health::Damage;
use crate::hosted::partition::HostedPartition;
use crate::hosted::table::PartitionTable;
use crate::lifecycle::hosting::Hosting;
use crate::lifecycle::truncator::{NotTruncated, Truncator};
use crate::partition_queue::PartitionQueue;
use corelog_base::model::{LeaderEpoch, Offset};
use corelog_io::event::Signal;
use corelog_io::executor;
use corelog_io::fifo_lock::FifoLockGuard;
use corelog_metadata::Partition;
use corelog_partition::replication::divergence;
use corelog_peer::replication_message::{Cut, Span};
use corelog_storage::local_start::LocalStart;
use corelog_storage::recovery::truncation::{Removed, TruncationError};

/// The maximum number of concurrent truncations. A failover may cause many truncations, and each waits for about a dozen syncs.
const TRUNCATIONS_AT_ONCE_MAX: usize = 64;

pub struct Truncations {
    context: Rc<ShardContext>,
    resets: Rc<PartitionQueue>,
    table: Rc<PartitionTable>,
    hosting: Rc<Hosting>,
    truncator: Rc<Truncator>,
    /// The queued truncations, at most one per partition.
    waiting: RefCell<VecDeque<Order>>,
    added: Signal,
}

struct Order {
    partition: Rc<HostedPartition>,
    /// The truncation is skipped if the leader epoch has changed.
    epoch: LeaderEpoch,
    left: Left,
}

/// What remains of the log after the truncation.
enum Left {
    Below(Offset),
    /// The records below `to`, for the repair of damage. The leader has verified that it can read its own log from `verified_from` on.
    BelowDamage {
        to: Offset,
        verified_from: Offset,
    },
    NothingAt(Offset),
    /// Like `Below`, or no records with `None`. The removed records may be committed, so they are kept in `__set_aside/`.
    BelowSetAside(Option<Offset>),
    /// No local records. The log keeps only its state about the earlier records, which tiered storage has moved to the remote store.
    Evicted(Removed),
    /// No records. The log continues with this state from the remote store.
    Reset(Box<LocalStart>, Removed),
    /// No records, but the log start offset is kept. The log continues at this offset, as if local retention had deleted the earlier records.
    NothingBelow(Offset),
}

impl Truncations {
    pub fn new(
        context: &Rc<ShardContext>,
        resets: &Rc<PartitionQueue>,
        table: &Rc<PartitionTable>,
        hosting: &Rc<Hosting>,
        truncator: &Rc<Truncator>,
    ) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            resets: resets.clone(),
            table: table.clone(),
            hosting: hosting.clone(),
            truncator: truncator.clone(),
            waiting: RefCell::default(),
            added: Signal::new(),
        })
    }

    pub fn on_leader_request(&self, partition: &Rc<HostedPartition>, truncation: Cut) {
        let replica = partition.replica();
        let log = replica.log();
        self.order(
            partition,
            match truncation {
                Cut::Diverged(common) => {
                    let end = replica.log_end();
                    let to = divergence::truncation_offset(
                        log.epochs(),
                        log.local_start()..end.offset,
                        common,
                    );
                    // After an unclean election, save all removed records in `__set_aside/`: the high watermark lags after a crash, so records
                    // above it may be committed too.
                    let image = self.context.newest_image();
                    let state = image.partition(partition.id());
                    let unclean_epoch = state.and_then(Partition::unclean_election_epoch);
                    if to.unwrap_or(log.start()) < replica.high_watermark()
                        || unclean_epoch > Some(end.epoch)
                    {
                        Left::BelowSetAside(to)
                    } else {
                        to.map_or(Left::NothingAt(Offset::ZERO), Left::Below)
                    }
                }
                Cut::Refill(verified_from) => {
                    let damage = partition.health().damage();
                    let damaged_from = damage.map(|damage| segment_of(partition, damage.from));
                    let removed = if self.truncator.starts_above_elected_log(partition) {
                        Removed::SetAside
                    } else {
                        Removed::Discard
                    };
                    match verified_from.max(damaged_from.unwrap_or(verified_from)) {
                        to if to > log.local_start() => Left::BelowDamage { to, verified_from },
                        _ if partition.has_evicted() && !partition.reset().wants_recopy() => {
                            Left::Evicted(removed)
                        }
                        _ if removed == Removed::SetAside => Left::BelowSetAside(None),
                        _ => Left::NothingAt(Offset::ZERO),
                    }
                }
                Cut::StartOver(at) => Left::NothingAt(at.max(Offset::ZERO)),
                Cut::Evicted(local_start) => return self.request_reset(partition, local_start),
                Cut::Unavailable(local_start) => Left::NothingBelow(local_start),
                Cut::Recopy => return self.request_recopy(partition),
            },
        );
    }

    /// Requests a reset, which restarts the log at the end of a remote segment, because the leader no longer has the next records on disk. The
    /// log stays as it is until the store has answered. If the store lacks the records, the follower asks the leader again after a back-off.
    fn request_reset(&self, partition: &HostedPartition, local_start: Offset) {
        if let Some(role) = partition.follower() {
            let now = self.context.clock().monotonic();
            partition.health().on_replication_failure(false, now);
            partition
                .reset()
                .on_leader_evicted(role.epoch(), local_start);
            self.resets.enqueue(partition.id());
        }
    }

    /// Makes a follower that lacks the log's first records replicate the whole log again, by marking it as damaged. As in any repair, it then
    /// deletes nothing until the controller cannot elect it and the leader has verified that it can resend the records.
    fn request_recopy(&self, partition: &HostedPartition) {
        if let Some(role) = partition.follower().filter(|_| partition.has_evicted()) {
            let (from, found_in) = (partition.evicted_end(), role.epoch());
            tracing::info!(topic = %partition.topic(), partition = %partition.id().partition, local_start = %from, "replica lacks the log's first records; copying the log again");
            partition.reset().request_recopy();
            partition.health().on_damage(Damage { from, found_in });
            self.context.reviews().enqueue(partition.id());
        }
    }

    /// Empties the log and continues it at `offset`. Keeps the log start offset, because a replica that is down may have the records below `offset`.
    async fn skip_to(
        &self,
        partition: &Rc<HostedPartition>,
        offset: Offset,
        lock: &FifoLockGuard,
    ) -> Result<Offset, NotTruncated> {
        let (id, image) = (partition.id(), self.context.newest_image());
        let log_start = image
            .partition(id)
            .map_or(offset, |state| state.log_start.min(offset));
        let removed = if partition
            .local_offsets_in(log_start..Offset(i64::MAX))
            .is_empty()
        {
            Removed::Discard
        } else {
            Removed::SetAside
        };
        let start = LocalStart::without_state(id, log_start..offset);
        self.truncator.reset(partition, start, removed, lock).await
    }

    /// The offsets that a repair may delete because of damage at `offset`: the damaged segment and all later segments. In a compacted log
    /// with transactions that is the whole log, because the truncation continues to a point where no transaction is open. If the
    /// truncation finds that it needs more, as in a formerly compacted log, it fails, and the next repair covers the whole log.
    pub fn span_of_damage(partition: &HostedPartition, offset: Offset) -> Span {
        let replica = partition.replica();
        let is_compacted = partition.config().cleanup_policy.compact;
        let from = if partition.reset().wants_recopy() {
            // Include the records that this replica no longer has on disk: it will fetch them again, so the leader must be able to read them.
            replica.log().start().min(replica.log().base())
        } else if is_compacted && !replica.producers().transactions().is_empty() {
            replica.log().base()
        } else {
            segment_of(partition, offset)
        };
        let end = replica.log().end().offset;
        Span { from, end }
    }

    fn order(&self, partition: &Rc<HostedPartition>, left: Left) {
        if let Some(role) = partition.follower()
            && partition
                .health()
                .is_ready(self.context.clock().monotonic())
        {
            self.push(partition, role.epoch(), left);
        }
    }

    /// Queues a reset: the log is emptied and continues from `start`, the state at the end of a remote segment. The replica must not be leading.
    pub fn reset(&self, partition: &Rc<HostedPartition>, start: LocalStart, evicted: Removed) {
        if let Some(epoch) = self.newest_epoch(partition) {
            // Record a failure only to end the follower's replication subscription.
            let now = self.context.clock().monotonic();
            partition.health().on_replication_failure(false, now);
            partition.streams().notify();
            self.push(partition, epoch, Left::Reset(Box::new(start), evicted));
        }
    }

    fn newest_epoch(&self, partition: &HostedPartition) -> Option<LeaderEpoch> {
        let image = self.context.newest_image();
        Some(image.partition(partition.id())?.leader_epoch)
    }

    fn push(&self, partition: &Rc<HostedPartition>, epoch: LeaderEpoch, left: Left) {
        partition.parked().drop_replicated();
        partition.health().set_truncating(true);
        self.waiting.borrow_mut().push_back(Order {
            partition: partition.clone(),
            epoch,
            left,
        });
        self.added.raise();
    }

    /// Runs for the lifetime of the shard.
    pub async fn run(self: Rc<Self>) {
        loop {
            while self.waiting.borrow().is_empty() {
                self.added.wait().await;
            }
            let lock = Rc::new(self.hosting.lock().await);
            let orders = std::iter::from_fn(|| self.waiting.borrow_mut().pop_front())
                .take(TRUNCATIONS_AT_ONCE_MAX);
            let tasks: Vec<_> = orders
                .map(|it| executor::spawn_local(self.clone().execute(it, lock.clone())))
                .collect();
            for task in tasks {
                task.await;
            }
        }
    }

    async fn execute(
        self: Rc<Self>,
        Order {
            partition,
            epoch,
            left,
        }: Order,
        lock: Rc<FifoLockGuard>,
    ) {
        let is_reset = matches!(left, Left::Reset(..));
        let is_wanted = || {
            if is_reset {
                let (image, me) = (self.context.newest_image(), self.context.me());
                self.newest_epoch(&partition) == Some(epoch)
                    && partition.wanted_reset(&image, me).is_some()
            } else {
                partition.follower().is_some_and(|it| it.epoch() == epoch)
            }
        };
        if is_wanted() {
            let result = match left {
                Left::Below(to) => self.truncator.truncate_to(&partition, to, &lock).await,
                Left::BelowDamage { to, verified_from } => {
                    self.truncator
                        .truncate_within(&partition, to, Some(verified_from), &lock)
                        .await
                }
                Left::BelowSetAside(to) => {
                    self.truncator.set_aside_from(&partition, to, &lock).await
                }
                Left::NothingAt(at) => self.truncator.start_over(&partition, at, &lock).await,
                Left::Evicted(removed) => {
                    self.truncator
                        .remove_local_records(&partition, removed, &lock)
                        .await
                }
                Left::Reset(start, evicted) => {
                    self.truncator
                        .reset(&partition, *start, evicted, &lock)
                        .await
                }
                Left::NothingBelow(offset) => self.skip_to(&partition, offset, &lock).await,
            };
            let is_open_anew = self
                .table
                .get(partition.id())
                .filter(|_| partition.is_gone());
            let open = is_open_anew.or_else(|| is_wanted().then(|| partition.clone()));
            if let (Some(open), Err(why)) = (open, result) {
                self.on_failed_truncation(&open, &why);
            }
        }
        partition.health().set_truncating(false);
        partition.streams().notify();
    }

    fn on_failed_truncation(&self, open: &HostedPartition, why: &NotTruncated) {
        open.health()
            .on_replication_failure(false, self.context.clock().monotonic());
        let damaged_from = match why {
            NotTruncated::Refused(_) | NotTruncated::Failed(TruncationError::File(_)) => return,
            NotTruncated::Failed(TruncationError::Damaged { from, .. }) => *from,
            NotTruncated::Failed(_) => open.replica().log().local_start(),
        };
        open.report_damage(damaged_from, &self.context);
    }
}

/// The base offset of the segment that holds `offset`.
fn segment_of(partition: &HostedPartition, offset: Offset) -> Offset {
    let replica = partition.replica();
    let log = replica.log();
    let segment = log.sealed().find(offset.min(log.end().offset.plus(-1)));
    segment.map_or(log.active().base_offset(), |segment| segment.base_offset())
}
