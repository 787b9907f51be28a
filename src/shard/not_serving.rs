//! Keeps a replica that stops serving only for a moment from counting as unavailable.

use std::cell::RefCell;
use std::time::Duration;

use rustc_hash::FxHashMap;

use corelog_base::metrics::UnavailableReason;
use corelog_base::model::TopicPartition;
use corelog_io::clock::Monotonic;

/// Elections, truncations and moves cause `NotServing` for a moment. It counts after this time.
pub const NOT_SERVING_GRACE: Duration = Duration::from_secs(4);

#[derive(Default)]
pub struct NotServingGrace {
    not_serving_since: RefCell<FxHashMap<TopicPartition, Monotonic>>,
}

/// The reason, and details if they say more than the reason.
pub type Cause = (UnavailableReason, Option<String>);

impl NotServingGrace {
    pub fn drop_brief(&self, found: &mut Vec<(TopicPartition, Cause)>, now: Monotonic) {
        let before = self.not_serving_since.take();
        let mut not_serving_since = self.not_serving_since.borrow_mut();
        found.retain(|(id, (reason, _))| {
            if *reason != UnavailableReason::NotServing {
                return true;
            }
            let since = before.get(id).copied().unwrap_or(now);
            not_serving_since.insert(*id, since);
            now.since(since) >= NOT_SERVING_GRACE
        });
    }
}
