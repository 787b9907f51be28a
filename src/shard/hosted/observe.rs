//! Collects a replica's facts for `corelog_partition::recovery`, which makes the decisions.

use std::time::Duration;

use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use corelog_base::model::TopicPartition;
use corelog_io::planted::Planted;
use corelog_metadata::{MetadataImage, Partition};
use corelog_partition::recovery::action::Action;
use corelog_partition::recovery::facts::{Configs, Disk, Facts, LogFacts, Metadata, Stream};
use corelog_partition::recovery::step::{Step, next_step};
use corelog_writer::disk_guard::Room;

/// The metadata of the partition `id`, whose state is `state`.
pub fn metadata_of<'a>(
    image: &'a MetadataImage,
    id: TopicPartition,
    state: &'a Partition,
) -> Metadata<'a> {
    Metadata {
        state,
        nodes: image.nodes(),
        remote: image.remote_pointer(id),
    }
}

impl HostedPartition {
    pub fn next_step(&self, state: &Partition, context: &ShardContext) -> Step {
        let waited = (self.waits()).for_leader(state, context.clock().monotonic());
        self.decide_in(state, context, |facts, metadata| {
            next_step(facts, metadata, waited)
        })
    }

    /// The action of the next step in the newest image. `None` if that image lacks the partition.
    pub fn next_action(&self, context: &ShardContext) -> Option<Action> {
        let image = context.newest_image();
        Some(self.next_step(image.partition(self.id())?, context).action)
    }

    /// Like `decide_in`, in the newest image. `None` if that image lacks the partition.
    pub fn decide<T>(
        &self,
        context: &ShardContext,
        rule: impl FnOnce(&Facts<'_>, Metadata<'_>) -> T,
    ) -> Option<T> {
        let image = context.newest_image();
        Some(self.decide_in(image.partition(self.id())?, context, rule))
    }

    /// Applies `rule` to the replica's present facts.
    pub fn decide_in<T>(
        &self,
        state: &Partition,
        context: &ShardContext,
        rule: impl FnOnce(&Facts<'_>, Metadata<'_>) -> T,
    ) -> T {
        let (replica, config, image) = (self.replica(), self.config(), context.newest_image());
        let (log, damage) = (replica.log(), self.health().damage());
        let (end, transactions) = (replica.log_end(), replica.producers().transactions());
        let timeout_ms = (context.config().replication.unclean_recovery_timeout_ms)
            .or(Planted::UncleanElectionByDefault.is_here().then_some(0));
        let facts = Facts {
            me: context.me(),
            log: LogFacts {
                start: log.start(),
                base: log.base(),
                end,
                high_watermark: replica.high_watermark(),
                epochs: log.epochs(),
                damaged_segment: damage.map(|damage| {
                    self.segment_around(damage.from.min(end.offset.plus(-1)))
                        .start
                }),
                has_writes_in_flight: replica.durable_end() < end.offset,
                has_transactions: !transactions.is_empty(),
                has_open_transaction: transactions.open_transactions().len() > 0,
                has_had_loss: replica.loss_marks().iter().any(|mark| !mark.is_deferral()),
            },
            damage,
            disk: self.disk(context),
            leads_in: self.leader_epoch().ok(),
            stream: self.stream(context, &image),
            configs: Configs {
                allows_unclean_election: config.unclean_leader_election,
                unclean_recovery_timeout: timeout_ms.map(Duration::from_millis),
                min_in_sync_count: config.min_in_sync_count(state.replication_factor()),
                is_compacted: config.cleanup_policy.compact,
            },
            is_stopping: context.is_stopping(),
        };
        rule(&facts, metadata_of(&image, self.id(), state))
    }

    fn disk(&self, context: &ShardContext) -> Disk {
        let (health, room) = (self.health(), self.writer().log_dir().room());
        let awaits_room =
            health.has_hit_full_disk() && room == Room::Full && self.follower().is_some();
        if self.check_usable().is_err() {
            Disk::Offline
        } else if awaits_room || health.is_full(context.clock().monotonic()) {
            Disk::Full
        } else if room == Room::Free {
            Disk::Free
        } else {
            Disk::NearlyFull
        }
    }

    fn stream(&self, context: &ShardContext, image: &MetadataImage) -> Stream {
        let Some(role) = self.follower() else {
            return Stream::default();
        };
        let replication = self.replication();
        let broker = image.nodes().broker(role.leader());
        let leader = (role.leader(), broker.map(|broker| broker.epoch));
        Stream {
            is_busy: !self.health().is_ready(context.clock().monotonic())
                || self.parked().first_extent().is_some(),
            is_accepted: role.is_accepted(),
            last_subscribed_epoch: replication.last_subscribed_epoch(),
            leader_high_watermark: replication.high_watermark_of(leader),
            leader_epoch_end: replication.leader_epoch_end(),
            leader_local_start: self.reset().leader_local_start(role.epoch()),
            wants_evicted_records: self.reset().wants_recopy(),
        }
    }
}
