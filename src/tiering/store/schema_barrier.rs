//! Lets a shard wait until the store has the schemas of the records that the shard is about to commit.

use std::sync::OnceLock;

use corelog_io::answer::{AnswerSender, answer};

use super::Store;
use crate::error::{Failure, StoreError};
use crate::key::Key;

pub type SchemaWaiter = AnswerSender<Result<(), StoreError>>;

/// Nothing waits until it is enabled. Tools and the simulation do not enable it.
#[derive(Default)]
pub struct SchemaBarrier(OnceLock<Box<dyn Fn(SchemaWaiter) + Send + Sync>>);

impl SchemaBarrier {
    /// The caller answers each waiter after an update of the backup that began later than the wait. `enqueue` must not block.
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
        // A waiter that does not fit is dropped, which its receiver sees.
        enqueue(waiter);
        let dropped = |_| Err(self.error("back up the schemas to", &Key::default(), Failure::Busy));
        outcome.await.unwrap_or_else(dropped)
    }
}
