//! Retries a request to a bucket after transient failures.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use futures_lite::FutureExt;
use tokio::time::{Instant, sleep};

use corelog_io::random;

use super::bucket::{Bucket, Partial};
use super::progress::Progress;
use super::request::{Class, Request, Response};
use super::uplink::{Slot, Uplink};
use crate::error::Failure;
use crate::key::Key;

/// Every request gets up to this many retries, within `QUICK_RETRY_TIME_MAX`, before the caller learns of a failure.
const QUICK_RETRIES_MAX: u32 = 3;
const QUICK_RETRY_TIME_MAX: Duration = Duration::from_secs(5);

const BACKOFF_MIN: Duration = Duration::from_millis(200);
const BACKOFF_MAX: Duration = Duration::from_secs(8);

/// A request body up to this size takes no noticeable time on any link, so it bypasses the uploads' congestion control (`Uplink`).
const SMALL_BODY_BYTES_MAX: u64 = 16 * 1024;

/// Lets requests continue after their quick retries, because their caller has work that a failure would waste.
pub(super) struct LongRetries {
    pub time_max: Duration,
    latest: Mutex<Option<(Key, Failure)>>,
}

impl LongRetries {
    pub fn new(time_max: Duration) -> Self {
        Self {
            time_max,
            latest: Mutex::default(),
        }
    }

    pub fn record(&self, key: &Key, failure: Failure) {
        *self.latest.lock().unwrap_or_else(PoisonError::into_inner) = Some((key.clone(), failure));
    }

    pub fn take_latest(&self) -> Option<(Key, Failure)> {
        self.latest
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take()
    }
}

pub(super) async fn perform(
    bucket: &Bucket,
    uplink: &Uplink,
    (key, request): (&Key, &Request),
    long_retries: Option<&LongRetries>,
) -> Result<Response, Failure> {
    let mut partial = Partial::default();
    let (mut failure_count, mut failing_since) = (0, None);
    loop {
        let mut slot = match (request.body_bytes(), request.class()) {
            (..=SMALL_BODY_BYTES_MAX, _) => None,
            (size_bytes, Class::Upload) => Some(uplink.admit(size_bytes).await),
            (size_bytes, _) => Some(uplink.admit_at_once(size_bytes)),
        };
        let (progress, received_bytes) = (Progress::start(), partial.received_bytes());
        let attempt = progress.track(bucket.perform(key, request, &mut partial));
        let idle_max = || slot.as_mut().map_or(request.idle_max(), Slot::idle_max);
        let failure = match attempt.or(progress.time_out(idle_max)).await {
            Ok(response) => {
                if let Some(slot) = &slot {
                    slot.on_success(progress.longest_idle());
                }
                return Ok(response);
            }
            Err(failure) if failure.may_pass() => failure,
            Err(failure) => return Err(failure),
        };
        if partial.received_bytes() > received_bytes {
            (failure_count, failing_since) = (0, None);
            continue;
        }
        failure_count += 1;
        let has_timed_out = matches!(failure, Failure::TimedOut { .. });
        match &slot {
            Some(slot) => failure_count = failure_count.max(slot.on_failure(&failure)),
            None if has_timed_out => uplink.on_hung_store(),
            None => {}
        }
        let failing_for = failing_since.get_or_insert_with(Instant::now).elapsed();
        if has_timed_out || failure_count > QUICK_RETRIES_MAX || failing_for > QUICK_RETRY_TIME_MAX
        {
            match long_retries.filter(|retries| failing_for < retries.time_max) {
                Some(retries) => retries.record(key, failure),
                None => return Err(failure),
            }
        }
        if !has_timed_out {
            // Keep the slot in the congestion window during the backoff, so that no other upload is sent into the same failure.
            sleep(backoff(failure_count)).await;
        }
    }
}

/// Exponential backoff, shortened at random by up to a fifth, so that requests do not retry together.
fn backoff(failure_count: u32) -> Duration {
    let factor = 2u32.saturating_pow(failure_count - 1);
    let wait = BACKOFF_MIN.saturating_mul(factor).min(BACKOFF_MAX);
    wait - Duration::from_millis(random::up_to(wait.as_millis() as u64 / 5))
}
