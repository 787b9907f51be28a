//! Records a replica's move between log directories in the table of replica locations: the request, the progress and the commit.

use super::{LogDirs, PREFERENCES_MAX};
use crate::log_dirs::table::{LogDirIndex, Rank};
use corelog_base::config::BrokerConfig;
use corelog_base::model::{PartitionIndex, TopicPartition};
use corelog_io::file_error::FileError;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaMove {
    pub id: TopicPartition,
    pub target: LogDirIndex,
    pub progress: MoveProgress,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MoveProgress {
    pub copied_bytes: u64,
    /// How many offsets the copy in the target directory (Kafka's future replica) lags behind the replica.
    pub offset_lag: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MoveRefusal {
    /// The source or the target is offline.
    Offline,
    Cordoned,
    /// This broker does not have the replica yet.
    NoReplica,
}

impl LogDirs {
    /// Whether the directory may get replicas.
    pub fn check_target(
        &self,
        target: LogDirIndex,
        config: &BrokerConfig,
    ) -> Result<(), MoveRefusal> {
        let target = self.get(target);
        if target.failure().is_some() {
            Err(MoveRefusal::Offline)
        } else if config.is_log_dir_cordoned(target.path()) {
            Err(MoveRefusal::Cordoned)
        } else {
            Ok(())
        }
    }

    /// Starts or redirects a move. If `target` is the replica's current directory, cancels its move. The request is durable after [`Self::save`].
    pub fn request_move(
        &self,
        id: TopicPartition,
        target: LogDirIndex,
        config: &BrokerConfig,
    ) -> Result<(), MoveRefusal> {
        let checked = self.check_target(target, config);
        let Some(mut state) = self.lock() else {
            return checked.or_else(|why| (why == MoveRefusal::Cordoned).then_some(()).ok_or(why));
        };
        let Some(source) = state.table.replicas.get(&id).map(|at| at.directory) else {
            return checked.and(Err(MoveRefusal::NoReplica));
        };
        if self.get(source).failure().is_some() {
            return Err(MoveRefusal::Offline);
        }
        let before = if source == target {
            state.table.moves.remove(&id)
        } else {
            checked?;
            state.table.moves.insert(id, target)
        };
        if before != state.table.moves.get(&id).copied() {
            state.progress.remove(&id);
            state.version += 1;
        }
        Ok(())
    }

    /// Remembers, until the broker restarts, where a replica that has not arrived yet is to be created.
    pub fn prefer(&self, topic: &str, partition: PartitionIndex, directory: LogDirIndex) {
        if let Some(mut state) = self.lock()
            && state.preferences.len() < PREFERENCES_MAX
        {
            (state.preferences).insert((topic.to_owned(), partition), directory);
        }
    }

    /// The moves of the partitions that `is_wanted` accepts.
    pub fn moves(&self, is_wanted: impl Fn(TopicPartition) -> bool) -> Vec<ReplicaMove> {
        let Some(state) = self.lock() else {
            return Vec::new();
        };
        let wanted = state.table.moves.iter().filter(|(id, _)| is_wanted(**id));
        let of_move = |(id, target): (&TopicPartition, &LogDirIndex)| ReplicaMove {
            id: *id,
            target: *target,
            progress: state.progress.get(id).copied().unwrap_or_default(),
        };
        wanted.map(of_move).collect()
    }

    pub fn target_of(&self, id: TopicPartition) -> Option<LogDirIndex> {
        self.lock()?.table.moves.get(&id).copied()
    }

    pub fn set_progress(&self, id: TopicPartition, progress: MoveProgress) {
        let mut state = self.state();
        if state.table.moves.contains_key(&id) {
            state.progress.insert(id, progress);
        }
    }

    /// Cancels the move to `target`. Does nothing if the move has been redirected to another directory meanwhile.
    pub fn cancel_move(&self, id: TopicPartition, target: LogDirIndex) {
        let mut state = self.state();
        if state.table.moves.get(&id) == Some(&target) {
            state.table.moves.remove(&id);
            state.progress.remove(&id);
            state.version += 1;
        }
    }

    /// The move count that the replica will have after its next move.
    pub fn next_move_count(&self, id: TopicPartition) -> Option<u32> {
        Some(self.state().table.replicas.get(&id)?.rank.move_count + 1)
    }

    /// Durably switches the replica to its copy in `target`. `Ok(false)`: the move was cancelled or redirected.
    ///
    /// After an error the replica stays in its source directory. If the table's file may already name the target, [`Self::is_saved`] is false, and
    /// both copies must stay as they are until it is true.
    pub async fn commit_move(
        &self,
        id: TopicPartition,
        target: LogDirIndex,
    ) -> Result<bool, FileError> {
        self.while_no_save_runs(move |all| {
            let mut state = all.state();
            if state.table.moves.get(&id) != Some(&target) {
                return Ok(false);
            }
            let was_saved = !state.unsaved.contains_key(&id);
            state.table.moves.remove(&id);
            state.progress.remove(&id);
            let location =
                (state.table.replicas.get_mut(&id)).expect("a moving replica has a location");
            let before = *location;
            location.directory = target;
            location.rank = Rank {
                move_count: before.rank.move_count + 1,
                ..before.rank
            };
            state.on_located(id);
            drop(state);
            all.write().map(|()| true).inspect_err(|error| {
                let mut state = all.state();
                state.table.remove(id);
                state.table.replicas.insert(id, before);
                state.table.moves.insert(id, target);
                state.on_located(id);
                // On a full disk the write fails before the rename, so the table's old file is still in place and correct.
                if error.is_disk_full() && was_saved {
                    state.unsaved.remove(&id);
                }
            })
        })
        .await
    }
}
