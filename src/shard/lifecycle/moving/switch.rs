//! The last step of a move between log directories: takes the replica out of service, copies the rest, stores the new location and opens
//! the replica there.
//!
//! A leader first asks the controller for a new leader epoch with itself as the leader. The reopened replica has forgotten its followers'
//! progress and its pending ISR changes, and a coordinator on it has forgotten its requests in flight. The new epoch fences all of those.
//! Producers' batches are held meanwhile, and appended to the reopened replica.

use std::rc::Rc;
use std::time::Duration;

use futures_lite::future;

use super::copy::{Pass, ReplicaCopy};
use super::error::MoveError;
use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use crate::hosted::table::{OpenReason, PartitionTable};
use crate::lifecycle::closed::Closed;
use crate::lifecycle::deleter::{repeat_or_fail, set_all_aside};
use crate::lifecycle::hosting::Hosting;
use crate::lifecycle::roles::Roles;
use crate::partition_error::PartitionError;
use crate::upkeep::remover::Remover;
use crate::upkeep::slow_removal;
use crate::write::intake::Intake;
use corelog_base::metrics::Deletion;
use corelog_controller::ControllerCommand;
use corelog_io::fifo_lock::FifoLockGuard;
use corelog_io::planted::Planted;
use corelog_io::{blocking, executor};
use corelog_metadata::{PartitionRequest, RequestedChange};
use corelog_partition::recovery::standing::has_writable_leader;
use corelog_storage::directory::partition_directory::PartitionDirectory;
use corelog_storage::high_watermarks::StoredHighWatermark;
use corelog_writer::log_dir::LogDir;

/// How long a leader waits for its pending acks, which a new leader epoch would fail. After this
/// time it postpones the switch.
const DRAIN_MAX: Duration = Duration::from_secs(2);

/// How long a leader waits for the controller's answer. It outlasts a failover of the controller,
/// because an epoch that comes after the attempt fails the acks that are pending then.
const ANSWER_WAIT_MAX: Duration = Duration::from_secs(6);

/// How long a leader then waits for the new leader epoch. After this time it gives up the attempt.
const EPOCH_WAIT_MAX: Duration = Duration::from_secs(2);

/// How long producers' batches are held. If a slow disk makes the switch take longer, they get NOT_LEADER_OR_FOLLOWER until it ends.
const HOLD_MAX: Duration = Duration::from_secs(10);

pub(super) struct Switcher {
    pub context: Rc<ShardContext>,
    pub table: Rc<PartitionTable>,
    pub hosting: Rc<Hosting>,
    pub intake: Rc<Intake>,
    pub roles: Rc<Roles>,
    pub remover: Rc<Remover>,
}

impl Switcher {
    /// Switches the replica to its new log directory. `Ok(false)`: the attempt failed, the replica is served as before, and `copy` stays valid.
    pub async fn switch(&self, copy: &mut ReplicaCopy) -> Result<bool, MoveError> {
        let id = copy.partition.id();
        let limit_hold = async {
            executor::sleep(HOLD_MAX).await;
            self.intake.release(id);
            future::pending().await
        };
        let switched = future::or(self.attempt(copy), limit_hold).await;
        self.intake.release(id);
        switched
    }

    async fn attempt(&self, copy: &mut ReplicaCopy) -> Result<bool, MoveError> {
        let partition = copy.partition.clone();
        if !self.suspend(&partition).await {
            partition.switch().end();
            return Ok(false);
        }
        let lock = self.hosting.lock().await;
        // The replica is neither leader nor follower now, so nothing is appended and its high watermark does not move.
        let is_synced = copy.check().is_ok() && sync_segments(&partition).await;
        if !is_synced || copy.check().is_err() {
            partition.switch().end();
            if !partition.is_gone() {
                self.roles.follow_image(&partition);
            }
            return copy.check().map(|()| false);
        }
        self.close_and_reopen(copy, &lock).await.map(|()| true)
    }

    /// Makes the replica give up its leader or follower role for the switch. Returns whether that succeeded.
    async fn suspend(&self, partition: &Rc<HostedPartition>) -> bool {
        let image = self.context.newest_image();
        let Some(state) = image.partition(partition.id()) else {
            return false;
        };
        if state.leader != Some(self.context.me()) {
            partition.switch().suspend();
            self.roles.follow_image(partition);
            return true;
        }
        self.intake.hold(partition.id());
        let is_drained = |partition: &HostedPartition| {
            partition.is_drained() && !self.intake.has_unappended(partition)
        };
        let drained = partition.until(|partition| {
            is_drained(partition) || self.new_epoch_request(partition).is_none()
        });
        let _late = executor::timeout(DRAIN_MAX, drained).await;
        let request = self.new_epoch_request(partition);
        let Some(request) = request.filter(|_| is_drained(partition)) else {
            return false;
        };
        partition.switch().drain(request.leader_epoch);
        let requests = vec![request];
        let answer = (self.context.controller())
            .ask(|reply| ControllerCommand::AlterPartitions { requests, reply });
        let _late = executor::timeout(ANSWER_WAIT_MAX, answer).await;
        let new_epoch = partition.until(|partition| partition.switch().is_suspended());
        let _late = executor::timeout(EPOCH_WAIT_MAX, new_epoch).await;
        partition.switch().is_suspended()
    }

