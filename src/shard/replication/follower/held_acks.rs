//! Delays a follower's acknowledgements of received batches to enforce `follower.replication.throttled.rate`. The leader's flow-control
//! window limits how many are held.

use std::cell::RefCell;
use std::collections::VecDeque;

use corelog_base::config::ThrottleSide;
use corelog_base::model::Offset;
use corelog_io::event::Signal;
use corelog_peer::replication_message::Ticket;
use corelog_writer::{DiskScheduler, ThrottleClaim};

#[derive(Default)]
pub struct HeldAcks {
    /// The end offset, claim and bytes of each held run of batches, in the order in which the throttle releases them.
    runs: RefCell<VecDeque<(Ticket, Offset, ThrottleClaim, usize)>>,
    added: Signal,
}

impl HeldAcks {
    /// Holds the acknowledgement of the batches below `end` until the throttle has paid for them.
    pub fn hold(&self, ticket: Ticket, end: Offset, claim: ThrottleClaim, size_bytes: usize) {
        self.runs
            .borrow_mut()
            .push_back((ticket, end, claim, size_bytes));
        self.added.raise();
    }

    /// Waits until the throttle allows the oldest delayed acknowledgement. Returns the id of its subscription and the offset to acknowledge.
    pub async fn next_paid(&self, disk: &DiskScheduler) -> (Ticket, Offset) {
        loop {
            let oldest = self.runs.borrow_mut().pop_front();
            match oldest {
                Some((ticket, end, claim, size_bytes)) => {
                    disk.pass_throttle(ThrottleSide::Follower, claim, size_bytes)
                        .await;
                    return (ticket, end);
                }
                None => self.added.wait().await,
            }
        }
    }
}
