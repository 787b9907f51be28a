//! The inputs of the expiry of idempotent and transactional producers.

use corelog_base::model::TimestampMs;

/// What is needed to decide whether a producer has expired: the wall clock, the monotonic clock, and `producer.id.expiration.ms`.
#[derive(Clone, Copy, Debug)]
pub struct Expiry {
    pub now: TimestampMs,
    pub now_ns: u64,
    pub after_ms: u64,
}
