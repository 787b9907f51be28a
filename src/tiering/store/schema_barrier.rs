//! Lets a shard wait until the schema registry's backup in the object store is current, before it commits records to the remote log.

use std::sync::OnceLock;

use corelog_io::answer::{AnswerSender, answer};

use super::Store;
use crate::error::{Failure, StoreError};
use crate::key::Key;

pub type SchemaWaiter = AnswerSender<Result<(), StoreError>>;

/// Passes waiters to the schema backup. Until it is enabled, `await_schemas` returns at once. Tools and the simulation do not enable it.
#[derive(Default)]
pub struct SchemaBarrier(OnceLock<Box<dyn Fn(SchemaWaiter) + Send + Sync>>);

impl SchemaBarrier {
    /// Sets the function that queues waiters, which must not block. The caller answers each waiter after a backup run that began after it was queued.
    pub fn enable(&self, enqueue: impl Fn(SchemaWaiter) + Send + Sync + 'static) {
        assert!(
            self.0.set(Box::new(enqueue)).is_ok(),
            "a node has one schema backup"
        );
    }
}

impl Store {
    pub fn schema_barrier(&self) -> &SchemaBarrier {
        &self.0.schema_barrier
    }

    /// Completes when the store has every schema that was registered before the call, or when this node has given up reading them.
    pub async fn await_schemas(&self) -> Result<(), StoreError> {
        let Some(enqueue) = self.schema_barrier().0.get() else {
            return Ok(());
        };
        let (waiter, outcome) = answer();
        // If the queue is full, `enqueue` drops the waiter, and the wait fails with `Failure::Busy`.
        enqueue(waiter);
        let dropped = |_| Err(self.error("back up the schemas to", &Key::default(), Failure::Busy));
        outcome.await.unwrap_or_else(dropped)
    }
}
