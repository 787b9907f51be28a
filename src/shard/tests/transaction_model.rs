//! Runs random sequences of transactional operations, and checks the log against a model: a plain list of its batches.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::command::DeleteBefore;
use corelog_storage::verify::verify_partition;

use super::*;
use corelog_partition::producer_refusal::ProducerRefusal;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Content {
    Record {
        key: u8,
    },
    /// A batch whose record compaction has removed.
    Emptied,
    Marker(TransactionOutcome),
}

#[derive(Clone, Copy, Debug)]
struct Batch {
    offset: i64,
    /// `None` for a batch that is not transactional.
    producer: Option<i64>,
    content: Content,
}

#[derive(Default)]
struct Model {
    batches: Vec<Batch>,
    start: i64,
    end: i64,
    sent_count: i32,
}

impl Model {
    /// Whether the batch was committed or aborted. `None` while its transaction is open.
    fn outcome(&self, batch: &Batch) -> Option<TransactionOutcome> {
        let mut later = self
            .batches
            .iter()
            .filter(|other| other.offset >= batch.offset && other.producer == batch.producer);
        let marker = later.find_map(|other| match other.content {
            Content::Marker(outcome) => Some(outcome),
            _ => None,
        });
        marker.or(batch.producer.is_none().then_some(Commit))
    }

    fn last_stable_offset(&self) -> i64 {
        let mut batches = self.batches.iter();
        let open = batches.find(|batch| self.outcome(batch).is_none());
        open.map_or(self.end, |batch| batch.offset).max(self.start)
    }

    /// The offsets and keys of the committed records.
    fn visible(&self, from: i64) -> Vec<(i64, u8)> {
        let offsets = from..self.last_stable_offset();
        let batches = self.batches.iter();
        batches
            .filter(|batch| offsets.contains(&batch.offset) && self.outcome(batch) == Some(Commit))
            .filter_map(|batch| match batch.content {
                Content::Record { key } => Some((batch.offset, key)),
                _ => None,
            })
            .collect()
    }

    fn push(&mut self, offset: i64, producer: Option<i64>, content: Content) {
        assert_eq!(offset, self.end);
        self.end += 1;
        self.batches.push(Batch {
            offset,
            producer,
            content,
        });
    }

