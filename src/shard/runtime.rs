//! The `Shard` type: starts the shard's parts, and dispatches each command to the part that executes it.

use std::cell::Cell;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use crate::call::{Call, ReplyTo};
use crate::command::{Command, ListOffsetsItem, ListOffsetsReply, Message, UnopenedPartition};
use crate::context::{ShardLogDirs, ShardSetup};
use crate::damage_report;
use crate::hosted::table::OpenReason;
use crate::housekeeping::{Housekeeping, evict_on_demand};
use crate::lifecycle::opening::RecoveredPartition;
use crate::lifecycle::test_role::TestRole;
use crate::log_dirs::LogDirs;
use crate::memory_share::MemoryShare;
use crate::partition_error::PartitionError;
use crate::parts::Parts;
use crate::replication::repair::scrubber::Scrubber;
use crate::replication::resets::Resets;
use crate::router::Router;
use crate::sampler::serve_samples;
use crate::send_turns::SendTurns;
use crate::shared_budgets::SharedBudgets;
use crate::unavailable;
use crate::upkeep::disk_watch::DiskWatch;
use crate::write::high_watermark_saver::HighWatermarkSaver;
use crate::write::transaction_sync;
use corelog_base::config::BrokerConfig;
use corelog_base::metrics::ShardMetrics;
use corelog_base::model::{ShardId, TopicPartition};
use corelog_controller::ClusterWatch;
use corelog_io::clock::Clock;
use corelog_io::planted::Planted;
use corelog_io::work_meter::{self, WorkMeter, spawn_metered};
use corelog_io::{executor, exercise};
use corelog_metadata::MetadataImage;
use corelog_peer::{ShardStream, Target};
use corelog_writer::log_dir::LogDir;

/// The partitions of one shard, as startup found them.
#[derive(Default)]
pub struct PartitionsAtStart {
    pub recovered: Vec<RecoveredPartition>,
    pub unopened: Vec<UnopenedPartition>,
    /// Replicas that have lost records on which the cluster relies.
    pub lost: Vec<TopicPartition>,
    /// Stray directories to remove later. One shard removes them for the whole broker.
    pub strays: Vec<PathBuf>,
}

pub struct Shard {
    parts: Rc<Parts>,
    is_ended: Cell<bool>,
}

impl Shard {
    /// Hosts the partitions, and starts the shard's permanent tasks.
    pub fn start(
        setup: ShardSetup,
        log_dirs: ShardLogDirs,
        budgets: SharedBudgets,
        found: PartitionsAtStart,
    ) -> Rc<Self> {
        let parts = Parts::new(setup, log_dirs, budgets);
        for partition in found.recovered {
            parts.hosting.host(partition, OpenReason::Start, None);
        }
        for UnopenedPartition { partition, why } in found.unopened {
            parts
                .table
                .set_pending(partition, OpenReason::Start, PartitionError::NotOpened(why));
        }
        for partition in found.lost {
            parts.table.set_lost(partition, OpenReason::Start);
        }
        parts.strays.remove_later(found.strays);
        let writer_tasks = parts.writers.iter().flat_map(|writer| writer.start());
        writer_tasks.for_each(executor::Task::detach);
        for listing in parts.hosting.listings() {
            executor::spawn_local(listing.clone().run()).detach();
        }
        executor::spawn_local(parts.applier.clone().run()).detach();
        executor::spawn_local(Housekeeping::default().run(parts.clone())).detach();
        executor::spawn_local(evict_on_demand(parts.context.clone())).detach();
        executor::spawn_background(parts.cleaner.clone().run()).detach();
        executor::spawn_local(parts.truncations.clone().run()).detach();
        if let Some(resets) = Resets::new(
            &parts.context,
            parts.roles.resets(),
            &parts.table,
            &parts.intake,
            &parts.truncations,
        ) {
            executor::spawn_local(resets.run()).detach();
        }
        executor::spawn_local(parts.fetchers.clone().run()).detach();
        executor::spawn_local(parts.review.clone().run()).detach();
        Scrubber::start(&parts.context, &parts.table);
        executor::spawn_local(parts.repairer.clone().run()).detach();
        executor::spawn_local(parts.hosting.clone().run_long_recoveries()).detach();
        executor::spawn_local(HighWatermarkSaver::new(&parts.context, &parts.table).run()).detach();
        if let Some(tiering) = &parts.tiering {
            executor::spawn_local(tiering.clone().run()).detach();
        }
        let metrics = parts.context.metrics().clone();
        executor::spawn_local(serve_samples(metrics, Rc::downgrade(&parts))).detach();
        let shard = Rc::new(Self {
            parts: parts.clone(),
            is_ended: Cell::new(false),
        });
        shard.connect_transaction_calls();
        if parts.context.is_first() {
            let shard = shard.clone();
            let replica_sizes = async move || shard.replica_sizes().await;
            executor::spawn_local(
                DiskWatch::new(&parts.context, &parts.writers).run(replica_sizes),
            )
            .detach();
        }
        if let Some(interval) = exercise::truncation_interval() {
            let role = TestRole::new(
                &parts.context,
                &parts.table,
                &parts.roles,
                &parts.hosting,
                &parts.truncator,
            );
            executor::spawn_local(role.run(interval)).detach();
        }
        shard
    }

