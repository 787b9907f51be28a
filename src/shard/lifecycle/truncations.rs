//! Executes the steps that change a log's files: the truncations that a leader asks for, resets to the
//! state in the remote store, and an elected replica's skip forward. `removal::plan` decides what each
//! removes. The replica takes its next step when its log has been reopened.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use crate::hosted::table::PartitionTable;
use crate::lifecycle::hosting::Hosting;
use crate::lifecycle::roles::Roles;
use crate::lifecycle::truncator::{NotTruncated, Truncator};
use corelog_base::metrics::Counter;
use corelog_base::model::{LeaderEpoch, Offset};
use corelog_io::event::Signal;
use corelog_io::executor;
use corelog_io::fifo_lock::FifoLockGuard;
use corelog_partition::recovery::action::{Action, Skip};
use corelog_partition::recovery::facts::Damage;
use corelog_partition::recovery::removal::{self, Cause};
use corelog_peer::replication_message::Truncation;
use corelog_storage::local_start::LocalStart;
use corelog_storage::recovery::truncation_error::TruncationError;

/// The maximum number of concurrent truncations. A failover may cause many truncations, and each waits for about a dozen syncs.
const TRUNCATIONS_AT_ONCE_MAX: usize = 64;

/// How often an elected replica checks whether it may try to skip forward again.
const SKIP_RETRY: Duration = Duration::from_millis(100);

pub struct Truncations {
    context: Rc<ShardContext>,
    roles: Rc<Roles>,
    table: Rc<PartitionTable>,
    hosting: Rc<Hosting>,
    truncator: Rc<Truncator>,
    /// The queued truncations, at most one per partition.
    waiting: RefCell<VecDeque<Order>>,
    added: Signal,
}

struct Order {
    partition: Rc<HostedPartition>,
    /// The order is dropped if the leader epoch has changed.
    epoch: LeaderEpoch,
    work: Work,
}

enum Work {
    ForLeader(Cause),
    Reset(Cause),
    Skip,
}

