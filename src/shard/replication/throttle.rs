//! Decides which replication throttles apply to the stream from a leader to a follower (KIP-73). The disk scheduler tracks their rates.
//!
//! | Side | Applies if the topic lists | Enforced by |
//! |---|---|---|
//! | Leader | the leader's replica | the leader, which waits for the throttle before it sends batches |
//! | Follower | the follower's replica | the follower, which waits for the throttle before it acknowledges batches |
//!
//! No throttle applies to a follower that the high watermark may wait for, or to records above the high watermark. So a throttle never
//! delays a producer.
//!
//! A throttle serves one replica at a time, because an even share may be less than each partition's
//! ingest. Both sides rank the replicas by the same rule (`Ingest::rank`), so they favour the
//! same replica without any message.

use std::time::Duration;

use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use corelog_base::config::{Overrides, ThrottleSide};
use corelog_base::model::{NodeId, Offset, TopicPartition};
use corelog_io::clock::Monotonic;
use corelog_metadata::{ImageVersion, MetadataImage};
use corelog_partition::recovery::standing;
use corelog_writer::ThrottleClaim;

/// How long a partition's ingest is measured before it affects the rank, and before a warning.
const RANK_AFTER: Duration = Duration::from_secs(1);
const WARN_AFTER: Duration = Duration::from_secs(10);

/// The throttles between one leader and one follower of a partition. They are looked up again when the metadata image has changed.
pub struct Throttles {
    partition: TopicPartition,
    leader: NodeId,
    follower: NodeId,
    known: Option<(ImageVersion, Throttled)>,
    /// Caches what the `*.replication.throttled.replicas` lists say. They are as long as the whole reassignment, and every completed move changes
    /// the image, so they are parsed only when the topic's configs change.
    listed: Option<Listed>,
    /// `None` before the first throttled run of batches.
    ingest: Option<Ingest>,
    has_warned: bool,
}

/// A run of batches to which a throttle applies.
#[derive(Clone, Copy)]
pub struct ThrottledRun {
    pub from: Offset,
    pub end: Offset,
    pub size_bytes: usize,
    /// The leader's high watermark.
    pub high_watermark: Offset,
}

/// Estimates a partition's ingest from its high watermark and the mean size of the copied records.
struct Ingest {
    since: Monotonic,
    first_high_watermark: Offset,
    copied_count: i64,
    copied_bytes: u64,
}

impl Ingest {
    /// Returns 0 until the measurement has lasted for `period_min`.
    fn bytes_per_second(
        &self,
        high_watermark: Offset,
        now: Monotonic,
        period_min: Duration,
    ) -> f64 {
        let period = now.since(self.since);
        if period < period_min {
            return 0.0;
        }
        let record_bytes = self.copied_bytes as f64 / self.copied_count.max(1) as f64;
        high_watermark.since(self.first_high_watermark) as f64 * record_bytes / period.as_secs_f64()
    }

    /// The replica that lacks the fewest offsets goes first, which extends its lead. A replica that
    /// cannot catch up even at the whole `rate` goes last.
    fn rank(&self, next: Offset, high_watermark: Offset, rate: f64, now: Monotonic) -> i64 {
        if self.bytes_per_second(high_watermark, now, RANK_AFTER) >= rate {
            i64::MAX
        } else {
            high_watermark.since(next)
        }
    }
}

/// Whether the `*.replication.throttled.replicas` configs in `overrides` list the leader's replica and the follower's replica.
struct Listed {
    overrides: Overrides,
    leader: bool,
    follower: bool,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Throttled {
    pub on_leader: bool,
    pub on_follower: bool,
    /// `follower.replication.throttled.rate`, if it applies and is a dynamic config. The leader uses it to decide how much to send at once.
    pub follower_bytes_per_second: Option<f64>,
}

impl Throttled {
    pub fn on_either_side(self) -> bool {
        self.on_leader || self.on_follower
    }

    /// The lower of the two sides' rates in bytes per second, as far as they apply and the leader
    /// knows them.
    pub fn rate_on_leader(self, context: &ShardContext) -> f64 {
        let follower = self.follower_bytes_per_second.unwrap_or(f64::MAX);
        if self.on_leader {
            follower.min(context.disk().throttle_rate(ThrottleSide::Leader))
        } else {
            follower
        }
    }
}

impl Throttles {
    pub fn new(partition: TopicPartition, leader: NodeId, follower: NodeId) -> Self {
        Self {
            partition,
            leader,
            follower,
            known: None,
            listed: None,
            ingest: None,
            has_warned: false,
        }
    }

