//! Validates a batch before it is appended. A cheap validation runs at once. An expensive one runs in steps and yields to other tasks
//! between them. A valid batch that does not use its topic's `compression.type` is then recompressed.

use std::rc::Rc;

use bytes::Bytes;

use crate::context::ShardContext;
use crate::hosted::parked::{BatchSource, UncheckedBatch};
use crate::hosted::partition::HostedPartition;
use crate::partition_error::PartitionError;
use crate::write::at_once::AtOnce;
use corelog_base::config::{self, CompressionType, TopicConfig};
use corelog_base::metrics::Counter;
use corelog_base::model::limits::CHECK_STEP_BYTES;
use corelog_base::model::limits::SLOW_CHECKS_PER_SHARD_MAX;
use corelog_base::record::copied;
use corelog_base::record::recompress::{Recompression, RecompressionPlan};
use corelog_base::record::validate::{Validation, rejected_records, validate_within};
use corelog_base::record::{
    Compression, DecompressionLimits, InvalidBatch, RecordBatchHeader, RecordValidation,
    TimestampType, ValidBatch, ValidationRules,
};
use corelog_io::executor;
use corelog_io::semaphore::{Permit, Semaphore};
use corelog_partition::checked_batch::CheckedBatch;
use corelog_partition::leader::Acks;

/// The size of the first step of a slow validation, in bytes checksummed or decompressed. It takes under 1 ms with the slowest codec.
const CHECK_FIRST_STEP_BYTES: usize = 256 * 1024;

/// The size limit for a batch that the broker itself writes, such as coordinator records. It bounds one consumer group's metadata: a member that
/// would exceed it gets GROUP_MAX_SIZE_REACHED. It also bounds the offset commits of one event-loop iteration: the rest go into the next batch.
const OWN_BATCH_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The validation rules for a batch that the broker itself wrote. The topic's size and timestamp limits do not apply.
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
    slots: Semaphore,
    /// Limits the bytes that recompression adds to batches until they are written. The limit on request memory covers only the received size.
    growth: Semaphore,
}

impl Checker {
    pub fn new(context: &Rc<ShardContext>) -> Self {
        Self {
            context: context.clone(),
            slots: Semaphore::new(SLOW_CHECKS_PER_SHARD_MAX),
            growth: Semaphore::new(context.decompression_limits().window_bytes_max),
        }
    }

    /// Fails if the partition currently accepts no batches from `source`, regardless of their content.
    pub fn check_accepts_batches(
        &self,
        partition: &HostedPartition,
        source: BatchSource,
    ) -> Result<(), PartitionError> {
        let is_own = matches!(source, BatchSource::Broker | BatchSource::Marker);
        if self.context.is_stopping() && !is_own {
            return Err(PartitionError::Stopping);
        }
        partition.check_usable()?;
        if !is_own && partition.switch().refuses_producers() {
            return Err(PartitionError::NotLeader);
        }
        match partition.writer().log_dir().room() {
            room if room.takes(is_own) => Ok(()),
            room => Err(PartitionError::NoRoom(room)),
        }
    }

