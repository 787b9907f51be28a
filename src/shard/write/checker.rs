//! Whether a batch may be appended: at once where that takes little time, else in steps between which others run.

use std::rc::Rc;

use bytes::Bytes;

use crate::config::{self, TopicConfig};
use crate::io::executor;
use crate::model::limits::CHECK_STEP_BYTES;
use crate::model::limits::SLOW_CHECKS_PER_SHARD_MAX;
use crate::partition::checked_batch::CheckedBatch;
use crate::partition::leader::Acks;
use crate::record::validate::{Validation, validate_within};
use crate::record::{RecordValidation, TimestampType, ValidBatch, ValidationRules};
use crate::shard::command::PartitionError;
use crate::shard::context::ShardContext;
use crate::shard::hosted::parked::{BatchSource, UncheckedBatch};
use crate::shard::hosted::partition::HostedPartition;
use crate::shard::slots::Slots;

/// The first step of such a check, in bytes of a CRC or bytes that are inflated: less than a millisecond with the slowest codec.
const CHECK_FIRST_STEP_BYTES: usize = 256 * 1024;

/// The largest batch that the broker writes for itself, which is what the metadata of one group, or the commits of one turn, may take. A
/// larger group's member is refused with GROUP_MAX_SIZE_REACHED; commits beyond it go into the next batch.
const OWN_BATCH_BYTES_MAX: usize = 16 * 1024 * 1024;

/// What is asked of a batch that the broker wrote: nothing but that it is one.
const OWN_BATCHES: ValidationRules = ValidationRules {
    batch_bytes_max: OWN_BATCH_BYTES_MAX,
    timestamp_type: TimestampType::CreateTime,
    timestamp_before_max_ms: i64::MAX,
    timestamp_after_max_ms: i64::MAX,
    is_compacted: true,
    records: RecordValidation::Full,
};

pub struct Checker {
    context: Rc<ShardContext>,
    slots: Slots,
}

impl Checker {
    pub fn new(context: &Rc<ShardContext>) -> Self {
        Self {
            context: context.clone(),
            slots: Slots::new(SLOW_CHECKS_PER_SHARD_MAX),
        }
    }

    /// Why the partition takes no batch at present, whatever the batch is.
    pub fn check_takes(
        &self,
        partition: &HostedPartition,
        source: BatchSource,
    ) -> Result<(), PartitionError> {
        let is_own = source == BatchSource::Broker;
        if self.context.is_stopping() && !is_own {
            return Err(PartitionError::Stopping);
        }
        partition.check_usable()?;
        match self.context.log_dir().room() {
            room if room.takes(is_own) => Ok(()),
            room => Err(PartitionError::NoRoom(room)),
        }
    }

    /// Whether a batch that waits for `acks` could be confirmed.
    pub fn check_copies(
        &self,
        partition: &HostedPartition,
        acks: Acks,
    ) -> Result<(), PartitionError> {
        let replica = partition.replica.borrow();
        let followers = replica.leader()?.followers();
        let in_sync_count = self.context.in_sync_count(followers);
        let needed_count = followers.min_in_sync_count();
        let enough_replicas = (in_sync_count >= needed_count).then_some(()).ok_or(
            PartitionError::NotEnoughReplicas {
                in_sync_count,
                needed_count,
            },
        );
        match acks {
            Acks::All => enough_replicas.and_then(|()| partition.check_in_contact(&self.context)),
            Acks::Leader if partition.has_lease(&self.context) => Ok(()),
            // Without a lease acks=1 waits for the whole ISR.
            Acks::Leader => partition
                .check_in_contact(&self.context)
                .and(enough_replicas),
        }
    }

    /// `None`: the check costs more than `at_once_bytes`, from which its cost is taken otherwise.
    pub fn check_at_once(
        &self,
        partition: &HostedPartition,
        batch: &UncheckedBatch,
        at_once_bytes: &mut usize,
    ) -> Result<Option<ValidBatch>, PartitionError> {
        let rules = rules_for(&partition.config.get(), batch.source);
        validate_within(
            &batch.records,
            rules,
            self.context.clock().now(),
            at_once_bytes,
        )
        .map_err(PartitionError::InvalidBatch)
    }

    /// The batch, if it passed and may be appended now.
    pub async fn check_in_steps(
        &self,
        partition: &HostedPartition,
        records: Bytes,
        source: BatchSource,
    ) -> Result<CheckedBatch, PartitionError> {
        let epoch = partition.leader_epoch()?;
        let mut slot = None;
        loop {
            let rules = rules_for(&partition.config.get(), source);
            let mut validation = Validation::begin(
                &records,
                rules,
                self.context.inflate_bounds(),
                self.context.clock().now(),
            )
            .map_err(PartitionError::InvalidBatch)?;
            let mut step_bytes = CHECK_FIRST_STEP_BYTES;
            loop {
                executor::yield_if_needed().await;
                self.check_takes(partition, source)?;
                if source == BatchSource::Broker && partition.leader_epoch() != Ok(epoch) {
                    // The coordinator that wrote it has resigned.
                    return Err(PartitionError::NotLeader);
                }
                let passed = validation
                    .step(step_bytes)
                    .map_err(PartitionError::InvalidBatch)?;
                if let Some(valid) = passed {
                    return Ok(CheckedBatch::of(valid, records.clone()));
                }
                step_bytes = CHECK_STEP_BYTES;
                if slot.is_none() {
                    slot = self.slots.try_take();
                }
                if slot.is_none() {
                    break;
                }
            }
            // What waits for a slot holds nothing meanwhile: it begins anew.
            drop(validation);
            slot = Some(self.slots.take().await);
        }
    }
}

fn rules_for(config: &TopicConfig, source: BatchSource) -> ValidationRules {
    if source == BatchSource::Broker {
        return OWN_BATCHES;
    }
    let limit_ms = |ms: u64| i64::try_from(ms).unwrap_or(i64::MAX);
    ValidationRules {
        batch_bytes_max: config.max_message_bytes,
        timestamp_type: match config.message_timestamp_type {
            config::TimestampType::CreateTime => TimestampType::CreateTime,
            config::TimestampType::LogAppendTime => TimestampType::LogAppendTime,
        },
        timestamp_before_max_ms: limit_ms(config.message_timestamp_before_max_ms),
        timestamp_after_max_ms: limit_ms(config.message_timestamp_after_max_ms),
        is_compacted: config.cleanup_policy.compact,
        records: match config.record_validation {
            config::RecordValidation::Full => RecordValidation::Full,
            config::RecordValidation::Header => RecordValidation::Header,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shard::disk_guard::Room;
    use crate::shard::test_shard::{TestShard, batch};

    #[test]
    fn a_topics_limits_and_the_first_mark_of_the_disk_hold_for_producers_only() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[("max.message.bytes", "1000")]).await;
            let checker = Checker::new(&shard.parts.context);
            let check = |source| checker.check_in_steps(&partition, batch(500_000), source);
            assert!(matches!(
                check(BatchSource::Producer).await,
                Err(PartitionError::InvalidBatch(_))
            ));
            shard.parts.context.log_dir().set_room(Room::Reserve);
            assert!(
                checker
                    .check_takes(&partition, BatchSource::Producer)
                    .is_err()
            );
            assert!(check(BatchSource::Broker).await.is_ok());
        });
    }
}
