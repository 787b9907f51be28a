//! Makes a follower's loss marks follow its leader's log, because the follower must report that log's losses if it becomes leader.
//!
//! A follower outside the ISR copies the leader's marks before it subscribes. It drops its own once it is in sync.

use std::iter;
use std::rc::Rc;
use std::time::Duration;

use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use crate::hosted::replication::LeaderDamage;
use crate::partition_queue::PartitionQueue;
use crate::transaction_calls::calls::TransactionCalls;
use corelog_base::model::internal_topic::{TRANSACTION_STATE_TOPIC, is_internal};
use corelog_base::model::losses::Losses;
use corelog_base::model::{LeaderEpoch, TopicPartition};
use corelog_io::executor;
use corelog_metadata::MetadataImage;

/// The most partitions that are asked for together. The others wait in the queue.
const BATCH_MAX: usize = 256;

/// The pause after the leader has not answered. It may not know yet that it leads.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// The requests to one leader shard, so that a silent leader delays only its own followers.
#[derive(Default)]
pub(super) struct InheritedLosses {
    queue: PartitionQueue,
}

impl InheritedLosses {
    pub fn request(&self, id: TopicPartition) {
        self.queue.enqueue(id);
    }

    /// Serves the requests for the partitions that `member` finds, and puts each into `done`. Never completes.
    pub async fn run(
        &self,
        calls: &TransactionCalls,
        member: impl Fn(TopicPartition) -> Option<Rc<HostedPartition>>,
        done: &PartitionQueue,
    ) {
        let epoch_of = |id| Some(member(id)?.follower()?.epoch());
        loop {
            let first = self.queue.next().await;
            let queued = iter::once(first).chain(iter::from_fn(|| self.queue.take()));
            let (ids, epochs): (Vec<_>, Vec<_>) = queued
                .filter_map(|id| Some((id, epoch_of(id)?)))
                .take(BATCH_MAX)
                .unzip();
            let reports = calls.replica_losses(&ids).await;
            let lacks_report = reports.contains(&None);
            for ((id, epoch), losses) in ids.into_iter().zip(epochs).zip(reports) {
                let partition = member(id).filter(|_| epoch_of(id) == Some(epoch));
                let (Some(partition), Some(losses)) = (partition, losses) else {
                    self.request(id);
                    continue;
                };
                if partition.replica_mut().inherit_losses(&losses) {
                    partition.begin_storing_loss_marks();
                }
                (partition.replication()).set_leader_damage(LeaderDamage { epoch, losses });
                done.enqueue(id);
            }
            if lacks_report {
                executor::sleep(RETRY_PAUSE).await;
            }
        }
    }
}

/// Whether the follower must ask its leader before it subscribes. A leader in the first epoch has survived no crash, so only a follower
/// with marks of its own asks it. A damaged follower only requests a repair, which cannot bring it into the ISR.
pub(super) fn lacks_marks(partition: &HostedPartition, context: &ShardContext) -> bool {
    let has_marks = !partition.replica().loss_marks().is_empty();
    (partition.follower()).is_some_and(|role| has_marks || role.epoch() > LeaderEpoch::FIRST)
        && !is_in_sync(partition, context)
        && partition.health().damage().is_none()
        && partition.damage_of_current_leader().is_none()
}

/// Call this before a replica that the high watermark has not waited for stands for election. Its log can be the longest that a power loss
/// has left, and still lack batches of open transactions. Internal topics never defer their syncs.
pub fn note_missed_batches(partition: &Rc<HostedPartition>, image: &MetadataImage) {
    let losses = Losses {
        unsynced_before: Some(image.version()),
        ..Losses::default()
    };
    if image.topic(TRANSACTION_STATE_TOPIC).is_some()
        && !is_internal(partition.topic().as_str())
        && partition.replica_mut().inherit_losses(&losses.into())
    {
        partition.begin_storing_loss_marks();
    }
}

fn is_in_sync(partition: &HostedPartition, context: &ShardContext) -> bool {
    let image = context.newest_image();
    (image.partition(partition.id())).is_some_and(|state| state.isr.contains(&context.me()))
}