    fn connect_transaction_calls(self: &Rc<Self>) {
        let (calls, shard) = (&self.parts.transaction_calls, Rc::downgrade(self));
        calls.set_executor(move |command| {
            if let Some(shard) = shard.upgrade() {
                shard.execute(command);
            }
        });
        self.parts.intake.set_verifier(Rc::new(calls.clone()));
    }

    /// The size of each replica of this broker, from all shards.
    async fn replica_sizes(&self) -> Vec<(TopicPartition, u64)> {
        let mut sizes = Vec::new();
        for owner in self.router().shards() {
            self.router().ready().await;
            let logs = self.call(owner, Command::LogSizes).await;
            sizes.extend(logs.iter().map(|log| (log.partition, log.size_bytes)));
        }
        sizes
    }

    /// Sends a command to the shard `owner`, and returns the future of its reply. A command for this shard executes at once.
    pub fn call<T>(&self, owner: ShardId, command: impl FnOnce(ReplyTo<T>) -> Command) -> Call<T> {
        let (reply, call) = self.router().open_call();
        self.tell(owner, command(reply));
        call
    }

    /// Sends a command to the shard `owner` without waiting for a reply. A command for this shard executes at once.
    pub fn tell(&self, owner: ShardId, command: Command) {
        if owner == self.router().me() {
            self.execute(command);
        } else {
            let command = match WorkMeter::current() {
                None => command,
                Some(meter) => Command::Metered(meter, Box::new(command)),
            };
            self.router().send(owner, Message::Command(command));
        }
    }

    /// Serves a connection from a shard of another broker.
    pub fn serve_peer(&self, stream: ShardStream) {
        let parts = &self.parts;
        if let Target::Transactions(_) = stream.target() {
            executor::spawn_local(parts.transaction_calls.server().serve(stream)).detach();
        } else {
            executor::spawn_local(parts.follower_connections.clone().serve(stream)).detach();
        }
    }

    /// Handles a message that arrived over the mesh (the queues between shards).
    pub fn receive(&self, message: Message) {
        match message {
            Message::Command(command) => self.execute(command),
            Message::Wake(slot) => self.router().wake(slot),
            Message::Start => {}
            Message::End => self.is_ended.set(true),
        }
    }

    fn list_offsets(
        &self,
        items: Vec<ListOffsetsItem>,
        timeout: Option<Duration>,
        reply: ReplyTo<Vec<ListOffsetsReply>>,
    ) {
        let parts = self.parts.clone();
        spawn_metered(async move {
            let replies = parts.lookups.list_offsets(items, timeout).await;
            parts.context.router().answer(reply, replies);
        })
        .detach();
    }

    fn execute(&self, command: Command) {
        let parts = &self.parts;
        if let Command::Append(..)
        | Command::AppendCopies(..)
        | Command::Read(..)
        | Command::Groups(..)
        | Command::Share(_) = command
        {
            parts.context.disk().on_served();
        }
        match command {
            Command::Metered(meter, command) => {
                work_meter::measure(Some(meter), || self.execute(*command))
            }
            Command::Append(request, reply) => parts.intake.append(request, reply),
            Command::AppendCopies(items, timeout, reply) => {
                parts.intake.append_copies(items, timeout, reply)
            }
            Command::WriteMarkers(items, reply) => parts.groups.write_markers(items, reply),
            Command::Read(request, reply) => parts.reader.read(request, reply),
            Command::AwaitData(items, poll) => parts.polls.await_data(items, poll),
            Command::Watch(items, reply) => {
                self.answer_each(items, reply, async |parts, item| parts.polls.watch(item))
            }
            Command::WatchChanges(watches) => {
                for (item, watch) in watches {
                    parts.polls.watch_changes(&item, watch);
                }
            }
            Command::Share(command) => parts.shares.execute(*command),
            Command::Groups(items, reply) => parts.groups.ask(items, reply),
            Command::Transactions(items, reply) => parts.transactions.ask(items, reply),
            Command::ApplyMetadata(update, report) => parts.applier.push(update, report),
            Command::PreviewMetadata(image, reply) => {
                parts.applier.preview(&image);
                parts.context.router().answer(reply, ());
            }
            Command::ListOffsets(items, timeout, reply) => self.list_offsets(items, timeout, reply),
            Command::EpochEnds(items, reply) => {
                self.answer_each(items, reply, async |parts, item| {
                    parts.lookups.epoch_end(item).await
                })
            }
            Command::Producers(ids, reply) => self.answer_each(ids, reply, async |parts, id| {
                parts.lookups.active_producers(id)
            }),
            Command::Losses(ids, reply) => self.answer_each(ids, reply, async |parts, id| {
                let partition = parts.table.led(id).ok()?;
                let epoch = partition.leader_epoch().ok()?;
                (!partition.is_unverified_leader()).then(|| partition.replica().losses(epoch))
            }),
            Command::AbortIfTracked(items, reply) => {
                self.answer_each(items, reply, async |parts, item| {
                    parts.table.led(item.partition)?;
                    parts.transaction_calls.abort_if_tracked(item).await
                })
            }
            Command::ForcedAborts(items, reply) => {
                self.answer_each(items, reply, async |parts, item| {
                    parts.transactions.force_abort(&item)
                })
            }
            Command::RepairReads(reads, reply) => {
                self.answer_each(reads, reply, async |parts, read| {
                    parts.supplier.piece(read).await
                })
            }
            Command::CommitSyncs(syncs, reply) => {
                self.answer_each(syncs, reply, async |parts, sync| {
                    transaction_sync::sync_for_commit(sync, &parts.table, &parts.context).await
                })
            }
            Command::LogSizes(reply) => {
                let (parts, open) = (parts.clone(), parts.table.all());
                let mut sizes = parts.table.closed_sizes();
                executor::spawn_local(async move {
                    for partition in open {
                        sizes.push(parts.lookups.log_size(&partition));
                        executor::yield_if_needed().await;
                    }
                    parts.context.router().answer(reply, sizes);
                })
                .detach();
            }
            Command::DamagedRecords(reply) => {
                executor::spawn_local(damage_report::answer(parts.clone(), reply)).detach();
            }
            Command::UnavailableReplicas(reply) => {
                let replicas = unavailable::survey(parts);
                parts.context.router().answer(reply, replicas);
            }
            Command::DeleteRecords(items, reply) => {
                let parts = parts.clone();
                spawn_metered(async move {
                    let replies = parts.retention.delete_each_before(items).await;
                    parts.context.router().answer(reply, replies);
                })
                .detach();
            }
            Command::TransferLeadership(reply) => {
                let parts = parts.clone();
                executor::spawn_local(async move {
                    parts.review.transfers().transfer_all_for_shutdown().await;
                    parts.context.router().answer(reply, ());
                })
                .detach();
            }
            Command::Stop(reply) => {
                let parts = parts.clone();
                executor::spawn_local(async move {
                    parts.context.router().answer(reply, parts.stop().await);
                })
                .detach();
            }
        }
    }

