//! Copies the leader's loss marks to a follower that is catching up. That follower gets a log whose lost offsets were assigned again, and must
//! tell the coordinators so if it becomes leader. After a reassignment, no other replica may know.

use std::iter;
use std::rc::Rc;
use std::time::Duration;

use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use crate::hosted::table::PartitionTable;
use crate::lifecycle::losses::add_marks;
use crate::partition_queue::PartitionQueue;
use crate::transaction_calls::calls::TransactionCalls;
use corelog_base::model::losses::Losses;
use corelog_base::model::{LeaderEpoch, TopicPartition};
use corelog_io::{dir, executor};
use corelog_partition::replica::KeepsLossMarks;

/// The most partitions that are asked for together. The others wait in the queue.
const BATCH_MAX: usize = 256;

/// The pause after a leader has not answered. It may not know yet that it leads.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

pub struct InheritedLosses {
    context: Rc<ShardContext>,
    table: Rc<PartitionTable>,
    calls: TransactionCalls,
    queue: PartitionQueue,
}

impl InheritedLosses {
    pub fn new(
        context: &Rc<ShardContext>,
        table: &Rc<PartitionTable>,
        calls: &TransactionCalls,
    ) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            table: table.clone(),
            calls: calls.clone(),
            queue: PartitionQueue::default(),
        })
    }

    /// Call this when the metadata of a followed partition has changed. A log that is still in its first epoch has survived no crash.
    pub(super) fn on_following(&self, id: TopicPartition) {
        let image = self.context.newest_image();
        if image.partition(id).is_some_and(|state| {
            state.leader_epoch > LeaderEpoch::FIRST && !state.isr.contains(&self.context.me())
        }) {
            self.queue.enqueue(id);
        }
    }

    /// Runs for the lifetime of the shard.
    pub async fn run(self: Rc<Self>) {
        loop {
            let first = self.queue.next().await;
            let queued = iter::once(first).chain(iter::from_fn(|| self.queue.take()));
            let is_followed =
                |id: &_| (self.table.get(*id)).is_some_and(|it| it.follower().is_some());
            let ids: Vec<_> = queued.filter(is_followed).take(BATCH_MAX).collect();
            let reports = self.calls.losses(&ids).await;
            for (&id, losses) in ids.iter().zip(&reports) {
                match (self.table.get(id), losses) {
                    (Some(partition), Some(losses)) => self.inherit(partition, losses),
                    _ => self.queue.enqueue(id),
                }
            }
            if reports.contains(&None) {
                executor::sleep(RETRY_PAUSE).await;
            }
        }
    }

    fn inherit(&self, partition: Rc<HostedPartition>, losses: &Losses) {
        let image = self.context.newest_image();
        // A damage mark fails commits. A replica that has always had the log has a mark of its own, unless it has lost nothing.
        let is_added = (image.partition(partition.id()))
            .is_some_and(|state| state.adding.contains(&self.context.me()));
        let new = partition.replica_mut().inherit_losses(losses, is_added);
        if new.is_empty() {
            return;
        }
        // One task for each partition, so that a hung disk delays no other.
        executor::spawn_local(async move {
            let Some(lock) = partition.directory().lock().await else {
                return;
            };
            let stored = lock.change(move |directory| {
                add_marks(directory, &new)?;
                dir::sync_dir(directory)
            });
            match stored.await {
                Ok(()) => {}
                Err(error) if error.is_disk_failure() && !partition.is_gone() => {
                    partition.writer().log_dir().fail(&error);
                }
                Err(error) => tracing::warn!(%error, "cannot store the leader's loss marks"),
            }
        })
        .detach();
    }
}
