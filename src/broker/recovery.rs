//! Opens all partitions in parallel at startup, and reports the progress.

use std::path::PathBuf;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::log_start::offline_if_failed;
use corelog_admin::{Phase, Readiness};
use corelog_base::config::BrokerConfig;
use corelog_base::model::TopicPartition;
use corelog_io::parallel;
use corelog_metadata::{Loss, MetadataImage};
use corelog_shard::command::UnopenedPartition;
use corelog_shard::lifecycle::created_replicas::CreatedReplicas;
use corelog_shard::lifecycle::opening::{self, OpenError, PartitionToOpen, RecoveredPartition};
use corelog_shard::lifecycle::recovered_set::RecoveredSet;
use corelog_shard::log_dirs::LogDirs;
use corelog_storage::recovery::recover::Recovered;

/// The fewest recovery threads. Recovery mostly waits for the disk, so even a machine with few cores uses this many.
const THREADS_MIN: usize = 8;
const THREADS_PER_LOG_DIR: usize = 2;

pub(super) fn threads_needed(shard_count: usize, log_dir_count: usize) -> usize {
    shard_count
        .max(THREADS_PER_LOG_DIR * log_dir_count)
        .max(THREADS_MIN)
}

const NO_PANIC: &str = "a panic in a recovery thread ends the start";

/// Receives the progress of recovery.
pub trait Progress: Sync {
    /// Called after each of the `all_count` partitions. `recovered` is `None` if the partition could not be opened.
    fn partition_done(&self, done_count: usize, all_count: usize, recovered: Option<&Recovered>);

    /// Called after the last partition, with the number of partitions that are open.
    fn all_done(&self, open_count: usize);
}

#[derive(Debug, thiserror::Error)]
pub enum RecoverAllError {
    #[error("partition {partition} of topic {topic}: {source}")]
    Partition {
        topic: String,
        partition: i32,
        source: OpenError,
    },
    #[error("topic {topic}: {reason}")]
    Config { topic: String, reason: String },
}

/// The outcome of recovery for all of this broker's partitions.
#[derive(Default)]
pub struct RecoveredAll {
    pub partitions: Vec<RecoveredPartition>,
    /// Partitions that could not be opened. The broker starts without them and retries.
    pub unopened: Vec<UnopenedPartition>,
    /// Those of `unopened` that await a long recovery, and no longer need their journal entries.
    pub postponed: Vec<TopicPartition>,
    /// Replicas whose log is missing from the disk, although the cluster metadata says that this broker has it.
    pub lost: Vec<(TopicPartition, OpenError)>,
    /// Directories that were renamed because they had an assigned partition's name but did not belong to that partition.
    pub displaced: Vec<PathBuf>,
}

impl RecoveredAll {
    /// Moves the entries of `partitions` and `lost` to `unopened` if their log directory has gone offline since they were recovered.
    pub fn close_offline(&mut self, log_dirs: &LogDirs) {
        let mut stays_open = |partition| match log_dirs.directory_to_open(partition) {
            Ok(_) => true,
            Err(why) => {
                self.unopened.push(UnopenedPartition { partition, why });
                false
            }
        };
        self.partitions
            .retain(|opened| stays_open(opened.partition()));
        self.lost.retain(|(partition, _)| stays_open(*partition));
    }

    /// Returns the replicas that may have lost records that this broker had written.
    pub fn doubtful(&self) -> Vec<(TopicPartition, Loss)> {
        let may_have_lost_records = self
            .partitions
            .iter()
            .filter(|it| it.recovered().may_have_lost() || it.had_cached_writes())
            .map(RecoveredPartition::partition);
        let unopened = self.unopened.iter().map(|it| it.partition);
        let lost = self.lost.iter().map(|(it, _)| (*it, Loss::Everything));
        may_have_lost_records
            .chain(unopened)
            .map(|it| (it, Loss::Something))
            .chain(lost)
            .collect()
    }
}

