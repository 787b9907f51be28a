//! The storage part of a broker's startup: opens the log directories, recovers the replicas in them, and gives each shard an empty journal
//! (write-ahead log) in each directory.

use std::error::Error;
use std::path::PathBuf;

use super::node::NodeParts;
use super::recovery::{self, Progress, RecoveredAll};
use super::{StartError, journal_start, leftovers, unknown_logs};
use corelog_base::config::BrokerConfig;
use corelog_base::model::TopicPartition;
use corelog_io::clock::Clock;
use corelog_io::reached::Reached;
use corelog_metadata::{Loss, MetadataImage};
use corelog_shard::lifecycle::created_replicas::{self, CreatedReplicas};
use corelog_shard::lifecycle::recovered_set::RecoveredSet;
use corelog_shard::lifecycle::{missing, open_batch, opening, unbounded_losses};
use corelog_shard::log_dir::LogDir;
use corelog_shard::log_dirs::{self, GivenUp, LogDirs, LogDirsError, StartedLogDirs};
use corelog_shard::upkeep::strays::log_stray_directories;
use corelog_storage::journal::rings::PreparedJournal;
use corelog_storage::journal::stored::StoredJournal;

pub struct OpenedLogs {
    pub log_dirs: LogDirs,
    pub recovered: RecoveredAll,
    /// The shards' empty journals, with one entry for each log directory.
    pub journals: Vec<PreparedJournal>,
    /// Replicas that may have lost records, and so must not be elected leader on the basis of their state before this startup. A replica may
    /// be listed twice.
    pub doubtful: Vec<(TopicPartition, Loss)>,
    /// Stray partition directories, which belong to no replica of this broker. A shard removes or reports them.
    pub strays: Vec<PathBuf>,
}

pub struct LogStart<'a> {
    pub parts: &'a NodeParts,
    /// The broker's config with the dynamic configs applied, unlike `parts.config`.
    pub config: &'a BrokerConfig,
    pub image: &'a MetadataImage,
    /// The topics in the node's own metadata log before it joined its cluster.
    pub stored_topics: &'a leftovers::StoredTopics,
    /// Whether the node has, or has had, several directories, and so keeps a table of which log directory holds each replica.
    pub has_table: bool,
    pub clock: &'a Clock,
    pub progress: &'a dyn Progress,
}

impl LogStart<'_> {
    /// Opens the log directories and recovers their partitions. Does blocking I/O.
    pub fn open(&self) -> Result<OpenedLogs, StartError> {
        let Self {
            parts,
            config,
            image,
            clock,
            ..
        } = *self;
        let shard_count = u16::try_from(parts.shard_cores.len()).expect("cores are bounded");
        unknown_logs::bring_back(&config.log_dirs(), image, config.node_id);
        let started = (self.has_table && log_dirs::keeps_table(config)?)
            .then(|| log_dirs::start(config, image, clock.monotonic()))
            .transpose()?;
        let mut strays = self.clear_leftovers(started.as_ref());
        let created = CreatedReplicas::read(&config.log_dir)?;
        let started = match started {
            Some(started) => started,
            None => only_directory(config)?,
        };
        let (log_dirs, mut doubtful) = (started.log_dirs, started.doubtful);
        for (index, log_dir) in log_dirs.in_use() {
            let is_here = |id| log_dirs.index_of(id) == Some(index);
            let journal = log_dir.stored_journal();
            doubtful.extend(journal_start::report_losses(
                journal,
                image,
                config.node_id,
                is_here,
            ));
            let loaded = log_dir.high_watermarks().load(log_dir.path());
            offline_if_failed(&log_dirs, log_dir, loaded)?;
        }

        missing::hold_at_start(&log_dirs, config, image, &created, &started.given_up);
        for (_, log_dir) in log_dirs.in_use() {
            let marked = unbounded_losses::hold_at_start(
                &log_dirs,
                log_dir,
                image,
                config.node_id,
                &created,
            );
            doubtful.extend(offline_if_failed(&log_dirs, log_dir, marked)?.unwrap_or_default());
        }

        let threads = usize::from(shard_count);
        let opened = RecoveredSet::new(
            parts.cache.size_bytes(),
            parts.memory,
            threads,
            config,
            parts.cluster.clock().judging(clock),
        );
        let mut recovered = recovery::recover_all(
            &log_dirs,
            config,
            image,
            &created,
            (threads, opened),
            &parts.readiness,
            self.progress,
        )?;
        log_stray_directories(&recovered.displaced);
        strays.found.append(&mut recovered.displaced);
        let all_strays = [&strays.found[..], &strays.earlier].concat();
        let unreplayed = log_dirs.in_use().flat_map(|(_, log_dir)| {
            unknown_logs::replay_journal(log_dir, &all_strays, image, config.node_id)
        });
        let unreplayed: Vec<_> = unreplayed.collect();
        sync_opened(&log_dirs, &mut recovered)?;
        let unopened = recovered.unopened.iter().map(|unopened| unopened.partition);
        log_dirs.mark_uncreated(
            unopened.filter(|id| !created.may_include(*id) && !log_dirs.is_missing(*id)),
        );
        created_replicas::record_at_start(
            &config.log_dir,
            image,
            shard_count,
            log_dirs.uncreated(),
        )?;
        let journals = restart_journals(&log_dirs, &recovered, &unreplayed, config, shard_count)?;
        recovered.close_offline(&log_dirs);
        if log_dirs.in_use().next().is_none() {
            return Err(LogDirsError::all_offline(log_dirs.all()).into());
        }

        doubtful.extend(recovered.doubtful());
        log_dirs.add_extra_copies(started.surplus);
        for (id, loss) in &doubtful {
            if *loss == Loss::Everything {
                log_dirs.keep_extra_copies(*id);
            }
        }
        let renamed = open_batch::remove_extra_copies(&log_dirs, recovered.partitions.iter());
        log_stray_directories(&renamed);
        strays.found.extend(renamed);
        Reached::StartedWithOfflineDisk.count_if(log_dirs.in_use().count() < log_dirs.all().len());
        Ok(OpenedLogs {
            log_dirs,
            recovered,
            journals,
            doubtful,
            strays: [strays.found, strays.earlier].concat(),
        })
    }

    fn clear_leftovers(&self, started: Option<&StartedLogDirs>) -> leftovers::Strays {
        let paths = started.map_or_else(
            || vec![self.config.log_dir.as_path()],
            |started| {
                started
                    .log_dirs
                    .in_use()
                    .map(|(_, dir)| dir.path())
                    .collect()
            },
        );
        let deletions = leftovers::Deletions::new(self.stored_topics, self.image);
        let mut all = leftovers::Strays::default();
        for path in paths {
            let strays = leftovers::clear(path, self.image, self.config.node_id, &deletions);
            all.found.extend(strays.found);
            all.earlier.extend(strays.earlier);
        }
        // Name the renamed directories now, before anything can fail this startup.
        log_stray_directories(&all.found);
        all
    }
}

