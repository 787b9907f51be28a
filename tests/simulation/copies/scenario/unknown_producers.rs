//! Producers that a partition does not know. No batch may pass a first batch that was refused, and
//! a flood of new producers may not make a replica forget one that can still retry.

use std::cell::Cell;
use std::rc::Rc;

use corelog_base::model::{ProducerEpoch, ProducerId, Sequence};
use corelog_base::record::encode::BatchBuilder;
use corelog_io::clock::Clock;
use corelog_io::planted::Planted;
use kafka_protocol::ResponseError;
use rand::RngExt;

use super::{Scenario, side_topic};
use crate::cluster::stage::RECOVERS_WITHIN_MS;
use crate::copies::load::Load;

const TOPIC: &str = "unknown-producers";
const PRODUCER: i64 = 1 << 44;

/// More than a shard with the least memory admits.
const FLOOD_COUNT: i64 = 12_000;
const FLOOD_IN_FLIGHT: i64 = 500;

/// One seed in five. The seeds that are pinned for planted faults run without this step.
pub fn are_used(seed: u64, planted: Option<Planted>) -> bool {
    planted.is_none() && seed % 5 == 1
}

impl Scenario {
    pub(super) fn start_unknown_producers(&mut self, seed: u64) -> Option<()> {
        self.settle_stalls()?;
        self.create_side_topic(TOPIC, 3, &[("min.insync.replicas", "3")])?;
        let stored = self.spawn(|load| async move {
            side_topic::produce(&load, TOPIC, None, plain_batch()).await;
        });
        self.finish("a batch is stored", vec![stored])?;
        self.refuse_first_batch()?;
        if seed % 25 == 1 {
            self.flood_with_producers()?;
        }
        self.delete_side_topic(TOPIC)
    }

    fn refuse_first_batch(&mut self) -> Option<()> {
        let state = self.load.image().topic(TOPIC)?.partitions[0].clone();
        let victim = state.replicas[self.stage.rng.random_range(0..state.replicas.len())];
        self.stage.kill(victim.0 as usize);
        let refused = self.spawn(|load| async move {
            // The first batch must not be appended, so another one waits for the smaller ISR.
            for batch in [plain_batch(), batch_of(PRODUCER, 0)] {
                while send(&load, &batch).await != Err(ResponseError::NotEnoughReplicas) {}
            }
        });
        let what = "a first batch is refused";
        self.stage
            .expect(what, RECOVERS_WITHIN_MS, |_| refused.is_finished())?;
        let refused_in = self.load.image().topic(TOPIC)?.partitions[0].leader_epoch;
        self.heal()?;
        if self.stage.rng.random_bool(0.5) {
            self.move_leaders();
        }
        let retried = self.spawn(move |load| async move {
            side_topic::produce(&load, TOPIC, None, plain_batch()).await;
            // A new leader may rely on the client to retry from its oldest batch.
            let image = load.image();
            let state = &image.topic(TOPIC).expect("it was created").partitions[0];
            let attempt_count = if state.leader_epoch == refused_in {
                3
            } else {
                1
            };
            for _ in 0..attempt_count {
                let answer = send(&load, &batch_of(PRODUCER, 1)).await;
                assert!(
                    answer.is_err(),
                    "a batch has passed a refused first batch: {answer:?}"
                );
            }
            for sequence in 0..2 {
                side_topic::produce(&load, TOPIC, None, batch_of(PRODUCER, sequence)).await;
            }
        });
        self.finish("a producer retries in order", vec![retried])
    }

    fn flood_with_producers(&mut self) -> Option<()> {
        let original = Rc::new(Cell::new(0));
        let stored = original.clone();
        let flooded = self.spawn(|load| async move {
            stored.set(side_topic::produce(&load, TOPIC, None, batch_of(PRODUCER + 1, 0)).await);
            let flood = PRODUCER + 2..PRODUCER + 2 + FLOOD_COUNT;
            for first in flood.step_by(FLOOD_IN_FLIGHT as usize) {
                let ids = first..first + FLOOD_IN_FLIGHT;
                let requests = ids.map(|id| side_topic::request(TOPIC, &batch_of(id, 0)));
                let requests = Vec::from_iter(requests);
                if let Some((mut connection, _)) = load.find_leader(TOPIC).await {
                    connection.ask_each(9, &Vec::from_iter(&requests)).await;
                }
            }
        });
        self.finish("many producers write", vec![flooded])?;
        for at in 0..self.stage.machines.len() {
            let original = original.get();
            let retried = self.spawn(move |load| async move {
                let retry = side_topic::produce(&load, TOPIC, None, batch_of(PRODUCER + 1, 0));
                assert_eq!(retry.await, original, "a retry is stored twice");
            });
            self.finish("a batch is retried after a flood", vec![retried])?;
            self.stage.kill(at);
            self.heal()?;
        }
        Some(())
    }
}

fn plain_batch() -> BatchBuilder {
    BatchBuilder::new().record(Clock::system().now(), None, Some(b"v"))
}

fn batch_of(producer: i64, sequence: i32) -> BatchBuilder {
    plain_batch().producer(ProducerId(producer), ProducerEpoch(0), Sequence(sequence))
}

/// Returns a leader's first response to the batch.
async fn send(load: &Load, batch: &BatchBuilder) -> Result<i64, ResponseError> {
    loop {
        if let Some((mut connection, _)) = load.find_leader(TOPIC).await
            && let Some(response) = connection.ask(9, &side_topic::request(TOPIC, batch)).await
        {
            let answer = &response.responses[0].partition_responses[0];
            return ResponseError::try_from_code(answer.error_code)
                .map_or(Ok(answer.base_offset), Err);
        }
    }
}
