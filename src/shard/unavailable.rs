//! Finds the replicas of a shard that cannot serve requests, each with its reason, for the health
//! check and the metrics. It derives them from the shard's state each time, so a reason ends with
//! its cause.

use crate::hosted::partition::HostedPartition;
use crate::not_serving::Cause;
use crate::partition_error::PartitionError;
use crate::parts::Parts;
use corelog_base::metrics::{UnavailableCount, UnavailableReason};
use corelog_base::model::TopicPartition;
use corelog_base::model::internal_topic::is_internal;
use corelog_metadata::Loss;
use corelog_metadata::health::UnavailableReplica;
use corelog_partition::recovery::action::Action;
use corelog_partition::recovery::wait::Wait;

/// The most replicas that a shard lists. Leaders come first. The metrics count all.
const LISTED_MAX: usize = 1_000;

/// Lists the replicas, and publishes their numbers.
pub fn survey(parts: &Parts) -> Vec<UnavailableReplica> {
    let (image, me) = (parts.context.newest_image(), parts.context.me());
    let is_leader = |id| (image.partition(id)).is_some_and(|state| state.leader == Some(me));
    let open = parts.table.all().into_iter().filter_map(|partition| {
        let id = partition.id();
        Some((id, cause_of_open(parts, &partition, is_leader(id))?))
    });
    let pending = parts.table.pending().into_iter();
    let mut found: Vec<_> = open
        .chain(pending.map(|(id, _)| (id, cause_of_pending(parts, id))))
        .filter(|(id, _)| image.partition(*id).is_some())
        .collect();
    parts
        .not_serving
        .drop_brief(&mut found, parts.context.clock().monotonic());
    found.sort_by_cached_key(|(id, _)| (!is_leader(*id), *id));
    let leader_count = found.partition_point(|(id, _)| is_leader(*id));
    let (leaders, followers) = found.split_at(leader_count);
    for &reason in UnavailableReason::ALL {
        let count_in = |found: &[(TopicPartition, Cause)]| {
            let alike = found.iter().filter(|(_, cause)| cause.0 == reason);
            alike.count() as u64
        };
        let count = UnavailableCount {
            leaders: count_in(leaders),
            followers: count_in(followers),
        };
        count.publish(parts.context.metrics(), reason);
    }
    let listed = found.into_iter().take(LISTED_MAX);
    let replicas = listed.filter_map(|(id, (reason, detail))| {
        Some(UnavailableReplica {
            topic: image.topic_by_id(id.topic)?.name.to_string(),
            partition: id.partition.0,
            broker: me.0,
            reason,
            detail: detail.unwrap_or_else(|| reason.help().to_owned()),
        })
    });
    replicas.collect()
}

fn cause_of_pending(parts: &Parts, id: TopicPartition) -> Cause {
    let log_dirs = parts.context.log_dirs();
    let log_dir = log_dirs.index_of(id).map(|index| log_dirs.get(index));
    let detail = match parts.table.led(id) {
        Ok(_) | Err(PartitionError::NotLeader) => None,
        Err(PartitionError::NotOpened(why)) => Some(why.to_string()),
        Err(why) => Some(why.to_string()),
    };
    if log_dirs.is_missing(id) || parts.table.loss_of_pending(id) == Loss::Everything {
        (UnavailableReason::LogMissing, detail)
    } else if log_dir.is_none_or(|log_dir| log_dir.failure().is_some()) {
        (UnavailableReason::LogDirOffline, detail)
    } else if parts.hosting.long_recoveries().has(id) {
        (UnavailableReason::Recovering, None)
    } else if detail.is_some() {
        (UnavailableReason::NotOpen, detail)
    } else {
        let detail = "its log is closed for a truncation or a move";
        (UnavailableReason::NotServing, Some(detail.to_owned()))
    }
}

