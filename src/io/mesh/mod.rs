//! The mesh: bounded message queues between executors. Each executor that takes part is a member of the mesh.
//!
//! The mesh has one queue for each ordered pair of executors. Messages pushed during one event-loop iteration travel as one batch, with at
//! most one wake-up. A queue is full when it holds `MESH_QUEUE_MESSAGES_MAX` messages that the receiver has not taken. A task that has a
//! new request for that receiver then waits ([`Outbox::ready`]). Responses are pushed even into a full queue ([`Outbox::push_answer`]).
//! Their number is bounded by the requests already admitted, and holding them back could deadlock both executors.
//!
//! [`foreign_queue`] creates a queue into an executor from threads that run no executor.

mod foreign;
mod inbox;
mod outbox;
mod setup;
#[cfg(test)]
mod tests;

pub use foreign::{ForeignReceiver, ForeignSendError, ForeignSender, foreign_queue};
pub use inbox::Inbox;
pub use outbox::Outbox;
pub use setup::{MeshEnd, PendingMeshEnd, pending_ends};