/// Recovers all partitions that `image` assigns to this broker, on at least `thread_count` threads. Does blocking I/O. The caller must sync
/// the log directories afterwards. A resource shortage (such as a full disk) or an unrelated directory at a partition's path leaves the
/// partition unopened, to be retried. A replica whose data is gone is reported as lost. Any other error in opening a partition takes its log
/// directory offline, or fails the startup if that directory holds the metadata log.
pub fn recover_all(
    log_dirs: &LogDirs,
    config: &BrokerConfig,
    image: &MetadataImage,
    created: &CreatedReplicas,
    (thread_count, partitions): (usize, RecoveredSet),
    readiness: &Readiness,
    progress: &dyn Progress,
) -> Result<RecoveredAll, RecoverAllError> {
    let to_open: Vec<PartitionToOpen> = image
        .topics()
        .flat_map(|topic| {
            topic
                .partitions_from(0)
                .filter(|(_, it)| it.replicas.contains(&config.node_id))
                .map(|(partition, _)| {
                    PartitionToOpen::at_start(topic, partition, config.node_id, created)
                        .with_remote_log(image)
                })
        })
        .map(|to_open| opening::under_config(to_open, config))
        .map(opening::without_long_scan)
        .collect();
    for (index, log_dir) in log_dirs.in_use() {
        let is_here =
            |to_open: &&PartitionToOpen| log_dirs.directory_to_open(to_open.partition) == Ok(index);
        opening::replay_journal(to_open.iter().filter(is_here), log_dir, thread_count);
    }
    let thread_count = threads_needed(thread_count, log_dirs.all().len());
    let all_count = to_open.len();
    let done_count = AtomicUsize::new(0);
    let partitions = Mutex::new(partitions);
    let opened = parallel::for_all(to_open, thread_count, |to_open| {
        let mut found = RecoveredAll::default();
        let recovered = open(log_dirs, config, &to_open, &mut found)?;
        let done = done_count.fetch_add(1, Ordering::Relaxed) + 1;
        readiness.advance(Phase::Recovering {
            partitions_done: done,
            partitions_all: all_count,
        });
        progress.partition_done(done, all_count, recovered);
        if let Some(partition) = found.partitions.pop() {
            partitions.lock().expect(NO_PANIC).push(partition);
        }
        Ok(found)
    })?;
    let mut all = RecoveredAll {
        partitions: partitions.into_inner().expect(NO_PANIC).into_partitions(),
        ..RecoveredAll::default()
    };
    for some in opened {
        all.unopened.extend(some.unopened);
        all.postponed.extend(some.postponed);
        all.lost.extend(some.lost);
        all.displaced.extend(some.displaced);
    }
    progress.all_done(all.partitions.len());
    Ok(all)
}

/// Opens one partition. Returns the result of its recovery, or `None` if it could not be opened.
fn open<'a>(
    log_dirs: &LogDirs,
    config: &BrokerConfig,
    to_open: &PartitionToOpen,
    found: &'a mut RecoveredAll,
) -> Result<Option<&'a Recovered>, RecoverAllError> {
    let PartitionToOpen {
        topic, partition, ..
    } = to_open;
    let topic_config =
        config
            .topic_config(&topic.overrides)
            .map_err(|error| RecoverAllError::Config {
                topic: topic.name.to_string(),
                reason: error.to_string(),
            })?;
    let mut leave_unopened = |why| {
        let partition = *partition;
        found.unopened.push(UnopenedPartition { partition, why });
        Ok(None)
    };
    let log_dir = match log_dirs.directory_to_open(*partition) {
        Ok(index) => log_dirs.get(index),
        Err(why) => return leave_unopened(why),
    };
    let opened = to_open.open(log_dir, topic_config, 0, &mut found.displaced);
    // Restore the high watermark now, not after all partitions are open, to limit memory use: until then, a partition keeps the transaction
    // state changes above its high watermark in memory.
    let opened = opened.and_then(|mut recovered| {
        recovered.restore_high_watermark(log_dir)?;
        Ok(recovered)
    });
    match opened {
        Ok(recovered) => {
            found.partitions.push(recovered);
            Ok(found.partitions.last().map(RecoveredPartition::recovered))
        }
        Err(error) if error.is_loss() => {
            found.lost.push((*partition, error));
            Ok(None)
        }
        Err(error) if error.allows_startup() => {
            found
                .postponed
                .extend(opening::is_postponed(&error).then_some(*partition));
            leave_unopened(error.to_string().into())
        }
        Err(source) => {
            let error = RecoverAllError::Partition {
                topic: topic.name.to_string(),
                partition: partition.partition.0,
                source,
            };
            let why = error.to_string().into();
            offline_if_failed::<(), _>(log_dirs, log_dir, Err(error))?;
            leave_unopened(why)
        }
    }
}
