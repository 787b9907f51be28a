//! Sets up the mesh (the queues between executors). All queues are created in one place, and each executor then connects its own ends.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use super::foreign::foreign_queue;
use super::inbox::{Inbox, Receiving};
use super::outbox::{Outbox, Sending, TargetQueue};
#[cfg(feature = "simulation")]
use crate::simulation::{self, SimulatedQueue};

/// The most message batches in one queue between two executors. At the limit, new messages stay with the sender and join its next batch.
pub const MESH_QUEUE_BATCHES_MAX: usize = 64;

/// The number of messages in one queue that were pushed but not yet received.
pub(super) type Waiting = Arc<AtomicUsize>;

/// One executor's ends of its queues to and from the other executors, before `join` attaches them to that executor.
pub struct PendingMeshEnd<T: Send> {
    member: usize,
    /// The sending ends, by the index of the target executor. The entry for this executor itself is `None`.
    senders: Vec<Option<(Sending<T>, Waiting)>>,
    /// The receiving ends, by the index of the source executor. The entry for this executor itself is `None`.
    receivers: Vec<Option<(Receiving<T>, Waiting)>>,
}

fn queue<T: Send>() -> (Sending<T>, Receiving<T>) {
    #[cfg(feature = "simulation")]
    if simulation::here().is_some() {
        let queue = SimulatedQueue::new(MESH_QUEUE_BATCHES_MAX);
        return (
            Sending::Simulated(queue.clone()),
            Receiving::Simulated(queue),
        );
    }
    let (sender, receiver) = foreign_queue(MESH_QUEUE_BATCHES_MAX);
    (Sending::Real(sender), Receiving::Real(receiver))
}

/// Creates all queues between `member_count` executors. Returns each executor's ends of the queues, in the order of the executors' indexes.
pub fn pending_ends<T: Send>(member_count: usize) -> Vec<PendingMeshEnd<T>> {
    let mut ends: Vec<_> = (0..member_count)
        .map(|member| PendingMeshEnd {
            member,
            senders: Vec::new(),
            receivers: Vec::new(),
        })
        .collect();
    for source in 0..member_count {
        for target in 0..member_count {
            if source == target {
                ends[source].senders.push(None);
                ends[target].receivers.push(None);
                continue;
            }
            let (sender, receiver) = queue();
            let waiting = Waiting::default();
            ends[source]
                .senders
                .push(Some((sender, Arc::clone(&waiting))));
            ends[target].receivers.push(Some((receiver, waiting)));
        }
    }
    ends
}

/// One executor's ends of its queues to and from the other executors, ready for use on that executor.
pub struct MeshEnd<T: Send + 'static> {
    pub member: usize,
    pub outbox: Outbox<T>,
    /// One inbox for each other executor, in the order of their indexes.
    pub inboxes: Vec<Inbox<T>>,
}

impl<T: Send + 'static> PendingMeshEnd<T> {
    #[cfg(test)]
    pub(crate) fn member(&self) -> usize {
        self.member
    }

    /// Attaches these queue ends to the current executor. Messages to an executor that has not called `join` yet wait in its queue.
    pub async fn join(self) -> MeshEnd<T> {
        let queues = self
            .senders
            .into_iter()
            .map(|end| end.map(|(sender, waiting)| TargetQueue::new(sender, waiting)));
        let outbox = Outbox::new(queues.collect());
        let inboxes = self
            .receivers
            .into_iter()
            .enumerate()
            .filter_map(|(peer, end)| {
                end.map(|(receiver, waiting)| Inbox::new(peer, receiver, waiting, outbox.clone()))
            });
        let inboxes = inboxes.collect();
        MeshEnd {
            member: self.member,
            outbox,
            inboxes,
        }
    }
}
