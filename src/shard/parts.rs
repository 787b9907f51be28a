//! Creates the parts of a shard and wires them together. Each part depends only on parts that are created before it.

use std::rc::Rc;

use crate::command::PartitionError;
use crate::context::{ShardContext, ShardSetup};
use crate::groups::host::GroupHost;
use crate::hosted::partition::HostedPartition;
use crate::hosted::replies::Replies;
use crate::hosted::table::PartitionTable;
use crate::lifecycle::applier::MetadataApplier;
use crate::lifecycle::deleter::ReplicaDeleter;
use crate::lifecycle::hosting::Hosting;
use crate::lifecycle::roles::Roles;
use crate::lifecycle::truncator::Truncator;
use crate::read::lookups::Lookups;
use crate::read::polls::Polls;
use crate::read::reader::Reader;
use crate::read::remote_cursors::RemoteCursors;
use crate::remote::objects::RemoteObjects;
use crate::replication::follower::fetchers::ReplicaFetchers;
use crate::replication::follower::truncations::Truncations;
use crate::replication::isr::review::IsrReview;
use crate::replication::leader::connections::FollowerConnections;
use crate::shared_budgets::SharedBudgets;
use crate::tiering::schedule::Tiering;
use crate::transaction_calls::calls::TransactionCalls;
use crate::transactions::host::TransactionHost;
use crate::upkeep::cleaner::Cleaner;
use crate::upkeep::eviction::Evictor;
use crate::upkeep::remover::Remover;
use crate::upkeep::retention::Retention;
use crate::upkeep::strays::Strays;
use crate::upkeep::swapper::Swapper;
use crate::write::activity::Activity;
use crate::write::caching::Caching;
use crate::write::checkpointer::Checkpointer;
use crate::write::flusher::{Flusher, FlusherParts};
use crate::write::intake::Intake;
use crate::write::journal::Journal;
use crate::write::preallocation::Preallocation;
use crate::write::preparer::Preparer;
use crate::write::queue::WriteQueue;
use crate::write::reclaimer::Reclaimer;
use crate::write::sealer::Sealer;
use crate::write::segment_writer::SegmentWriter;
use crate::write::syncer::Syncer;
use crate::write::write_back::WriteBack;

pub struct Parts {
    pub context: Rc<ShardContext>,
    pub table: Rc<PartitionTable>,
    pub replies: Rc<Replies>,
    pub transaction_calls: TransactionCalls,
    pub journal: Option<Rc<Journal>>,
    pub write_back: Rc<WriteBack>,
    pub caching: Rc<Caching>,
    pub syncer: Rc<Syncer>,
    pub reclaimer: Option<Rc<Reclaimer>>,
    pub checkpointer: Rc<Checkpointer>,
    pub activity: Rc<Activity>,
    pub flusher: Rc<Flusher>,
    pub preallocation: Rc<Preallocation>,
    pub intake: Rc<Intake>,
    pub reader: Rc<Reader>,
    pub polls: Rc<Polls>,
    pub lookups: Rc<Lookups>,
    pub remover: Rc<Remover>,
    pub strays: Rc<Strays>,
    pub retention: Rc<Retention>,
    #[cfg(test)]
    pub evictor: Rc<Evictor>,
    pub cleaner: Rc<Cleaner>,
    pub groups: Rc<GroupHost>,
    pub transactions: Rc<TransactionHost>,
    pub roles: Rc<Roles>,
    pub hosting: Rc<Hosting>,
    pub truncator: Rc<Truncator>,
    pub applier: Rc<MetadataApplier>,
    pub truncations: Rc<Truncations>,
    pub follower_connections: Rc<FollowerConnections>,
    pub fetchers: Rc<ReplicaFetchers>,
    pub review: Rc<IsrReview>,
    /// `None` without a remote store.
    pub tiering: Option<Rc<Tiering>>,
}

