//! States of the compacted topic that random faults do not reach within a seed.

use std::time::Duration;

use corelog_base::model::{ProducerEpoch, ProducerId, Sequence, TimestampMs};
use corelog_base::record::encode::BatchBuilder;
use corelog_io::clock::Clock;
use corelog_io::executor::sleep;
use corelog_storage::cleaner::checkpoint::CLEANER_CHECKPOINT_FILE;

use super::Scenario;
use crate::cluster::stage::RECOVERS_WITHIN_MS;
use crate::copies::admin::insist_on_config;
use crate::copies::disks;
use crate::copies::load::Topic;
use crate::copies::producer::Producer;

const TOPIC: Topic = Topic::Compacted;

/// No other producer uses this id or this key.
const EXPIRING_PRODUCER: ProducerId = ProducerId(1 << 40);
const KEPT_KEY: u8 = 9;
const REPLACED_KEY: u8 = 0;

impl Scenario {
    /// Leaves the topic as earlier releases did after an interrupted first cleaning: with gaps, `cleanup.policy=delete` and no cleaner
    /// checkpoint.
    pub(super) fn lose_cleaner_checkpoints(&mut self) -> Option<()> {
        self.settle()?;
        let change = self.spawn(|load| async move {
            insist_on_config(&load, Some(TOPIC), "cleanup.policy", "delete").await;
        });
        self.finish("the cleanup policy is changed", vec![change])?;
        for at in 0..self.stage.machines.len() {
            self.stage.kill(at);
            let host = self.stage.machines[at].host;
            self.stage.world.with_files(host, |mut files| {
                files.remove(&disks::directory(&files, TOPIC).join(CLEANER_CHECKPOINT_FILE))
            });
        }
        self.heal()
    }

    /// A producer expires, compaction removes its last batch but not its first, and the preferred leader is rebuilt from that log. Then
    /// the producer continues. The other clients must have finished: the short expiration time would let their retries be duplicated.
    pub(super) fn resume_expired_producer(&mut self) -> Option<()> {
        let batch = |sequence| {
            BatchBuilder::new().producer(EXPIRING_PRODUCER, ProducerEpoch(0), Sequence(sequence))
        };
        self.settle()?;
        let expiry = self.spawn(move |load| async move {
            let mut producer = Producer::new(load.clone(), TOPIC);
            let two_days_ago = TimestampMs(Clock::system().now().0 - 2 * 86_400_000);
            producer.send(batch(0), KEPT_KEY, two_days_ago).await;
            producer.send(batch(1), REPLACED_KEY, two_days_ago).await;
            insist_on_config(&load, Some(TOPIC), "cleanup.policy", "compact").await;
            insist_on_config(&load, Some(TOPIC), "min.cleanable.dirty.ratio", "0").await;
            insist_on_config(&load, None, "producer.id.expiration.ms", "500").await;
            for sequence in 0..7 {
                // Idempotent, so that a retry is not duplicated.
                let other = BatchBuilder::new().producer(
                    ProducerId(EXPIRING_PRODUCER.0 + 1),
                    ProducerEpoch(0),
                    Sequence(sequence),
                );
                producer
                    .send(other, REPLACED_KEY, Clock::system().now())
                    .await;
                sleep(Duration::from_secs(1)).await;
            }
            insist_on_config(&load, None, "producer.id.expiration.ms", "86400000").await;
        });
        self.finish("a producer expires", vec![expiry])?;

        self.settle()?;
        let preferred = self.load.state(TOPIC).replicas[0];
        let at = preferred.0 as usize;
        self.harmed.borrow_mut().insert(at);
        self.stage.kill(at);
        let host = self.stage.machines[at].host;
        self.stage.world.with_files(host, |mut files| {
            files.remove(&disks::directory(&files, TOPIC))
        });
        self.stage.run_for(3_000)?;
        self.heal()?;
        let load = self.load.clone();
        self.stage
            .expect("the rebuilt replica leads", RECOVERS_WITHIN_MS, |_| {
                load.state(TOPIC).leader == Some(preferred)
            })?;

        let resumed = self.spawn(move |load| async move {
            let mut producer = Producer::new(load, TOPIC);
            producer
                .send(batch(2), REPLACED_KEY, Clock::system().now())
                .await;
        });
        self.finish("an expired producer continues", vec![resumed])
    }
}
