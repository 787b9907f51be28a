//! Validates a consumer's fetch position against the log, and decides when the leader may reject the position.

use std::time::Duration;

use crate::command::ReadReply;
use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use crate::hosted::table::{PartitionTable, check_epoch};
use crate::partition_error::PartitionError;
use crate::read::follower_position;
use crate::read::no_tier::is_in_no_tier;
use crate::read::replica_selector::preferred_replica;
use crate::read_item::{ReadClient, ReadItem};
use corelog_base::model::NodeId;
use corelog_io::executor;
use corelog_metadata::LogEnd;

/// For this long after an election a fetch waits for the new leader's high watermark, even if other partitions have records. Clients back off
/// much longer after an error.
const NEW_LEADER_WAIT_MAX: Duration = Duration::from_millis(100);

/// Why a fetch gets no records, although it has no error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Detour {
    /// The consumer's records diverge from the log, at or before this epoch end offset.
    Diverged(LogEnd),
    /// The consumer should fetch from this follower.
    Redirected(NodeId),
}

/// Returns `Ok(None)` if this replica can serve the position.
pub fn check_position(
    partition: &HostedPartition,
    item: &ReadItem,
    context: &ShardContext,
) -> Result<Option<Detour>, PartitionError> {
    let replica = partition.replica();
    let Ok(leader) = replica.leader() else {
        return Ok(follower_position::check(partition, item, context)?.map(Detour::Diverged));
    };
    let epoch = leader.epoch();
    check_epoch(epoch, item.current_epoch)?;
    let (offset, last_epoch) = (item.offset, item.last_fetched_epoch);
    // An unverified leader (restarted after an unclean stop) may have lost the records at this position, so it must not reject the position.
    if leader.is_unverified() && offset >= replica.high_watermark() {
        partition.check_in_contact(context)?;
        return Err(PartitionError::OffsetNotAvailable);
    }
    let (start, end) = (replica.log().start(), replica.log().end().offset);
    // A consumer that is ahead of a mirror waits for the copy, instead of resetting its position.
    if offset > end && replica.leads_mirror() {
        partition.check_in_contact(context)?;
        return Err(PartitionError::OffsetNotAvailable);
    }
    let common = replica.end_of_epoch_for_client(last_epoch, epoch);
    let diverging = common.filter(|common| common.epoch < last_epoch || common.offset < offset);
    // As in Kafka, uncommitted records are in range, and an epoch after the leader's is not.
    if offset < start
        || offset > end && diverging.is_none()
        || last_epoch.is_known() && common.is_none()
    {
        return Err(PartitionError::OffsetOutOfRange { offset, start, end });
    }
    // Fail if this leader has lost contact with the cluster. Otherwise it would keep its consumers waiting while a new leader accepts records.
    if offset >= replica.visible_end(item.isolation).offset {
        partition.check_in_contact(context)?;
    }
    if !replica.can_answer_fetch(offset, || context.clock().monotonic())
        || is_in_no_tier(&replica, item, context)
    {
        return Err(PartitionError::OffsetNotAvailable);
    }
    Ok(match (diverging, item.client) {
        (Some(end), _) => Some(Detour::Diverged(end)),
        (None, ReadClient::InRackOf(broker)) => {
            let image = context.newest_image();
            preferred_replica(leader.followers(), &image, broker, offset)
                .filter(|_| partition.is_on_all_followers(offset, &image))
                .map(Detour::Redirected)
        }
        (None, _) => None,
    })
}

/// Whether [`await_new_leaders`] or [`verify_rejections`] may change this reply.
pub fn needs_recheck(reply: &ReadReply) -> bool {
    is_rejection(reply) || matches!(reply, Err(PartitionError::OffsetNotAvailable))
}

/// Waits briefly until the high watermarks of newly elected leaders are up to date. Returns whether one now is, so that another read is worthwhile.
pub async fn await_new_leaders(
    context: &ShardContext,
    table: &PartitionTable,
    items: &[ReadItem],
    replies: &[ReadReply],
) -> bool {
    let is_settled = |partition: &HostedPartition| {
        let replica = partition.replica();
        replica.settled_high_watermark().is_some()
    };
    let began = context.clock().monotonic();
    let mut has_settled = false;
    for (item, reply) in items.iter().zip(replies) {
        if !matches!(reply, Err(PartitionError::OffsetNotAvailable)) {
            continue;
        }
        let Ok(partition) = table.led(item.partition) else {
            continue;
        };
        let elected_at = partition
            .replica()
            .leader()
            .map_or(began, |leader| leader.elected_at());
        let wait = (elected_at.min(began) + NEW_LEADER_WAIT_MAX).since(context.clock().monotonic());
        if !wait.is_zero() {
            let _late = executor::timeout(wait, partition.until(is_settled)).await;
        }
        has_settled |= is_settled(&partition);
    }
    has_settled
}