impl Parts {
    pub fn new(mut setup: ShardSetup, budgets: SharedBudgets) -> Rc<Self> {
        let ring = setup.ring.take();
        let context = ShardContext::new(setup, budgets);
        let table = Rc::new(PartitionTable::default());
        let replies = Replies::new(&context);
        let transaction_calls = TransactionCalls::new(&context);

        let queue = WriteQueue::new();
        let journal = ring.map(|ring| Journal::new(&context, &replies, &queue, ring));
        let write_back = WriteBack::new(
            context.memory().write_back_bytes,
            context.router().shard_count(),
        );
        let caching = Caching::new(&context, &queue);
        let syncer = Syncer::new(&context, &replies, &queue, journal.as_ref());
        let reclaimer = journal
            .as_ref()
            .map(|journal| Reclaimer::new(&context, journal, &queue, &write_back, &syncer));
        let checkpointer = Checkpointer::new(&context, &queue, &syncer);
        let sealer = Sealer::new(&context, &replies, &checkpointer);
        let activity = Activity::new(&context, &checkpointer, &sealer);
        let flusher = Flusher::new(
            &context,
            FlusherParts {
                queue,
                journal: journal.clone(),
                write_back: write_back.clone(),
                caching: caching.clone(),
                segments: SegmentWriter::new(&context, &replies, &syncer, &sealer, &activity),
                syncer: syncer.clone(),
                activity: activity.clone(),
            },
        );
        let preallocation = Preallocation::new(&context, &activity);
        let preparer = Preparer::new(&context, &replies, &sealer, &flusher, &preallocation);
        let intake = Intake::new(&context, &table, &replies, &preparer, &flusher);

        let remote = RemoteObjects::new(&context);
        let cursors = RemoteCursors::new(&context, &replies, &remote);
        let reader = Reader::new(&context, &table, &cursors);
        let polls = Polls::new(&context, &table, &replies, &cursors);
        let lookups = Lookups::new(&context, &table, &remote);

        let remover = Remover::new(&context);
        let strays = Strays::new(&context);
        let retention = Retention::new(&context, &table, &checkpointer, &preparer, &remover);
        let evictor = Evictor::new(&context, &checkpointer, &retention);
        let swapper = Swapper::new(&context, &replies, &remover);
        let cleaner = Cleaner::new(&context, &table, &checkpointer, &preparer, &swapper);

        let groups = GroupHost::new(&context, &table, &intake);
        let transactions = TransactionHost::new(&context, &table, &intake, &transaction_calls);
        let roles = Roles::new(
            &context,
            &replies,
            &syncer,
            &activity,
            &retention,
            &groups,
            &transactions,
        );
        let hosting = Hosting::new(&context, &table, &flusher, &roles, &strays);
        let deleter = ReplicaDeleter::new(&context, &table, &hosting, &remover, journal.as_ref());
        let truncator = Truncator::new(&context, &table, &checkpointer, journal.as_ref(), &hosting);
        let applier = MetadataApplier::new(&context, &table, &groups, &roles, &hosting, &deleter);
        let truncations = Truncations::new(&context, &table, &hosting, &truncator);
        let follower_connections = FollowerConnections::new(&context, &table, &replies);
        let fetchers = ReplicaFetchers::new(
            &context,
            &table,
            &replies,
            &intake,
            &truncations,
            &follower_connections,
        );
        let review = IsrReview::new(
            &context,
            &table,
            &replies,
            &retention,
            &follower_connections,
        );
        let tiering = Tiering::new(&context, &table, &preparer, &retention, &evictor);
        Rc::new(Self {
            context,
            table,
            replies,
            transaction_calls,
            journal,
            write_back,
            caching,
            syncer,
            reclaimer,
            checkpointer,
            activity,
            flusher,
            preallocation,
            intake,
            reader,
            polls,
            lookups,
            remover,
            strays,
            retention,
            #[cfg(test)]
            evictor,
            cleaner,
            groups,
            transactions,
            roles,
            hosting,
            truncator,
            applier,
            truncations,
            follower_connections,
            fetchers,
            review,
            tiering,
        })
    }

    /// Completes when every partition's appended batches are on disk, synced and checkpointed.
    pub async fn stop(&self) -> Result<(), String> {
        self.context.set_stopping();
        for partition in self.table.all() {
            let hands_over = partition
                .replica()
                .leader()
                .is_ok_and(|it| it.hand_over().is_some());
            if hands_over || partition.replication().is_replicated() {
                self.roles.resign(&partition, &PartitionError::Stopping);
            }
        }
        self.groups.stop().await;
        self.transactions.stop().await;
        let mut first_failure = Ok(());
        // A stopping shard writes straight to its segments, so the journal stays empty from here on.
        if let Some(reclaimer) = &self.reclaimer
            && let Err(error) = reclaimer.close().await
        {
            tracing::warn!(%error, "the journal is not empty: the next start replays it");
        }
        for partition in self.table.all() {
            // What is being prepared or deleted changes files, and what is being checked may be the broker's own; it ends soon, since nothing
            // more is admitted.
            let is_quiet = |it: &HostedPartition| {
                !it.preparation().is_running()
                    && !self.retention.is_deleting(it)
                    && !it.parked().is_checking()
            };
            drop(partition.until(is_quiet).await);
            self.replies
                .refuse_parked(&partition, &PartitionError::Stopping);
            if partition.is_behind()
                && let Err(error) = self.checkpointer.checkpoint(&partition).await
            {
                // An older high watermark is no failure: a start has nothing to read for it.
                if partition.is_gone() || !partition.has_grown() {
                    continue;
                }
                first_failure = first_failure.and(Err(format!("{}: {error}", partition.topic())));
                continue;
            }
            if partition.places().is_active()
                && let Some(turn) = partition.directory().lock().await
            {
                self.activity.put_to_rest(&partition, turn).await;
            }
        }
        for partition in self.table.all() {
            // Long polls are answered with what there is; no batch waits any more, unless its write failed.
            self.replies.give_up(&partition, &PartitionError::Stopping);
        }
        first_failure
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_shard::{TestShard, stored_checkpoint};
    use corelog_base::model::Offset;

    #[test]
    fn a_stop_confirms_what_was_appended_and_leaves_nothing_to_recover() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            let under_way = shard.produce(&partition, 10);
            shard.parts.stop().await.unwrap();
            assert_eq!(under_way.await.unwrap(), Offset(0));
            assert_eq!(
                stored_checkpoint(&partition).recovery_point.offset,
                Offset(1)
            );
            assert!(matches!(
                shard.produce(&partition, 10).await,
                Err(PartitionError::Stopping)
            ));
        });
    }
}
