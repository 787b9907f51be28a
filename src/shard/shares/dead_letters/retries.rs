//! Paces a shard's retries by destination, so that their cost does not grow with the number of share
//! partitions that wait. After a failed append, one single letter at a time probes the destination.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Obstacle;
use corelog_base::model::TopicPartition;
use corelog_io::clock::Monotonic;

/// The pause after a failed append is its size at this rate, up to `PAUSE_MAX`.
const RETRY_BYTES_PER_SECOND: f64 = 100_000.0;
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// A destination that has had no probe for this long is forgotten, because it may be deleted.
const KEPT_FOR: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct Retries(BTreeMap<TopicPartition, (Monotonic, Obstacle)>);

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Attempt {
    Batch,
    Probe,
}

impl Retries {
    /// Returns the destination's last obstacle if it is too early for another attempt.
    pub fn admit(&self, to: TopicPartition, now: Monotonic) -> Result<Attempt, Obstacle> {
        match self.0.get(&to) {
            None => Ok(Attempt::Batch),
            Some((due, _)) if *due <= now => Ok(Attempt::Probe),
            Some((_, obstacle)) => Err(obstacle.clone()),
        }
    }

    pub fn on_sent(&mut self, to: TopicPartition, now: Monotonic) {
        if let Some((due, _)) = self.0.get_mut(&to) {
            *due = now + PAUSE_MAX;
        }
    }

    pub fn on_reached(&mut self, to: TopicPartition) {
        self.0.remove(&to);
    }

    pub fn on_failed(
        &mut self,
        to: TopicPartition,
        why: Obstacle,
        size_bytes: usize,
        now: Monotonic,
    ) {
        self.0.retain(|_, (due, _)| now < *due + KEPT_FOR);
        let pause = Duration::from_secs_f64(size_bytes as f64 / RETRY_BYTES_PER_SECOND);
        self.0.insert(to, (now + pause.min(PAUSE_MAX), why));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::model::{PartitionIndex, TopicId};

    #[test]
    fn after_a_failure_one_probe_at_a_time_follows_a_pause_that_grows_with_the_bytes() {
        let [failing, other] = [0, 1].map(|index| TopicPartition {
            topic: TopicId::ZERO,
            partition: PartitionIndex(index),
        });
        let second = |count| Monotonic::ZERO + Duration::from_secs(count);
        let mut retries = Retries::default();
        retries.on_failed(failing, Obstacle::NotEnabled, 500_000, second(0));
        assert_eq!(retries.admit(other, second(0)).ok(), Some(Attempt::Batch));
        assert!(retries.admit(failing, second(4)).is_err());
        assert_eq!(retries.admit(failing, second(5)).ok(), Some(Attempt::Probe));
        retries.on_sent(failing, second(5));
        assert!(retries.admit(failing, second(6)).is_err());
        retries.on_reached(failing);
        assert_eq!(retries.admit(failing, second(6)).ok(), Some(Attempt::Batch));
    }
}
