//! The received runs whose acknowledgements wait for `follower.replication.throttled.rate`. The leader's window limits their number.

use std::cell::RefCell;
use std::collections::VecDeque;

use corelog_base::config::ThrottleSide;
use corelog_base::model::Offset;
use corelog_io::event::Signal;
use corelog_peer::replication_message::Ticket;
use corelog_writer::{DiskScheduler, ThrottleDebt};

#[derive(Default)]
pub struct HeldAcks {
    /// The held runs, in the order in which the throttle releases them.
    runs: RefCell<VecDeque<(Ticket, Offset, ThrottleDebt)>>,
    added: Signal,
}

impl HeldAcks {
    /// Charges the throttle for a run that ends at `end`.
    pub fn hold(&self, disk: &DiskScheduler, ticket: Ticket, end: Offset, size_bytes: usize) {
        let debt = disk.charge_throttle(ThrottleSide::Follower, size_bytes);
        self.runs.borrow_mut().push_back((ticket, end, debt));
        self.added.raise();
    }

    /// Completes when the oldest run is paid for, and returns its ticket and its end.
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