/// Replaces OFFSET_OUT_OF_RANGE and diverging epochs in `replies` with another error, unless the leader is sure to know where the log ends.
/// A consumer resets its position after such a rejection, but the position may be valid in a newer leader's log.
pub async fn verify_rejections(
    context: &ShardContext,
    table: &PartitionTable,
    items: &[ReadItem],
    replies: &mut [ReadReply],
) {
    for (item, reply) in items.iter().zip(replies) {
        if !is_rejection(reply) {
            continue;
        }
        let checked = match table.led(item.partition) {
            Ok(partition) => partition.check_knows_end(context).await,
            Err(_) if is_rejected_by_follower(context, table, item) => Ok(()),
            Err(why) => Err(why),
        };
        if let Err(why) = checked {
            *reply = Err(why);
        }
        executor::yield_if_needed().await;
    }
}

/// Whether this replica rejects the fetch position as a follower too. The first rejection may have come while it was still the leader.
fn is_rejected_by_follower(
    context: &ShardContext,
    table: &PartitionTable,
    item: &ReadItem,
) -> bool {
    table.get(item.partition).is_some_and(|partition| {
        matches!(
            follower_position::check(&partition, item, context),
            Ok(Some(_)) | Err(PartitionError::OffsetOutOfRange { .. })
        )
    })
}

fn is_rejection(reply: &ReadReply) -> bool {
    match reply {
        Ok(done) => done.diverging_epoch.is_some(),
        Err(error) => matches!(error, PartitionError::OffsetOutOfRange { .. }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_shard::TestShard;
    use corelog_base::model::{LeaderEpoch, NodeId, Offset};

    #[test]
    fn a_new_leader_that_cannot_settle_serves_committed_records_but_reports_no_end() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            shard.produce(&partition, 10).await.unwrap();
            shard.add_silent_follower(&partition).await;
            let _uncommitted = shard.produce(&partition, 10);
            shard.pass(1).await;
            shard
                .change_partition(&partition, |state| {
                    state.replicas.push(NodeId(2));
                    state.leader_epoch.0 += 1;
                })
                .await;
            let can_answer = |offset| {
                let now = shard.parts.context.clock().monotonic();
                partition.replica().can_answer_fetch(Offset(offset), || now)
            };
            let refused = shard.offsets(&partition, 0).await;
            assert!(matches!(refused, Err(PartitionError::OffsetNotAvailable)));
            shard.pass(5).await;
            assert_eq!([0, 1, 2].map(can_answer), [true, false, false]);
        });
    }

    #[test]
    fn a_position_diverges_if_the_log_lacks_its_epoch_or_ends_that_epoch_earlier() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            // Offset 0 has epoch 0, and offset 1 has epoch 2. The leader is in epoch 4.
            for epoch in 0..4 {
                if epoch % 2 == 0 {
                    shard.produce(&partition, 10).await.unwrap();
                }
                shard.elect(&partition, Some(TestShard::NODE)).await;
            }
            let check = |epoch, offset| {
                let item = ReadItem {
                    partition: partition.id(),
                    offset: Offset(offset),
                    max_bytes: 1,
                    current_epoch: LeaderEpoch::UNKNOWN,
                    last_fetched_epoch: LeaderEpoch(epoch),
                    client: ReadClient::LeaderOnly,
                    isolation: Default::default(),
                };
                match check_position(&partition, &item, &shard.parts.context) {
                    Ok(None) => Ok(None),
                    Ok(Some(Detour::Diverged(end))) => Ok(Some((end.epoch.0, end.offset.0))),
                    Ok(Some(detour)) => panic!("{detour:?}"),
                    Err(PartitionError::OffsetOutOfRange { .. }) => Err("out of range"),
                    Err(error) => panic!("{error}"),
                }
            };
            for (epoch, offset) in [(-1, 2), (0, 0), (0, 1), (2, 2), (4, 2)] {
                assert_eq!(check(epoch, offset), Ok(None), "{epoch} {offset}");
            }
            assert_eq!(check(0, 2), Ok(Some((0, 1))));
            assert_eq!(check(1, 1), Ok(Some((0, 1))));
            assert_eq!(check(2, 9), Ok(Some((2, 2))));
            for (epoch, offset) in [(-1, 3), (5, 1), (1, -1)] {
                assert_eq!(
                    check(epoch, offset),
                    Err("out of range"),
                    "{epoch} {offset}"
                );
            }
        });
    }
}
