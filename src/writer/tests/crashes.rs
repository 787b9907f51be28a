//! Kills a busy writer or simulates a power loss at random moments, and compares the recovered logs with what it had acknowledged and synced.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::StdRng;

use super::fixture::{TestWriter, batch, stored_batches};
use super::owner::TestPartition;
use corelog_base::model::Offset;
use corelog_io::executor;
use corelog_io::planted::Planted;
use corelog_io::simulation::{PowerLoss, World};
use corelog_storage::recovery::truncation::{self, Removed, TruncationRules};

const SEEDS: std::ops::Range<u64> = 0..12;
const TOPICS: [(&str, &str); 4] = [
    ("flush.messages", "1"),
    ("flush.ms", "100"),
    ("segment.ms", "9999"),
    ("retention.ms", "-1"),
];

/// An append rewrites this many leading bytes of a batch (up to the leader epoch), so comparisons skip them.
const STAMPED_BYTES: usize = 16;

/// The expected state of one partition: the batches that its log may hold, and how many of them it must hold.
#[derive(Default)]
struct Model {
    batches: Vec<Vec<u8>>,
    acknowledged_count: usize,
    synced_count: usize,
}

impl Model {
    fn check_recovered(&mut self, partition: &TestPartition) {
        let stored = stored_batches(partition);
        assert!(stored.len() >= self.acknowledged_count, "records were lost");
        let stored: Vec<_> = stored
            .iter()
            .map(|batch| batch[STAMPED_BYTES..].to_vec())
            .collect();
        assert!(
            self.batches.starts_with(&stored),
            "records were revived or changed"
        );
        (self.acknowledged_count, self.synced_count) = (stored.len(), stored.len());
        self.batches = stored;
    }
}

async fn write(
    test: Rc<TestWriter<()>>,
    config: (&str, &str),
    model: Rc<RefCell<Model>>,
    mut rng: StdRng,
) {
    loop {
        let partition = test.open(config.0, &[config]);
        model.borrow_mut().check_recovered(&partition);
        for _ in 0..rng.random_range(5..60) {
            let bytes_max = [100, 20_000, 20_000, 100_000][rng.random_range(0..4)];
            let batch = batch(rng.random_range(0..bytes_max));
            model
                .borrow_mut()
                .batches
                .push(batch[STAMPED_BYTES..].to_vec());
            let offset = partition.produce(batch).await.unwrap();
            let mut model = model.borrow_mut();
            model.acknowledged_count = offset.0 as usize + 1;
            model.synced_count = if partition.config().flush_message_count == 1 {
                model.acknowledged_count
            } else {
                partition.replica().log().marks().durable_synced().offset.0 as usize
            };
        }
        let kept_count = model.borrow().batches.len() - rng.random_range(1..5);
        partition.writer.checkpoint().await.unwrap();
        model.borrow_mut().acknowledged_count = kept_count;
        model.borrow_mut().synced_count = kept_count;
        truncate(&partition, Offset(kept_count as i64)).await;
        model.borrow_mut().batches.truncate(kept_count);
        executor::sleep(Duration::from_millis(rng.random_range(0..50))).await;
    }
}

async fn truncate(partition: &TestPartition, to: Offset) {
    let producers = partition.replica().producers().clone();
    let rules = TruncationRules {
        index_interval_bytes: partition.config().index_interval_bytes,
        is_compacted: false,
        verified_from: None,
    };
    partition.writer.begin_close();
    let closed = partition.writer.close().await;
    let truncated = closed
        .truncate(move |path| truncation::truncate(path, to, producers, rules, Removed::Discard));
    assert_eq!(truncated.await.unwrap().unwrap(), to);
}

/// Runs one simulation with `seed` and an optional injected bug. Returns how many batches remain in the logs, or the failure.
fn play(seed: u64, planted: Option<Planted>) -> Result<usize, String> {
    let world = World::new(seed, false);
    world.plant(planted);
    let (node, mut rng) = (world.add_node(1 << 30), world.fork_rng());
    let models = TOPICS.map(|_| Rc::<RefCell<Model>>::default());
    for _ in 0..6 {
        world.start_process(node);
        let writers = models.clone().map(|model| (model, world.fork_rng()));
        world.spawn_on(node, "writer", async move || {
            let test =
                Rc::new(TestWriter::start((), seed % 2 * TestWriter::ACK_BUFFER_BYTES).await);
            for (config, (model, rng)) in TOPICS.into_iter().zip(writers) {
                executor::spawn_local(write(test.clone(), config, model, rng)).detach();
            }
            loop {
                executor::sleep(Duration::from_millis(100)).await;
                test.writer.tick();
                test.writer.maintain().await;
            }
        });
        world.run_for(Duration::from_millis(rng.random_range(1..300)));
        if rng.random() {
            world.kill(node);
        } else {
            world.lose_power(node, PowerLoss::random(&mut rng));
            for mut model in models.iter().map(|model| model.borrow_mut()) {
                model.acknowledged_count = model.synced_count;
            }
        }
        world.failure().map_or(Ok(()), Err)?;
    }
    Ok(models
        .iter()
        .map(|model| model.borrow().acknowledged_count)
        .sum())
}

#[test]
fn a_crash_neither_loses_what_was_reported_durable_nor_revives_what_was_truncated() {
    for seed in SEEDS {
        let remaining = play(seed, None);
        assert!(matches!(remaining, Ok(10..)), "seed {seed}: {remaining:?}");
    }
}

#[test]
fn the_crashes_expose_an_early_ack_a_skipped_replay_and_a_skipped_revocation() {
    for planted in [
        Planted::AckBeforeWrite,
        Planted::RevokeSkipped,
        Planted::AckBufferIgnored,
        Planted::AckBufferNotVoided,
    ] {
        let is_exposed =
            |seed| play(seed, Some(planted)).is_err_and(|why| why.contains("records were"));
        assert!(SEEDS.into_iter().any(is_exposed), "{planted:?}");
    }
}
