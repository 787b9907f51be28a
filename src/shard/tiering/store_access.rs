//! What all tiering tasks of a shard share: the store, the limits on their concurrency, and the wait after a failure.

use std::rc::Rc;
use std::sync::{MutexGuard, PoisonError};
use std::time::Duration;

use crate::context::ShardContext;
use crate::tiering::upload_pace::UploadPace;
use corelog_base::config::RemoteLogConfig;
use corelog_base::metrics::Counter;
use corelog_base::model::limits::READ_BLOCK_BYTES;
use corelog_io::semaphore::Semaphore;
use corelog_io::{executor, random};
use corelog_tiering::identity::is_own_store;
use corelog_tiering::{Failure, Key, Store, StoreError};

/// The most concurrent segment uploads. Each holds one block read from disk, in addition to the store's upload memory. Further uploads wait.
const UPLOADS_MAX: usize = 16;

/// The most manifests that are loaded or written at the same time. Further partitions wait.
const MANIFESTS_MAX: usize = 16;

/// The most lists of unreferenced objects, one per manifest commit, that may wait for deletion. Further objects are left to the periodic sweep.
const GARBAGE_LISTS_MAX: usize = 4096;

/// The most objects that one task deletes at the same time.
const DELETIONS_IN_FLIGHT_MAX: usize = 16;

/// The waits between attempts to verify that the remote store belongs to this cluster. Retries are needed because another broker's new
/// ownership marker (claim) can appear in the store before this broker's metadata has it.
const IDENTITY_RETRY_WAITS_MS: [u64; 3] = [50, 250, 1_000];

pub struct StoreAccess {
    pub context: Rc<ShardContext>,
    pub store: Store,
    pub uploads: Semaphore,
    pub manifests: Semaphore,
    pub garbage_lists: Semaphore,
}

impl StoreAccess {
    pub fn new(context: &Rc<ShardContext>, store: Store) -> Rc<Self> {
        let read_count = context.memory().read_blocks_bytes / READ_BLOCK_BYTES;
        let access = Rc::new(Self {
            context: context.clone(),
            store,
            uploads: Semaphore::new((read_count / 2).clamp(2, UPLOADS_MAX)),
            manifests: Semaphore::new(MANIFESTS_MAX),
            garbage_lists: Semaphore::new(GARBAGE_LISTS_MAX),
        });
        access.observe_appends();
        access
    }

    pub fn config(&self) -> RemoteLogConfig {
        self.context.config().remote_log
    }

    /// The wait after this many failures in a row. It is shortened by up to a fifth, so that partitions do not retry together.
    pub fn backoff(&self, failure_count: u32) -> Duration {
        let wait = full_backoff(&self.config(), failure_count);
        wait - Duration::from_millis(random::up_to(wait.as_millis() as u64 / 5))
    }

    fn pace(&self) -> MutexGuard<'_, UploadPace> {
        let pace = &self.context.budgets().upload_pace;
        pace.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn observe_appends(&self) {
        // Lock first, so that no shard reports an older total after a newer one.
        let mut pace = self.pace();
        let now = self.context.clock().monotonic();
        pace.observe(self.context.disk().appended_bytes(), now);
    }

    /// Completes when an upload may send its next `size_bytes`.
    pub async fn admit_upload(&self, size_bytes: u64) {
        let now = self.context.clock().monotonic();
        let wait = self.pace().reserve(size_bytes, now);
        if !wait.is_zero() {
            executor::sleep(wait).await;
        }
    }

    /// Adds an uploaded object to the upload metrics.
    pub fn count_upload(&self, size_bytes: u64) {
        let metrics = self.context.metrics();
        metrics.count(Counter::RemoteUploadBytes, size_bytes);
        metrics.count(
            Counter::RemoteUploadRequests,
            size_bytes.div_ceil(self.store.part_bytes() as u64),
        );
    }

    pub async fn put(&self, key: &Key, bytes: Vec<u8>) -> Result<(), StoreError> {
        let size_bytes = bytes.len() as u64;
        self.store.put(key, bytes).await?;
        self.count_upload(size_bytes);
        Ok(())
    }

    /// Checks right now that the remote store belongs to this cluster, because a mount can disappear between two periodic checks.
    pub async fn verify_identity(&self) -> Result<(), StoreError> {
        for wait_ms in IDENTITY_RETRY_WAITS_MS {
            if self.store.standing().may_write() && is_own_store(&self.store, self).await? {
                return Ok(());
            }
            executor::sleep(Duration::from_millis(wait_ms)).await;
        }
        let failure = Failure::Other("its identity is not confirmed".into());
        Err(self.store.error("use", &Key::default(), failure))
    }

    /// Waits until the check that the store belongs to this cluster allows deletions. There is no timeout; `corelog cluster health` shows the cause.
    pub async fn await_right_to_delete(&self) {
        while !self.store.standing().may_delete() {
            executor::sleep(self.config().task_interval).await;
        }
    }

    /// Tries to delete every key, and returns the first failure. Pauses while the store's identity check allows no deletions, as in an outage.
    pub async fn delete(&self, keys: &[Key]) -> Result<(), StoreError> {
        let mut result = Ok(());
        for together in keys.chunks(DELETIONS_IN_FLIGHT_MAX) {
            self.await_right_to_delete().await;
            let start = |key: &Key| {
                let (store, key) = (self.store.clone(), key.clone());
                executor::spawn_local(async move { store.delete(&key).await })
            };
            for deletion in together.iter().map(start).collect::<Vec<_>>() {
                let deleted = deletion.await;
                self.context
                    .metrics()
                    .count(Counter::RemoteObjectsDeleted, deleted.is_ok().into());
                result = result.and(deleted);
            }
        }
        result
    }

    pub fn report_delete_failure(&self, error: &StoreError) {
        self.context.metrics().count(Counter::RemoteDeleteErrors, 1);
        tracing::warn!(%error, "cannot clean up the remote store; retrying");
    }
}

fn full_backoff(config: &RemoteLogConfig, failure_count: u32) -> Duration {
    let factor = 2u32.saturating_pow(failure_count.saturating_sub(1));
    config
        .retry_backoff
        .saturating_mul(factor)
        .min(config.retry_backoff_max)
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::config::BrokerConfig;

    #[test]
    fn the_backoff_doubles_up_to_its_maximum() {
        let config = BrokerConfig::default().remote_log;
        let waits_ms = [1, 2, 4, 5, u32::MAX].map(|count| full_backoff(&config, count).as_millis());
        assert_eq!(waits_ms, [500, 1_000, 4_000, 5_000, 5_000]);
    }
}
