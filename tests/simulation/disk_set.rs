//! The disks of a broker in `--disks`, and where its replicas are on them.
//!
//! `/data` is on the root disk and holds the metadata log. It is a log directory too, unless it is `metadata.log.dir`.

use std::path::{Path, PathBuf};

use corelog_io::simulation::{DiskId, Files, NodeId, OneDisk, World};
use corelog_shard::log_dirs::REPLACED_FILE;
use corelog_storage::directory::move_count;
use corelog_storage::directory::partition_metadata::{PARTITION_METADATA_FILE, PartitionMetadata};
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};

use crate::broker::DATA;

const MOUNT_POINTS: [&str; 3] = ["/disk1", "/disk2", "/disk3"];

/// Every path that can be a log directory.
pub const LOG_DIRS: [&str; 4] = [DATA, MOUNT_POINTS[0], MOUNT_POINTS[1], MOUNT_POINTS[2]];

/// A missing disk is mounted here, where only the checks see it.
const AWAY: &str = "/away";

const METADATA: &str = "/data/__metadata";
const TABLE: &str = "/data/__metadata/log-directories";

#[derive(Clone)]
pub struct DiskSet {
    host: NodeId,
    capacity_bytes: u64,
    /// How many of `MOUNT_POINTS` are in `log.dirs`.
    listed_count: usize,
    has_separate_home: bool,
    /// The order of `log.dirs` at the last start.
    listed: Vec<&'static str>,
    /// Left out of `log.dirs` by mistake.
    pub omitted: Option<&'static Path>,
    /// Overrides `metadata.log.dir`.
    pub configured_home: Option<&'static str>,
    /// No directory is added, and no mounts are swapped.
    pub keeps_layout: bool,
}

impl DiskSet {
    /// Adds empty disks to a node that has never run.
    pub fn add_to(world: &World, host: NodeId, capacity_bytes: u64, rng: &mut StdRng) -> Self {
        for path in MOUNT_POINTS.map(Path::new) {
            if rng.random_bool(0.7) {
                world.with_files(host, |mut files| files.create_directory(path));
            }
            let disk = world.add_disk(host, capacity_bytes);
            world.disk(host, disk).mount(Some(path));
        }
        let has_separate_home = rng.random_bool(0.25);
        Self {
            host,
            capacity_bytes,
            listed_count: rng.random_range(2 * usize::from(has_separate_home)..=MOUNT_POINTS.len()),
            has_separate_home,
            listed: Vec::new(),
            omitted: None,
            configured_home: None,
            keeps_layout: false,
        }
    }

    /// The operator adds a directory, reorders `log.dirs` or swaps two mounts, and perhaps none of that. The node has no process.
    pub fn rearrange(&mut self, world: &World, rng: &mut StdRng) {
        let exists = |path| world.with_files(self.host, |files| exists(&files, Path::new(path)));
        let is_settled = exists(TABLE) || exists(METADATA) && self.listed_count == 0;
        let may_change = is_settled && !exists(AWAY) && !self.keeps_layout;
        if may_change && rng.random_bool(if self.listed_count == 0 { 0.7 } else { 0.2 }) {
            self.listed_count = MOUNT_POINTS.len().min(self.listed_count + 1);
        }
        let first = usize::from(self.has_separate_home);
        self.listed = LOG_DIRS[first..=self.listed_count].to_vec();
        self.listed
            .retain(|path| Some(Path::new(path)) != self.omitted);
        if may_change && rng.random_bool(0.5) {
            self.listed.shuffle(rng);
        }
        // `replace-dir` vouches for one path. If that disk is mounted elsewhere, the broker keeps the missing directory offline.
        let is_replacing = world.with_files(self.host, |files| {
            let mut markers = MOUNT_POINTS
                .iter()
                .map(|path| Path::new(path).join(REPLACED_FILE));
            markers.any(|marker| files.size_bytes(&marker).is_some())
        });
        if may_change && self.listed_count >= 2 && rng.random_bool(0.2) && !is_replacing {
            let paths = [0, self.listed_count - 1].map(|at| Path::new(MOUNT_POINTS[at]));
            let [one, other] = paths.map(|path| world.disk_at(self.host, path));
            one.mount(Some(paths[1]));
            other.mount(Some(paths[0]));
        }
    }

    /// The configs of the next start.
    pub fn settings(&self, rng: &mut StdRng) -> Vec<(String, String)> {
        let mut settings = vec![("log.dirs".to_owned(), self.listed.join(","))];
        if let Some(home) = (self.configured_home).or(self.has_separate_home.then_some(DATA)) {
            settings.push(("metadata.log.dir".into(), home.into()));
        }
        if let Some(rate) = [None, None, Some("1000000"), Some("5000000")][rng.random_range(0..4)] {
            let name = "replica.alter.log.dirs.io.max.bytes.per.second";
            settings.push((name.into(), rate.into()));
        }
        settings
    }

