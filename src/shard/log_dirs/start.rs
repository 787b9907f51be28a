//! Startup with several log directories: formats the new directories, and decides which directory holds each replica.
//!
//! ```text
//! survey -> list the copies -> save the table -> raise the stamps -> place the new replicas -> save the table
//! ```
//!
//! The table is the table of replica locations, and a stamp is the counter in each directory's `directory.stamp`. The table is saved before
//! the stamps are raised, because a raised stamp no longer shows that its directory was restored from an older state.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use super::copies::{self, Candidate, Fate, Listing, Surplus};
use super::error::{LogDirsError, is_process_shortage};
use super::shared::{LogDirs, Placing};
use super::stamp::{REPLACED_FILE, Stamp};
use super::survey::{Found, Survey};
use super::table::{Directory, Location, LogDirIndex, Table};
use super::{last_start, reserve};
use corelog_base::config::BrokerConfig;
use corelog_base::config::log_dirs::absolute_path;
use corelog_base::model::{TopicName, TopicPartition};
use corelog_controller::write_meta_properties;
use corelog_io::clock::Monotonic;
use corelog_io::disk::FileSystemSpace;
use corelog_io::file_error::FileError;
use corelog_io::reached::Reached;
use corelog_io::{atomic_file, dir, fs};
use corelog_metadata::{ClusterId, DirectoryId, Loss, MetadataImage, Partition};
use corelog_storage::directory::partition_directory::PartitionDirectory;
use corelog_storage::journal::stored::{JournalError, StoredJournal};
use corelog_writer::log_dir::LogDir;
use corelog_writer::note_space;

/// The most partitions that one log line names.
const NAMES_PER_LINE: usize = 2_000;

pub struct StartedLogDirs {
    pub log_dirs: LogDirs,
    /// The replicas that may have lost records. They must not be elected leader just because they were in sync before this startup.
    pub doubtful: Vec<(TopicPartition, Loss)>,
    pub surplus: Vec<Surplus>,
    pub given_up: GivenUp,
}

/// The replicas whose records an operator has given up with `corelog log replace-dir`.
#[derive(Debug)]
pub enum GivenUp {
    Listed(BTreeSet<TopicPartition>),
    /// The home directory was replaced, and with it the list of its replicas.
    AllMissing,
}

impl GivenUp {
    pub const NONE: Self = Self::Listed(BTreeSet::new());

    fn of(survey: &Survey, home: &Path) -> Result<Self, LogDirsError> {
        if survey.gives_up_all_missing(home)? {
            return Ok(Self::AllMissing);
        }
        let replicas = survey.table.replicas.iter();
        let replaced = replicas.filter(|(_, at)| survey.replaced.contains(&at.directory));
        Ok(Self::Listed(replaced.map(|(id, _)| *id).collect()))
    }

    /// Whether the replica may be created again if its log is missing.
    pub fn includes(&self, id: TopicPartition) -> bool {
        match self {
            Self::Listed(ids) => ids.contains(&id),
            Self::AllMissing => true,
        }
    }
}

/// One of this broker's replicas in the image.
#[derive(Clone, Copy)]
struct Assigned<'a> {
    topic: &'a TopicName,
    id: TopicPartition,
    state: &'a Partition,
}

struct Start<'a> {
    config: &'a BrokerConfig,
    image: &'a MetadataImage,
    survey: Survey,
    /// The new location table. Its directories and `failures` are in the order of `Survey::directories`.
    table: Table,
    given_up: GivenUp,
    failures: Vec<Option<String>>,
    doubtful: Vec<(TopicPartition, Loss)>,
    surplus: Vec<Surplus>,
}

/// Fails if a log directory is a duplicate or is not this node's. Runs before the node changes anything or joins its cluster. Does blocking I/O.
pub fn check(config: &BrokerConfig, cluster: Option<ClusterId>) -> Result<(), LogDirsError> {
    Survey::take(config, cluster).map(drop)
}

