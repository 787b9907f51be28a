//! An operator makes the same mistake with the log directories of all brokers, and later corrects it. Also moves of the metadata log.

use std::path::Path;

use corelog_base::model::NodeId;
use corelog_shard::log_dirs::REPLACED_FILE;
use rand::RngExt;

use super::{Scenario, log_dir_of};
use crate::broker::DATA;
use crate::cluster::stage::{RECOVERS_WITHIN_MS, Stage};
use crate::copies::load::{Connection, Topic, think};
use crate::disk_moves;
use crate::disk_set::{self, DiskSet};

/// Long enough for a broker to create a replica again and for the controller to elect it, if they did so.
const MISTAKE_LASTS_MS: u64 = 6_000;

/// A directory on the root disk, to which the metadata log moves for a while.
const OTHER_HOME: &str = "/meta";

const KEPT: &str = "kept-0";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mistake {
    /// A directory with replicas is left out of `log.dirs`.
    OmittedDirectory,
    /// A disk is not mounted, and an earlier `directory.replaced` lies under its mount point.
    OutdatedMarker,
}

impl Scenario {
    /// Begins and ends with a healthy cluster, whose replicas have every acknowledged record. No reassignment may start meanwhile.
    pub(super) fn err_on_all_brokers(&mut self) -> Option<()> {
        for mistake in [Mistake::OmittedDirectory, Mistake::OutdatedMarker] {
            self.make_and_correct(mistake)?;
        }
        self.move_home()
    }

    fn make_and_correct(&mut self, mistake: Mistake) -> Option<()> {
        let brokers = self.stage.first_broker..self.stage.machines.len();
        let mut paths = Vec::new();
        for at in brokers {
            let disks = self.stage.machines[at].disks.as_ref()?;
            paths.extend((disks.some_data_disk(&mut self.stage.rng)).map(|path| (at, path)));
        }
        self.gather_kept(&paths)?;
        self.stage
            .world
            .trace_line(format_args!("all brokers err: {mistake:?} at {paths:?}"));
        if mistake == Mistake::OutdatedMarker {
            self.hide_markers(&paths)?;
        }
        self.end_all_processes()?;
        let is_hit = |node: &NodeId| {
            let (at, stage) = (node.0 as usize, &self.stage);
            let has_it = |&(hit, path): &(usize, &Path)| {
                hit == at
                    && stage.world.with_files(stage.machines[at].host, |files| {
                        disk_set::is_only_in(&files, KEPT, path)
                    })
            };
            paths.iter().any(has_it)
        };
        let replicas = self.load.state(Topic::Kept).replicas;
        let is_all_missing = replicas.iter().all(is_hit);
        let mut away = Vec::new();
        for &(at, path) in &paths {
            let machine = &mut self.stage.machines[at];
            away.push(disk_set::take_away(&self.stage.world, machine.host, path).id());
            machine.may_lack_disk = true;
            if mistake == Mistake::OmittedDirectory {
                self.disks_of(at).omitted = Some(path);
                // A replica that is created again has an older copy beside it, which the checks of the disks would take for the replica.
                self.harmed.borrow_mut().insert(at);
            }
        }
        self.stage.counts.swapped_disks += 1;
        for _ in 0..self.stage.rng.random_range(1..=2) {
            self.start_all_processes()?;
            self.stage.run_for(MISTAKE_LASTS_MS)?;
            if is_all_missing {
                self.expect_kept_offline(&replicas);
            }
            self.end_all_processes()?;
        }
        for (&(at, path), id) in paths.iter().zip(away) {
            let host = self.stage.machines[at].host;
            (self.stage.world)
                .with_files(host, |mut files| files.remove(&path.join(REPLACED_FILE)));
            disk_set::check_missing(&self.stage.world, host, path, &[]);
            self.stage.world.disk(host, id).mount(Some(path));
            self.stage.machines[at].may_lack_disk = false;
            self.disks_of(at).omitted = None;
        }
        self.heal()
    }

