//! The receiving end of one queue between executors.

use std::sync::atomic::Ordering;

use super::foreign::ForeignReceiver;
use super::outbox::Outbox;
use super::seat::Waiting;
#[cfg(feature = "simulation")]
use crate::simulation::SimulatedLane;

pub(super) enum Receiving<T: Send> {
    Real(ForeignReceiver<Vec<T>>),
    #[cfg(feature = "simulation")]
    Simulated(SimulatedLane<Vec<T>>),
}

/// What one other member sends to this one.
pub struct Inbox<T: Send + 'static> {
    peer: usize,
    receiver: Receiving<T>,
    waiting: Waiting,
    outbox: Outbox<T>,
}

impl<T: Send + 'static> Inbox<T> {
    pub(super) fn new(
        peer: usize,
        receiver: Receiving<T>,
        waiting: Waiting,
        outbox: Outbox<T>,
    ) -> Self {
        Self {
            peer,
            receiver,
            waiting,
            outbox,
        }
    }

    /// The member at the other end.
    #[cfg(test)]
    pub(crate) fn peer(&self) -> usize {
        self.peer
    }

    /// The next batch, in the order of the pushes and never empty; `None` once the other member is gone and its last
    /// batch was taken.
    pub async fn recv(&mut self) -> Option<Vec<T>> {
        let batch = match &mut self.receiver {
            Receiving::Real(receiver) => receiver.recv().await?,
            #[cfg(feature = "simulation")]
            Receiving::Simulated(lane) => lane.recv().await,
        };
        self.waiting.fetch_sub(batch.len(), Ordering::Release);
        // A member that sends has also received: there may be room on the lane to it again.
        self.outbox.room_may_have_come(self.peer);
        Some(batch)
    }
}
