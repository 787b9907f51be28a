//! Keeps an empty replica from replacing a log that had records.
//!
//! A log is *missing* if its log directory has left `log.dirs`, or if the broker once created the partition's directory and no longer finds it, or none of its segments.
//! The same mistake may have hit every broker. So the replica stays offline, and stays among the last-known replicas, until one of these happens:
//!
//! | Event | Result |
//! |---|---|
//! | A start finds the log again. | The replica is opened as usual. |
//! | Another replica has the log. | The replica reports its loss, is created again and catches up. |
//! | An operator runs an unclean election, which no replica with a log can win. | The replica is created again, and leads with an empty log. |
//! | An operator has run `corelog log replace-dir` before the start, without `--keep-offline`. | The replica is created again. |

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::io;
use std::path::Path;
use std::time::Duration;

use crate::context::ShardContext;
use crate::hosted::table::{OpenReason, PartitionTable};
use crate::lifecycle::created_replicas::CreatedReplicas;
use crate::log_dirs::{GivenUp, LogDirs};
use corelog_base::config::BrokerConfig;
use corelog_base::model::{BrokerEpoch, TopicName, TopicPartition};
use corelog_io::planted::Planted;
use corelog_io::{blocking, fs, parallel};
use corelog_metadata::{Ending, MetadataImage, Partition};
use corelog_partition::recovery::standing::{self, MissingLog, Release, shows_log_elsewhere};
use corelog_storage::checkpoint::PartitionCheckpoint;
use corelog_storage::directory::file_names::LOCAL_START_FILE;
use corelog_storage::directory::partition_directory::{Identity, PartitionDirectory};

/// How many threads look for the partitions' directories at a start.
const LOOKUP_THREADS: usize = 8;

/// The most partitions that the log message names. It only counts the others, which `corelog cluster health` lists.
const NAMED_MAX: usize = 8;

/// For how many session timeouts the metadata must show a log on another broker. After a restart of all brokers, it names leaders that do not
/// run until their sessions expire, and those may return without the log too.
const SESSIONS_AWAITED: u64 = 2;

/// Finds the replicas whose logs are missing at a start, and keeps them offline. Does blocking I/O.
pub fn hold_at_start(
    log_dirs: &LogDirs,
    config: &BrokerConfig,
    image: &MetadataImage,
    created: &CreatedReplicas,
    given_up: &GivenUp,
) {
    let node = config.node_id;
    // The node may have had any replica in the data directory that it used last. If this is another one, or a backup, its list says nothing.
    let has_changed_directory = !config.cluster.is_single
        && (image.nodes().broker(node)).is_some_and(|own| {
            own.served_epoch == BrokerEpoch(0) || own.ending == Ending::NewDirectory
        });
    let is_listed = |id| matches!(created, CreatedReplicas::Listed(_)) && created.may_include(id);
    // After such a change the controller counts on none of the replicas, so they need not wait for proof that the leader runs.
    let is_expected =
        |id, state| is_listed(id) || has_changed_directory && !shows_log_elsewhere(state, node);
    let (mut missing, mut expected) = (Vec::new(), Vec::new());
    for topic in image.topics() {
        for (id, state) in topic.partitions_from(0) {
            let Some(index) = log_dirs
                .index_of(id)
                .filter(|_| state.replicas.contains(&node))
            else {
                continue;
            };
            if log_dirs.is_unlisted(index) {
                let is_uncreated = !created.may_include(id) && !has_changed_directory;
                log_dirs.mark_uncreated(is_uncreated.then_some(id));
                missing.push((&topic.name, id));
            } else if is_expected(id, state)
                && !state.adding.contains(&node)
                && !given_up.includes(id)
                && log_dirs.get(index).failure().is_none()
            {
                expected.push((&topic.name, id, log_dirs.get(index).path()));
            }
        }
    }
    let Ok(looked_up) = parallel::for_all(expected, LOOKUP_THREADS, |(topic, id, log_dir)| {
        let directory = PartitionDirectory::new(log_dir, topic, id);
        Ok::<_, Infallible>(lacks_log(&directory, id).then_some((topic, id)))
    });
    missing.extend(looked_up.into_iter().flatten());
    if Planted::MissingLogRecreated.is_here() {
        log_dirs.mark_uncreated(missing.iter().map(|(_, id)| *id));
    }
    missing
        .iter()
        .for_each(|(_, id)| log_dirs.hold_missing(*id));
    log_missing(&missing);
}

/// Whether nothing at the partition's path can be its log. Opening the partition reports an error that occurs here.
fn lacks_log(directory: &PartitionDirectory, id: TopicPartition) -> bool {
    match Identity::of(directory.path(), id.partition) {
        Ok(Identity::Absent | Identity::Empty | Identity::Contradictory) => true,
        Ok(Identity::Topic(topic) | Identity::WithoutId(Some(topic))) => {
            topic != id.topic || lacks_all_segments(directory.path())
        }
        Ok(Identity::WithoutId(None) | Identity::Foreign) | Err(_) => false,
    }
}

