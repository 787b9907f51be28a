//! The receiving end of one queue between executors.

use std::sync::atomic::Ordering;

use super::foreign::ForeignReceiver;
use super::outbox::Outbox;
use super::setup::Waiting;
#[cfg(feature = "simulation")]
use crate::simulation::SimulatedQueue;

pub(super) enum Receiving<T: Send> {
    Real(ForeignReceiver<Vec<T>>),
    #[cfg(feature = "simulation")]
    Simulated(SimulatedQueue<Vec<T>>),
}

/// Receives the messages that one other executor sends to this executor.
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

    /// The index of the executor that sends to this inbox.
    #[cfg(test)]
    pub(crate) fn peer(&self) -> usize {
        self.peer
    }

    /// Returns the next batch of messages, which is in push order and never empty. Returns `None` once the sending executor is gone and its last
    /// batch has been received.
    pub async fn recv(&mut self) -> Option<Vec<T>> {
        let batch = match &mut self.receiver {
            Receiving::Real(receiver) => receiver.recv().await?,
            #[cfg(feature = "simulation")]
            Receiving::Simulated(queue) => queue.recv().await,
        };
        self.waiting.fetch_sub(batch.len(), Ordering::Release);
        // Wake our tasks that wait to send to this peer: a peer that sends has probably also received, so our queue to it may have space again.
        self.outbox.notify_if_room(self.peer);
        Some(batch)
    }
}
