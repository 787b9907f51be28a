//! Creates the parts of a shard and wires them together. Each part depends only on parts that are created before it.

use std::rc::Rc;

use crate::context::{ShardContext, ShardLogDirs, ShardSetup};
use crate::continuing_producers::ContinuingProducers;
use crate::groups::host::GroupHost;
use crate::hosted::partition::HostedPartition;
use crate::hosted::replies::Replies;
use crate::hosted::table::PartitionTable;
use crate::lifecycle::applier::MetadataApplier;
use crate::lifecycle::deleter::ReplicaDeleter;
use crate::lifecycle::hosting::Hosting;
use crate::lifecycle::moving::mover::Mover;
use crate::lifecycle::ring_listing::RingListing;
use crate::lifecycle::roles::Roles;
use crate::lifecycle::truncations::Truncations;
use crate::lifecycle::truncator::Truncator;
use crate::log_dirs::LogDirs;
use crate::not_serving::NotServingGrace;
use crate::partition_error::PartitionError;
use crate::read::deliveries::Deliveries;
use crate::read::lookups::Lookups;
use crate::read::polls::Polls;
use crate::read::reader::Reader;
use crate::read::remote_cursors::RemoteCursors;
use crate::remote::objects::RemoteObjects;
use crate::replication::follower::fetcher::FetcherParts;
use crate::replication::follower::fetchers::ReplicaFetchers;
use crate::replication::isr::review::IsrReview;
use crate::replication::leader::connections::FollowerConnections;
use crate::replication::repair::repairer::Repairer;
use crate::replication::repair::supplier::Supplier;
use crate::shared_budgets::{SharedBudgets, Usage};
use crate::shares::host::ShareHost;
use crate::tiering::schedule::Tiering;
use crate::transaction_calls::calls::TransactionCalls;
use crate::transactions::host::TransactionHost;
use crate::upkeep::cleaner::Cleaner;
use crate::upkeep::eviction::Evictor;
use crate::upkeep::remover::Remover;
use crate::upkeep::retention::Retention;
use crate::upkeep::segment_tables;
use crate::upkeep::strays::Strays;
use crate::upkeep::swapper::Swapper;
use crate::write::intake::Intake;
use corelog_io::executor;
use corelog_writer::open_ring::{OpenRing, partitions_file};
use corelog_writer::{Buffers, Writer, WriterSetup};

/// How many partitions a stop checkpoints at once, so that their syncs share the file system's commits.
const PARTITIONS_STOPPING_MAX: usize = 16;

pub struct Parts {
    pub context: Rc<ShardContext>,
    pub table: Rc<PartitionTable>,
    pub replies: Rc<Replies>,
    pub transaction_calls: TransactionCalls,
    /// One writer for each log directory, in the order of `log.dirs`.
    pub writers: Vec<Rc<Writer>>,
    pub intake: Rc<Intake>,
    pub reader: Rc<Reader>,
    pub polls: Rc<Polls>,
    pub lookups: Rc<Lookups>,
    pub shares: Rc<ShareHost>,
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
    pub mover: Rc<Mover>,
    pub applier: Rc<MetadataApplier>,
    pub truncations: Rc<Truncations>,
    pub repairer: Rc<Repairer>,
    pub supplier: Supplier,
    pub follower_connections: Rc<FollowerConnections>,
    pub fetchers: Rc<ReplicaFetchers>,
    pub review: Rc<IsrReview>,
    pub not_serving: NotServingGrace,
    pub active_indexes: Usage,
    /// `None` without a remote store.
    pub tiering: Option<Rc<Tiering>>,
}

impl Parts {
    pub fn new(setup: ShardSetup, log_dirs: ShardLogDirs, budgets: SharedBudgets) -> Rc<Self> {
        let (buffers, table) = (setup.new_buffers(), Rc::new(PartitionTable::default()));
        let listing =
            |ring: &Option<_>| RingListing::new(&table, ring.as_ref().map(partitions_file));
        let listings = log_dirs.rings.iter().map(listing).collect();
        let writers = new_writers(&setup, &log_dirs.all, log_dirs.rings, &buffers);
        let scheduler = writers[0].scheduler();
        let context = ShardContext::new(setup, budgets, buffers, log_dirs.all, scheduler);
        let continuing = Rc::new(ContinuingProducers::new(context.image().next_producer_id()));
        let deliveries = Deliveries::new(&context);
        let replies = Replies::new(&context, deliveries.clone());
        let transaction_calls = TransactionCalls::new(&context);

        let intake = Intake::new(&context, &continuing, &table, &replies);

        let remote = RemoteObjects::new(&context);
        let cursors = RemoteCursors::new(&context, &replies, &remote);
        let reader = Reader::new(&context, &table, &cursors);
        let polls = Polls::new(&context, &table, &replies, &cursors, &deliveries);
        let lookups = Lookups::new(&context, &table, &remote);
        let shares = ShareHost::new(
            &context,
            &table,
            (&reader, &polls, &lookups),
            &transaction_calls,
        );

        let remover = Remover::new(&context);
        let strays = Strays::new(&context);
        let retention = Retention::new(&context, &table, &remover);
        let evictor = Evictor::new(&context, &retention);
        let swapper = Swapper::new(&context, &replies, &remover);
        let cleaner = Cleaner::new(&context, &table, &swapper);

        let groups = GroupHost::new(&context, &table, &intake, &transaction_calls);
        let transactions = TransactionHost::new(&context, &table, &intake, &transaction_calls);
        let roles = Roles::new(
            &context,
            &table,
            &replies,
            &retention,
            &groups,
            &transactions,
        );
        let hosting = Hosting::new(
            &context, &table, &writers, listings, &replies, &roles, &strays,
        );
        let deleter = ReplicaDeleter::new(&context, &table, &hosting, &remover);
        let truncator = Truncator::new(&context, &table, &hosting);
        let mover = Mover::new(&context, &table, &hosting, &intake, &roles, &remover);
        let applier = MetadataApplier::new(
            &context,
            &continuing,
            &table,
            &groups,
            &roles,
            &hosting,
            &deleter,
        );
        let truncations = Truncations::new(&context, &roles, &table, &hosting, &truncator);
        let repairer = Repairer::new(&context, &table, &swapper, &transaction_calls, &remote);
        let supplier = Supplier::new(&context, &table);
        let follower_connections = FollowerConnections::new(&context, &table, &replies);
        let fetchers = ReplicaFetchers::new(
            &context,
            roles.new_roles(),
            &table,
            FetcherParts::new(&table, &replies, &intake, &truncations, &transaction_calls),
            &follower_connections,
        );
        let review = IsrReview::new(
            &context,
            &table,
            &replies,
            &retention,
            &follower_connections,
        );
        let tiering = Tiering::new(&context, &table, &retention, &evictor);
        Rc::new(Self {
            active_indexes: context.budgets().active_indexes.usage(),
            context,
            table,
            replies,
            transaction_calls,
            writers,
            intake,
            reader,
            polls,
            lookups,
            shares,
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
            mover,
            applier,
            truncations,
            repairer,
            supplier,
            follower_connections,
            fetchers,
            review,
            not_serving: NotServingGrace::default(),
            tiering,
        })
    }

