//! Answers queries about a partition's log: offsets by timestamp, end offsets of leader epochs, log sizes and active producers.

mod by_time;

use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use crate::command::{
    EpochEndItem, EpochEndReply, ListOffsetsItem, ListOffsetsReply, ListedOffset, LogSize,
    OffsetAt, ProducersReply, Tiers,
};
use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use crate::hosted::table::{PartitionTable, check_epoch};
use crate::partition_error::PartitionError;
use crate::read::remote_lookups::RemoteLookups;
use crate::read_item::ReadClient;
use crate::remote::objects::RemoteObjects;
use corelog_base::model::limits::SLOW_CHECKS_PER_SHARD_MAX;
use corelog_base::model::{IsolationLevel, LeaderEpoch, Offset, TimestampMs, TopicPartition};
use corelog_io::clock::Monotonic;
use corelog_io::executor::{self, Task};
use corelog_io::semaphore::{Permit, Semaphore};
use corelog_io::work_meter::spawn_metered;
use corelog_storage::reading::reader::TimestampedOffset;
use corelog_storage::segment::segment_key::SegmentKey;

/// The most lookups of one ListOffsets request that may wait for the remote store at the same time.
const REMOTE_LOOKUPS_MAX: usize = 64;

/// Why a lookup failed.
enum LookUpError {
    Refused(PartitionError),
    /// A segment was deleted or is being replaced by a compacted one. The lookup must be retried.
    SegmentReplaced(SegmentKey),
}

impl From<PartitionError> for LookUpError {
    fn from(why: PartitionError) -> Self {
        Self::Refused(why)
    }
}

pub struct Lookups {
    context: Rc<ShardContext>,
    table: Rc<PartitionTable>,
    /// Limits concurrent timestamp lookups. Each decompresses batches, and holds a decompression window and its largest record in memory.
    slots: Semaphore,
    objects: Rc<RemoteObjects>,
    remote: RemoteLookups,
}

impl Lookups {
    pub fn new(
        context: &Rc<ShardContext>,
        table: &Rc<PartitionTable>,
        objects: &Rc<RemoteObjects>,
    ) -> Rc<Self> {
        let slots = Semaphore::new(SLOW_CHECKS_PER_SHARD_MAX);
        Rc::new(Self {
            context: context.clone(),
            table: table.clone(),
            objects: objects.clone(),
            remote: RemoteLookups::new(context, objects, slots.clone()),
            slots,
        })
    }

    /// Answers ListOffsets. Lookups that may need the remote store run concurrently, and share one deadline from `timeout`.
    pub async fn list_offsets(
        self: &Rc<Self>,
        items: Vec<ListOffsetsItem>,
        timeout: Option<Duration>,
    ) -> Vec<ListOffsetsReply> {
        let mut replies = Vec::with_capacity(items.len());
        let mut running: VecDeque<(usize, Task<ListOffsetsReply>)> = VecDeque::new();
        let mut deadline = None;
        for item in items {
            if self.may_need_store(&item) {
                if running.len() == REMOTE_LOOKUPS_MAX
                    && let Some((index, task)) = running.pop_front()
                {
                    replies[index] = task.await;
                }
                let (lookups, deadline) = (
                    self.clone(),
                    *deadline.get_or_insert_with(|| self.deadline_after(timeout)),
                );
                let task =
                    spawn_metered(
                        async move { lookups.list_offset_until(item, Some(deadline)).await },
                    );
                running.push_back((replies.len(), task));
                replies.push(Ok(None));
            } else {
                replies.push(self.list_offset(item).await);
            }
            executor::yield_if_needed().await;
        }
        for (index, task) in running {
            replies[index] = task.await;
        }
        replies
    }

    fn may_need_store(&self, item: &ListOffsetsItem) -> bool {
        matches!(item.at, OffsetAt::Timestamp(_) | OffsetAt::MaxTimestamp)
            && self.table.get(item.partition).is_some_and(|partition| {
                !partition
                    .offsets_to_search_remotely(&self.context)
                    .is_empty()
            })
    }

    fn deadline_after(&self, timeout: Option<Duration>) -> Monotonic {
        let default =
            || Duration::from_millis(self.context.config().remote_log.list_offsets_timeout_ms);
        self.context.clock().monotonic() + timeout.unwrap_or_else(default)
    }

    /// Lets another reader decompress a batch, within the memory for lookups.
    pub async fn decompression_slot(&self) -> Permit {
        self.slots.acquire(1).await
    }

    pub async fn list_offset(&self, item: ListOffsetsItem) -> ListOffsetsReply {
        self.list_offset_until(item, None).await
    }

