//! Decides which replication throttles apply to the stream from a leader to a follower (KIP-73). The disk scheduler tracks their rates.
//!
//! | Side | Applies if the topic lists | Enforced by |
//! |---|---|---|
//! | Leader | the leader's replica | the leader, which waits for the throttle before it sends batches |
//! | Follower | the follower's replica | the follower, which waits for the throttle before it acknowledges batches |
//!
//! No throttle applies to a follower that the high watermark may wait for, or to records above the high watermark. So a throttle never
//! delays a producer.

use crate::context::ShardContext;
use corelog_base::config::{Overrides, ThrottleSide};
use corelog_base::model::{NodeId, TopicPartition};
use corelog_metadata::{ImageVersion, MetadataImage};

/// The throttles between one leader and one follower of a partition. They are looked up again when the metadata image has changed.
pub struct Throttles {
    partition: TopicPartition,
    leader: NodeId,
    follower: NodeId,
    known: Option<(ImageVersion, Throttled)>,
    /// Caches what the `*.replication.throttled.replicas` lists say. They are as long as the whole reassignment, and every completed move changes
    /// the image, so they are parsed only when the topic's configs change.
    listed: Option<Listed>,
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
}

impl Throttles {
    pub fn new(partition: TopicPartition, leader: NodeId, follower: NodeId) -> Self {
        Self {
            partition,
            leader,
            follower,
            known: None,
            listed: None,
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

    fn look_up(&mut self, image: &MetadataImage) -> Option<Throttled> {
        let (topic, index) = (
            image.topic_by_id(self.partition.topic)?,
            self.partition.partition,
        );
        let state = topic.partition(index)?;
        if state.is_eligible(self.follower) || state.last_known.contains(&self.follower) {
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
