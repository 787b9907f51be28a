//! The broker's log directories, and the table that records which directory holds each replica. All shards share them.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::placement::{self, Choice};
use super::stamp::{self, Stamp};
use super::table::{Location, LogDirIndex, Rank, Table};
use crate::shared_budgets::Pool;
use corelog_base::config::BrokerConfig;
use corelog_base::config::log_dirs::absolute_path;
use corelog_base::metrics::LogDirStatus;
use corelog_base::model::limits::PARTITIONS_PER_CLUSTER_MAX;
use corelog_base::model::{NodeId, PartitionIndex, TopicId, TopicName, TopicPartition};
use corelog_io::blocking;
use corelog_io::file_error::FileError;
use corelog_metadata::Partition;
use corelog_partition::recovery::standing;
use corelog_writer::disk_guard::Room;
use corelog_writer::log_dir::LogDir;

mod absences;
mod extra_copies;
mod moves;

use absences::Absences;
use extra_copies::ExtraCopy;
pub use moves::{MoveProgress, MoveRefusal, ReplicaMove};

/// The most directory preferences (from AlterReplicaLogDirs) to remember for replicas that are not on this broker yet. Further ones are ignored.
const PREFERENCES_MAX: usize = PARTITIONS_PER_CLUSTER_MAX;

/// A shared handle to the broker's log directories. Clones refer to the same state.
#[derive(Clone)]
pub struct LogDirs(Arc<Shared>);

struct Shared {
    /// The directories in `log.dirs`, followed by the unlisted ones: those that have left `log.dirs` while they had replicas.
    directories: Vec<LogDir>,
    listed_count: usize,
    home: PathBuf,
    /// The table of replica locations. `None` on a broker that has only ever had one directory, which needs no table.
    state: Option<Mutex<State>>,
    /// For each directory, how many of the directories share its file system.
    sharer_counts: Vec<u64>,
    /// Held while the table's file is written.
    saves: Pool,
    absences: Mutex<Absences>,
    /// Only the startup adds entries.
    extra_copies: Mutex<Vec<ExtraCopy>>,
}

#[derive(Default)]
struct State {
    table: Table,
    version: u64,
    saved_version: u64,
    /// The replicas whose location may not be in the table's file yet, each with the table version in which it last changed.
    unsaved: BTreeMap<TopicPartition, u64>,
    /// Why the file can no longer be written.
    failure: Option<String>,
    preferences: BTreeMap<(String, PartitionIndex), LogDirIndex>,
    progress: BTreeMap<TopicPartition, MoveProgress>,
}

/// A replica that is about to be opened.
#[derive(Clone, Copy, Debug)]
pub struct Placing<'a> {
    topic: &'a TopicName,
    id: TopicPartition,
    assignment_epoch: i32,
    is_counted_on: bool,
    was_never_served: bool,
    move_count: u32,
}

impl<'a> Placing<'a> {
    pub fn of(topic: &'a TopicName, id: TopicPartition, state: &Partition, node: NodeId) -> Self {
        Self {
            topic,
            id,
            assignment_epoch: state.assignment_epoch(node).map_or(0, |epoch| epoch.0),
            is_counted_on: standing::is_counted_on(state, node),
            was_never_served: false,
            move_count: 0,
        }
    }

    #[must_use]
    pub fn never_served(self, was_never_served: bool) -> Self {
        Self {
            was_never_served,
            ..self
        }
    }

    /// Sets the move count that a replica keeps when it is created again. Otherwise its old files would look newer if their directory returned.
    #[must_use]
    pub(super) fn after_moves(self, move_count: u32) -> Self {
        Self { move_count, ..self }
    }

    /// Whether the replica may be created in another directory, because the one at `location` holds none of its records that are still needed.
    fn may_leave(&self, location: &Location) -> bool {
        let is_reassigned = location.rank.assignment_epoch < self.assignment_epoch;
        self.was_never_served || is_reassigned && !self.is_counted_on
    }
}