fn only_directory(config: &BrokerConfig) -> Result<StartedLogDirs, StartError> {
    let journal = StoredJournal::read(&config.log_dir)?;
    Ok(StartedLogDirs {
        log_dirs: LogDirs::only(LogDir::with_journal(config.log_dir.clone(), journal)),
        doubtful: Vec::new(),
        surplus: Vec::new(),
        given_up: GivenUp::NONE,
    })
}

/// If `result` is an error, takes `log_dir` offline and returns `Ok(None)`. The error is returned instead, which fails the startup, if
/// `log_dir` holds the metadata log or if the process ran out of a resource such as file descriptors.
pub fn offline_if_failed<T, E: Error + 'static>(
    log_dirs: &LogDirs,
    log_dir: &LogDir,
    result: Result<T, E>,
) -> Result<Option<T>, E> {
    match result {
        Err(error)
            if log_dir.path() != log_dirs.home() && !log_dirs::is_process_shortage(&error) =>
        {
            log_dir.fail(&error);
            Ok(None)
        }
        result => result.map(Some),
    }
}

fn sync_opened(log_dirs: &LogDirs, recovered: &mut RecoveredAll) -> Result<(), StartError> {
    let opened = &mut recovered.partitions;
    opened.sort_by_cached_key(|opened| log_dirs.index_of(opened.partition()));
    for (index, log_dir) in log_dirs.in_use() {
        let start = opened.partition_point(|at| log_dirs.index_of(at.partition()) < Some(index));
        let end = opened.partition_point(|at| log_dirs.index_of(at.partition()) <= Some(index));
        let synced = opening::sync_opened(log_dir.path(), &opened[start..end]);
        offline_if_failed(log_dirs, log_dir, synced)?;
    }
    Ok(())
}

fn restart_journals(
    log_dirs: &LogDirs,
    recovered: &RecoveredAll,
    unreplayed: &[TopicPartition],
    config: &BrokerConfig,
    shard_count: u16,
) -> Result<Vec<PreparedJournal>, StartError> {
    journal_start::report_cached_writes(recovered);
    let counts = (shard_count, log_dirs.in_use().count());
    let restart = |(index, log_dir)| {
        if log_dirs.is_abandoned(log_dir) {
            return Ok(PreparedJournal::default());
        }
        let unopened = recovered.unopened.iter().map(|unopened| unopened.partition);
        let unopened = unopened.filter(|id| {
            log_dirs.index_of(*id) == Some(index) && !recovered.postponed.contains(id)
        });
        let held = unopened.chain(unreplayed.iter().copied()).collect();
        let restarted = journal_start::restart(log_dir, &held, config, counts);
        Ok(offline_if_failed(log_dirs, log_dir, restarted)?.unwrap_or_default())
    };
    log_dirs.iter().map(restart).collect()
}
