//! Runs many calls to the remote store in parallel, on worker threads and with retries.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use futures_lite::future::block_on;

use corelog_tiering::StoreError;

const WORKER_COUNT: usize = 16;

/// The most attempts per call. A restore may make millions of calls, so one transient failure must not end it. The copy of an object is also
/// retried if it fails verification.
const ATTEMPTS_MAX: usize = 5;

/// The backoff before the first retry. It doubles with each attempt, so that a restore outlasts throttling by the remote store.
const RETRY_PAUSE_MIN: Duration = Duration::from_secs(1);

/// Runs `call` for all `items` in parallel, and returns the results in the order of `items`. After an error, no further item is started.
pub(super) fn map_all<I: Sync, T: Send>(
    items: &[I],
    call: impl AsyncFn(&I) -> Result<T, StoreError> + Sync,
) -> Result<Vec<T>, StoreError> {
    let next = AtomicUsize::new(0);
    let work = || {
        let mut results = Vec::new();
        loop {
            let index = next.fetch_add(1, Ordering::Relaxed);
            let Some(item) = items.get(index) else {
                return Ok(results);
            };
            let result = with_retries(async || call(item).await);
            results.push((
                index,
                result.inspect_err(|_| next.store(items.len(), Ordering::Relaxed))?,
            ));
        }
    };
    let of_workers: Result<Vec<_>, StoreError> = thread::scope(|scope| {
        let workers: Vec<_> = (0..WORKER_COUNT.min(items.len()))
            .map_while(|_| thread::Builder::new().spawn_scoped(scope, work).ok())
            .collect();
        if workers.is_empty() {
            return Ok(vec![work()?]);
        }
        workers
            .into_iter()
            .map(|worker| worker.join().expect("a worker does not panic"))
            .collect()
    });
    let mut results: Vec<_> = of_workers?.into_iter().flatten().collect();
    results.sort_unstable_by_key(|(index, _)| *index);
    Ok(results.into_iter().map(|(_, result)| result).collect())
}

fn with_retries<T>(call: impl AsyncFn() -> Result<T, StoreError>) -> Result<T, StoreError> {
    for retry in 0..ATTEMPTS_MAX - 1 {
        match block_on(call()) {
            Err(error) if error.failure.may_pass() => thread::sleep(RETRY_PAUSE_MIN * (1 << retry)),
            result => return result,
        }
    }
    block_on(call())
}
