//! Rate-limits the log lines about failed reads from the remote store, because every consumer retries such a read about once a second.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use corelog_io::clock::Monotonic;
use corelog_tiering::StoreError;

const REPEAT_INTERVAL: Duration = Duration::from_secs(30);

/// The most objects that are logged within one `REPEAT_INTERVAL`. Further objects are logged in a later interval.
const LOGGED_OBJECTS_MAX: usize = 256;

/// When each missing or damaged object was last logged. All other failures share the key `None`.
#[derive(Default)]
pub struct FailureLog(RefCell<BTreeMap<Option<String>, Monotonic>>);

impl FailureLog {
    pub fn is_due(&self, error: &StoreError, now: Monotonic) -> bool {
        let mut logged = self.0.borrow_mut();
        logged.retain(|_, at| now.since(*at) < REPEAT_INTERVAL);
        let key = (error.is_not_found() || error.is_damage()).then(|| error.object.clone());
        if logged.len() >= LOGGED_OBJECTS_MAX || logged.contains_key(&key) {
            return false;
        }
        logged.insert(key, now);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_tiering::Failure;

    #[test]
    fn each_lost_object_is_named_once_in_an_interval_and_an_outage_once_for_all() {
        let log = FailureLog::default();
        let is_due = |object: &str, failure, seconds| {
            let error = StoreError {
                operation: "read",
                object: object.to_owned(),
                failure,
            };
            log.is_due(&error, Monotonic::ZERO + Duration::from_secs(seconds))
        };
        assert!(is_due("a", Failure::NotFound, 0) && is_due("b", Failure::NotFound, 1));
        assert!(is_due("c", Failure::Busy, 2) && !is_due("d", Failure::Busy, 3));
        assert!(!is_due("a", Failure::NotFound, 29) && is_due("a", Failure::NotFound, 30));
    }
}
