//! A log with a long history is damaged on every replica, each at another offset. All replicas must repair themselves in place, although
//! brokers are killed meanwhile, and no reader may skip a record.

use std::path::{Path, PathBuf};
use std::time::Duration;

use corelog_base::model::ProducerId;
use corelog_io::executor::sleep;
use corelog_io::planted::Planted;
use corelog_io::simulation::Files;
use corelog_storage::checkpoint::CHECKPOINT_FILE;
use corelog_storage::directory::file_names::SEGMENT_TABLE_FILE;
use corelog_storage::leader_epochs::LEADER_EPOCHS_FILE;
use corelog_storage::segment::segment_table::SEGMENTS_MIN;
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};

use super::{Scenario, numbered_log};
use crate::cluster::stage::RECOVERS_WITHIN_MS;
use crate::disk_set::replica_path;

const TOPIC: &str = "aged";
const DIRECTORY: &str = "aged-0";
const PRODUCER: ProducerId = ProducerId(1 << 45);

/// Each record has a segment of its own. The first `SEGMENTS_MIN - 1` are in every segment table, and only those are damaged.
const RECORD_COUNT: usize = SEGMENTS_MIN + 8;

impl Scenario {
    /// One seed in five. The seeds that are pinned for planted faults run without this step.
    pub(super) fn damage_aged_log(&mut self, seed: u64, planted: Option<Planted>) -> Option<()> {
        if planted.is_some() || seed % 5 != 1 {
            return Some(());
        }
        self.create_side_topic(TOPIC, 3, &[("segment.ms", "1")])?;
        let written = self.spawn(|load| async move {
            for sequence in 0..RECORD_COUNT as i64 {
                numbered_log::produce(&load, TOPIC, PRODUCER, sequence).await;
                sleep(Duration::from_millis(60)).await;
            }
        });
        self.finish("a long log is written", vec![written])?;
        let image = self.load.image();
        let replicas = image.topic(TOPIC)?.partitions[0].replicas.iter();
        let machines = Vec::from_iter(replicas.map(|node| node.0 as usize));
        let hosts = Vec::from_iter(machines.iter().map(|at| self.stage.machines[*at].host));
        self.stage.run_for(3_000)?;
        let mut offsets = Vec::from_iter(1..SEGMENTS_MIN - 1);
        offsets.shuffle(&mut self.stage.rng);
        let mut originals = Vec::new();
        for ((&at, &host), offset) in machines.iter().zip(&hosts).zip(offsets) {
            let stage = &mut self.stage;
            stage.kill(at);
            stage.counts.disk_faults += 1;
            let original = stage.world.with_files(host, |mut files| {
                let original = old_bytes(&files);
                damage(&mut files, offset, &mut stage.rng);
                original
            });
            originals.push((host, original));
        }
        for _ in 0..3 {
            self.stage.start_all();
            self.stage.pause(2_000)?;
            let at = *machines.choose(&mut self.stage.rng)?;
            self.stage.kill(at);
        }
        self.read_from_two_leaders(TOPIC, &[PRODUCER; RECORD_COUNT], 0..=0)?;
        self.stage.expect(
            "every replica repairs its segment",
            RECOVERS_WITHIN_MS,
            |stage| {
                originals.iter().all(|(host, original)| {
                    stage
                        .world
                        .with_files(*host, |files| old_bytes(&files).starts_with(original))
                })
            },
        )?;
        self.delete_side_topic(TOPIC)
    }
}

/// The segments that begin below `end`, in order.
fn segments_below(files: &Files<'_>, end: usize) -> Vec<PathBuf> {
    let directory = replica_path(files, DIRECTORY);
    let paths = (0..end).map(|base| directory.join(format!("{base:020}.log")));
    paths
        .filter(|path| files.size_bytes(path).is_some())
        .collect()
}

fn old_bytes(files: &Files<'_>) -> Vec<u8> {
    let paths = segments_below(files, SEGMENTS_MIN - 1);
    paths
        .iter()
        .filter_map(|path| files.read_all(path))
        .flatten()
        .collect()
}

/// Damages the record at `offset`, and perhaps a file of the checkpoint. A follower that lagged has several records in one segment, which is spared.
fn damage(files: &mut Files<'_>, offset: usize, rng: &mut StdRng) {
    let directory = replica_path(files, DIRECTORY);
    let [path, next] = [offset, offset + 1].map(|base| directory.join(format!("{base:020}.log")));
    let needed = [&path, &next, &directory.join(SEGMENT_TABLE_FILE)];
    if needed.iter().any(|path| files.size_bytes(path).is_none()) {
        return;
    }
    if rng.random_bool(0.3) {
        files.remove(&path);
    } else {
        flip_any_bit(files, &path, rng);
    }
    match rng.random_range(0..5) {
        0 => flip_any_bit(files, &directory.join(CHECKPOINT_FILE), rng),
        1 => files.remove(&directory.join(LEADER_EPOCHS_FILE)),
        2 => flip_any_bit(files, &directory.join(SEGMENT_TABLE_FILE), rng),
        _ => {}
    }
}

fn flip_any_bit(files: &mut Files<'_>, path: &Path, rng: &mut StdRng) {
    let size_bytes = files.size_bytes(path).expect("the file exists");
    files.flip_bit(path, rng.random_range(0..size_bytes));
}