    /// Answers the items in order, and yields between them, because a request may name every partition.
    fn answer_each<T: 'static, R: 'static>(
        &self,
        items: Vec<T>,
        reply: ReplyTo<Vec<R>>,
        answer: impl AsyncFn(&Parts, T) -> R + 'static,
    ) {
        let parts = self.parts.clone();
        spawn_metered(async move {
            let mut replies = Vec::with_capacity(items.len());
            for item in items {
                replies.push(answer(&parts, item).await);
                executor::yield_if_needed().await;
            }
            parts.context.router().answer(reply, replies);
        })
        .detach();
    }

    /// Whether the shard has stopped, so that its executor may exit.
    pub fn is_ended(&self) -> bool {
        self.is_ended.get()
    }

    pub fn holds_lease(&self) -> bool {
        self.parts.context.holds_lease()
    }

    /// Whether the controller has fenced this broker because its disk hangs. The broker's own metadata cannot show that, as it cannot be written.
    pub fn is_fenced_for_hung_disk(&self) -> bool {
        let disk_health = self.parts.context.cluster().disk_health();
        disk_health.relayed_image().is_some()
    }

    pub fn is_stopping(&self) -> bool {
        self.parts.context.is_stopping()
    }

    pub fn router(&self) -> &Router {
        self.parts.context.router()
    }

    pub fn cluster(&self) -> &ClusterWatch {
        self.parts.context.cluster()
    }

    pub fn clock(&self) -> &Clock {
        self.parts.context.clock()
    }

    pub fn send_turns(&self) -> &SendTurns {
        self.parts.context.send_turns()
    }

    pub fn budgets(&self) -> &SharedBudgets {
        self.parts.context.budgets()
    }

    pub fn metrics(&self) -> &ShardMetrics {
        self.parts.context.metrics()
    }

    pub fn memory(&self) -> MemoryShare {
        self.parts.context.memory()
    }

    /// The first log directory.
    pub fn log_dir(&self) -> &LogDir {
        self.parts.context.log_dir()
    }

    pub fn log_dirs(&self) -> &LogDirs {
        self.parts.context.log_dirs()
    }

    pub fn store(&self) -> Option<&corelog_tiering::Store> {
        self.parts.context.store()
    }

    pub fn config(&self) -> Arc<BrokerConfig> {
        self.parts.context.config()
    }

    /// The newest metadata image, which has the latest leaders. Its partitions may not be open on this shard yet.
    pub fn newest_image(&self) -> Arc<MetadataImage> {
        if Planted::MetadataAfterDirectories.is_here() {
            return self.parts.context.image();
        }
        self.parts.context.newest_image()
    }

    #[inline]
    pub fn read_newest_image<T>(&self, read: impl FnOnce(&MetadataImage) -> T) -> T {
        self.parts.context.read_newest_image(read)
    }

    pub fn committed_image(&self) -> Arc<MetadataImage> {
        self.parts.context.committed_image()
    }
}