impl LogDirs {
    /// For a broker that has only ever had this one log directory, and so keeps no table.
    pub fn only(log_dir: LogDir) -> Self {
        Self(Arc::new(Shared {
            home: log_dir.path().to_owned(),
            directories: vec![log_dir],
            listed_count: 1,
            state: None,
            sharer_counts: vec![1],
            saves: Pool::default(),
            absences: Mutex::default(),
            extra_copies: Mutex::default(),
        }))
    }

    /// `devices` has an entry for each directory in `log.dirs`.
    pub(super) fn with_table(
        directories: Vec<LogDir>,
        devices: &[Option<u64>],
        home: &Path,
        table: Table,
    ) -> Self {
        assert_eq!(directories.len(), table.directories.len());
        let state = State {
            table,
            version: 1,
            ..State::default()
        };
        let sharer_count = |device| devices.iter().filter(|other| *other == device).count() as u64;
        Self(Arc::new(Shared {
            directories,
            listed_count: devices.len(),
            home: home.to_owned(),
            state: Some(Mutex::new(state)),
            sharer_counts: devices.iter().map(sharer_count).collect(),
            saves: Pool::default(),
            absences: Mutex::default(),
            extra_copies: Mutex::default(),
        }))
    }

    /// In the order of `log.dirs`.
    pub fn all(&self) -> &[LogDir] {
        &self.0.directories[..self.0.listed_count]
    }

    pub fn iter(&self) -> impl Iterator<Item = (LogDirIndex, &LogDir)> {
        (0..).map(LogDirIndex::new).zip(self.all())
    }

    pub fn get(&self, index: LogDirIndex) -> &LogDir {
        &self.0.directories[index.position()]
    }

    /// The directory of the metadata log. It need not be a log directory.
    pub fn home(&self) -> &Path {
        &self.0.home
    }

    /// The name under which the watchdog times the directory's disk operations. `None` for the directory of the metadata log.
    pub fn timed_as(&self, index: LogDirIndex) -> Option<String> {
        let path = self.get(index).path();
        (path != self.home()).then(|| absolute_path(path).display().to_string())
    }

    /// Whether this broker has, or has had, several directories.
    pub fn has_table(&self) -> bool {
        self.0.state.is_some()
    }

    /// The directory that a client names by this path.
    pub fn find(&self, path: &Path) -> Option<LogDirIndex> {
        let mut all = self.iter();
        let found = all.find(|(_, dir)| absolute_path(dir.path()) == absolute_path(path));
        found.map(|(index, _)| index)
    }

    /// The log directory of one of this broker's files.
    pub fn containing(&self, path: &Path) -> &LogDir {
        let found = self.all().iter().find(|dir| path.starts_with(dir.path()));
        found.unwrap_or(&self.all()[0])
    }

    /// The log directory that holds the replica. Without a table, every partition is in the only directory.
    pub fn index_of(&self, id: TopicPartition) -> Option<LogDirIndex> {
        match self.lock() {
            Some(state) => Some(state.table.replicas.get(&id)?.directory),
            None => Some(LogDirIndex::FIRST),
        }
    }

    /// Whether the directory is offline on a broker that has, or has had, several. Nothing in it is touched then, because its disk may be unmounted.
    pub fn is_abandoned(&self, log_dir: &LogDir) -> bool {
        self.has_table() && log_dir.failure().is_some()
    }

    /// The directories that are not abandoned.
    pub fn in_use(&self) -> impl Iterator<Item = (LogDirIndex, &LogDir)> {
        self.iter().filter(|(_, dir)| !self.is_abandoned(dir))
    }

    /// Whether the broker can host no replicas at all: the metadata log's directory or all log directories have failed, or the table cannot be saved.
    pub fn is_broker_offline(&self) -> bool {
        let mut offline = self.all().iter().filter(|dir| dir.failure().is_some());
        offline.clone().count() == self.all().len()
            || offline.any(|dir| dir.path() == self.home())
            || self.lock().is_some_and(|state| state.failure.is_some())
    }