/// Runs the startup steps for the log directories. Partition directories that it renames are removed later, with the other leftovers of
/// their log directory. Does blocking I/O.
pub fn start(
    config: &BrokerConfig,
    image: &MetadataImage,
    now: Monotonic,
) -> Result<StartedLogDirs, LogDirsError> {
    let survey = Survey::take(config, Some(image.cluster_id()))?;
    let mut start = Start {
        config,
        image,
        table: reordered_table(&survey),
        failures: survey.failures(),
        given_up: GivenUp::of(&survey, &config.log_dir)?,
        survey,
        doubtful: Vec::new(),
        surplus: Vec::new(),
    };
    start.locate_replicas()?;
    start.survey.check_all_listed(&start.failures)?;
    start.report_losses();
    if start.table != start.survey.table {
        match start.table.write(&config.log_dir) {
            // Ignore a full disk, on which the broker must still start. No replica's location has changed, so the stored table is still usable.
            Err(error)
                if error.is_disk_full() && start.table.is_covered_by(&start.survey.table) => {}
            written => written?,
        }
    }
    for index in start.online() {
        let stamped = start.stamp(index);
        start.offline_if_failed(index, stamped)?;
    }
    start.finish(now)
}

/// The stored location table in the order of `log.dirs`, without the replicas of replaced directories, and without the moves to or from
/// directories that have left `log.dirs`.
fn reordered_table(survey: &Survey) -> Table {
    let directories = survey.directories.iter().map(|directory| {
        let entry = survey.entry(directory);
        let id = (entry.map(|entry| entry.id)).or(directory.stamp().map(|stamp| stamp.id));
        Directory {
            id: id.unwrap_or_else(DirectoryId::random),
            path: absolute_path(&directory.path).display().to_string(),
            stamp_number: entry.map_or(0, |entry| entry.stamp_number),
        }
    });
    let replicas = survey.table.replicas.iter().filter_map(|(id, location)| {
        let directory = survey.place_of(location.directory)?;
        let is_stale = survey.is_stale(&survey.directories[directory.position()]);
        let location = Location {
            directory,
            is_stale: location.is_stale || is_stale,
            ..*location
        };
        Some((*id, location))
    });
    let replicas: BTreeMap<_, _> = replicas.collect();
    let is_listed =
        |index: LogDirIndex| survey.directories[index.position()].found != Found::Unlisted;
    let moves = survey.table.moves.iter().filter_map(|(id, target)| {
        let (source, target) = (replicas.get(id)?.directory, survey.place_of(*target)?);
        (is_listed(source) && is_listed(target)).then_some((*id, target))
    });
    Table {
        directories: directories.collect(),
        moves: moves.collect(),
        replicas,
    }
}

impl<'a> Start<'a> {
    fn assigned(&self) -> impl Iterator<Item = Assigned<'a>> + use<'a> {
        let (image, node) = (self.image, self.config.node_id);
        image.topics().flat_map(move |topic| {
            let own = (topic.partitions_from(0)).filter(move |(_, at)| at.replicas.contains(&node));
            own.map(|(id, state)| Assigned {
                topic: &topic.name,
                id,
                state,
            })
        })
    }

    fn path(&self, index: LogDirIndex) -> &Path {
        &self.survey.directories[index.position()].path
    }

    fn is_online(&self, index: LogDirIndex) -> bool {
        self.failures[index.position()].is_none()
    }

    fn online(&self) -> Vec<LogDirIndex> {
        let all = (0..self.failures.len()).map(LogDirIndex::new);
        all.filter(|index| self.is_online(*index)).collect()
    }

