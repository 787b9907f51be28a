//! A partition's leader gets a clock that is eight days ahead or behind, at a start or while it runs.
//! No replica may delete a record that is younger than `retention.ms`.

use corelog_base::model::{ProducerId, TimestampMs};
use rand::RngExt;

use super::{Scenario, numbered_log};
use crate::cluster::stage::RECOVERS_WITHIN_MS;

const TOPIC: &str = "fresh";
const PRODUCER: ProducerId = ProducerId(1 << 47);
const WRONG_BY_MS: i64 = 8 * 86_400_000;

/// Several retention checks.
const EXPOSURE_MS: u64 = 5_000;

impl Scenario {
    /// Run this last, because the corrected clock can delay the expiry that other steps wait for.
    pub(super) fn endure_wrong_clock(&mut self, replication_factor: i16) -> Option<()> {
        let configs = [("message.timestamp.type", "LogAppendTime")];
        self.create_side_topic(TOPIC, replication_factor, &configs)?;
        let mut log = Vec::new();
        // Behind, correct and ahead. The oldest stamp comes first, so that no newer record protects it.
        for by_ms in [-WRONG_BY_MS, WRONG_BY_MS, WRONG_BY_MS] {
            let node = self.load.image().topic(TOPIC)?.partitions[0].replicas[0];
            let at = node.0 as usize;
            match self.stage.rng.random_range(0..3) {
                0 => self.stage.kill(at),
                1 if by_ms > 0 => {
                    // The record must outlast a power loss of its only replica.
                    self.stage.run_for(EXPOSURE_MS)?;
                    self.stage.lose_power(at);
                }
                _ => {}
            }
            self.stage.counts.clock_jumps += 1;
            let clock = self.stage.world.clock(self.stage.machines[at].host);
            clock.set_wall(TimestampMs(clock.now().0 + by_ms));
            self.heal()?;
            let load = self.load.clone();
            let leads = |_: &mut _| {
                let image = load.image();
                (image.topic(TOPIC)).is_some_and(|topic| topic.partitions[0].leader == Some(node))
            };
            (self.stage).expect("the wrong clock leads", RECOVERS_WITHIN_MS, leads)?;
            let sequence = log.len() as i64;
            let written = self.spawn(move |load| async move {
                numbered_log::produce(&load, TOPIC, PRODUCER, sequence).await;
            });
            self.finish("a fresh record is written", vec![written])?;
            log.push(PRODUCER);
            self.stage.run_for(EXPOSURE_MS)?;
            self.read_from_two_leaders(TOPIC, &log, 0..=0)?;
        }
        self.delete_side_topic(TOPIC)
    }
}
