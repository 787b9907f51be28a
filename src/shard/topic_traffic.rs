//! The traffic counters of each topic on one shard. They belong to the topic and not to a replica, so that they survive leader changes,
//! truncations and moves.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use rustc_hash::FxHashMap;

use corelog_base::metrics::Traffic;
use corelog_base::model::TopicId;

/// The traffic counters of one topic, shared by the shard's replicas of that topic.
#[derive(Default)]
pub struct TopicTraffic {
    bytes_in: Cell<u64>,
    records_in: Cell<u64>,
    bytes_out: SentBytes,
}

/// The bytes that consumers have read. A connection's shard adds those that it takes from a watch.
#[derive(Clone, Debug, Default)]
pub(crate) struct SentBytes(Arc<AtomicU64>);

impl SentBytes {
    pub fn add(&self, size_bytes: usize) {
        if size_bytes > 0 {
            self.0.fetch_add(size_bytes as u64, Ordering::Relaxed);
        }
    }
}

impl TopicTraffic {
    pub fn count_append(&self, size_bytes: usize, record_count: u64) {
        self.bytes_in.update(|sum| sum + size_bytes as u64);
        self.records_in.update(|sum| sum + record_count);
    }

    pub(crate) fn sent_bytes(&self) -> &SentBytes {
        &self.bytes_out
    }

    fn get(&self) -> Traffic {
        Traffic {
            bytes_in: self.bytes_in.get(),
            records_in: self.records_in.get(),
            bytes_out: self.bytes_out.0.load(Ordering::Relaxed),
        }
    }
}

/// The shard's traffic counters by topic. It has at most one entry for each topic of the cluster.
#[derive(Default)]
pub struct TrafficTable(RefCell<FxHashMap<TopicId, Rc<TopicTraffic>>>);

impl TrafficTable {
    /// Returns the topic's counters, and creates them if needed. Called when a replica is opened, never for a request.
    pub fn of(&self, topic: TopicId) -> Rc<TopicTraffic> {
        self.0.borrow_mut().entry(topic).or_default().clone()
    }

    pub fn remove(&self, deleted: TopicId) {
        self.0.borrow_mut().remove(&deleted);
    }

    pub fn sample(&self) -> Vec<(TopicId, Traffic)> {
        let topics = self.0.borrow();
        topics.iter().map(|(id, sums)| (*id, sums.get())).collect()
    }
}