    /// Fails if too few replicas are in sync or reachable to acknowledge a batch with these `acks`.
    pub fn check_enough_replicas(
        &self,
        partition: &HostedPartition,
        acks: Acks,
    ) -> Result<(), PartitionError> {
        let replica = partition.replica();
        let leader = replica.leader()?;
        let followers = leader.followers();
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
            Acks::Leader if leader.is_unverified() => enough_replicas,
            Acks::Leader if partition.has_lease(&self.context) => Ok(()),
            // Without a lease from the controller, this broker may have been replaced as leader, so `acks=1` waits for the whole ISR.
            Acks::Leader => partition
                .check_in_contact(&self.context)
                .and(enough_replicas),
        }
    }

    /// Validates the batch without yielding, and subtracts the cost from `at_once`. Returns `None` if the batch needs `check_in_steps`.
    pub fn check_at_once(
        &self,
        partition: &HostedPartition,
        batch: &UncheckedBatch,
        at_once: &mut AtOnce,
    ) -> Result<Option<ValidBatch>, PartitionError> {
        if batch.source == BatchSource::Marker {
            return Ok(Some(ValidBatch::of_marker(&batch.records)));
        }
        if batch.source == BatchSource::Copy {
            let Some(left_bytes) = at_once.left_bytes.checked_sub(batch.records.len()) else {
                return Ok(None);
            };
            at_once.left_bytes = left_bytes;
            return copied::validate(&batch.records)
                .map(Some)
                .map_err(PartitionError::InvalidBatch);
        }
        let config = partition.config();
        if recompression_for(&config, batch.source, &batch.records).is_some() {
            return Ok(None);
        }
        let rules = rules_for(&config, batch.source);
        let (now, left_bytes) = (at_once.stamping_time, &mut at_once.left_bytes);
        match validate_within(&batch.records, &batch.header, rules, now, left_bytes) {
            // Only a validation in steps lists all rejected records.
            Err(InvalidBatch::Timestamp { .. }) => Ok(None),
            checked => checked.map_err(PartitionError::InvalidBatch),
        }
    }

    /// Validates the batch in steps, and recompresses it if needed. Returns the batch to append, and the memory that recompression has added.
    pub async fn check_in_steps(
        &self,
        partition: &HostedPartition,
        records: Bytes,
        source: BatchSource,
    ) -> Result<(CheckedBatch, Option<Permit>), PartitionError> {
        if source == BatchSource::Marker {
            self.check_accepts_batches(partition, source)?;
            return Ok((
                CheckedBatch::of(ValidBatch::of_marker(&records), records),
                None,
            ));
        }
        if source == BatchSource::Copy {
            executor::yield_if_needed().await;
            self.check_accepts_batches(partition, source)?;
            let valid = copied::validate(&records).map_err(PartitionError::InvalidBatch)?;
            return Ok((CheckedBatch::of(valid, records), None));
        }
        // Check the partition before its config is used: the topic may have been deleted while the batch waited in the partition's queue.
        partition.check_usable()?;
        let config = partition.config();
        let target = recompression_for(&config, source, &records);
        let mut rules = rules_for(&config, source);
        if target.is_some() {
            rules.records = RecordValidation::Full;
        }
        let validate = async |bounds, slot| {
            self.validate(partition, &records, source, rules, bounds, slot)
                .await
        };
        let mut validated = validate(self.context.decompression_limits(), None).await;
        if let Err(PartitionError::InvalidBatch(InvalidBatch::WindowTooLarge { .. })) = validated {
            // The batch needs more decompression memory, so retry with the large budget that all shards share. Take a permit for slow validations
            // (`slots`) first, so that no task holds that budget while it waits for a permit.
            let slot = self.slots.acquire(1).await;
            if let Some((bounds, _reservation)) =
                self.context.reserve_large_decompression_limits().await
            {
                validated = validate(bounds, Some(slot)).await;
            }
        }
        let (batch, plain_bytes) = validated?;
        let Some(target) = target else {
            return Ok((CheckedBatch::of(batch, records), None));
        };
        let plan = RecompressionPlan {
            batch,
            plain_bytes: plain_bytes.expect("all records were validated"),
            target,
            batch_bytes_max: rules.batch_bytes_max,
            bounds: self.context.decompression_limits(),
        };
        self.recompress(partition, &records, plan).await
    }

    async fn recompress(
        &self,
        partition: &HostedPartition,
        records: &[u8],
        plan: RecompressionPlan,
    ) -> Result<(CheckedBatch, Option<Permit>), PartitionError> {
        // Reserve the memory first, so that no task holds a permit for slow validations (`slots`) while it waits for memory.
        let growth = self.growth.acquire(plan.growth_bytes_max()).await;
        let _slot = if plan.is_one_step() {
            None
        } else {
            Some(self.slots.acquire(1).await)
        };
        executor::yield_if_needed().await;
        self.check_accepts_batches(partition, BatchSource::Producer)?;
        let mut recompression =
            Recompression::begin(plan, records).map_err(PartitionError::InvalidBatch)?;
        while !recompression.step().map_err(PartitionError::InvalidBatch)? {
            executor::yield_if_needed().await;
            self.check_accepts_batches(partition, BatchSource::Producer)?;
        }
        let (batch, bytes) = recompression
            .finish()
            .map_err(PartitionError::InvalidBatch)?;
        self.context
            .metrics()
            .count(Counter::BatchesRecompressed, 1);
        let growth = growth.keep(bytes.len().saturating_sub(records.len()));
        Ok((CheckedBatch::of(batch, bytes.into()), growth))
    }

    /// Validates the batch in steps, and yields between them. Returns the valid batch and its [`Validation::plain_bytes`].
    async fn validate(
        &self,
        partition: &HostedPartition,
        records: &[u8],
        source: BatchSource,
        rules: ValidationRules,
        bounds: DecompressionLimits,
        mut slot: Option<Permit>,
    ) -> Result<(ValidBatch, Option<usize>), PartitionError> {
        let epoch = partition.leader_epoch()?;
        loop {
            let mut validation =
                Validation::begin(records, rules, bounds, self.context.stamping_time())
                    .map_err(PartitionError::InvalidBatch)?;
            let mut step_bytes = CHECK_FIRST_STEP_BYTES;
            loop {
                executor::yield_if_needed().await;
                self.check_accepts_batches(partition, source)?;
                if source == BatchSource::Broker && partition.leader_epoch() != Ok(epoch) {
                    // Reject the batch: the leader epoch has changed, so the coordinator that wrote the batch has resigned.
                    return Err(PartitionError::NotLeader);
                }
                let passed = match validation.step(step_bytes) {
                    Ok(passed) => passed,
                    Err(invalid) => return Err(refusal(invalid, rejected_records(validation))),
                };
                if let Some(valid) = passed {
                    return Ok((valid, validation.plain_bytes()));
                }
                step_bytes = CHECK_STEP_BYTES;
                if slot.is_none() {
                    slot = self.slots.try_acquire(1);
                }
                if slot.is_none() {
                    break;
                }
            }
            // The shard is at its limit of concurrent slow validations. Free this one's memory, wait for a permit, and then start again.
            drop(validation);
            slot = Some(self.slots.acquire(1).await);
        }
    }
}