    /// Usually moves each replica of `Kept` to the disk that its broker is about to lose.
    fn gather_kept(&mut self, paths: &[(usize, &'static Path)]) -> Option<()> {
        let replicas = self.load.state(Topic::Kept).replicas;
        let mut wanted = paths.to_vec();
        wanted.retain(|(at, _)| {
            replicas.contains(&NodeId(*at as i32)) && self.stage.rng.random_bool(0.9)
        });
        let moves = wanted.clone();
        let requested = self.spawn(|_| async move {
            for (at, path) in moves {
                let target = path.to_str().expect("it is a constant");
                while !disk_moves::request(
                    &mut Connection::to(at as i32).client,
                    Topic::Kept.name(),
                    0,
                    target,
                )
                .await
                {
                    think(200).await;
                }
            }
        });
        self.finish("every move is accepted", vec![requested])?;
        // A move that takes longer is hit by the mistake.
        let until = self.stage.world.now() + std::time::Duration::from_secs(10);
        self.stage
            .expect("time passes", RECOVERS_WITHIN_MS, |stage| {
                stage.world.now() > until
                    || (wanted.iter()).all(|(at, path)| log_dir_of(stage, *at, KEPT) == *path)
            })?;
        self.stage.pause(1_000)
    }

    /// `replace-dir` runs while each disk is not mounted. The disks are then mounted again, and the brokers start.
    fn hide_markers(&mut self, paths: &[(usize, &'static Path)]) -> Option<()> {
        self.end_all_processes()?;
        for &(at, path) in paths {
            let (world, host) = (&self.stage.world, self.stage.machines[at].host);
            let disk = disk_set::take_away(world, host, path);
            disk_set::declare_replaced(world, host, path);
            disk.mount(Some(path));
            // The paths must still name the same disks afterwards.
            self.disks_of(at).keeps_layout = true;
        }
        self.stage.run_for(10)?;
        self.heal()?;
        paths
            .iter()
            .for_each(|(at, _)| self.disks_of(*at).keeps_layout = false);
        Some(())
    }

    fn expect_kept_offline(&self, replicas: &[NodeId]) {
        let (stage, state) = (&self.stage, self.load.state(Topic::Kept));
        let is_created_again = |node: &NodeId| {
            let host = stage.machines[node.0 as usize].host;
            (stage.world).with_files(host, |files| disk_set::copies(&files, KEPT).len() > 1)
        };
        if state.leader.is_some() || replicas.iter().any(is_created_again) {
            stage.world.fail(format!(
                "an empty replica replaces a missing log: {state:?}"
            ));
        }
    }

    /// The metadata log of one broker moves to another directory and back, and the broker is killed during those moves.
    fn move_home(&mut self) -> Option<()> {
        let at = (self.stage.rng).random_range(self.stage.first_broker..self.stage.machines.len());
        let host = self.stage.machines[at].host;
        for home in [OTHER_HOME, DATA] {
            self.end_process(at)?;
            self.disks_of(at).configured_home = Some(home);
            for _ in 0..self.stage.rng.random_range(0..3) {
                let operation_count = self.stage.rng.random_range(0..60);
                self.stage
                    .world
                    .kill_in(host, "__metadata.", operation_count);
                self.stage.start(at);
                self.stage.kill(at);
                self.stage.world.spare(host);
            }
            self.heal()?;
            let metadata = Path::new(home).join("__metadata");
            if (self.stage.world).with_files(host, |files| files.size_bytes(&metadata).is_none()) {
                self.stage
                    .world
                    .fail(format!("the metadata log has not moved to {home}"));
            }
        }
        self.disks_of(at).configured_home = None;
        Some(())
    }

    fn end_all_processes(&mut self) -> Option<()> {
        if self.stage.rng.random_bool(0.5) {
            for machine in &mut self.stage.machines {
                machine.begin_stop(&self.stage.world);
            }
            let are_down = |stage: &mut Stage| {
                (stage.machines.iter()).all(|machine| !stage.world.is_alive(machine.host))
            };
            self.stage
                .expect("all brokers stop", RECOVERS_WITHIN_MS, are_down)?;
        }
        (0..self.stage.machines.len()).for_each(|at| self.stage.kill(at));
        Some(())
    }

    fn start_all_processes(&mut self) -> Option<()> {
        self.stage
            .expect("all brokers start", RECOVERS_WITHIN_MS, |stage| {
                stage.start_all();
                stage.machines.iter().all(|machine| machine.broker.serves())
            })
    }

    fn disks_of(&mut self, at: usize) -> &mut DiskSet {
        let disks = self.stage.machines[at].disks.as_mut();
        disks.expect("a broker of this mode has several disks")
    }
}
