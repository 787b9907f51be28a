//! Sets up the mesh. All queues are created in one place, and each member then connects its ends on its own executor.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use super::foreign::foreign_lane;
use super::inbox::{Inbox, Receiving};
use super::outbox::{Lane, Outbox, Sending};
#[cfg(feature = "simulation")]
use crate::simulation::{self, SimulatedLane};

/// Batches on one lane of the mesh. At the limit what was pushed stays with its sender and joins the next batch.
pub const MESH_LANE_BATCHES_MAX: usize = 64;

/// How many messages of one lane were pushed and not yet received.
pub(super) type Waiting = Arc<AtomicUsize>;

/// One member's ends of its lanes, on the way to its executor.
pub struct MeshSeat<T: Send> {
    member: usize,
    /// By target; `None` at the member itself.
    senders: Vec<Option<(Sending<T>, Waiting)>>,
    /// By source; `None` at the member itself.
    receivers: Vec<Option<(Receiving<T>, Waiting)>>,
}

fn lane<T: Send>() -> (Sending<T>, Receiving<T>) {
    #[cfg(feature = "simulation")]
    if simulation::here().is_some() {
        let lane = SimulatedLane::new(MESH_LANE_BATCHES_MAX);
        return (Sending::Simulated(lane.clone()), Receiving::Simulated(lane));
    }
    let (sender, receiver) = foreign_lane(MESH_LANE_BATCHES_MAX);
    (Sending::Real(sender), Receiving::Real(receiver))
}

/// The seats of a mesh of `member_count` executors, in order.
pub fn seats<T: Send>(member_count: usize) -> Vec<MeshSeat<T>> {
    let mut seats: Vec<_> = (0..member_count)
        .map(|member| MeshSeat {
            member,
            senders: Vec::new(),
            receivers: Vec::new(),
        })
        .collect();
    for source in 0..member_count {
        for target in 0..member_count {
            if source == target {
                seats[source].senders.push(None);
                seats[target].receivers.push(None);
                continue;
            }
            let (sender, receiver) = lane();
            let waiting = Waiting::default();
            seats[source]
                .senders
                .push(Some((sender, Arc::clone(&waiting))));
            seats[target].receivers.push(Some((receiver, waiting)));
        }
    }
    seats
}

/// A member's ends, connected.
pub struct MeshEnd<T: Send + 'static> {
    pub member: usize,
    pub outbox: Outbox<T>,
    /// One for each other member, in order.
    pub inboxes: Vec<Inbox<T>>,
}

impl<T: Send + 'static> MeshSeat<T> {
    #[cfg(test)]
    pub(crate) fn member(&self) -> usize {
        self.member
    }

    /// Connects the queues on the current executor. Messages to a member that has not joined yet wait in its queue.
    pub async fn join(self) -> MeshEnd<T> {
        let lanes = self
            .senders
            .into_iter()
            .map(|end| end.map(|(sender, waiting)| Lane::new(sender, waiting)));
        let outbox = Outbox::new(lanes.collect());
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