/// `InvalidBatch::Timestamp` has room for only one of the `rejected` records.
fn refusal(invalid: InvalidBatch, rejected: Vec<i32>) -> PartitionError {
    if rejected.len() <= 1 {
        return PartitionError::InvalidBatch(invalid);
    }
    PartitionError::InvalidTimestamps {
        first: Box::new(invalid),
        indexes: rejected,
    }
}

/// The compression to apply, or `None` to store the batch as sent. As in Kafka, a different compression level alone causes no recompression.
fn recompression_for(
    config: &TopicConfig,
    source: BatchSource,
    records: &[u8],
) -> Option<Compression> {
    let target = match config.compression_type {
        CompressionType::Producer => return None,
        CompressionType::Uncompressed => Compression::None,
        CompressionType::Gzip => Compression::Gzip {
            level: config.compression_gzip_level,
        },
        CompressionType::Snappy => Compression::Snappy,
        CompressionType::Lz4 => Compression::Lz4 {
            level: config.compression_lz4_level,
        },
        CompressionType::Zstd => Compression::Zstd {
            level: config.compression_zstd_level,
        },
    };
    let sent = RecordBatchHeader::parse(records)
        .ok()?
        .attributes
        .codec()
        .ok()?;
    (source == BatchSource::Producer && sent != target.codec()).then_some(target)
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
    use crate::test_shard::{TestShard, batch, builder};
    use corelog_base::record::Codec;
    use corelog_writer::disk_guard::Room;

    #[test]
    fn topic_limits_and_the_disk_high_watermark_apply_only_to_producers() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[("max.message.bytes", "1000")]).await;
            let checker = Checker::new(&shard.parts.context);
            let check = |source| checker.check_in_steps(&partition, batch(500_000), source);
            assert!(matches!(
                check(BatchSource::Producer).await,
                Err(PartitionError::InvalidBatch(_))
            ));
            shard.set_room(Room::Reserve);
            assert!(
                checker
                    .check_accepts_batches(&partition, BatchSource::Producer)
                    .is_err()
            );
            assert!(check(BatchSource::Broker).await.is_ok());
        });
    }

    #[test]
    fn a_batch_of_a_deleted_topic_is_not_refused_for_its_size() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[("max.message.bytes", "1000")]).await;
            let checker = Checker::new(&shard.parts.context);
            partition.set_gone(PartitionError::Unknown(partition.id()));
            let checked = checker.check_in_steps(&partition, batch(2000), BatchSource::Producer);
            assert!(matches!(checked.await, Err(PartitionError::Unknown(_))));
        });
    }

    #[test]
    fn a_batch_is_recompressed_only_if_its_codec_differs_from_the_topics() {
        TestShard::run(async |shard| {
            let checker = Checker::new(&shard.parts.context);
            for (name, stored) in [
                ("producer", None),
                ("uncompressed", Some(Codec::None)),
                ("gzip", Some(Codec::Gzip)),
                ("snappy", Some(Codec::Snappy)),
                ("lz4", Some(Codec::Lz4)),
                ("zstd", Some(Codec::Zstd)),
            ] {
                let configs = [
                    ("compression.type", name),
                    ("compression.gzip.level", "1"),
                    ("corelog.record.validation", "header"),
                ];
                let partition = shard.create(name, &configs).await;
                for codec in Codec::ALL {
                    let sent = Bytes::from(builder(50_000).codec(codec).build());
                    let checked =
                        checker.check_in_steps(&partition, sent.clone(), BatchSource::Producer);
                    let (batch, _) = checked.await.unwrap();
                    let stored = stored.unwrap_or(codec);
                    assert_eq!(batch.header().attributes.codec(), Ok(stored));
                    assert_eq!(*batch.bytes() == sent, stored == codec);
                }
            }
        });
    }
}
