//! Appends the batches that a follower has received from its leader.

use std::rc::Rc;

use super::Intake;
use crate::hosted::parked::BatchSource;
use crate::hosted::partition::HostedPartition;
use corelog_storage::replicated_run::ReplicatedRun;
use corelog_writer::AppendPriority;

impl Intake {
    /// Appends replicated batches to a follower's log, now or once the log can take them. If that fails, the follower drops them and backs off.
    pub fn append_replicated(self: &Rc<Self>, partition: &Rc<HostedPartition>, run: ReplicatedRun) {
        self.producer_memory.enforce();
        partition.writer().set_paced(run.is_low_priority);
        partition.parked().push_replicated(run);
        // Replicated batches, like coordinator records, may fill the disk further than producers may: up to `log.dirs.reserve.watermark`. So if all
        // disks are equally full, the leader rejects producers before a follower rejects replication.
        if let Err(why) = self
            .checker
            .check_accepts_batches(partition, BatchSource::Broker)
        {
            return self.replies.refuse_parked(partition, &why);
        }
        self.append_parked_runs(partition);
        self.make_room(partition);
    }

    pub(super) fn append_parked_runs(&self, partition: &Rc<HostedPartition>) {
        partition.parked().append_replicated(|run| {
            if partition.writer().status().is_rolling
                || !partition.writer().has_memory(AppendPriority::Normal)
            {
                return Err(run);
            }
            let (now, wall) = (
                self.context.clock().monotonic(),
                self.context.stamping_time(),
            );
            let size_bytes = run.headers.iter().map(|header| header.size_bytes()).sum();
            if (run.headers.iter()).any(|header| header.attributes.is_transactional()) {
                self.transaction_sync
                    .apply(partition, &run.headers, &self.context, now);
            }
            let held_bytes = partition.replica().log().held_bytes();
            self.counting_memory(&mut partition.replica_mut(), |replica| {
                replica.append_replicated(run, wall, now.as_ns())
            })?;
            self.on_appended(partition, size_bytes, held_bytes, now);
            Ok(())
        });
    }
}