    /// The disk guard level of the fullest directory in use.
    pub fn least_room(&self, room: impl Fn(&LogDir) -> Room) -> Room {
        let rooms = self.in_use().map(|(_, dir)| room(dir));
        rooms.max().unwrap_or(Room::Full)
    }

    /// How many of the directories are on this one's file system, including itself.
    pub fn sharer_count(&self, index: LogDirIndex) -> u64 {
        self.0.sharer_counts[index.position()]
    }

    /// The replicas whose log is missing, and on a broker with a table those in offline directories. They are sorted.
    pub fn offline_replicas(&self) -> Vec<TopicPartition> {
        let is_offline = |dir: &LogDir| dir.failure().is_some();
        let mut offline = BTreeSet::from_iter(self.missing());
        if let Some(state) = self
            .lock()
            .filter(|_| self.0.directories.iter().any(is_offline))
        {
            let all = state.table.replicas.iter();
            let stranded = all.filter(|(_, location)| is_offline(self.get(location.directory)));
            offline.extend(stranded.map(|(id, _)| *id));
        }
        offline.into_iter().collect()
    }

    /// The status of each log directory, also of an unlisted one while it has replicas. On a broker without a table, the replica counts are 0.
    pub fn statuses(&self, config: &BrokerConfig) -> Vec<LogDirStatus> {
        let status = |dir: &LogDir| LogDirStatus {
            path: absolute_path(dir.path()).display().to_string(),
            failure: dir.failure(),
            is_cordoned: config.is_log_dir_cordoned(dir.path()),
            is_home: dir.path() == self.home(),
            space: dir.space(),
            deleting_bytes: dir.removals().pending_bytes(),
            ..LogDirStatus::default()
        };
        let mut statuses: Vec<_> = self.0.directories.iter().map(status).collect();
        if let Some(state) = self.lock() {
            for location in state.table.replicas.values() {
                statuses[location.directory.position()].replica_count += 1;
            }
            for target in state.table.moves.values() {
                statuses[target.position()].incoming_count += 1;
            }
        }
        let unlisted = statuses.split_off(self.0.listed_count).into_iter();
        statuses.extend(unlisted.filter(|status| {
            status.replica_count > 0 && self.find(Path::new(&status.path)).is_none()
        }));
        statuses
    }

    /// Takes the directory offline if its disk was unmounted or emptied, so that nothing is created under its mount point. Does blocking I/O.
    pub fn check_present(&self, log_dir: &LogDir) {
        if self.has_table() && log_dir.failure().is_none() {
            match stamp::is_formatted(log_dir.path()) {
                Ok(true) => {}
                Ok(false) => log_dir.fail(&"its files are gone: was its disk unmounted?"),
                Err(error) if error.shortage().is_some() => {}
                Err(error) => log_dir.fail(&error),
            }
        }
    }

