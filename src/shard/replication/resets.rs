//! Resets replicas of tiered partitions: empties the local log, and continues it at the end of a remote segment. `next_step` decides
//! which replicas need a reset.
//!
//! ```text
//! download the log start offset, the epochs and the producer snapshot, without holding any lock
//!   -> look in the store for the records that the replica would drop
//!   -> if the reset is still wanted, a truncation replaces the log with that state
//!     -> the log is reopened: a follower subscribes at its end, and a leader begins to lead
//! ```
//!
//! A failed reset is retried after `ROUND`.

use std::cell::RefCell;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use rustc_hash::FxHashSet;

use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use crate::hosted::remote_log::remote_log;
use crate::hosted::table::PartitionTable;
use crate::lifecycle::truncations::Truncations;
use crate::partition_queue::PartitionQueue;
use crate::remote::evidence::find_data;
use crate::remote::recovery::Recovery;
use crate::replication::decided_transactions;
use crate::write::intake::Intake;
use corelog_base::model::{Offset, TopicPartition};
use corelog_io::event::Signal;
use corelog_io::executor;
use corelog_metadata::RemotePointer;
use corelog_partition::recovery::action::{Action, WantedReset};
use corelog_storage::local_start::LocalStart;
use corelog_storage::producers::producer_snapshot::{self, SnapshotDamage};
use corelog_storage::producers::producer_state::ProducerState;
use corelog_tiering::{Manifest, Object, SegmentEntry, Store, StoreError};

const ROUND: Duration = Duration::from_secs(1);

/// The most resets that download from the remote store at the same time. Further partitions wait in the queue, which holds each of them once.
const DOWNLOADS_AT_ONCE_MAX: usize = 16;

#[derive(Debug, thiserror::Error)]
enum ResetError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("the producer snapshot in {object} is damaged: {damage}")]
    Producers {
        object: String,
        damage: SnapshotDamage,
    },
    #[error("{object} has no segment that ends at offset {end}, as the metadata says")]
    OtherEnd { object: String, end: Offset },
}

pub struct Resets {
    context: Rc<ShardContext>,
    queue: Rc<PartitionQueue>,
    table: Rc<PartitionTable>,
    intake: Rc<Intake>,
    truncations: Rc<Truncations>,
    store: Store,
    running: RefCell<FxHashSet<TopicPartition>>,
    finished: Signal,
}

impl Resets {
    /// `None` if the broker has no remote store.
    pub fn new(
        context: &Rc<ShardContext>,
        queue: &Rc<PartitionQueue>,
        table: &Rc<PartitionTable>,
        intake: &Rc<Intake>,
        truncations: &Rc<Truncations>,
    ) -> Option<Rc<Self>> {
        Some(Rc::new(Self {
            store: context.store()?.clone(),
            context: context.clone(),
            queue: queue.clone(),
            table: table.clone(),
            intake: intake.clone(),
            truncations: truncations.clone(),
            running: RefCell::default(),
            finished: Signal::new(),
        }))
    }

    /// Runs for the lifetime of the shard.
    pub async fn run(self: Rc<Self>) {
        executor::spawn_background(self.clone().run_periodically()).detach();
        loop {
            while self.running.borrow().len() >= DOWNLOADS_AT_ONCE_MAX {
                self.finished.wait().await;
            }
            let id = self.queue.next().await;
            if let Some(partition) = self.table.get(id)
                && self.has_work(&partition)
                && self.running.borrow_mut().insert(id)
            {
                executor::spawn_local(self.clone().attempt(partition)).detach();
            }
            executor::yield_if_needed().await;
        }
    }

    async fn run_periodically(self: Rc<Self>) {
        loop {
            executor::sleep_at_most(ROUND).await;
            for partition in self.table.all() {
                if partition.config().tiering.is_enabled && self.has_work(&partition) {
                    self.queue.enqueue(partition.id());
                }
                executor::yield_if_needed().await;
            }
        }
    }

    fn has_work(&self, partition: &HostedPartition) -> bool {
        let pointer = remote_log(&self.context.newest_image(), partition.id());
        self.wanted_reset(partition).is_some()
            || pointer
                .is_some_and(|pointer| !decided_transactions::of(partition, pointer.end).is_empty())
    }

    fn wanted_reset(&self, partition: &HostedPartition) -> Option<WantedReset> {
        let is_possible = !self.context.is_stopping() && !partition.health().is_truncating();
        match partition.next_action(&self.context)? {
            Action::Reset(wanted) if is_possible && partition.leader_epoch().is_err() => {
                Some(wanted)
            }
            _ => None,
        }
    }

    async fn attempt(self: Rc<Self>, partition: Rc<HostedPartition>) {
        let id = partition.id();
        let pointer = || self.context.newest_image().remote_pointer(id).copied();
        if let Some(tried) = pointer()
            && let Err(error) = self.work(&partition, tried).await
        {
            if pointer() != Some(tried) {
                // Retry at once: a newer manifest (list of remote segments) was published meanwhile, so the old one's objects may be deleted.
                self.queue.enqueue(id);
            } else if partition.reset().is_first_failure() {
                let is_leader = partition.follower().is_none();
                tracing::warn!(topic = %partition.topic(), partition = %id.partition, is_leader, %error, "cannot load the state at the end of the remote log; retrying");
            }
        }
        self.running.borrow_mut().remove(&id);
        self.finished.raise();
    }