    pub fn log_dirs(&self) -> &[&'static str] {
        &self.listed
    }

    /// A log directory whose failure the node outlives. `None` unless the broker has another one.
    pub fn some_data_disk(&self, rng: &mut StdRng) -> Option<&'static Path> {
        let path = MOUNT_POINTS[..self.listed_count].choose(rng)?;
        Some(Path::new(*path))
    }

    /// All of them, including the root disk.
    pub fn disks<'a>(&self, world: &'a World) -> impl Iterator<Item = OneDisk<'a>> + use<'a> {
        let host = self.host;
        (0..=MOUNT_POINTS.len()).map(move |id| world.disk(host, DiskId(id)))
    }

    /// A missing disk stays missing.
    pub fn end_faults(&self, world: &World) {
        for disk in self.disks(world) {
            disk.set_faults(None);
            disk.set_capacity_bytes(self.capacity_bytes);
        }
    }
}

/// Unmounts the disk at `path`.
pub fn take_away<'a>(world: &'a World, host: NodeId, path: &Path) -> OneDisk<'a> {
    let disk = world.disk_at(host, path);
    disk.mount(Some(Path::new(AWAY)));
    disk
}

/// Fails the world if a broker has put anything under the mount point of the missing disk, or has created one of its replicas elsewhere.
/// `names`: the directories of replicas that were on that disk only, and that the broker has had ever since.
pub fn check_missing(world: &World, host: NodeId, path: &Path, names: &[String]) {
    let found = world.with_files(host, |files| {
        let again = LOG_DIRS
            .iter()
            .flat_map(|log_dir| names.iter().map(move |name| Path::new(log_dir).join(name)));
        let mut all = files.list(path).into_iter().chain(again);
        all.find(|path| exists(&files, path))
    });
    if let Some(found) = found {
        world.fail(format!("a missing disk is replaced by {}", found.display()));
    }
}

/// Puts an empty disk at `path`, and does what `corelog log replace-dir` does. The node has no process.
pub fn replace(world: &World, host: NodeId, path: &Path) {
    world.disk_at(host, path).erase();
    declare_replaced(world, host, path);
}

/// Does what `corelog log replace-dir` does.
pub fn declare_replaced(world: &World, host: NodeId, path: &Path) {
    world.with_files(host, |mut files| {
        if !exists(&files, path) {
            files.create_directory(path);
        }
    });
    world.touch(host, &path.join(REPLACED_FILE));
}

/// The directory of the replica with this name, such as `kept-0`. Of several copies, the newest one.
pub fn replica_path(files: &Files<'_>, name: &str) -> PathBuf {
    let mut copies = copies(files, name);
    if copies.len() > 1 {
        copies.sort_by_cached_key(|path| rank(files, path));
    }
    copies.pop().unwrap_or_else(|| Path::new(DATA).join(name))
}

/// Every directory with this name, also on a missing disk.
pub fn copies(files: &Files<'_>, name: &str) -> Vec<PathBuf> {
    let paths = LOG_DIRS
        .iter()
        .chain([&AWAY])
        .map(|log_dir| Path::new(log_dir).join(name));
    paths.filter(|path| exists(files, path)).collect()
}

/// Whether the replica has one copy, which is in `log_dir`, and is not being moved.
pub fn is_only_in(files: &Files<'_>, name: &str, log_dir: &Path) -> bool {
    let prefix = format!("{name}.");
    let is_own = |future: &PathBuf| {
        future
            .file_name()
            .is_some_and(|name| name.to_string_lossy().starts_with(&prefix))
    };
    copies(files, name) == [log_dir.join(name)] && !futures(files).iter().any(is_own)
}

/// The unfinished copies of moving replicas.
pub fn futures(files: &Files<'_>) -> Vec<PathBuf> {
    let all = LOG_DIRS
        .iter()
        .flat_map(|log_dir| files.list(Path::new(log_dir)));
    all.filter(|path| path.to_string_lossy().ends_with("-future"))
        .collect()
}

/// The assignment epoch and the move count of a copy.
pub fn rank(files: &Files<'_>, copy: &Path) -> (i32, u32) {
    let metadata = files.read_all(&copy.join(PARTITION_METADATA_FILE));
    let metadata = metadata.and_then(|file| PartitionMetadata::decode(&file).ok());
    let count = files.read_all(&copy.join(move_count::FILE_NAME));
    (
        metadata.map_or(0, |metadata| metadata.assignment.0),
        count.map_or(0, |file| move_count::decode(&file)),
    )
}

fn exists(files: &Files<'_>, path: &Path) -> bool {
    files.size_bytes(path).is_some()
}
