//! Lets a shard wait until the store has the schemas of the records that the shard is about to commit.

use std::sync::OnceLock;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

use corelog_io::answer::{AnswerSender, answer};

use super::Store;
use crate::error::{Failure, StoreError};
use crate::key::Key;

/// A further commit fails, and is retried.
const WAITERS_MAX: usize = 16_384;

pub type SchemaWaiter = AnswerSender<Result<(), StoreError>>;

/// Nothing waits until it is enabled. Tools and the simulation do not enable it.
#[derive(Default)]
pub struct SchemaBarrier(OnceLock<SyncSender<SchemaWaiter>>);

impl SchemaBarrier {
    /// The caller answers each waiter after an update of the backup that began later than the wait.
    pub fn enable(&self) -> Receiver<SchemaWaiter> {
        let (sender, waiters) = sync_channel(WAITERS_MAX);
        assert!(self.0.set(sender).is_ok(), "a node has one schema backup");
        waiters
    }
}

impl Store {
    pub fn schema_barrier(&self) -> &SchemaBarrier {
        &self.0.schema_barrier
    }

    /// Completes when the store has every schema that was registered before the call, or when this node has given up reading them.
    pub async fn await_schemas(&self) -> Result<(), StoreError> {
        let Some(queue) = self.schema_barrier().0.get() else {
            return Ok(());
        };
        let (waiter, outcome) = answer();
        // A waiter that does not fit is dropped, which its receiver sees.
        drop(queue.try_send(waiter));
        let dropped = |_| Err(self.error("back up the schemas to", &Key::default(), Failure::Busy));
        outcome.await.unwrap_or_else(dropped)
    }
}
