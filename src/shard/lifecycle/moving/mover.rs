//! Moves this shard's replicas between log directories. The broker's table of replica locations lists the requested moves.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use super::copy::{self, Pass, ReplicaCopy};
use super::error::MoveError;
use super::switch::Switcher;
use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use crate::hosted::table::PartitionTable;
use crate::lifecycle::hosting::Hosting;
use crate::lifecycle::roles::Roles;
use crate::log_dirs::{LogDirIndex, ReplicaMove};
use crate::upkeep::remover::Remover;
use crate::upkeep::slow_removal;
use crate::write::intake::Intake;
use corelog_base::model::{Offset, TopicPartition};
use corelog_io::fifo_lock::FifoLock;
use corelog_io::reached::Reached;
use corelog_io::{blocking, executor};
use corelog_storage::directory::future_directory::FutureDirectory;

/// The most replicas that one shard moves at the same time. Further moves wait.
const MOVES_PER_SHARD_MAX: usize = 2;

/// A move switches directories once at most this much is left to copy. Producers wait while that rest is copied: 35 ms at 125 MB/s.
const SWITCH_BYTES_MAX: u64 = 4 << 20;

/// The pause before the next copy pass, if too much is still left to copy for the switch to the new directory.
const PASS_PAUSE: Duration = Duration::from_millis(20);

/// The pause after a failed attempt to switch to the new directory. It doubles up to `RETRY_PAUSE_MAX`, because each attempt briefly
/// holds producers.
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(500);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(8);

pub struct Mover {
    context: Rc<ShardContext>,
    table: Rc<PartitionTable>,
    switcher: Switcher,
    running: RefCell<BTreeSet<TopicPartition>>,
    switches: FifoLock,
}

impl Mover {
    pub fn new(
        context: &Rc<ShardContext>,
        table: &Rc<PartitionTable>,
        hosting: &Rc<Hosting>,
        intake: &Rc<Intake>,
        roles: &Rc<Roles>,
        remover: &Rc<Remover>,
    ) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            table: table.clone(),
            switcher: Switcher {
                context: context.clone(),
                table: table.clone(),
                hosting: hosting.clone(),
                intake: intake.clone(),
                roles: roles.clone(),
                remover: remover.clone(),
            },
            running: RefCell::default(),
            switches: FifoLock::default(),
        })
    }

    /// Starts the requested moves of this shard's replicas, and cancels those whose source directory is offline. Call this periodically.
    pub fn start_due(self: &Rc<Self>) {
        let (log_dirs, router) = (self.context.log_dirs(), self.context.router());
        let is_due =
            |id| router.owner_of(id) == router.me() && !self.running.borrow().contains(&id);
        for ReplicaMove { id, target, .. } in log_dirs.moves(is_due) {
            let source = log_dirs.index_of(id).map(|index| log_dirs.get(index));
            if source.is_some_and(|source| source.failure().is_some()) {
                log_dirs.cancel_move(id, target);
            } else if let Some(partition) = self.table.get(id) {
                log_dirs.set_progress(id, copy::progress(&partition, 0, Offset::ZERO));
                if self.running.borrow().len() < MOVES_PER_SHARD_MAX && !self.context.is_stopping()
                {
                    self.running.borrow_mut().insert(id);
                    executor::spawn_local(self.clone().run(partition, target)).detach();
                }
            }
        }
    }

    /// Completes when no replica is in the middle of switching to its new log directory. A stopping shard waits for this.
    pub async fn until_no_switch(&self) {
        drop(self.switches.take().await);
    }

    async fn run(self: Rc<Self>, partition: Rc<HostedPartition>, target: LogDirIndex) {
        let (id, log_dirs) = (partition.id(), self.context.log_dirs());
        let (topic, directory) = (partition.topic().clone(), log_dirs.get(target).path());
        let future = FutureDirectory::new(directory, &topic, id);
        let mut copy = ReplicaCopy::new(&self.context, partition, target, future);
        let (moved, directory) = (self.copy_and_switch(&mut copy).await, directory.display());
        match &moved {
            Ok(()) => {
                Reached::ReplicaMoved.count();
                tracing::info!(%topic, partition = %id.partition, %directory, "moved a replica to another log directory");
            }
            Err(MoveError::Ended) => {}
            Err(MoveError::Interrupted(why)) => {
                Reached::MoveRestarted.count();
                tracing::info!(%topic, partition = %id.partition, %directory, %why, "a move between log directories begins again");
            }
            Err(MoveError::Failed(why)) => {
                Reached::MoveFailed.count();
                tracing::error!(%topic, partition = %id.partition, %directory, %why, "cancelled a move between log directories");
                log_dirs.cancel_move(id, target);
            }
        }
        if moved.is_err() {
            // Discard the copy only if the table of replica locations is saved. Otherwise the table on disk may still point to the copy.
            if log_dirs.is_saved(id) {
                let _removed_at_start = self.discard(&mut copy).await;
            }
            if matches!(moved, Err(MoveError::Interrupted(_))) {
                executor::sleep(RETRY_PAUSE_MIN).await;
            }
        }
        self.running.borrow_mut().remove(&id);
    }

    async fn copy_and_switch(&self, copy: &mut ReplicaCopy) -> Result<(), MoveError> {
        let (log_dirs, target) = (self.context.log_dirs().clone(), copy.target_dir().clone());
        blocking::run(move || log_dirs.check_present(&target)).await;
        copy.check()?;
        self.discard(copy).await?;
        copy.with_future(|future, _| future.create()).await?;
        // A compaction that is still ending may merge segments, and the checkpoint then merges their `.txnindex` files.
        drop(copy.partition.sealed_files().rewrites().take().await);
        // Checkpoint first: it moves records from the journal (the shard's write-ahead log) into the segments. They are then copied while
        // the replica is still served, and not during the final switch.
        let _repeated_at_switch = copy.partition.checkpoint().await;
        let (mut retry_pause, mut is_listed) = (RETRY_PAUSE_MIN, false);
        loop {
            copy.check()?;
            let is_whole = copy.pass(Pass::Ahead).await?;
            copy.report_progress();
            let is_settled = copy.partition.sealed_files().are_as_in_memory();
            if !is_whole || !is_settled || copy.remaining_bytes() > SWITCH_BYTES_MAX {
                executor::sleep(PASS_PAUSE).await;
                continue;
            }
            if !std::mem::replace(&mut is_listed, true) {
                // If the replica was deleted meanwhile, its directory is gone. Report that cause instead of the file error.
                let listed = copy.with_future(FutureDirectory::list_others).await;
                listed.map_err(|error| copy.check().err().unwrap_or(error))?;
                continue;
            }
            let lock = self.switches.take().await;
            copy.check()?;
            if self.switcher.switch(copy).await? {
                return Ok(());
            }
            drop(lock);
            if retry_pause == RETRY_PAUSE_MAX {
                let (topic, partition) = (copy.partition.topic(), copy.partition.id().partition);
                tracing::warn!(%topic, %partition, "a move between log directories cannot take its last step, which needs a synced log, and for a leader followers that keep up and a new leader epoch; retrying");
            }
            executor::sleep(retry_pause).await;
            retry_pause = RETRY_PAUSE_MAX.min(2 * retry_pause);
        }
    }

    async fn discard(&self, copy: &mut ReplicaCopy) -> Result<(), MoveError> {
        if copy.target_dir().failure().is_none()
            && let Some(path) = copy.with_future(|future, _| future.discard()).await?
        {
            let context = self.context.clone();
            let removal = async move { slow_removal::remove_directory(path, &context).await };
            executor::spawn_background(removal).detach();
        }
        Ok(())
    }
}
