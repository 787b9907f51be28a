//! Turns the writer's events into acks, errors and wake-ups.

use std::rc::{Rc, Weak};

use crate::hosted::partition::HostedPartition;
use crate::hosted::replies::Replies;
use corelog_writer::{SyncNeed, WriteError, WriteEvents};

/// Handles the writer's events for one partition. The weak reference is safe: only a closed partition is dropped, and no request waits on one.
pub struct PartitionEvents {
    pub partition: Weak<HostedPartition>,
    pub replies: Rc<Replies>,
}

impl WriteEvents for PartitionEvents {
    fn on_writing(&self) {
        if let Some(partition) = self.partition.upgrade() {
            partition.streams().notify();
        }
    }

    fn on_durable(&self) -> SyncNeed {
        match self.partition.upgrade() {
            Some(partition) if self.replies.advance(&partition) => SyncNeed::Now,
            _ => SyncNeed::None,
        }
    }

    fn on_failed(&self, error: WriteError) {
        if let Some(partition) = self.partition.upgrade() {
            self.replies
                .give_up(&partition, &partition.error_for(error));
        }
    }
}