/// `None` if the replica serves its role.
fn cause_of_open(parts: &Parts, partition: &HostedPartition, is_leader: bool) -> Option<Cause> {
    let log_dir = partition.writer().log_dir();
    if let Some(why) = log_dir.failure() {
        return Some((UnavailableReason::LogDirOffline, Some(why.to_string())));
    }
    if let Some(damage) = partition.health().damage() {
        let detail = format!("its log is damaged from offset {} on", damage.from);
        return Some((UnavailableReason::Damaged, Some(detail)));
    }
    let not_serving = |detail: String| Some((UnavailableReason::NotServing, Some(detail)));
    let reason = match partition.next_action(&parts.context)? {
        Action::Wait(Wait::ForDiskSpace) => UnavailableReason::DiskFull,
        Action::Wait(Wait::ForSecondReplica) if is_leader => UnavailableReason::UnverifiedLeader,
        Action::Wait(wait) if is_leader || wait.concerns_one_partition() => {
            return not_serving(wait.to_string());
        }
        _ if !is_leader => return None,
        Action::Reset(_) => {
            return not_serving("it must first load the end of the remote log".into());
        }
        Action::Skip(_) => return not_serving("its log must first skip lost records".into()),
        _ => return cause_of_leader(parts, partition),
    };
    Some((reason, None))
}

fn cause_of_leader(parts: &Parts, partition: &HostedPartition) -> Option<Cause> {
    let log_dir = partition.writer().log_dir();
    let reason = if partition.leader_epoch().is_err() {
        let detail = "it is elected, but has not begun to lead";
        return Some((UnavailableReason::NotServing, Some(detail.to_owned())));
    } else if !(log_dir.room()).takes(is_internal(partition.topic().as_str())) {
        UnavailableReason::DiskFull
    } else if (partition.damaged_ranges().iter())
        .any(|range| partition.blocks_reads(range, &parts.context))
    {
        UnavailableReason::DamagedRecords
    } else {
        return None;
    };
    Some((reason, None))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hosted::table::OpenReason;
    use crate::not_serving::NOT_SERVING_GRACE;
    use crate::test_shard::TestShard;
    use corelog_base::model::Offset;
    use corelog_io::executor;
    use corelog_writer::disk_guard::Room;

    /// Also checks that the metrics agree.
    fn reasons(shard: &TestShard) -> Vec<UnavailableReason> {
        let replicas = survey(&shard.parts);
        let reasons = Vec::from_iter(replicas.iter().map(|replica| replica.reason));
        for reason in UnavailableReason::ALL {
            let count = UnavailableCount::of([&*shard.metrics], *reason);
            assert_eq!(count.leaders, u64::from(reasons.contains(reason)));
        }
        reasons
    }

    #[test]
    fn an_open_leader_is_listed_while_its_disk_is_full_or_offline() {
        TestShard::run(async |shard| {
            shard.create("t", &[]).await;
            shard.set_room(Room::Full);
            assert_eq!(reasons(&shard), [UnavailableReason::DiskFull]);
            shard.set_room(Room::Free);
            assert_eq!(reasons(&shard), []);
            shard.parts.context.log_dir().fail(&"a test");
            assert_eq!(reasons(&shard), [UnavailableReason::LogDirOffline]);
        });
    }

    #[test]
    fn a_failed_read_of_an_only_replica_is_listed_until_its_segment_reads_again() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[("segment.bytes", "1048576")]).await;
            shard.fill_segments(&partition, 2).await;
            partition.checkpoint().await.unwrap();
            assert!(!partition.report_unreadable(Offset(0), &shard.parts.context));
            assert_eq!(reasons(&shard), [UnavailableReason::DamagedRecords]);
            executor::spawn_local(shard.parts.repairer.clone().run()).detach();
            shard.pass(5).await;
            assert_eq!(reasons(&shard), []);
        });
    }

    #[test]
    fn a_closed_replica_is_listed_at_once_after_a_failure_and_otherwise_only_if_that_lasts() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            let (table, id) = (&shard.parts.table, partition.id());
            table.set_pending(
                id,
                OpenReason::Start,
                PartitionError::NotOpened("why".into()),
            );
            assert_eq!(reasons(&shard), [UnavailableReason::NotOpen]);
            table.set_lost(id, OpenReason::Start);
            assert_eq!(reasons(&shard), [UnavailableReason::LogMissing]);
            // A truncation holds this lock, so that no retry opens the log.
            let _lock = shard.parts.hosting.lock().await;
            table.set_pending(id, OpenReason::Start, PartitionError::NotLeader);
            assert_eq!(reasons(&shard), []);
            shard.pass(NOT_SERVING_GRACE.as_secs()).await;
            assert_eq!(reasons(&shard), [UnavailableReason::NotServing]);
            table.insert(partition);
            assert_eq!(reasons(&shard), []);
        });
    }
}