    /// Takes the log directory offline if `result` is an error. Aborts startup instead if the directory holds the metadata log, or if the
    /// process has run out of a resource such as file descriptors.
    fn offline_if_failed<T>(
        &mut self,
        index: LogDirIndex,
        result: Result<T, impl Into<LogDirsError>>,
    ) -> Result<Option<T>, LogDirsError> {
        match result.map_err(Into::into) {
            Ok(value) => Ok(Some(value)),
            Err(
                error @ (LogDirsError::Duplicate { .. }
                | LogDirsError::Journal(JournalError::Version { .. })),
            ) => Err(error),
            Err(error) if self.path(index) == self.config.log_dir => Err(error),
            Err(error) if is_process_shortage(&error) => Err(error),
            Err(error) => {
                self.failures[index.position()].get_or_insert(error.to_string());
                Ok(None)
            }
        }
    }

    fn locate_replicas(&mut self) -> Result<(), LogDirsError> {
        let mut listings = Vec::new();
        for index in self.online() {
            if let Found::Own(_) = self.survey.directories[index.position()].found {
                let place = (index, self.path(index));
                let listing = Listing::take(place, &self.table.replicas, self.image);
                listings.extend(
                    self.offline_if_failed(index, listing)?
                        .map(|all| (index, all)),
                );
            }
        }
        let mut moved_by_hand = BTreeMap::<_, Vec<_>>::new();
        for own in self.assigned() {
            let listed = listings
                .iter()
                .filter(|(_, all)| all.names.contains(&own.id));
            let places: Vec<_> = listed.map(|(index, _)| *index).collect();
            let located = (self.table.replicas.get(&own.id)).map(|location| location.directory);
            if places.iter().all(|place| Some(*place) == located) {
                continue;
            }
            let mut candidates = Vec::new();
            for index in places {
                let candidate = Candidate::read((index, self.path(index)), own.topic, own.id);
                candidates.extend(self.offline_if_failed(index, candidate)?.flatten());
            }
            if located.is_none_or(|index| self.is_online(index)) {
                if let Some(location) = self.table.replicas.get(&own.id)
                    && let Some(found) = copies::moved_by_hand(location, &candidates)
                {
                    let of_former = moved_by_hand.entry(location.directory).or_default();
                    of_former.push((own, found));
                }
                self.choose_among(own, &candidates);
            } else if self.was_copied_from_unlisted(own.id, &candidates) {
                self.choose_among(own, &candidates);
            }
        }
        for (former, replicas) in moved_by_hand {
            self.check_not_journaled(former, &replicas)?;
        }
        Ok(())
    }

    /// Whether an operator has put the current files of a replica into another log directory, and has removed their directory from `log.dirs`.
    fn was_copied_from_unlisted(&self, id: TopicPartition, candidates: &[Candidate]) -> bool {
        let surveyed = |index: LogDirIndex| &self.survey.directories[index.position()];
        let location = self.table.replicas[&id];
        let is_current = |copy: &Candidate| copy.rank >= Some(location.rank);
        surveyed(location.directory).found == Found::Unlisted && candidates.iter().any(is_current)
    }