    /// Chooses a directory for each replica that has none, or that can leave an offline one. A replica must not be opened until
    /// [`Self::is_saved`]. It stays without a directory if all are offline.
    pub fn place(&self, replicas: &[Placing<'_>], config: &BrokerConfig) {
        let Some(mut state) = self.lock() else {
            return;
        };
        let mut choices = None;
        let mut counted_topic = None;
        for replica in replicas {
            if let Some(location) = state.table.replicas.get_mut(&replica.id) {
                if self.get(location.directory).failure().is_none() {
                    if location.rank.assignment_epoch < replica.assignment_epoch {
                        location.rank.assignment_epoch = replica.assignment_epoch;
                        state.on_located(replica.id);
                    }
                    continue;
                } else if !replica.may_leave(location) {
                    continue;
                }
            }
            let choices = choices.get_or_insert_with(|| self.choices(&state.table, config));
            if counted_topic.replace(replica.id.topic) != Some(replica.id.topic) {
                count_topic(&state.table, replica.id.topic, choices);
            }
            self.place_one(&mut state, replica, choices, config);
        }
    }

    fn place_one(
        &self,
        state: &mut State,
        replica: &Placing<'_>,
        choices: &mut [Choice],
        config: &BrokerConfig,
    ) {
        let name = (replica.topic.to_string(), replica.id.partition);
        let preferred = (state.preferences.remove(&name))
            .filter(|index| self.check_target(*index, config).is_ok());
        let Some(directory) = preferred.or_else(|| placement::choose(choices)) else {
            return;
        };
        for choice in choices
            .iter_mut()
            .filter(|choice| choice.index == directory)
        {
            choice.topic_count += 1;
            choice.replica_count += 1;
        }
        let before = state.table.replicas.get(&replica.id);
        let rank = Rank {
            assignment_epoch: replica.assignment_epoch,
            move_count: before.map_or(replica.move_count, |before| before.rank.move_count),
        };
        let location = Location {
            directory,
            rank,
            is_stale: false,
        };
        state.table.remove(replica.id);
        state.table.replicas.insert(replica.id, location);
        state.on_located(replica.id);
    }

    /// The candidates for a new replica: the online directories of the best available class. Uncordoned beats cordoned, and then the disk guard
    /// level decides.
    fn choices(&self, table: &Table, config: &BrokerConfig) -> Vec<Choice> {
        let kind = |dir: &LogDir| (config.is_log_dir_cordoned(dir.path()), dir.room());
        let kinds: Vec<_> = self
            .in_use()
            .map(|(index, dir)| (kind(dir), index))
            .collect();
        let best = kinds.iter().map(|(kind, _)| *kind).min();
        let mut counts = vec![0; self.0.directories.len()];
        for location in table.replicas.values() {
            counts[location.directory.position()] += 1;
        }
        let of_best = kinds.into_iter().filter(|(kind, _)| Some(*kind) == best);
        let choice = |(_, index): (_, LogDirIndex)| {
            let space = self.get(index).space();
            let room_bytes = space.refused_from_bytes.saturating_sub(space.used_bytes);
            Choice {
                index,
                room_bytes: room_bytes / self.sharer_count(index),
                topic_count: 0,
                replica_count: counts[index.position()],
            }
        };
        of_best.map(choice).collect()
    }

    /// The directory in which a placed replica may be opened now, or the reason why there is none.
    pub fn directory_to_open(&self, id: TopicPartition) -> Result<LogDirIndex, Arc<str>> {
        let index = self.index_of(id).ok_or("all log directories are offline")?;
        let log_dir = self.get(index);
        match log_dir.failure().filter(|_| self.has_table()) {
            Some(why) => Err(format!("{} is offline: {why}", log_dir.path().display()).into()),
            None if self.is_incomplete(id) => Err(format!(
                "its newest records may be lost with a journal file of {}",
                log_dir.path().display()
            )
            .into()),
            None if self.is_missing(id) => {
                Err(format!("its log is missing from {}", log_dir.path().display()).into())
            }
            None if self.is_saved(id) => Ok(index),
            None => Err(format!("cannot store its location in {}", self.home().display()).into()),
        }
    }

    /// Whether the replica's log is missing or tied to an offline directory, so that an attempt to open it would fail.
    pub fn is_stranded(&self, replica: &Placing<'_>) -> bool {
        if self.is_missing(replica.id) {
            return true;
        }
        let Some(state) = self.lock() else {
            return self.all()[0].failure().is_some();
        };
        state
            .table
            .replicas
            .get(&replica.id)
            .is_some_and(|location| {
                self.get(location.directory).failure().is_some() && !replica.may_leave(location)
            })
    }

    /// Removes a replica that has left this broker from the table.
    pub fn forget(&self, id: TopicPartition) {
        self.release_missing(id);
        self.keep_extra_copies(id);
        self.mark_created(&[id]);
        if let Some(mut state) = self.lock() {
            state.table.remove(id);
            state.progress.remove(&id);
            state.version += 1;
        }
    }

    /// Clears the stale mark of every replica. Call it once the controller knows of all stale replicas.
    pub fn clear_stale_marks(&self) {
        if let Some(mut state) = self.lock() {
            let locations = state.table.replicas.values_mut();
            let cleared = locations.map(|location| std::mem::take(&mut location.is_stale));
            if cleared.filter(|was_stale| *was_stale).count() > 0 {
                state.version += 1;
            }
        }
    }

    /// Whether the next start will look for the replica where it is now.
    pub fn is_saved(&self, id: TopicPartition) -> bool {
        self.lock()
            .is_none_or(|state| !state.unsaved.contains_key(&id))
    }

    /// Completes when all earlier changes of the table are durable. Callers that wait together share one write.
    pub async fn save(&self) -> Result<(), FileError> {
        if self
            .lock()
            .is_none_or(|state| state.saved_version == state.version)
        {
            return Ok(());
        }
        self.while_no_save_runs(Self::write).await
    }

    pub(super) fn save_at_start(&self) -> Result<(), FileError> {
        self.write()
    }

    /// Increments the number in each directory's `directory.stamp` at a clean stop, so that a disk snapshot taken while the broker was running
    /// cannot be mistaken for the final state.
    pub async fn mark_stopped(&self) -> Result<(), FileError> {
        if !self.has_table() {
            return Ok(());
        }
        self.while_no_save_runs(|all| {
            for (index, log_dir) in all.in_use() {
                let entry = all.state().table.directories[index.position()].clone();
                let (id, number) = (entry.id, entry.stamp_number + 1);
                Stamp { id, number }.overwrite(log_dir.path())?;
                let mut state = all.state();
                state.table.directories[index.position()].stamp_number = number;
                state.version += 1;
            }
            all.write()
        })
        .await
    }

    /// Runs `work` on a blocking thread while no other save runs. That thread holds the lock, so dropping this future cannot release it early.
    async fn while_no_save_runs<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> T + Send + 'static,
    ) -> T {
        let (lock, all) = (self.0.saves.reserve_all().await, self.clone());
        let (result, _lock) = blocking::run(move || (work(&all), lock)).await;
        result
    }

