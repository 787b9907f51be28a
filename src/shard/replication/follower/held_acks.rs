//! Delays a follower's acknowledgements of received batches to enforce `follower.replication.throttled.rate`. The leader's flow-control
//! window limits how many are held.

use std::cell::RefCell;
use std::collections::VecDeque;

use corelog_base::config::ThrottleSide;
use corelog_base::model::Offset;
use corelog_io::event::Signal;
use corelog_peer::replication_message::Ticket;
use corelog_writer::{DiskScheduler, ThrottleDebt};

#[derive(Default)]
pub struct HeldAcks {
    /// The end offset of each held run of batches, in the order in which the throttle releases them.
    runs: RefCell<VecDeque<(Ticket, Offset, ThrottleDebt)>>,
    added: Signal,
}

impl HeldAcks {
    /// Charges `size_bytes` to the throttle, and holds the acknowledgement of the batches below `end`.
    pub fn hold(&self, disk: &DiskScheduler, ticket: Ticket, end: Offset, size_bytes: usize) {
        let debt = disk.charge_throttle(ThrottleSide::Follower, size_bytes);
        self.runs.borrow_mut().push_back((ticket, end, debt));
        self.added.raise();
    }

    /// Waits until the throttle allows the oldest delayed acknowledgement. Returns the id of its subscription and the offset to acknowledge.
    pub async fn next_paid(&self, disk: &DiskScheduler) -> (Ticket, Offset) {
        loop {
            let oldest = self.runs.borrow_mut().pop_front();
            match oldest {
                Some((ticket, end, debt)) => {
                    disk.until_paid(debt).await;
                    return (ticket, end);
                }
                None => self.added.wait().await,
            }
        }
    }
}
