//! The trait that the group coordinator and the transaction coordinator implement, so that the same code can host both.

use std::rc::Rc;

use crate::coordinators::batches::StateBatch;
use crate::coordinators::state_writer::StateWriter;
use crate::coordinators::tenure::{NotServing, Tenure};
use crate::reply_group::ReplySlot;
use corelog_base::model::Offset;
use corelog_coordinator::WriteOutcome;
use corelog_io::clock::Monotonic;

pub type Reply<H> = Result<<H as HostedCoordinator>::Answer, <H as HostedCoordinator>::Error>;

/// The coordinator of one partition, for one leader epoch.
pub trait HostedCoordinator: Sized + 'static {
    type Request;
    type Answer: 'static;
    type Error: From<NotServing> + 'static;
    type WriteId: Copy + 'static;

    fn tenure(&self) -> &Tenure;

    /// Called when loading the coordinator's state from its partition skips a damaged batch.
    fn on_batch_lost(&self, _offset: Offset) {}

    /// Whether this error may be sent only after a leader check, in which a broker without a lease asks its followers whether it still leads.
    /// Every `Answer` needs that check. Errors that depend on a group's state are part of an `Answer`, so they are covered already.
    fn needs_leader_check(_error: &Self::Error) -> bool {
        false
    }

    fn writer(&self) -> &StateWriter<Self::WriteId>;

    /// Executes a request, and puts the reply into `slot` exactly once, now or later. Called only after the load and before the coordinator resigns.
    fn execute(self: &Rc<Self>, request: Self::Request, slot: ReplySlot<Reply<Self>>);

    /// Takes the coordinator's pending records as batches. `StateWriter` calls this at the end of the event-loop iteration in which it was woken.
    fn take_batches(&self) -> Vec<StateBatch<Self::WriteId>>;

    /// Whether the coordinator has records that `take_batches` has not taken, or is about to have them.
    fn has_unwritten(&self) -> bool;

    fn on_write(&self, write: Self::WriteId, outcome: WriteOutcome);

    fn next_deadline(&self) -> Option<Monotonic>;

    /// Called when `next_deadline` has passed.
    fn tick(&self);

    /// Answers every pending request with NOT_COORDINATOR, and drops the unwritten records.
    fn stop(&self);
}