    async fn list_offset_until(
        &self,
        item: ListOffsetsItem,
        deadline: Option<Monotonic>,
    ) -> ListOffsetsReply {
        loop {
            let partition = self
                .table
                .readable(item.partition, item.current_epoch, item.client)?;
            match self.look_up(&partition, item, deadline).await {
                Err(LookUpError::SegmentReplaced(key)) => partition.segment_replaced(key).await?,
                Err(LookUpError::Refused(why)) => return Err(why),
                // A truncation may have taken the segments that the lookup should have searched.
                Ok(_) if partition.is_gone() => return Err(partition.why_gone()),
                Ok(found) => return Ok(found),
            }
        }
    }

    async fn look_up(
        &self,
        partition: &Rc<HostedPartition>,
        item: ListOffsetsItem,
        deadline: Option<Monotonic>,
    ) -> Result<Option<ListedOffset>, LookUpError> {
        let is_debugging = item.client == ReadClient::Debugging;
        let knows_end = match item.at {
            OffsetAt::Nowhere
            | OffsetAt::Earliest
            | OffsetAt::EarliestLocal
            | OffsetAt::LatestTiered
            | OffsetAt::EarliestPendingUpload => Ok(()),
            _ if is_debugging => Ok(()),
            _ => partition.check_knows_end(&self.context).await,
        };
        let epoch = match partition.follower() {
            Some(role) if is_debugging => role.epoch(),
            _ => partition.leader_epoch().map_err(PartitionError::from)?,
        };
        check_epoch(epoch, item.current_epoch)?;
        let without_time = |offset| TimestampedOffset {
            timestamp: TimestampMs::NONE,
            offset,
        };
        // As in Kafka, a debugging client (replica id -2) gets the end of this replica's log instead of the high watermark.
        let latest = if is_debugging {
            Some(partition.replica().durable_end())
        } else {
            partition.replica().settled_high_watermark()
        };
        let settled = knows_end.and(latest.ok_or(PartitionError::OffsetNotAvailable));
        // The last stable offset, for `read_committed`. `None` means that only the high watermark limits the result.
        let stable = (item.isolation == IsolationLevel::ReadCommitted && !is_debugging)
            .then(|| partition.replica().last_stable_offset());
        let found = match item.at {
            OffsetAt::Nowhere => None,
            // The first records may exist only on a replica that is down. Skip them, so that a new consumer does not wait for that replica.
            OffsetAt::Earliest if partition.is_prefix_unavailable(&self.context) => {
                Some(without_time(partition.evicted_end()))
            }
            OffsetAt::Earliest => Some(without_time(self.log_start(partition))),
            OffsetAt::EarliestLocal => Some(without_time(
                partition
                    .replica()
                    .log()
                    .local_start()
                    .max(self.log_start(partition)),
            )),
            OffsetAt::LatestTiered => {
                return Ok(self
                    .objects
                    .pointer(item.partition)
                    .map(|pointer| ListedOffset {
                        timestamp: TimestampMs::NONE,
                        offset: pointer.end.plus(-1),
                        leader_epoch: pointer.last_epoch,
                    }));
            }
            OffsetAt::EarliestPendingUpload => {
                let is_tiered = partition.config().tiering.is_enabled;
                is_tiered.then(|| without_time(self.pending_upload_start(partition)))
            }
            OffsetAt::Latest => Some(without_time(
                settled.clone().map(|end| stable.unwrap_or(end))?,
            )),
            OffsetAt::Timestamp(timestamp) => {
                match self
                    .first_in_both_tiers(partition, timestamp, deadline)
                    .await?
                {
                    None => settled.clone().map(|_| None)?,
                    found => found,
                }
            }
            OffsetAt::MaxTimestamp => {
                settled.clone()?;
                self.newest_in_both_tiers(partition, deadline).await?
            }
        };
        let replica = partition.replica();
        let epochs = replica.log().epochs();
        let is_hidden = |found: &TimestampedOffset| {
            let is_record = matches!(item.at, OffsetAt::Timestamp(_) | OffsetAt::MaxTimestamp);
            is_record && stable.is_some() && found.offset >= replica.last_stable_offset()
        };
        let found = match found {
            // The record is not below the last stable offset, so report no match. The leader may do so only if it knows the latest high watermark.
            Some(found) if is_hidden(&found) => settled.map(|_| None)?,
            found => found,
        };
        Ok(found.map(|found| ListedOffset {
            timestamp: found.timestamp,
            offset: found.offset,
            leader_epoch: epochs
                .epoch_of(found.offset)
                .filter(|_| item.at != OffsetAt::Latest)
                .unwrap_or(epoch),
        }))
    }

