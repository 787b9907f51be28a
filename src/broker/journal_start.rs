//! The startup steps of the journal (each shard's write-ahead log). They run after the partitions are recovered and synced: report lost
//! records, invalidate the replayed entries, and prepare two empty files for each shard. These are the journal's circular (ring) file, and
//! the ack buffer, a page-cache file that holds log bytes until they are written.

use std::collections::BTreeSet;

use super::recovery::RecoveredAll;
use corelog_base::config::BrokerConfig;
use corelog_base::model::{NodeId, TopicPartition};
use corelog_io::reached::Reached;
use corelog_metadata::{Ending, Loss, MetadataImage};
use corelog_shard::log_dir::LogDir;
use corelog_storage::journal::ack_buffers;
use corelog_storage::journal::rings::{self, PreparedJournal};
use corelog_storage::journal::stored::{JournalError, JournalLoss, StoredJournal};

/// The most partitions that one log line names.
const NAMES_PER_LINE: usize = 2_000;

/// Returns the replicas that may have lost records because a file of the journal (write-ahead log) is damaged, or because the volume was
/// mounted again. Partitions with no other replica are not returned. If damage affects them, they are logged by name.
pub fn report_losses(
    journal: &StoredJournal,
    image: &MetadataImage,
    node: NodeId,
    is_in_directory: impl Fn(TopicPartition) -> bool,
) -> Vec<(TopicPartition, Loss)> {
    let broker = image.nodes().broker(node);
    if broker.is_some_and(|broker| broker.ending == Ending::PowerLost) {
        journal.note_power_loss();
    }
    // The registration covers only the volume of the metadata log.
    let partitions = image.topics().flat_map(|topic| topic.partitions_from(0));
    let mut doubtful: Vec<_> = partitions
        .filter(|(id, state)| {
            state.is_replicated()
                && state.replicas.contains(&node)
                && journal.crash_of(*id).is_power_loss()
                && is_in_directory(*id)
        })
        .map(|(id, _)| (id, Loss::Something))
        .collect();
    for loss @ JournalLoss { path, damage, .. } in journal.losses() {
        let was_in_ring =
            |partition| journal.may_affect(loss, partition) && is_in_directory(partition);
        let (mut unreplicated, count_before) = (Vec::new(), doubtful.len());
        for topic in image.topics() {
            let own = topic.partitions_from(0);
            for (id, state) in own.filter(|it| it.1.replicas.contains(&node) && was_in_ring(it.0)) {
                if state.is_replicated() {
                    doubtful.push((id, Loss::Something));
                } else {
                    unreplicated.push(format!("{}-{}", topic.name, id.partition));
                }
            }
        }
        let (path, replicas) = (path.display(), doubtful.len() - count_before);
        tracing::error!(%path, %damage, replicas, "the journal has lost records: its replicas are not eligible until they have caught up with their leaders");
        for names in unreplicated.chunks(NAMES_PER_LINE) {
            tracing::error!(%path, partitions = %names.join(","), "these partitions have no other replica, and may have lost acknowledged records");
        }
    }
    doubtful
}

pub fn report_cached_writes(recovered: &RecoveredAll) {
    let cached = recovered.partitions.iter();
    let partitions = cached.filter(|it| it.had_cached_writes()).count();
    if partitions > 0 {
        tracing::warn!(
            partitions,
            "the broker did not stop cleanly: replicas with write.caching=true may have lost their newest records"
        );
    }
}

/// Invalidates the journal (write-ahead log) entries of the previous process, and prepares an empty journal file for each shard. Returns no
/// files if this log directory must run without a journal. Does blocking I/O.
pub fn restart(
    log_dir: &LogDir,
    unopened: &BTreeSet<TopicPartition>,
    config: &BrokerConfig,
    (shard_count, log_dir_count): (u16, usize),
) -> Result<PreparedJournal, JournalError> {
    let (data, stored) = (log_dir.path(), log_dir.stored_journal());
    Reached::ReplayedWithOtherShardCount
        .count_if(stored.waiting_count() > 0 && stored.ring_count() != shard_count);
    stored.hold_only(unopened)?;
    if stored.waiting_count() > 0 {
        Reached::EntriesHeld.count();
        tracing::warn!(
            partitions = stored.waiting_count(),
            "the journal keeps the records of partitions that could not be opened; until the next start the broker runs without a \
             journal, so small batches are slower"
        );
        return Ok(PreparedJournal::default());
    }
    match stored.set_damaged_rings_aside() {
        Err(error) if error.shortage().is_some() => {
            tracing::warn!(%error, "cannot set a damaged journal file aside; its intact records are in the segments");
        }
        moved => moved?,
    }
    let prepare = || {
        let size_bytes = rings::ring_bytes(data, config.journal_bytes, shard_count)?;
        if size_bytes == 0 && config.journal_bytes != Some(0) {
            tracing::warn!(
                "the journal would be too small: until the next start the broker runs without one, so small batches are slower"
            );
        }
        let counts = (shard_count, log_dir_count);
        let buffer_bytes =
            ack_buffers::size_bytes(data, config.ack_buffer_bytes(), counts, size_bytes);
        rings::prepare_with_ack_buffers(data, shard_count, size_bytes, buffer_bytes)
    };
    match prepare() {
        Err(error) if error.shortage().is_some() => {
            tracing::warn!(%error, "until the next start the broker runs without a journal, so small batches are slower");
            rings::abandon(data)?;
            Ok(PreparedJournal::default())
        }
        prepared => Ok(prepared?),
    }
}
