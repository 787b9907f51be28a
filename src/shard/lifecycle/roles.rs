//! Gives each copy the role and the settings that the metadata names. Its log stays open meanwhile, and nothing here waits.

use std::rc::Rc;

use crate::config::TopicConfig;
use crate::metadata::Partition;
use crate::model::internal_topic::OFFSETS_TOPIC;
use crate::partition::leader::Leadership;
use crate::shard::command::PartitionError;
use crate::shard::context::ShardContext;
use crate::shard::groups::host::GroupHost;
use crate::shard::hosted::partition::HostedPartition;
use crate::shard::hosted::replies::Replies;
use crate::shard::lifecycle::opening::log_settings;
use crate::shard::write::activity::Activity;
use crate::shard::write::syncer::Syncer;

pub struct Roles {
    context: Rc<ShardContext>,
    replies: Rc<Replies>,
    syncer: Rc<Syncer>,
    activity: Rc<Activity>,
    groups: Rc<GroupHost>,
}

impl Roles {
    pub fn new(
        context: &Rc<ShardContext>,
        replies: &Rc<Replies>,
        syncer: &Rc<Syncer>,
        activity: &Rc<Activity>,
        groups: &Rc<GroupHost>,
    ) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            replies: replies.clone(),
            syncer: syncer.clone(),
            activity: activity.clone(),
            groups: groups.clone(),
        })
    }

    /// The copy leads if `state` says so. A new epoch is a new role, also for a copy that led before.
    pub fn assume(&self, partition: &Rc<HostedPartition>, state: &Partition) {
        if state.leader == Some(self.context.config().node_id) {
            self.lead(partition, state);
        } else {
            self.resign(partition, &PartitionError::NotLeader);
        }
        if partition.is_behind() {
            self.activity.mark_active(partition);
        }
    }

    fn lead(&self, partition: &Rc<HostedPartition>, state: &Partition) {
        let continues = partition.leader_epoch() == Ok(state.leader_epoch);
        if !continues {
            self.end_role(partition, &PartitionError::NotLeader);
            // Parked batches have no epoch yet, and keep their place; but the next coordinator knows nothing of those of the one before.
            if partition.topic.as_str() == OFFSETS_TOPIC {
                self.replies
                    .refuse_parked(partition, &PartitionError::NotLeader);
            }
        }
        let leadership = Leadership {
            epoch: state.leader_epoch,
            in_sync_count: u32::try_from(state.isr.len()).expect("replicas are few"),
            flush_messages: partition.config.get().flush_message_count,
        };
        let progress = partition.replica.borrow_mut().lead(leadership);
        self.syncer.on_progress(partition, progress);
        if !continues {
            self.groups.on_elected(partition);
        }
    }

    /// Ends the copy's role: producers that wait are told `why`, long polls are woken, members of groups are told NOT_COORDINATOR.
    pub fn resign(&self, partition: &HostedPartition, why: &PartitionError) {
        self.end_role(partition, why);
        self.replies.refuse_parked(partition, why);
    }

    fn end_role(&self, partition: &HostedPartition, why: &PartitionError) {
        self.groups.on_resigned(partition.partition);
        let waiting = partition.replica.borrow_mut().resign();
        self.replies.dismiss(partition, waiting, why);
    }

    pub fn reconfigure(
        &self,
        partition: &Rc<HostedPartition>,
        state: &Partition,
        config: TopicConfig,
    ) {
        partition.config.set(config);
        partition
            .replica
            .borrow_mut()
            .log_mut()
            .set_settings(log_settings(&config));
        self.syncer.on_reconfigured(partition);
        self.assume(partition, state);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{NodeId, Offset};
    use crate::shard::test_shard::{TestShard, sequenced};

    #[test]
    fn the_log_and_its_producers_outlive_the_role_and_pending_acks_do_not() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            shard.append(&partition, sequenced(0, 10)).await.unwrap();
            let in_flight = shard.append(&partition, sequenced(1, 10));
            shard
                .parts
                .roles
                .resign(&partition, &PartitionError::NotLeader);
            assert!(matches!(in_flight.await, Err(PartitionError::NotLeader)));
            shard.pass(1).await;
            assert_eq!(partition.replica.borrow().high_watermark(), Offset(1));
            shard.elect(&partition, Some(TestShard::NODE)).await;
            assert!(!partition.is_gone(), "it was not opened anew");
            assert_eq!(
                shard.append(&partition, sequenced(1, 10)).await.unwrap(),
                Offset(1)
            );
            assert_eq!(shard.offsets(&partition, 0).await.unwrap(), [0, 1]);
        });
    }

    #[test]
    fn a_copy_that_another_broker_leads_takes_and_shows_nothing() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            shard.elect(&partition, Some(NodeId(2))).await;
            assert!(matches!(
                shard.produce(&partition, 10).await,
                Err(PartitionError::NotLeader)
            ));
            assert!(matches!(
                shard.offsets(&partition, 0).await,
                Err(PartitionError::NotLeader)
            ));
        });
    }

    #[test]
    fn a_pending_ack_outlasts_a_change_of_the_isr_but_not_of_the_epoch() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            shard.add_silent_follower(&partition).await;
            let of_old_epoch = shard.produce(&partition, 10);
            shard.pass(1).await;
            shard.elect(&partition, Some(TestShard::NODE)).await;
            assert!(matches!(of_old_epoch.await, Err(PartitionError::NotLeader)));
            let of_new_epoch = shard.produce(&partition, 10);
            shard
                .change_partition(&partition, |it| it.isr.truncate(1))
                .await;
            assert_eq!(of_new_epoch.await.unwrap(), Offset(1));
        });
    }

    #[test]
    fn a_restarted_leader_starts_from_the_stored_high_watermark() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            shard.produce(&partition, 10).await.unwrap();
            shard.add_silent_follower(&partition).await;
            let _unconfirmed = shard.produce(&partition, 10);
            let shard = shard.restart().await;
            assert_eq!(shard.offsets(&partition, 0).await.unwrap(), [0]);
            shard
                .change_partition(&partition, |it| it.isr.truncate(1))
                .await;
            assert_eq!(shard.offsets(&partition, 0).await.unwrap(), [0, 1]);
            shard.add_silent_follower(&partition).await;
            let offsets = shard.restart().await.offsets(&partition, 0).await;
            assert_eq!(
                offsets.unwrap(),
                [0, 1],
                "it is stored also where nothing else has changed"
            );
        });
    }

    #[test]
    fn a_parked_batch_keeps_its_place_when_the_same_copy_leads_in_a_new_epoch() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            let turn = partition.directory.turn().await;
            let parked = shard.produce(&partition, 10);
            shard.elect(&partition, Some(TestShard::NODE)).await;
            drop(turn);
            assert_eq!(parked.await.unwrap(), Offset(0));
        });
    }
}