    fn log_start(&self, partition: &HostedPartition) -> Offset {
        let own = partition.replica().log().start();
        if !partition.is_unverified_leader() {
            return own;
        }
        // Return at least the log start offset in the metadata. A leader that lost records in a crash may have a log that ends below it.
        let image = self.context.newest_image();
        image
            .partition(partition.id())
            .map_or(own, |state| state.log_start.max(own))
    }

    fn pending_upload_start(&self, partition: &HostedPartition) -> Offset {
        let start = self.log_start(partition);
        self.objects
            .pointer(partition.id())
            .map_or(start, |pointer| pointer.end.max(start))
    }

    /// OffsetForLeaderEpoch: returns the largest epoch at or below the requested one, and its end offset (KIP-101, KIP-279).
    pub async fn epoch_end(&self, item: EpochEndItem) -> EpochEndReply {
        let partition = self.table.led_in(item.partition, item.current_epoch)?;
        let current = partition.leader_epoch()?;
        check_epoch(current, item.current_epoch)?;
        partition.check_knows_end(&self.context).await?;
        let end = partition
            .replica()
            .end_of_epoch_for_client(item.epoch, current);
        Ok(end.map_or((LeaderEpoch::UNKNOWN, Offset::UNKNOWN), |end| {
            (end.epoch, end.offset)
        }))
    }

    pub fn log_size(&self, partition: &HostedPartition) -> LogSize {
        let replica = partition.replica();
        let (log, tiering) = (replica.log(), partition.config().tiering);
        let tiers = tiering.is_enabled.then(|| {
            let start = self.pending_upload_start(partition);
            let pending = log.sealed_from(start).filter(|_| !tiering.is_copy_disabled);
            Tiers {
                remote_bytes: self
                    .objects
                    .pointer(partition.id())
                    .map_or(0, |pointer| pointer.size_bytes),
                upload_lag_bytes: pending.map(|segment| segment.size().0).sum(),
                local_start: log.local_start(),
                upload_stall: partition.uploads().stall(),
            }
        });
        LogSize {
            partition: partition.id(),
            size_bytes: log.size_bytes(),
            tiers,
        }
    }

    /// Answers DescribeProducers. Followers answer too: `kafka-transactions find-hanging --broker-id` asks about every replica of a broker.
    pub fn active_producers(&self, id: TopicPartition) -> ProducersReply {
        let partition = match self.table.led(id) {
            Err(PartitionError::NotLeader) => self.table.get(id).ok_or(PartitionError::NotLeader),
            other => other,
        }?;
        let (replica, expiry) = (partition.replica(), self.context.producer_expiry());
        let mut active = replica.producers().active_producers();
        active.retain(|producer| {
            !replica
                .producers()
                .has_expired(producer.producer_id, expiry)
        });
        Ok(active)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_shard::TestShard;

    #[test]
    fn an_epoch_without_records_has_the_end_offset_of_the_previous_epoch() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            for epoch in 0..4 {
                if epoch % 2 == 0 {
                    shard.produce(&partition, 10).await.unwrap();
                }
                shard.elect(&partition, Some(TestShard::NODE)).await;
            }
            let mut ends = Vec::new();
            for epoch in 0..=5 {
                let item = EpochEndItem {
                    partition: partition.id(),
                    current_epoch: LeaderEpoch(4),
                    epoch: LeaderEpoch(epoch),
                };
                let (epoch, end) = shard.parts.lookups.epoch_end(item).await.unwrap();
                ends.push((epoch.0, end.0));
            }
            assert_eq!(ends, [(0, 1), (0, 1), (2, 2), (2, 2), (4, 2), (-1, -1)]);
            let item = ListOffsetsItem {
                client: ReadClient::LeaderOnly,
                partition: partition.id(),
                current_epoch: LeaderEpoch(4),
                at: OffsetAt::Latest,
                isolation: Default::default(),
            };
            let latest = shard.parts.lookups.list_offset(item).await.unwrap();
            assert_eq!(latest.map(|it| it.leader_epoch), Some(LeaderEpoch(4)));
        });
    }

    #[test]
    fn a_timestamp_lookup_finds_a_record_in_a_sealed_segment() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            shard.fill_segments(&partition, 1).await;
            let at = OffsetAt::Timestamp(shard.parts.context.clock().now());
            shard.fill_segments(&partition, 2).await;
            let item = ListOffsetsItem {
                client: ReadClient::LeaderOnly,
                partition: partition.id(),
                current_epoch: LeaderEpoch::UNKNOWN,
                at,
                isolation: Default::default(),
            };
            let found = shard.parts.lookups.list_offset(item).await.unwrap();
            assert_eq!(found.map(|it| it.offset), Some(Offset(1)));
        });
    }
}