    /// Writes the table's file if the table has changed. Does blocking I/O. The caller must ensure that no other write runs.
    fn write(&self) -> Result<(), FileError> {
        let state = self.state();
        if state.saved_version == state.version {
            return Ok(());
        } else if let Some(why) = &state.failure {
            let earlier = io::Error::other(format!("an earlier write has failed: {why}"));
            return Err(FileError::of("write the table in", self.home())(earlier));
        }
        let (table, version) = (state.table.clone(), state.version);
        drop(state);
        let (written, mut state) = (table.write(self.home()), self.state());
        match &written {
            Ok(()) => {
                state.saved_version = version;
                state.unsaved.retain(|_, changed_in| *changed_in > version);
            }
            Err(error) if error.is_disk_failure() => {
                tracing::error!(%error, "cannot store the replicas' locations; no replica is created or moved until the broker restarts");
                state.failure = Some(error.to_string());
            }
            Err(_) => {}
        }
        written
    }

    /// Locks the table, if the broker has one. The lock is never held during I/O.
    fn lock(&self) -> Option<MutexGuard<'_, State>> {
        let state = self.0.state.as_ref()?;
        Some(state.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.lock().expect("the broker has a table")
    }
}

impl State {
    fn on_located(&mut self, id: TopicPartition) {
        self.version += 1;
        self.unsaved.insert(id, self.version);
    }
}

fn count_topic(table: &Table, topic: TopicId, choices: &mut [Choice]) {
    let id = |index| TopicPartition {
        topic,
        partition: PartitionIndex(index),
    };
    for choice in choices {
        let of_topic = table.replicas.range(id(0)..=id(i32::MAX));
        let here = of_topic.filter(|(_, location)| location.directory == choice.index);
        choice.topic_count = here.count() as u64;
    }
}