    pub fn current(&mut self, context: &ShardContext) -> Throttled {
        let image = context.newest_image();
        if let Some((version, throttled)) = self.known
            && version == image.version()
        {
            return throttled;
        }
        let throttled = self.look_up(&image).unwrap_or_default();
        self.known = Some((image.version(), throttled));
        throttled
    }

    /// The rank of the follower, which needs the offset `next`. The lowest rank goes first.
    pub fn rank(&self, next: Offset, high_watermark: Offset, rate: f64, now: Monotonic) -> i64 {
        match &self.ingest {
            Some(ingest) => ingest.rank(next, high_watermark, rate, now),
            None => high_watermark.since(next),
        }
    }

    /// Records `run`, and returns its claim on a throttle of `rate` bytes per second. Warns once if
    /// the follower cannot catch up at that rate.
    pub fn claim(
        &mut self,
        partition: &HostedPartition,
        run: ThrottledRun,
        rate: f64,
        now: Monotonic,
    ) -> ThrottleClaim {
        let ingest = self.ingest.get_or_insert(Ingest {
            since: now,
            first_high_watermark: run.high_watermark,
            copied_count: 0,
            copied_bytes: 0,
        });
        ingest.copied_count += run.end.since(run.from);
        ingest.copied_bytes += run.size_bytes as u64;
        let ingest_rate = ingest.bytes_per_second(run.high_watermark, now, WARN_AFTER);
        if ingest_rate > rate && !std::mem::replace(&mut self.has_warned, true) {
            tracing::warn!(
                topic = %partition.topic(),
                partition = %self.partition.partition,
                follower = %self.follower,
                throttle_bytes_per_second = rate as u64,
                ingest_bytes_per_second = ingest_rate as u64,
                "a replica cannot catch up: raise the replication throttle above its partition's ingest"
            );
        }
        ThrottleClaim {
            partition: self.partition,
            follower: self.follower,
            rank: self.rank(run.end, run.high_watermark, rate, now),
        }
    }

    fn look_up(&mut self, image: &MetadataImage) -> Option<Throttled> {
        let (topic, index) = (
            image.topic_by_id(self.partition.topic)?,
            self.partition.partition,
        );
        let state = topic.partition(index)?;
        if standing::is_counted_on(state, self.follower) {
            return None;
        }
        let overrides = &topic.overrides;
        self.listed.take_if(|listed| listed.overrides != *overrides);
        let listed = self.listed.get_or_insert_with(|| Listed {
            overrides: overrides.clone(),
            leader: ThrottleSide::Leader.lists(overrides, index, self.leader),
            follower: ThrottleSide::Follower.lists(overrides, index, self.follower),
        });
        let (on_leader, on_follower) = (listed.leader, listed.follower);
        let rate_of = |broker| {
            let settings = image.broker_settings(broker);
            let rate = settings.get(ThrottleSide::Follower.rate_config())?;
            rate.trim().parse().ok()
        };
        Some(Throttled {
            on_leader,
            on_follower,
            follower_bytes_per_second: on_follower
                .then(|| rate_of(Some(self.follower)).or_else(|| rate_of(None)))
                .flatten(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_shard::TestShard;

    #[test]
    fn a_replica_ranks_by_its_lag_unless_its_ingest_exceeds_the_throttle() {
        let ingest = Ingest {
            since: Monotonic::ZERO,
            first_high_watermark: Offset(100),
            copied_count: 10,
            copied_bytes: 10_000,
        };
        let rank = |rate, at_ms| {
            let now = Monotonic::ZERO + Duration::from_millis(at_ms);
            ingest.rank(Offset(10), Offset(120), rate, now)
        };
        assert_eq!(rank(11_000.0, 2_000), 110);
        assert_eq!(rank(9_000.0, 2_000), i64::MAX);
        assert_eq!(rank(9_000.0, 10), 110, "one burst is not a rate");
    }

    #[test]
    fn the_throttles_follow_the_lists_and_the_isr() {
        TestShard::run(async |shard| {
            let (partition, follower) = (shard.create("t", &[]).await, NodeId(2));
            let mut throttles = Throttles::new(partition.id(), TestShard::NODE, follower);
            let mut sides = || {
                let image = shard.parts.context.newest_image();
                let throttled = throttles.look_up(&image).unwrap_or_default();
                (throttled.on_leader, throttled.on_follower)
            };
            assert_eq!(sides(), (false, false));
            shard
                .configure(
                    &partition,
                    &[(ThrottleSide::Leader.replicas_config(), "0:1")],
                )
                .await;
            assert_eq!(sides(), (true, false));
            shard
                .configure(
                    &partition,
                    &[(ThrottleSide::Follower.replicas_config(), "0:2")],
                )
                .await;
            assert_eq!(sides(), (false, true));
            shard.add_silent_follower(&partition).await;
            assert_eq!(sides(), (false, false));
        });
    }
}