    /// The request for a new leader epoch with the same leader. `None` unless this replica leads, and no other change of leader is in flight.
    fn new_epoch_request(&self, partition: &HostedPartition) -> Option<PartitionRequest> {
        let (image, me) = (self.context.newest_image(), self.context.me());
        let state = image.partition(partition.id())?;
        let is_steady = (partition.replica().leader()).is_ok_and(|leader| {
            leader.epoch() == state.leader_epoch && leader.leadership_transfer().is_none()
        }) && state.successor.is_none()
            && has_writable_leader(state)
            && self.context.holds_lease();
        Some(PartitionRequest {
            partition: partition.id(),
            from: me,
            broker_epoch: image.nodes().serving_epoch(me).filter(|_| is_steady)?,
            leader_epoch: state.leader_epoch,
            change: RequestedChange::TransferLeadership(me),
        })
    }

    async fn close_and_reopen(
        &self,
        copy: &mut ReplicaCopy,
        lock: &FifoLockGuard,
    ) -> Result<(), MoveError> {
        let partition = copy.partition.clone();
        let id = partition.id();
        let open_reason = OpenReason::Truncation {
            start: partition.replica().log().start(),
            damage: partition.health().damage(),
        };
        store_high_watermark(&partition, partition.writer().log_dir());
        let known = Closed::of(&partition);
        self.table
            .set_pending(id, open_reason, PartitionError::NotLeader);
        self.hosting.close(&partition, &PartitionError::NotLeader);
        let closed = partition.writer().close().await;
        let revoked = if Planted::MovedReplicaNotRevoked.is_here() {
            Ok(())
        } else {
            closed.truncate(|_| ()).await
        };
        let moved = match revoked {
            Ok(()) => self.commit(copy).await,
            Err(offline) => Err(MoveError::Failed(offline.to_string())),
        };
        self.hosting
            .reopen(id, open_reason, known.filter(|_| moved.is_ok()), lock)
            .await;
        // Delete the old directory only if the reopened replica has the same log end offset. Otherwise keep it until a restart opens the replica.
        let is_intact = |reopened: Rc<HostedPartition>| {
            reopened.replica().log().end().offset == partition.replica().log().end().offset
        };
        if moved.is_ok() && self.table.get(id).is_some_and(is_intact) {
            self.delete_source(&partition).await;
        }
        moved
    }

    async fn commit(&self, copy: &mut ReplicaCopy) -> Result<(), MoveError> {
        let (id, log_dirs) = (copy.partition.id(), self.context.log_dirs());
        let target = copy.target_dir().clone();
        // Repeat until every segment is copied. The loop ends, because each segment is repeated at most `READ_FAILURES_MAX` times.
        while !copy.pass(Pass::Last).await? {}
        let (marks, log_dir) = (
            copy.partition.replica().loss_marks().to_vec(),
            target.clone(),
        );
        let move_count = log_dirs.next_move_count(id).ok_or(MoveError::Ended)?;
        let completed = copy.with_future(move |future, source| {
            // Drop journal entries that the target directory may have kept for an earlier replica that could not be opened there.
            log_dir.stored_journal().release(&[id].into())?;
            future.complete(source, &marks, move_count)
        });
        completed.await?;
        if let Some(why) = target.failure() {
            return Err(MoveError::Failed(why.to_string()));
        }
        match log_dirs.commit_move(id, copy.target).await {
            Ok(true) => {}
            Ok(false) => return Err(MoveError::Ended),
            Err(error) => return Err(MoveError::of_file(&error)),
        }
        copy.partition
            .writer()
            .log_dir()
            .high_watermarks()
            .forget(id);
        store_high_watermark(&copy.partition, &target);
        let future = copy.future.clone();
        let promoted = blocking::run(move || {
            let mut displaced = Vec::new();
            repeat_or_fail(&target, || future.promote(&mut displaced));
            displaced
        });
        self.hosting.remove_displaced(promoted.await);
        Ok(())
    }

    async fn delete_source(&self, moved: &HostedPartition) {
        let log_dir = moved.writer().log_dir().clone();
        if log_dir.failure().is_some() {
            return;
        }
        let source = [PartitionDirectory::new(
            log_dir.path(),
            moved.topic(),
            moved.id(),
        )];
        self.remover.forget(source[0].path());
        let renamed = blocking::run(move || set_all_aside(&source, &log_dir, Deletion::Reassigned));
        for path in renamed.await {
            let context = self.context.clone();
            let removal = async move { slow_removal::remove_directory(path, &context).await };
            executor::spawn_background(removal).detach();
        }
    }
}

/// Writes the whole log into its segments and syncs them. Returns whether that succeeded. A full disk may refuse the checkpoint file, which is
/// written last. The replica is then reopened from its previous checkpoint.
async fn sync_segments(partition: &Rc<HostedPartition>) -> bool {
    match partition.checkpoint().await {
        Ok(()) => true,
        Err(PartitionError::Checkpoint(error)) => error.is_disk_full(),
        Err(_) => false,
    }
}

/// Stores the replica's high watermark in `log_dir`, so that the replica is reopened with the value that consumers have already seen.
fn store_high_watermark(partition: &HostedPartition, log_dir: &LogDir) {
    let replica = partition.replica();
    let stored = StoredHighWatermark::new(replica.committed_mark(), replica.log().epochs());
    log_dir
        .high_watermarks()
        .update(&[(partition.id(), stored)]);
}