    /// Checks that compaction was allowed to remove the batches that are missing from `left`, and removes them from the model.
    fn follow_compaction(&mut self, left: &[RecordBatchHeader]) {
        let latest = |model: &Self| {
            let by_key = model
                .visible(0)
                .into_iter()
                .map(|(offset, key)| (key, offset));
            by_key.collect::<std::collections::BTreeMap<_, _>>()
        };
        let (latest_before, stable) = (latest(self), self.last_stable_offset());
        let before = self.batches.iter();
        let before: Vec<_> = before.map(|batch| (*batch, self.outcome(batch))).collect();
        self.batches.retain_mut(|batch| {
            let header = left.iter().find(|left| left.base_offset.0 == batch.offset);
            if header.is_none_or(|header| header.record_count == 0) {
                assert!(batch.offset < stable || batch.content == Content::Emptied);
                batch.content = Content::Emptied;
            }
            header.is_some()
        });
        for batch in &self.batches {
            let (_, outcome) = before
                .iter()
                .find(|old| old.0.offset == batch.offset)
                .unwrap();
            assert_eq!(self.outcome(batch), *outcome, "{batch:?} lost its marker");
        }
        assert_eq!(latest(self), latest_before);
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Upkeep {
    Truncation,
    Deletion,
    CompactionAndTruncation,
}

async fn write(log: &Fixture, model: &mut Model, random: &mut StdRng) {
    let (id, key) = (random.random_range(1..4), random.random_range(0..6));
    let value_bytes = [10, 10, 250_000][random.random_range(0..3)];
    match random.random_range(0..7) {
        0 => {
            let value = vec![0; value_bytes];
            let batch =
                BatchBuilder::new().record(Clock::system().now(), Some(&[key]), Some(&value));
            let offset = log.send_batch(batch.build().into()).await.unwrap();
            model.push(offset, None, Content::Record { key });
        }
        1..=3 => {
            // Find the producer's next sequence: send one that no producer has, and read the expected one from the out-of-order error. A
            // forgotten producer may continue with any sequence that it repeats.
            model.sent_count += 1;
            let mut sequence = 1_000 * model.sent_count;
            let send =
                |sequence| log.send_batch(transactional((id, 0), sequence, &[key], value_bytes));
            let mut answer = send(sequence).await;
            if let Err(PartitionError::Producer(ProducerRefusal::OutOfOrder { expected, .. })) =
                answer
            {
                sequence = expected.0;
            }
            if answer.is_err() {
                answer = send(sequence).await;
            }
            model.push(answer.unwrap(), Some(id), Content::Record { key });
        }
        _ => {
            let outcome = [Abort, Commit][random.random_range(0..2)];
            let offset = log.end((id, 0), outcome).await.unwrap();
            model.push(offset, Some(id), Content::Marker(outcome));
        }
    }
}

async fn disturb(log: &mut Fixture, model: &mut Model, upkeep: Upkeep, random: &mut StdRng) {
    log.shard.pass(1).await;
    if upkeep == Upkeep::Deletion {
        model.start = random.random_range(model.start..=model.end);
        let before = DeleteBefore::Offset(Offset(model.start));
        let retention = &log.shard.parts.retention;
        let deleted = retention.delete_before(log.partition.id(), before);
        deleted.await.unwrap();
    } else if upkeep == Upkeep::CompactionAndTruncation && random.random_ratio(5, 6) {
        log.shard.parts.cleaner.round().await;
        model.follow_compaction(&log.consume(log.item(0, ReadUncommitted)).await);
    } else if model.end > 0 {
        let to = random.random_range((model.end - 12).max(0)..model.end);
        model.end = log.truncate(to).await;
        model.batches.retain(|batch| batch.offset < model.end);
    }
}

fn run(upkeep: Upkeep) {
    for seed in 0..8 {
        TestShard::run(async move |shard| {
            let compacted = [
                ("cleanup.policy", "compact"),
                ("delete.retention.ms", "0"),
                ("min.cleanable.dirty.ratio", "0"),
            ];
            let is_compacted = upkeep == Upkeep::CompactionAndTruncation;
            let configs = if is_compacted { &compacted[..] } else { &[] };
            let mut log = Fixture::new(shard, Classic, configs).await;
            let (mut model, random) = (Model::default(), &mut StdRng::seed_from_u64(seed));
            for step in 0..14 {
                for _ in 0..random.random_range(1..20) {
                    write(&log, &mut model, random).await;
                }
                match random.random_range(0..5) {
                    0 => log = log.restart().await,
                    1 => log = log.kill().await,
                    _ => disturb(&mut log, &mut model, upkeep, random).await,
                }
                let at = format!("seed {seed}, step {step}");
                assert_eq!(log.last_stable_offset(), model.last_stable_offset(), "{at}");
                for from in [model.start, random.random_range(model.start..=model.end)] {
                    let max_bytes = [1, 300_000, 1 << 20][random.random_range(0..3)];
                    let visible = model.visible(from).into_iter().map(|(offset, _)| offset);
                    let visible: Vec<_> = visible.collect();
                    assert_eq!(log.committed(from, max_bytes).await, visible, "{at}");
                }
            }
            log.shard.parts.stop().await.unwrap();
            let verified =
                verify_partition(log.partition.directory().path(), Default::default(), true);
            let problems = verified.unwrap().problems;
            assert!(problems.is_empty(), "seed {seed}: {problems:?}");
        });
    }
}

#[test]
fn exactly_the_committed_records_are_read_through_restarts_and_truncations() {
    run(Upkeep::Truncation);
}

#[test]
fn exactly_the_committed_records_are_read_through_restarts_and_deletions() {
    run(Upkeep::Deletion);
}

#[test]
fn exactly_the_committed_records_are_read_through_restarts_compaction_and_truncations() {
    run(Upkeep::CompactionAndTruncation);
}
