//! The task that writes a share partition's dead letters, and then finishes their records. One batch
//! is in flight, and the records that are given up meanwhile share the next.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use super::batch::{LetterBatch, Origin};
use super::copies::Copier;
use super::{Obstacle, destination};
use crate::context::ShardContext;
use crate::read::lookups::Lookups;
use crate::read::reader::Reader;
use crate::shares::share_partition::SharePartition;
use crate::transaction_calls::calls::TransactionCalls;
use corelog_base::config::share_settings::DeadLetterRules;
use corelog_base::metrics::Counter;
use corelog_io::clock::Monotonic;
use corelog_io::executor;
use corelog_io::planted::Planted;
use corelog_io::semaphore::Semaphore;
use corelog_partition::share_window::DeadLetter;
use corelog_peer::shard_call::AppendOutcome;

/// The most dead letters in one batch. They are encoded without yielding.
const LETTERS_PER_BATCH_MAX: usize = 1_000;

/// While a shard's batches in flight exceed this size, it builds no further one.
const IN_FLIGHT_BYTES_MAX: usize = 8 * 1024 * 1024;

/// The pause after a failed attempt. It doubles with each failure in a row.
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(10);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(1);

/// The minimum interval between two warnings of a shard.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

/// What the tasks of a shard's share partitions have in common.
pub struct DeadLetterWriter {
    context: Rc<ShardContext>,
    reader: Rc<Reader>,
    lookups: Rc<Lookups>,
    calls: TransactionCalls,
    creations: Semaphore,
    /// One task at a time reads and builds, because a batch's size is only known afterwards.
    builds: Semaphore,
    in_flight_bytes: Semaphore,
    warned_at: Cell<Option<Monotonic>>,
}

impl DeadLetterWriter {
    pub fn new(
        context: &Rc<ShardContext>,
        reader: &Rc<Reader>,
        lookups: &Rc<Lookups>,
        calls: &TransactionCalls,
    ) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            reader: reader.clone(),
            lookups: lookups.clone(),
            calls: calls.clone(),
            creations: Semaphore::new(1),
            builds: Semaphore::new(1),
            in_flight_bytes: Semaphore::new(IN_FLIGHT_BYTES_MAX),
            warned_at: Cell::new(None),
        })
    }

    /// Completes when the share partition has ended.
    pub async fn run(self: Rc<Self>, share: Rc<SharePartition>) {
        let mut pause = RETRY_PAUSE_MIN;
        while let Some(letters) = share.stored_dead_letters(LETTERS_PER_BATCH_MAX).await {
            // Boxed, so that the many tasks that never write stay small.
            match Box::pin(self.write_what_fits(&share, &letters)).await {
                Ok(count) => {
                    share.finish_archiving(&letters[..count]);
                    pause = RETRY_PAUSE_MIN;
                }
                Err(_) if Planted::UnwrittenDeadLetterFinished.is_here() => {
                    share.finish_archiving(&letters);
                }
                Err(obstacle) => {
                    // A download or a failover usually ends before the pause has grown.
                    if pause == RETRY_PAUSE_MAX {
                        self.report(&share, &obstacle);
                    }
                    executor::sleep(pause).await;
                    pause = (2 * pause).min(RETRY_PAUSE_MAX);
                }
            }
        }
    }

    /// Like `write`, but repeats a batch that is too large with a lower limit, while there is one.
    async fn write_what_fits(
        &self,
        share: &SharePartition,
        letters: &[DeadLetter],
    ) -> Result<usize, Obstacle> {
        let mut batch_bytes_max = usize::MAX;
        loop {
            let tried_bytes = batch_bytes_max;
            let written = self.write(share, letters, &mut batch_bytes_max).await;
            if batch_bytes_max >= tried_bytes {
                return written;
            }
        }
    }

    /// Returns how many of the first `letters` the in-sync replicas have acknowledged. If the batch
    /// is too large, sets `batch_bytes_max` to the limit for the next attempt.
    async fn write(
        &self,
        share: &SharePartition,
        letters: &[DeadLetter],
        batch_bytes_max: &mut usize,
    ) -> Result<usize, Obstacle> {
        let (context, source) = (&*self.context, share.partition());
        let rules = self.rules(share).ok_or(Obstacle::NotConfigured)?;
        let partition = source.id().partition;
        let to = destination::find_or_create(context, &self.creations, &rules, partition).await?;

        let build = self.builds.acquire(1).await;
        drop(self.in_flight_bytes.acquire(1).await);
        let topic = source.topic().to_string();
        let origin = Origin {
            group: share.group().as_str(),
            topic: &topic,
            partition,
        };
        let limit_bytes = to.batch_bytes_max.min(*batch_bytes_max);
        let mut batch = LetterBatch::new(origin, letters, limit_bytes, context.stamping_time());
        if rules.copies_records {
            let copier = Copier {
                context,
                reader: &self.reader,
                lookups: &self.lookups,
                share,
            };
            copier.fill(&mut batch).await?;
        } else {
            batch.add_all_without_content();
        }
        let (count, uncopied_count) = (batch.letter_count(), batch.uncopied_count());
        let bytes = batch.build();
        let size_bytes = bytes.len();
        let _in_flight = self.in_flight_bytes.overdraw(size_bytes);
        drop((build, source));

        match self.calls.append_dead_letters(to.partition, bytes).await {
            AppendOutcome::Replicated => {
                let metrics = context.metrics();
                metrics.count(Counter::ShareDeadLetters, count as u64);
                metrics.count(Counter::ShareDeadLettersUncopied, uncopied_count);
                Ok(count)
            }
            // The leader has another `message.max.bytes`, or recompression has grown the batch.
            AppendOutcome::TooLarge {
                batch_bytes_max: of_leader,
            } => {
                let of_leader = of_leader as usize;
                *batch_bytes_max = if of_leader < size_bytes {
                    of_leader
                } else {
                    size_bytes / 2
                };
                Err(Obstacle::TooLarge)
            }
            AppendOutcome::Incomplete => Err(Obstacle::NotAppended(
                "a part of the batch has not reached the leader".into(),
            )),
            AppendOutcome::Failed(why) => Err(Obstacle::NotAppended(why)),
        }
    }

    fn rules(&self, share: &SharePartition) -> Option<DeadLetterRules> {
        let (image, config) = (self.context.newest_image(), self.context.config());
        let group = image.group_configs().get(share.group().as_str())?;
        DeadLetterRules::of(&config.share_groups, group)
    }

    fn report(&self, share: &SharePartition, obstacle: &Obstacle) {
        let (Some(rules), now) = (self.rules(share), self.context.clock().monotonic()) else {
            return;
        };
        let metrics = self.context.metrics();
        metrics.count(Counter::ShareDeadLetterFailures, 1);
        if (self.warned_at.get()).is_some_and(|at| now.since(at) < WARNING_INTERVAL) {
            return;
        }
        self.warned_at.set(Some(now));
        let source = share.partition();
        tracing::warn!(
            group = %share.group(),
            topic = %source.topic(),
            partition = %source.id().partition,
            dead_letter_topic = %rules.topic,
            reason = %obstacle,
            "cannot write dead letters; their records stay unfinished until a retry succeeds"
        );
    }
}