    /// Fails if the journal (write-ahead log) of `former` has entries of a replica that was moved out by hand. A journal is replayed only into
    /// its own log directory and is then emptied, so they would be lost. `moved` has each replica and the directory in which it was found.
    fn check_not_journaled(
        &mut self,
        former: LogDirIndex,
        moved: &[(Assigned<'_>, LogDirIndex)],
    ) -> Result<(), LogDirsError> {
        let journal = StoredJournal::read(self.path(former));
        let journal = self.offline_if_failed(former, journal)?.unwrap_or_default();
        match moved.iter().find(|(own, _)| journal.has_entries(own.id)) {
            Some((own, found)) => Err(LogDirsError::MovedWithoutJournal {
                partition: own.name(),
                former: self.path(former).to_owned(),
                found: self.path(*found).to_owned(),
            }),
            None => Ok(()),
        }
    }

    fn choose_among(&mut self, own: Assigned<'_>, candidates: &[Candidate]) {
        let before = self.table.replicas.get(&own.id).copied();
        let is_in_table = |at: LogDirIndex| self.survey.directories[at.position()].known.is_some();
        if let Some(Candidate {
            directory,
            rank: Some(rank),
        }) = copies::successor(before.as_ref(), candidates, is_in_table)
        {
            // If the new location table lacks the replica, use the stored one, which also has the replicas of replaced directories.
            let before = before.or(self.survey.table.replicas.get(&own.id).copied());
            let is_older = before.is_some_and(|before| before.is_stale || rank < before.rank);
            let surveyed = &self.survey.directories[directory.position()];
            let location = Location {
                directory,
                rank: before.map_or(rank, |before| before.rank.max(rank)),
                is_stale: is_older || self.survey.is_stale(surveyed),
            };
            self.table.remove(own.id);
            self.table.replicas.insert(own.id, location);
            if before.is_some() {
                tracing::warn!(partition = own.name(), directory = %surveyed.path.display(), "found a replica in another log directory than before");
            }
            // The replica may have lost its newest records, if they were still in the journal of its former log directory.
            if before.is_some() || self.survey.is_table_lost {
                self.doubtful.push((own.id, Loss::Something));
            }
        }
        let location = self.table.replicas.get(&own.id).copied();
        for copy in candidates {
            if location.is_none_or(|location| location.directory != copy.directory) {
                let surveyed = &self.survey.directories[copy.directory.position()];
                let fate = |at| Fate::of(copy, surveyed.known.is_some(), at, candidates);
                Reached::SurplusCopyFound.count();
                self.surplus.push(Surplus {
                    id: own.id,
                    log_dir: copy.directory,
                    directory: PartitionDirectory::new(&surveyed.path, own.topic, own.id),
                    fate: location.as_ref().map_or(Fate::Kept, fate),
                });
            }
        }
    }

    fn report_losses(&self) {
        for stored in &self.survey.replaced {
            tracing::warn!(
                directory = self.survey.table.directories[stored.position()].path,
                "a log directory was replaced; its replicas are created again, and catch up"
            );
        }
        let is_lost = |own: &Assigned| {
            self.given_up.includes(own.id) && !self.table.replicas.contains_key(&own.id)
        };
        let only = || self.assigned().filter(|own| !own.state.is_replicated());
        log_names(
            only().filter(is_lost),
            "the only replica of these partitions is in none of the log directories, so they have lost their local records",
        );
        for directory in &self.survey.directories {
            if self.survey.is_stale(directory) {
                Reached::StaleDiskFound.count();
                tracing::error!(directory = %directory.path.display(), "the log directory is older than this broker left it; its replicas are not eligible until they have caught up");
            }
        }
        let is_stale =
            |own: &Assigned| (self.table.replicas.get(&own.id)).is_some_and(|at| at.is_stale);
        log_names(
            only().filter(is_stale),
            "these partitions have no other replica, and may have lost acknowledged records",
        );
    }

    fn stamp(&mut self, index: LogDirIndex) -> Result<(), LogDirsError> {
        let (found, entry) = (
            &self.survey.directories[index.position()],
            &self.table.directories[index.position()],
        );
        let (path, found_number) = (&found.path, found.stamp().map_or(0, |stamp| stamp.number));
        let stamp = Stamp {
            id: entry.id,
            number: entry.stamp_number.max(found_number) + 1,
        };
        if found.stamp().is_some() {
            stamp.overwrite(path)?;
        } else {
            dir::create_dir_all(path)?;
            self.check_not_stamped(path)?;
            stamp.create(path)?;
            tracing::info!(directory = %path.display(), id = %stamp.id, "formatted a log directory");
        }
        if *path != self.config.log_dir {
            write_meta_properties(path, self.image.cluster_id(), self.config.node_id, stamp.id)?;
        }
        last_start::record(path, &self.config.log_dir, self.table.directories.len())?;
        self.table.directories[index.position()].stamp_number = stamp.number;
        Ok(remove_declaration(path)?)
    }

    /// Fails if this startup has already formatted `path`. Two new paths in `log.dirs` may lead to the same directory, through a bind mount.
    fn check_not_stamped(&self, path: &Path) -> Result<(), LogDirsError> {
        let id = Stamp::read(path)?.map(|stamp| stamp.id);
        match (self.table.directories.iter()).find(|entry| Some(entry.id) == id) {
            Some(first) => Err(LogDirsError::Duplicate {
                first: PathBuf::from(&first.path),
                second: path.to_owned(),
            }),
            None => Ok(()),
        }
    }

    fn finish(mut self, now: Monotonic) -> Result<StartedLogDirs, LogDirsError> {
        let (home, listed) = (&self.config.log_dir, self.config.log_dirs());
        if !listed.contains(home) {
            last_start::record(home, home, self.table.directories.len())?;
            remove_declaration(home)?;
            // No disk guard watches this directory, so its reserve is restored only here. The broker starts without one if that fails.
            let _unreserved =
                FileSystemSpace::of(home).map(|space| reserve::restore(home, space, true));
        }
        let mut directories = Vec::new();
        let mut devices = Vec::new();
        for index in (0..listed.len()).map(LogDirIndex::new) {
            let path = self.path(index).to_owned();
            let mut journal = None;
            if self.is_online(index) {
                journal = self.offline_if_failed(index, StoredJournal::read(&path))?;
            }
            let metadata = self.is_online(index).then(|| fs::metadata(&path).ok());
            devices.push(metadata.flatten().map(|metadata| metadata.device()));
            directories.push((path, journal.unwrap_or_default()));
        }
        let mut directories = LogDir::of_broker(directories);
        let unlisted = &self.survey.directories[listed.len()..];
        directories.extend(unlisted.iter().map(|found| LogDir::new(found.path.clone())));
        for (log_dir, failure) in directories.iter().zip(&self.failures) {
            if let Some(why) = failure {
                log_dir.fail(why);
            } else if let Ok(space) = FileSystemSpace::of(log_dir.path()) {
                note_space(log_dir, space, self.config, now);
            }
        }
        if self.online().is_empty() {
            return Err(LogDirsError::all_offline(&directories));
        }
        let (image, node) = (self.image, self.config.node_id);
        let is_assigned = |id: &TopicPartition| {
            (image.partition(*id)).is_some_and(|state| state.replicas.contains(&node))
        };
        self.table.replicas.retain(|id, _| is_assigned(id));
        self.table.moves.retain(|id, _| is_assigned(id));
        let stale = self.table.replicas.iter().filter(|(_, at)| at.is_stale);
        self.doubtful
            .extend(stale.map(|(id, _)| (*id, Loss::Everything)));

        let placings = self.assigned().map(|own| {
            let stored = self.survey.table.replicas.get(&own.id);
            Placing::of(own.topic, own.id, own.state, node)
                .after_moves(stored.map_or(0, |stored| stored.rank.move_count))
        });
        let placings: Vec<_> = placings.collect();
        let log_dirs = LogDirs::with_table(directories, &devices, &self.config.log_dir, self.table);
        log_dirs.place(&placings, self.config);
        match log_dirs.save_at_start() {
            // The broker must start on a full disk. The replicas that were just placed wait until the location table can be saved.
            Err(error) if error.is_disk_full() => {}
            saved => saved?,
        }
        Ok(StartedLogDirs {
            log_dirs,
            doubtful: self.doubtful,
            surplus: self.surplus,
            given_up: self.given_up,
        })
    }
}

impl Assigned<'_> {
    fn name(self) -> String {
        format!("{}-{}", self.topic, self.id.partition)
    }
}

fn log_names<'a>(replicas: impl Iterator<Item = Assigned<'a>>, message: &str) {
    let names: Vec<_> = replicas.map(Assigned::name).collect();
    for names in names.chunks(NAMES_PER_LINE) {
        tracing::error!(partitions = %names.join(","), "{message}");
    }
}

fn remove_declaration(path: &Path) -> Result<(), FileError> {
    atomic_file::remove(&path.join(REPLACED_FILE))
}