/// Whether the checkpoint vouches for local records, and no segment file is left. A tiered log may have evicted those records.
fn lacks_all_segments(directory: &Path) -> bool {
    let may_hold_records = |entry: io::Result<fs::DirEntry>| {
        entry.map_or(true, |entry| {
            let name = entry.file_name().to_string_lossy().into_owned();
            name.contains(".log") || name == LOCAL_START_FILE
        })
    };
    fs::read_dir(directory).is_ok_and(|mut entries| !entries.any(may_hold_records))
        && matches!(
            PartitionCheckpoint::read(directory),
            Ok(Ok(stored)) if stored.log_start_offset < stored.recovery_point.offset
        )
}

fn log_missing(missing: &[(&TopicName, TopicPartition)]) {
    let name = |(topic, id): &(&TopicName, TopicPartition)| format!("{topic}-{}", id.partition);
    let names: Vec<_> = missing.iter().take(NAMED_MAX).map(name).collect();
    if !names.is_empty() {
        tracing::error!(
            count = missing.len(),
            first = %names.join(","),
            "the logs of replicas are in none of the log directories: check log.dirs and the mounts. Each stays offline until its log \
             returns, another broker supplies it, or `corelog cluster elect TOPIC PARTITION --unclean` gives its records up"
        );
    }
}

/// Whether a running replica on another broker has the committed records of this broker's missing log. Call it repeatedly: it returns true
/// only once that has been so for `SESSIONS_AWAITED`, while this broker was in contact with the controller.
pub(crate) fn has_log_elsewhere(
    context: &ShardContext,
    id: TopicPartition,
    state: &Partition,
) -> bool {
    let is_seen = shows_log_elsewhere(state, context.me()) && context.holds_lease();
    let now = context.clock().monotonic();
    let since = context.log_dirs().note_sighting(id, is_seen, now);
    let session_ms = context.config().cluster.session_timeout_ms;
    since.is_some_and(|since| {
        now.since(since) >= Duration::from_millis(SESSIONS_AWAITED * session_ms)
    })
}

/// Lets the shard create those of its missing replicas again that need not wait any longer. Returns them. They stay pending until they are opened.
pub(super) async fn release_due(
    context: &ShardContext,
    table: &PartitionTable,
) -> BTreeSet<TopicPartition> {
    let (log_dirs, image) = (context.log_dirs(), context.image());
    let mut due = BTreeMap::<_, BTreeMap<_, _>>::new();
    for (id, _) in table.pending() {
        let Some(index) = log_dirs.index_of(id).filter(|_| log_dirs.is_missing(id)) else {
            continue;
        };
        match release_of(context, &image, id) {
            Some(release) => drop(due.entry(index).or_default().insert(id, release)),
            // The review reports the loss to the controller, once another replica has the log.
            None if image.partition(id).is_some_and(Partition::is_replicated) => {
                context.reviews().enqueue(id)
            }
            None => {}
        }
    }
    let mut released = BTreeSet::new();
    for (index, releases) in due {
        // The journal has kept the replicas' newest records, in case their directories return. Drop them, because the new logs start empty.
        // An incomplete log keeps its records, and so its entries.
        let log_dir = log_dirs.get(index).clone();
        let ids = releases.keys().copied();
        let ids = ids.filter(|id| !log_dirs.is_incomplete(*id)).collect();
        if log_dir.failure().is_none()
            && let Err(error) = blocking::run(move || log_dir.stored_journal().release(&ids)).await
        {
            tracing::warn!(%error, "cannot drop the journal entries of missing logs; retrying");
            continue;
        }
        for (id, release) in releases {
            let open_reason = match release {
                Release::NeverCreated | Release::ReplacedUncleanly => {
                    OpenReason::UnfinishedCreation
                }
                Release::LogElsewhere => {
                    log_dirs.outdate_unlisted_copy(id);
                    OpenReason::UnfinishedCreation
                }
                Release::GivenUp => {
                    let topic = image.topic_by_id(id.topic).map(|topic| topic.name.as_str());
                    tracing::warn!(topic, partition = %id.partition, "an unclean election has given up the missing records of a log");
                    OpenReason::GivenUp
                }
            };
            log_dirs.get(index).high_watermarks().forget(id);
            log_dirs.release_missing(id);
            table.set_open_reason(id, open_reason);
            released.insert(id);
        }
    }
    released
}

fn release_of(
    context: &ShardContext,
    image: &MetadataImage,
    id: TopicPartition,
) -> Option<Release> {
    let (state, node) = (image.partition(id)?, context.me());
    let missing = MissingLog {
        was_never_created: context.log_dirs().is_uncreated(id),
        is_offline: image.nodes().is_replica_offline(node, id),
        is_log_elsewhere: has_log_elsewhere(context, id, state),
    };
    standing::release(missing, state, node)
}
