//! Sets up the mesh. All queues are created in one place, and each member then connects its ends on its own executor.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use glommio::channels::shared_channel::{self, SharedReceiver, SharedSender};

use super::inbox::{Inbox, Receiving};
use super::outbox::{Lane, Outbox, Sending};
use crate::executor::{Task, spawn_local};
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
    senders: Vec<Option<(SendingEnd<T>, Waiting)>>,
    /// By source; `None` at the member itself.
    receivers: Vec<Option<(ReceivingEnd<T>, Waiting)>>,
}

enum SendingEnd<T: Send> {
    Real(SharedSender<Vec<T>>),
    #[cfg(feature = "simulation")]
    Simulated(SimulatedLane<Vec<T>>),
}

enum ReceivingEnd<T: Send> {
    Real(SharedReceiver<Vec<T>>),
    #[cfg(feature = "simulation")]
    Simulated(SimulatedLane<Vec<T>>),
}

fn lane<T: Send>() -> (SendingEnd<T>, ReceivingEnd<T>) {
    #[cfg(feature = "simulation")]
    if simulation::here().is_some() {
        let lane = SimulatedLane::new(MESH_LANE_BATCHES_MAX);
        return (
            SendingEnd::Simulated(lane.clone()),
            ReceivingEnd::Simulated(lane),
        );
    }
    let (sender, receiver) = shared_channel::new_bounded(MESH_LANE_BATCHES_MAX);
    (SendingEnd::Real(sender), ReceivingEnd::Real(receiver))
}

impl<T: Send + 'static> SendingEnd<T> {
    async fn connect(self) -> Sending<T> {
        match self {
            Self::Real(sender) => Sending::Real(sender.connect().await),
            #[cfg(feature = "simulation")]
            Self::Simulated(lane) => Sending::Simulated(lane),
        }
    }
}

impl<T: Send + 'static> ReceivingEnd<T> {
    async fn connect(self) -> Receiving<T> {
        match self {
            Self::Real(receiver) => Receiving::Real(receiver.connect().await),
            #[cfg(feature = "simulation")]
            Self::Simulated(lane) => Receiving::Simulated(lane),
        }
    }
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

    /// Connects the lanes on the current executor. Returns once every other member has done the same, and until then
    /// keeps its core busy.
    pub async fn join(self) -> MeshEnd<T> {
        // All at once: a lane is connected only when both of its ends try, and the others may try theirs in another
        // order.
        let senders: Vec<Option<(Task<_>, Waiting)>> = self
            .senders
            .into_iter()
            .map(|end| end.map(|(sender, waiting)| (spawn_local(sender.connect()), waiting)))
            .collect();
        let receivers: Vec<Option<(Task<_>, Waiting)>> = self
            .receivers
            .into_iter()
            .map(|end| end.map(|(receiver, waiting)| (spawn_local(receiver.connect()), waiting)))
            .collect();
        let mut lanes = Vec::with_capacity(senders.len());
        for end in senders {
            lanes.push(match end {
                Some((connecting, waiting)) => Some(Lane::new(connecting.await, waiting)),
                None => None,
            });
        }
        let outbox = Outbox::new(lanes);
        let mut inboxes = Vec::with_capacity(receivers.len());
        for (peer, end) in receivers.into_iter().enumerate() {
            if let Some((connecting, waiting)) = end {
                inboxes.push(Inbox::new(peer, connecting.await, waiting, outbox.clone()));
            }
        }
        MeshEnd {
            member: self.member,
            outbox,
            inboxes,
        }
    }
}