    /// Completes when every partition's appended batches are on disk, synced and checkpointed.
    pub async fn stop(&self) -> Result<(), String> {
        self.context.set_stopping();
        self.hosting.long_recoveries().cancel_all();
        self.hosting.long_recoveries().until_cancelled().await;
        self.mover.until_no_switch().await;
        self.writers.iter().for_each(|writer| writer.begin_stop());
        for partition in self.table.all() {
            let is_transferring = partition
                .replica()
                .leader()
                .is_ok_and(|it| it.leadership_transfer().is_some());
            if is_transferring || partition.replication().is_replicated() {
                self.roles.resign(&partition, &PartitionError::Stopping);
            }
        }
        self.groups.stop().await;
        self.transactions.stop().await;
        let mut first_failure = Ok(());
        for writer in &self.writers {
            if let Err(error) = writer.close_journal().await {
                let directory = writer.log_dir().path().display();
                tracing::warn!(%directory, %error, "the journal is not empty: the next start replays it");
            }
        }
        for group in self.table.all().chunks(PARTITIONS_STOPPING_MAX) {
            let mut stops = Vec::new();
            for partition in group.iter().cloned() {
                // Wait for preallocation and deletion, which change files, and for batch validation, which may hold a transaction marker or a
                // coordinator's batch. The wait is short, because no new request is accepted.
                let is_quiet = |it: &HostedPartition| {
                    !it.writer().status().is_making_room
                        && !self.retention.is_deleting(it)
                        && !it.parked().is_checking()
                };
                drop(partition.until(is_quiet).await);
                self.replies
                    .refuse_parked(&partition, &PartitionError::Stopping);
                stops.push(executor::spawn_local(stop_partition(partition)));
            }
            for stop in stops {
                first_failure = first_failure.and(stop.await);
            }
        }
        for partition in self.table.all() {
            // Answer long polls with the available records. An ack is still pending here only if its write failed.
            self.replies.give_up(&partition, &PartitionError::Stopping);
        }
        first_failure
    }
}

async fn stop_partition(partition: Rc<HostedPartition>) -> Result<(), String> {
    let stopped = partition.writer().stop().await;
    if stopped.is_ok() {
        partition.end_deferring().await;
    }
    segment_tables::renew(&partition).await;
    stopped.map_err(|error| format!("{}: {error}", partition.topic()))
}

/// Creates a writer for each log directory. Each gets a fixed share of the shard's memory, so that a slow disk cannot starve the others.
fn new_writers(
    setup: &ShardSetup,
    log_dirs: &LogDirs,
    rings: Vec<Option<OpenRing>>,
    buffers: &Buffers,
) -> Vec<Rc<Writer>> {
    assert_eq!(
        rings.len(),
        log_dirs.all().len(),
        "each directory has a ring or none"
    );
    let (load, count) = (Rc::default(), log_dirs.in_use().count().max(1));
    let writers = log_dirs.iter().zip(rings).map(|((index, log_dir), ring)| {
        let (health, timed_as) = (setup.cluster.disk_health(), log_dirs.timed_as(index));
        Writer::new(WriterSetup {
            log_dir: log_dir.clone(),
            ring,
            config: setup.config.clone(),
            clock: setup.clock.clone(),
            metrics: setup.metrics.clone(),
            buffers: buffers.clone(),
            load: Rc::clone(&load),
            disk_activity: health.new_activity(timed_as, setup.clock.clone()),
            shard_count: setup.router.shard_count(),
            write_back_bytes: setup.memory.write_back_bytes / count,
            unacknowledged_bytes: setup.memory.request_bytes / count,
        })
    });
    writers.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_shard::{TestShard, stored_checkpoint};
    use corelog_base::model::Offset;

    #[test]
    fn a_clean_stop_acknowledges_appended_batches_and_leaves_nothing_to_recover() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            let in_flight = shard.produce(&partition, 10);
            shard.parts.stop().await.unwrap();
            assert_eq!(in_flight.await.unwrap(), Offset(0));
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