    async fn work(
        &self,
        partition: &Rc<HostedPartition>,
        pointer: RemotePointer,
    ) -> Result<(), ResetError> {
        let wanted = self.wanted_reset(partition);
        if pointer.is_empty() {
            if wanted.is_some() {
                let start = LocalStart::without_state(partition.id(), pointer.start..pointer.start);
                self.truncations.reset(partition, start, true);
            }
            return Ok(());
        }
        let location = self.context.store_location(partition.id());
        let recovery = Recovery::new(&self.context, &self.store, location);
        let manifest = recovery.repair_later(recovery.manifest(pointer).await?);
        let last = manifest.last_segment().copied();
        let last = last.filter(|last| last.span.end == pointer.end);
        let last = last.ok_or_else(|| ResetError::OtherEnd {
            object: self
                .store
                .url_of(&location.key(Object::Manifest(pointer.manifest))),
            end: pointer.end,
        })?;
        if partition.leader_epoch().is_ok() {
            let index = recovery.repair_later(recovery.index(&last).await?);
            let aborted = index.aborted(pointer.end.plus(-1)..pointer.end);
            decided_transactions::end(
                partition,
                pointer.end,
                &aborted,
                &self.context,
                &self.intake,
            )
            .await;
            return Ok(());
        }
        let Some(WantedReset { from, .. }) = wanted else {
            return Ok(());
        };
        // Skip to the end of the remote log, unless the topic keeps its whole log locally. A topic with local retention relies on the remote
        // store anyway, and replicating all of the leader's local segments could take hours.
        let keeps_whole_log = partition.config().keeps_whole_log();
        let end = if keeps_whole_log { from } else { pointer.end };
        let nearest = async {
            let segment = self.segment_at(partition, &manifest, end.plus(-1)).await?;
            self.local_start(partition, &manifest, &segment.unwrap_or(last))
                .await
        };
        let start = match nearest.await {
            Err(ResetError::Store(error)) if error.is_lost() => {
                self.local_start(partition, &manifest, &last).await?
            }
            start => start?,
        };
        let dropped = partition.local_offsets_in(start.log_start..start.offset);
        let is_found = match self.find_copies(partition, &manifest, dropped).await {
            Ok(()) => true,
            // A remote object is lost, so keep the local segments. If the remote log's start has moved, retention may explain the missing object.
            Err(error)
                if error.is_lost()
                    && self
                        .wanted_reset(partition)
                        .is_some_and(|now| now.pointer.start == pointer.start) =>
            {
                tracing::error!(topic = %partition.topic(), partition = %partition.id().partition, %error, "the remote store lacks records of this replica; setting its segments aside");
                false
            }
            Err(error) => return Err(error.into()),
        };
        if self
            .wanted_reset(partition)
            .is_some_and(|now| now.from == from)
        {
            self.truncations.reset(partition, start, is_found);
        }
        Ok(())
    }

    async fn segment_at(
        &self,
        partition: &HostedPartition,
        manifest: &Manifest,
        offset: Offset,
    ) -> Result<Option<SegmentEntry>, StoreError> {
        let location = self.context.store_location(partition.id());
        let recovery = Recovery::new(&self.context, &self.store, location);
        let load = async |entry| Ok(recovery.repair_later(recovery.page(entry).await?));
        manifest.segment_at(offset, load).await
    }

    async fn find_copies(
        &self,
        partition: &HostedPartition,
        manifest: &Manifest,
        mut offsets: Range<Offset>,
    ) -> Result<(), StoreError> {
        let location = self.context.store_location(partition.id());
        while !offsets.is_empty()
            && let Some(segment) = self.segment_at(partition, manifest, offsets.start).await?
        {
            find_data(&self.store, location, &segment).await?;
            self.store.read_index(location, &segment).await?;
            offsets.start = segment.span.end;
        }
        Ok(())
    }

    async fn local_start(
        &self,
        partition: &HostedPartition,
        manifest: &Manifest,
        last: &SegmentEntry,
    ) -> Result<LocalStart, ResetError> {
        let (location, offset) = (self.context.store_location(partition.id()), last.span.end);
        // Default to an empty producer snapshot, because the segments of a topic that was restored from the remote store have none.
        let mut producers = no_producers(offset);
        if last.producers_bytes > 0 {
            producers = self.store.read_producers(location, last).await?.to_vec();
        }
        if let Err(damage) = producer_snapshot::decode(&producers, offset, 0) {
            let object = self.store.url_of(&location.key(last.index()));
            return Err(ResetError::Producers { object, damage });
        }
        let mut log_start = manifest.log_start.max(manifest.start());
        if !partition.replication().is_replicated() {
            // Without other replicas, the latest log start offset may be recorded only in the partition's local checkpoint, so use that too.
            log_start = log_start.max(partition.replica().log().start());
        }
        let mut epochs = manifest.epochs.clone();
        epochs.truncate_from_end(offset);
        Ok(LocalStart {
            partition: partition.id(),
            log_start: log_start.min(offset),
            offset,
            epochs,
            producers,
        })
    }
}

fn no_producers(offset: Offset) -> Vec<u8> {
    producer_snapshot::encode(&ProducerState::default(), offset)
}