impl Truncations {
    pub fn new(
        context: &Rc<ShardContext>,
        roles: &Rc<Roles>,
        table: &Rc<PartitionTable>,
        hosting: &Rc<Hosting>,
        truncator: &Rc<Truncator>,
    ) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            roles: roles.clone(),
            table: table.clone(),
            hosting: hosting.clone(),
            truncator: truncator.clone(),
            waiting: RefCell::default(),
            added: Signal::new(),
        })
    }

    pub fn on_leader_request(&self, partition: &Rc<HostedPartition>, truncation: Truncation) {
        let Some(role) = partition.follower() else {
            return;
        };
        let cause = match truncation {
            Truncation::Diverged(common) => Cause::Diverged(common),
            Truncation::Repair(read_from) => Cause::Repair(read_from),
            Truncation::StartOver(start) => Cause::LeaderStartsAt(start),
            Truncation::Unavailable(local_start) => {
                Cause::PrefixUnavailable(partition.id(), local_start)
            }
            Truncation::Evicted(local_start) => {
                return self.request_reset(partition, role.epoch(), local_start);
            }
            Truncation::Recopy => return self.request_recopy(partition, role.epoch()),
        };
        if partition
            .health()
            .is_ready(self.context.clock().monotonic())
        {
            self.push(partition, role.epoch(), Work::ForLeader(cause));
        }
    }

    /// The leader no longer has the next records on disk. The log stays as it is until the remote store
    /// has answered. If the store lacks the records, the follower asks the leader again after a back-off.
    fn request_reset(&self, partition: &HostedPartition, epoch: LeaderEpoch, local_start: Offset) {
        let now = self.context.clock().monotonic();
        partition.health().on_replication_failure(false, now);
        partition.reset().on_leader_evicted(epoch, local_start);
        self.roles.resets().enqueue(partition.id());
    }

    /// Makes a follower that lacks the log's first records replicate the whole log again, by marking it as damaged. As in any repair, it then
    /// deletes nothing until the controller cannot elect it and the leader has verified that it can resend the records.
    fn request_recopy(&self, partition: &HostedPartition, found_in: LeaderEpoch) {
        if partition.has_evicted() {
            let from = partition.evicted_end();
            tracing::info!(topic = %partition.topic(), partition = %partition.id().partition, local_start = %from, "replica lacks the log's first records; copying the log again");
            partition.reset().request_recopy();
            partition.health().on_damage(Damage { from, found_in });
            self.context.reviews().enqueue(partition.id());
        }
    }

    /// Queues a reset: the log is emptied and continues from `start`, the state at the end of a remote segment. `is_found` says that the
    /// store has the objects of the local records below that end. The replica must not be leading.
    pub fn reset(&self, partition: &Rc<HostedPartition>, start: LocalStart, is_found: bool) {
        if let Some(epoch) = self.newest_epoch(partition) {
            // Record a failure only to end the follower's replication subscription.
            let now = self.context.clock().monotonic();
            partition.health().on_replication_failure(false, now);
            partition.streams().notify();
            let start = Box::new(start);
            self.push(
                partition,
                epoch,
                Work::Reset(Cause::Reset { start, is_found }),
            );
        }
    }

    fn newest_epoch(&self, partition: &HostedPartition) -> Option<LeaderEpoch> {
        let image = self.context.newest_image();
        Some(image.partition(partition.id())?.leader_epoch)
    }

    fn push(&self, partition: &Rc<HostedPartition>, epoch: LeaderEpoch, work: Work) {
        partition.parked().drop_replicated();
        partition.health().set_truncating(true);
        self.waiting.borrow_mut().push_back(Order {
            partition: partition.clone(),
            epoch,
            work,
        });
        self.added.raise();
    }

    /// Runs for the lifetime of the shard.
    pub async fn run(self: Rc<Self>) {
        executor::spawn_local(self.clone().order_skips()).detach();
        loop {
            while self.waiting.borrow().is_empty() {
                self.added.wait().await;
            }
            let lock = Rc::new(self.hosting.lock().await);
            let orders = std::iter::from_fn(|| self.waiting.borrow_mut().pop_front())
                .take(TRUNCATIONS_AT_ONCE_MAX);
            let tasks: Vec<_> = orders
                .map(|order| executor::spawn_local(self.clone().execute(order, lock.clone())))
                .collect();
            for task in tasks {
                task.await;
            }
        }
    }

    /// Orders each queued skip, and checks it again until the replica has another step.
    async fn order_skips(self: Rc<Self>) {
        let skips = self.roles.skips();
        loop {
            let first = skips.next().await;
            let mut due =
                Vec::from_iter(std::iter::once(first).chain(std::iter::from_fn(|| skips.take())));
            due.retain(|&id| {
                let Some(partition) = self.table.get(id) else {
                    return false;
                };
                let (Some(_), Some(epoch)) =
                    (self.wanted_skip(&partition), self.newest_epoch(&partition))
                else {
                    return false;
                };
                if partition
                    .health()
                    .is_ready(self.context.clock().monotonic())
                {
                    self.push(&partition, epoch, Work::Skip);
                }
                true
            });
            executor::sleep(SKIP_RETRY).await;
            due.into_iter().for_each(|id| skips.enqueue(id));
        }
    }

    fn wanted_skip(&self, partition: &HostedPartition) -> Option<Skip> {
        let is_idle = partition.leader_epoch().is_err()
            && !partition.switch().is_suspended()
            && !self.context.is_stopping();
        match partition.next_action(&self.context)? {
            Action::Skip(skip) if is_idle => Some(skip),
            _ => None,
        }
    }

    async fn execute(self: Rc<Self>, order: Order, lock: Rc<FifoLockGuard>) {
        let Order {
            partition,
            epoch,
            work,
        } = order;
        if self.newest_epoch(&partition) == Some(epoch)
            && let Err(why) = self.perform(&partition, epoch, work, &lock).await
            && let Some(open) = self.table.get(partition.id())
            && (partition.is_gone() || self.newest_epoch(&partition) == Some(epoch))
        {
            self.on_failure(&open, &why);
        }
        partition.health().set_truncating(false);
        partition.streams().notify();
    }

    /// Does nothing if the work is no longer wanted.
    async fn perform(
        &self,
        partition: &Rc<HostedPartition>,
        epoch: LeaderEpoch,
        work: Work,
        lock: &FifoLockGuard,
    ) -> Result<(), NotTruncated> {
        let follows = partition
            .follower()
            .is_some_and(|role| role.epoch() == epoch);
        let wants_reset = || {
            partition.leader_epoch().is_err()
                && matches!(partition.next_action(&self.context), Some(Action::Reset(_)))
        };
        let cause = match work {
            Work::ForLeader(cause) if follows => cause,
            Work::Reset(cause) if wants_reset() => cause,
            Work::ForLeader(_) | Work::Reset(_) => return Ok(()),
            Work::Skip => match self.wanted_skip(partition) {
                Some(Skip::Restart(start)) => Cause::AllDeletedBelow(start),
                Some(Skip::Fill(to)) => {
                    return self
                        .truncator
                        .fill_gap(partition, to, epoch, lock)
                        .await
                        .map(drop);
                }
                None => return Ok(()),
            },
        };
        let is_reset = matches!(cause, Cause::Reset { .. } | Cause::PrefixUnavailable(..));
        let removal = partition.decide(&self.context, |facts, metadata| {
            removal::plan(cause, facts, metadata)
        });
        let removal = removal.expect("the newest image has the partition's leader epoch");
        let end = self.truncator.remove(partition, removal, lock).await?;
        if is_reset {
            if let Some(reopened) = self.table.get(partition.id()) {
                reopened.health().forget_damage_below(end);
            }
            self.context.metrics().count(Counter::RemoteResets, 1);
            tracing::info!(topic = %partition.topic(), partition = %partition.id().partition, %end, "reset a log to continue after evicted records");
        }
        Ok(())
    }

    fn on_failure(&self, open: &HostedPartition, why: &NotTruncated) {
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_shard::{TestShard, granted};
    use corelog_base::model::NodeId;
    use corelog_metadata::{Candidate, RequestedChange};

    /// More offsets than one segment can hold.
    const COMPACTED_END: Offset = Offset(5 << 30);

    #[test]
    fn a_winner_skips_to_the_compacted_end_and_stays_there_after_a_kill() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[("min.insync.replicas", "1")]).await;
            let _skipping = executor::spawn_local(shard.parts.truncations.clone().run());
            let id = partition.id();
            shard.produce(&partition, 10).await.unwrap();
            let image = shard.parts.context.newest_image();
            let state = image
                .partition(id)
                .unwrap()
                .changed(|state| state.replicas.push(NodeId(2)));
            let state = granted(id, state, RequestedChange::RaiseCompactedEnd(COMPACTED_END));
            let (node, end) = (TestShard::NODE, partition.replica().log_end());
            let elected = state.changed(|state| {
                state.set_leader(Some(node));
                state.candidates.push(Candidate { node, end });
            });
            shard.set_partition(id, &elected).await;
            shard.pass(3).await;
            shard.parts.context.grant_lease();
            assert_eq!(shard.produce(&partition, 10).await.unwrap(), COMPACTED_END);
            let shard = shard.restart_after_kill().await;
            let reopened = shard.parts.table.get(id).unwrap();
            assert!(reopened.health().damage().is_none() && reopened.damaged_ranges().is_empty());
            let replica = reopened.replica();
            assert_eq!(
                replica.log().start()..replica.log().end().offset,
                Offset::ZERO..COMPACTED_END.plus(1)
            );
        });
    }
}
