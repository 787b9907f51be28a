//! Recovery and journal calls with the arguments that most tests want.

use std::path::Path;

use crate::journal::prepared_ring::PreparedRing;
use crate::journal::rings::prepare_with_ack_buffers;
use crate::journal::stored::{ReplayTarget, StoredJournal};
use crate::producers::producer_state::ProducerState;
use crate::recovery::recover::{
    Crash, LostEntries, Recovered, RecoveryError, Repair, recover_after,
};
use crate::recovery::rules::RecoveryRules;
use crate::recovery::truncation::{Removed, TruncationRules, truncate};
use crate::recovery::truncation_error::TruncationError;
use corelog_base::model::{Offset, TopicPartition};
use corelog_io::file_error::FileError;

impl StoredJournal {
    /// Writes the journal entries of a replicated partition into the segments in `dir`.
    pub fn replay(&self, partition: TopicPartition, dir: &Path) -> Result<u64, FileError> {
        self.replay_into(ReplayTarget {
            partition,
            dir: dir.to_owned(),
            is_only_replica: false,
        })
    }
}

/// Gives each shard an empty journal ring of `size_bytes`, and no ack buffer.
pub fn prepare(
    data: &Path,
    shard_count: u16,
    size_bytes: u64,
) -> Result<Vec<PreparedRing>, FileError> {
    Ok(prepare_with_ack_buffers(data, shard_count, size_bytes, 0)?.rings)
}

/// Recovers after a kill, for a partition with other replicas.
pub fn recover(
    dir: &Path,
    partition: TopicPartition,
    rules: &RecoveryRules,
) -> Result<Recovered, RecoveryError> {
    recover_after(Crash::Kill, dir, partition, rules, Repair::FromLeader)
}

/// Recovers after a kill, for a partition without other replicas and without tiered storage.
pub fn recover_only_replica(
    dir: &Path,
    partition: TopicPartition,
    rules: &RecoveryRules,
    may_have_lost_entries: bool,
) -> Result<Recovered, RecoveryError> {
    let repair = Repair::Salvage {
        lost_entries: may_have_lost_entries.then(LostEntries::default),
        remote_end: None,
    };
    recover_after(Crash::Kill, dir, partition, rules, repair)
}

/// Truncates, and discards the removed records.
pub fn truncate_to(
    dir: &Path,
    to: Offset,
    producers: ProducerState,
    rules: TruncationRules,
) -> Result<Offset, TruncationError> {
    truncate(dir, to, producers, rules, Removed::Discard)
}
