//! Checks that a shard's traffic counters for a topic never decrease, and never come back once they are gone.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use corelog_base::metrics::{MetricsRegistry, ShardSample, Traffic};
use corelog_base::model::{ShardId, TopicId};

const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);

/// Watches one broker process.
#[derive(Default)]
pub struct TrafficWatch {
    next_at: Duration,
    arrived: Arc<Mutex<Vec<Arrived>>>,
    /// `None`: the counters are gone.
    latest: BTreeMap<(ShardId, TopicId), Option<Traffic>>,
}

type Arrived = (ShardId, Arc<ShardSample>);

impl TrafficWatch {
    /// Asks for new samples when they are due, and returns the first violation in those that have arrived.
    pub fn check(&mut self, now: Duration, metrics: &MetricsRegistry) -> Option<String> {
        if now >= self.next_at {
            self.next_at = now + SAMPLE_INTERVAL;
            for shard_metrics in metrics.shards() {
                let (shard, arrived) = (shard_metrics.shard(), self.arrived.clone());
                shard_metrics
                    .request_sample(move |sample| arrived.lock().unwrap().push((shard, sample)));
            }
        }
        let arrived = std::mem::take(&mut *self.arrived.lock().unwrap());
        (arrived.iter()).find_map(|(shard, sample)| self.compare(*shard, sample))
    }

    fn compare(&mut self, shard: ShardId, sample: &ShardSample) -> Option<String> {
        for ((owner, topic), traffic) in &mut self.latest {
            if *owner == shard && !sample.traffic.iter().any(|(id, _)| id == topic) {
                *traffic = None;
            }
        }
        for &(topic, after) in &sample.traffic {
            let before = self.latest.insert((shard, topic), Some(after));
            let is_monotonic = before.unwrap_or(Some(after)).is_some_and(|before| {
                before.bytes_in <= after.bytes_in
                    && before.records_in <= after.records_in
                    && before.bytes_out <= after.bytes_out
            });
            if !is_monotonic {
                return Some(format!(
                    "the traffic of {topic:?} on shard {shard} went from {before:?} to {after:?}"
                ));
            }
        }
        None
    }
}
