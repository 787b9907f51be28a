//! A broker starts with the directory of a topic that was deleted while it was down, and with one
//! whose topic id the metadata has never had. Only the first may be deleted.

use std::path::{Path, PathBuf};

use corelog_base::model::ProducerId;
use corelog_io::simulation::Files;
use corelog_storage::directory::partition_metadata::PARTITION_METADATA_FILE;

use super::{Scenario, numbered_log};
use crate::disk_set::{LOG_DIRS, replica_path};

const TOPIC: &str = "doomed";
const PRODUCER: ProducerId = ProducerId(1 << 48);
const SEGMENT: &str = "00000000000000000000.log";
const UNKNOWN_METADATA: &[u8] = b"version: 0\ntopic_id: AQEBAQEBAQEBAQEBAQEBAQ\n";
const RECORDS: &[u8] = b"the only copy";

/// Longer than the default `file.delete.delay.ms`.
const DELETION_MS: u64 = 65_000;

impl Scenario {
    pub(super) fn start_with_unknown_log(&mut self) -> Option<()> {
        self.create_side_topic(TOPIC, 3, &[])?;
        let written = self.spawn(|load| async move {
            numbered_log::produce(&load, TOPIC, PRODUCER, 0).await;
        });
        self.finish("a record is written", vec![written])?;
        let at = self.load.image().topic(TOPIC)?.partitions[0].replicas[0].0 as usize;
        let host = self.stage.machines[at].host;
        self.stage.kill(at);
        self.stage.world.with_files(host, |mut files| {
            let log_dir = replica_path(&files, "doomed-0").parent()?.to_owned();
            add_unknown_log(&mut files, &log_dir.join("unknown-0"));
            Some(())
        })?;
        // This restarts the broker, whose own metadata log still has the topic.
        self.delete_side_topic(TOPIC)?;
        self.heal()?;
        self.stage.run_for(DELETION_MS)?;
        let (deleted, kept) = self.stage.world.with_files(host, |files| {
            let unknown = named(&files, "unknown-0");
            let read = |path: &PathBuf| files.read_all(&path.join(SEGMENT));
            let kept: Vec<_> = unknown.iter().filter_map(read).collect();
            (named(&files, "doomed-0"), kept)
        });
        if !deleted.is_empty() {
            (self.stage.world).fail(format!("a deleted topic has left {deleted:?}"));
        } else if kept != [RECORDS] {
            (self.stage.world).fail("a log was deleted without evidence".into());
        }
        self.stage.run_for(1)
    }
}

fn add_unknown_log(files: &mut Files<'_>, directory: &Path) {
    files.create_directory(directory);
    for (name, bytes) in [
        (PARTITION_METADATA_FILE, UNKNOWN_METADATA),
        (SEGMENT, RECORDS),
    ] {
        files.create_file(&directory.join(name));
        files.overwrite(&directory.join(name), 0, bytes);
    }
}

/// The directories that have this name, with any suffix. A restart may have swapped the mounts.
fn named(files: &Files<'_>, name: &str) -> Vec<PathBuf> {
    let mut paths = Vec::from_iter(LOG_DIRS.iter().flat_map(|dir| files.list(Path::new(dir))));
    paths.retain(|path| {
        let file_name = path.file_name().unwrap_or_default();
        file_name.to_string_lossy().starts_with(name)
    });
    paths
}
