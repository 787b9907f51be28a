//! The task that writes a share partition's dead letters, and then finishes their records. One batch
//! is in flight, and the records that are given up meanwhile share the next.
//!
//! A write is retried without limit, with one exception: a permanent obstacle must not stop the
//! delivery. Once it has, the records are finished with a log line instead, until a write succeeds.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use super::batch::{LetterBatch, Origin};
use super::copies::Copier;
use super::retries::{Attempt, Retries};
use super::{Obstacle, destination};
use crate::context::ShardContext;
use crate::read::lookups::Lookups;
use crate::read::reader::Reader;
use crate::shares::share_partition::SharePartition;
use crate::transaction_calls::calls::TransactionCalls;
use corelog_base::config::share_settings::DeadLetterRules;
use corelog_base::metrics::Counter;
use corelog_base::model::Offset;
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

/// A permanent obstacle may stop a share partition's delivery until it is this old, so that an
/// operator's changes in several steps drop nothing.
const PERMANENT_PATIENCE: Duration = Duration::from_secs(10);

/// The pause after dropped dead letters, so that many records share a log line.
const DROP_PAUSE: Duration = Duration::from_millis(250);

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
    retries: RefCell<Retries>,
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
            retries: RefCell::default(),
            warned_at: Cell::new(None),
        })
    }

    /// Completes when the share partition has ended.
    pub async fn run(self: Rc<Self>, share: Rc<SharePartition>) {
        let (mut pause, mut permanent_since, mut is_giving_up) = (RETRY_PAUSE_MIN, None, false);
        while let Some(letters) = share.stored_dead_letters(LETTERS_PER_BATCH_MAX).await {
            // Boxed, so that the many tasks that never write stay small.
            let write = |may_copy| Box::pin(self.write_what_fits(&share, &letters, may_copy));
            let obstacle = match write(true).await {
                Ok(count) => {
                    share.finish_archiving(&letters[..count]);
                    (pause, permanent_since, is_giving_up) = (RETRY_PAUSE_MIN, None, false);
                    continue;
                }
                Err(_) if Planted::UnwrittenDeadLetterFinished.is_here() => {
                    share.finish_archiving(&letters);
                    continue;
                }
                Err(obstacle) => obstacle,
            };
            let now = self.context.clock().monotonic();
            permanent_since = (obstacle.is_permanent()).then(|| permanent_since.unwrap_or(now));
            is_giving_up = permanent_since.is_some_and(|since| {
                now.since(since) >= PERMANENT_PATIENCE && (is_giving_up || share.is_window_full())
            });
            // A download or a failover usually ends before the pause has grown.
            if pause == RETRY_PAUSE_MAX {
                self.report(&share, &obstacle);
            }
            if !is_giving_up {
                executor::sleep(pause).await;
                pause = (2 * pause).min(RETRY_PAUSE_MAX);
            } else if !matches!(obstacle, Obstacle::Unreadable(_)) {
                self.drop_letters(&share, &letters, &obstacle);
                executor::sleep(DROP_PAUSE).await;
            } else if let Ok(count) = write(false).await {
                share.finish_archiving(&letters[..count]);
            } else {
                executor::sleep(pause).await;
            }
        }
    }

    /// Finishes the records without dead letters. They stay in their topic, where the log line
    /// finds them.
    fn drop_letters(&self, share: &SharePartition, letters: &[DeadLetter], obstacle: &Obstacle) {
        if share.ended().is_some() {
            return;
        }
        let runs = letters.chunk_by(|one, next| one.offset.plus(1) == next.offset);
        let runs = runs.map(|run| match run {
            [first, .., last] => format!("{}-{}", first.offset, last.offset),
            _ => run[0].offset.to_string(),
        });
        let source = share.partition();
        // The name exempts the line from the log's rate limit. `DROP_PAUSE` limits it instead.
        tracing::error!(
            name: "never_suppressed",
            group = %share.group(),
            topic = %source.topic(),
            partition = %source.id().partition,
            offsets = %Vec::from_iter(runs).join(","),
            reason = %obstacle,
            "dropped dead letters, because their refusal had stopped the delivery"
        );
        (self.context.metrics()).count(Counter::ShareDeadLettersDropped, letters.len() as u64);
        share.finish_archiving(letters);
    }

    /// Like `write`, but repeats a batch that is too large with a lower limit, while there is one.
    async fn write_what_fits(
        &self,
        share: &SharePartition,
        letters: &[DeadLetter],
        may_copy: bool,
    ) -> Result<usize, Obstacle> {
        let mut batch_bytes_max = usize::MAX;
        loop {
            let tried_bytes = batch_bytes_max;
            let written = self
                .write(share, letters, may_copy, &mut batch_bytes_max)
                .await;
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
        may_copy: bool,
        batch_bytes_max: &mut usize,
    ) -> Result<usize, Obstacle> {
        let (context, source) = (&*self.context, share.partition());
        let rules = self.rules(share).ok_or(Obstacle::NotConfigured)?;
        let partition = source.id().partition;
        let to = destination::find_or_create(context, &self.creations, &rules, partition).await?;

        let build = self.builds.acquire(1).await;
        drop(self.in_flight_bytes.acquire(1).await);
        let now = || context.clock().monotonic();
        let letters = match self.retries.borrow().admit(to.partition, now())? {
            Attempt::Batch => letters,
            Attempt::Probe => &letters[..1],
        };
        let topic = source.topic().to_string();
        let origin = Origin {
            group: share.group().as_str(),
            topic: &topic,
            partition,
        };
        let limit_bytes = to.batch_bytes_max.min(*batch_bytes_max);
        let mut batch = LetterBatch::new(origin, letters, limit_bytes, context.stamping_time())
            .for_compaction(to.is_compacted);
        if rules.copies_records && !may_copy {
            batch.add_missing(Offset(i64::MAX));
        } else if rules.copies_records {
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
        self.retries.borrow_mut().on_sent(to.partition, now());
        drop((build, source));

        let outcome = self.calls.append_dead_letters(to.partition, bytes).await;
        let mut retries = self.retries.borrow_mut();
        let obstacle = match outcome {
            AppendOutcome::Replicated => {
                retries.on_reached(to.partition);
                let metrics = context.metrics();
                metrics.count(Counter::ShareDeadLetters, count as u64);
                metrics.count(Counter::ShareDeadLettersUncopied, uncopied_count);
                return Ok(count);
            }
            // The leader has another `message.max.bytes`, or recompression has grown the batch.
            AppendOutcome::TooLarge {
                batch_bytes_max: of_leader,
            } => {
                retries.on_reached(to.partition);
                let of_leader = of_leader as usize;
                *batch_bytes_max = if of_leader < size_bytes {
                    of_leader
                } else {
                    size_bytes / 2
                };
                return Err(Obstacle::TooLarge);
            }
            AppendOutcome::Incomplete => {
                Obstacle::NotAppended("a part of the batch has not reached the leader".into())
            }
            AppendOutcome::Failed(why) => Obstacle::NotAppended(why),
            AppendOutcome::Refused(why) => Obstacle::Refused(why),
        };
        retries.on_failed(to.partition, obstacle.clone(), size_bytes, now());
        Err(obstacle)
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
