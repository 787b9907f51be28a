//! The steps of `--disks` for a cluster: moves between log directories under kills, and the faults of one disk of a broker.

use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use corelog_base::model::NodeId;
use corelog_io::random::up_to;
use corelog_io::simulation::DiskFaults;
use rand::RngExt;
use rand::seq::IndexedRandom;

use super::lasting_faults::{REACTION_MS, has_enough_without, is_in_shared_isr};
use super::{DISK_ERRORS, Scenario};
use crate::broker::DATA;
use crate::cluster::stage::{RECOVERS_WITHIN_MS, Stage};
use crate::copies::load::{Connection, Load, Topic, Work, think};
use crate::disk_moves;
use crate::disk_set::{self, DiskSet};

mod mistakes;

/// How long the other disks of a broker are watched while one of them has failed or is full.
const WATCHED_FOR: Duration = Duration::from_secs(5);

/// Enough for the largest log at the lowest throttle.
const MOVES_WITHIN_MS: u64 = 60_000;

/// Moves any replica of any topic, while reassignments are allowed too.
pub async fn move_replicas(load: Rc<Load>) {
    while !load.is_over.get() {
        think(1_000).await;
        let image = load.image();
        let topics: Vec<_> = image.topics().collect();
        if topics.is_empty() || load.moves.pause_count.get() > 0 {
            continue;
        }
        let topic = topics[up_to(topics.len() as u64 - 1) as usize];
        let index = up_to(topic.partitions.len() as u64 - 1) as usize;
        let replicas = &topic.partitions[index].replicas;
        let mut connection = Connection::to(replicas[up_to(replicas.len() as u64 - 1) as usize].0);
        disk_moves::move_anywhere(&mut connection.client, topic.name.as_str(), index as i32).await;
    }
}

impl Scenario {
    pub(super) fn has_several_disks(&self) -> bool {
        self.stage
            .machines
            .iter()
            .any(|machine| machine.disks.is_some())
    }

    fn disk_set(&self, at: usize) -> DiskSet {
        self.stage.machines[at]
            .disks
            .clone()
            .expect("a broker of this mode has several disks")
    }

    /// A broker with a replica of `Kept`, and one of its disks other than the home. That is the disk with `Kept` if possible.
    fn choose_disk(&mut self) -> Option<(usize, &'static Path)> {
        let at = self
            .load
            .state(Topic::Kept)
            .replicas
            .choose(&mut self.stage.rng)?
            .0 as usize;
        let any = self.disk_set(at).some_data_disk(&mut self.stage.rng)?;
        let of_kept = log_dir_of(&self.stage, at, "kept-0");
        let is_aimed = of_kept != Path::new(DATA) && self.stage.rng.random_bool(0.7);
        Some((at, if is_aimed { of_kept } else { any }))
    }

    /// Starts a move, and kills the broker at one of its steps. With `flush.messages=1`, the power often fails instead.
    pub(super) fn crash_in_move(&mut self) -> Option<()> {
        let topic = Topic::ALL[self.stage.rng.random_range(0..Topic::ALL.len())];
        let at = self
            .load
            .state(topic)
            .replicas
            .choose(&mut self.stage.rng)?
            .0 as usize;
        let source = log_dir_of(&self.stage, at, &format!("{}-0", topic.name()));
        let mut targets = self.disk_set(at).log_dirs().to_vec();
        targets.retain(|target| Path::new(target) != source);
        let target = targets.choose(&mut self.stage.rng).copied().unwrap_or(DATA);
        let (host, (word, after)) = (
            self.stage.machines[at].host,
            disk_moves::some_step(&mut self.stage.rng),
        );
        self.stage.world.trace_line(format_args!(
            "node {at} moves {topic:?} to {target}, and crashes in {word}"
        ));
        self.stage.world.kill_in(host, word, after);
        let requested = self.spawn(move |_| async move {
            disk_moves::request(
                &mut Connection::to(at as i32).client,
                topic.name(),
                0,
                target,
            )
            .await;
        });
        self.move_steps.push(requested);
        self.aim(|stage| !stage.world.is_alive(host))?;
        if self.is_synced && self.broken.is_none() && self.stage.rng.random_bool(0.7) {
            self.stage.lose_power(at);
        } else {
            self.stage.kill(at);
        }
        Some(())
    }

    /// Begins and ends with a healthy cluster.
    pub(super) fn inject_disk_fault(&mut self) -> Option<()> {
        self.settle_stalls()?;
        let Some((at, path)) = self.choose_disk() else {
            // The broker has one directory, and may get a second one now.
            return self.without_moves(Self::rolling_restart);
        };
        let kind = self.stage.rng.random_range(0..11);
        self.stage.world.trace_line(format_args!(
            "disk strike {kind} at {} of node {at}",
            path.display()
        ));
        match kind {
            0..2 => self.without_moves(|scenario| scenario.disturb_disk(at, path, false))?,
            2..4 => self.without_moves(|scenario| scenario.disturb_disk(at, path, true))?,
            4 => self.hang_disk(at, path)?,
            5..8 => self.run_without_disk(at, path)?,
            8..10 => self.restore_one_disk(at, path)?,
            _ => self.replace_home(at),
        }
        self.heal()
    }

    /// One disk fails or is full, perhaps during a move. The broker's other replicas stay in sync and keep their leadership.
    fn disturb_disk(&mut self, at: usize, path: &'static Path, is_full: bool) -> Option<()> {
        let (node, host, load) = (
            NodeId(at as i32),
            self.stage.machines[at].host,
            self.load.clone(),
        );
        if self.stage.rng.random_bool(0.5) {
            let requested = self.spawn(move |_| async move {
                disk_moves::move_anywhere(
                    &mut Connection::to(node.0).client,
                    Topic::Kept.name(),
                    0,
                )
                .await;
            });
            self.move_steps.push(requested);
            self.stage.pause(300)?;
        }
        let is_elsewhere = |stage: &Stage, topic: Topic| {
            let name = format!("{}-0", topic.name());
            let log_dir = log_dir_of(stage, at, &name);
            log_dir != path
                && stage
                    .world
                    .with_files(host, |files| disk_set::is_only_in(&files, &name, log_dir))
        };
        let mut unaffected = Topic::ALL.to_vec();
        let disk = self.stage.world.disk_at(host, path);
        if is_full {
            self.stage.counts.full_disks += 1;
            self.may_count_as_full_until.insert(node, Duration::MAX);
            disk.set_capacity_bytes(disk.used_bytes());
        } else {
            self.stage.counts.disk_faults += 1;
            self.harmed.borrow_mut().insert(at);
            self.broken = Some(at);
            crate::log_lines::note_failing_reads();
            disk.set_faults(Some(DiskFaults {
                fails: 1.0,
                ..DiskFaults::default()
            }));
        }
        // The preferred leader has no other reason to give up its leadership.
        let leads = |topic| {
            let state = load.state(topic);
            state.leader == Some(node) && state.replicas[0] == node && state.successor.is_none()
        };
        let led: Vec<_> = Topic::ALL
            .into_iter()
            .filter(|topic| leads(*topic))
            .collect();
        let since = load.now() + WATCHED_FOR;
        let what = format!(
            "the other disks of node {at} serve beside {}",
            path.display()
        );
        self.stage.expect(&what, RECOVERS_WITHIN_MS, |stage| {
            unaffected.retain(|topic| is_elsewhere(stage, *topic));
            let has_suffered = |topic: &&Topic| {
                let state = load.state(**topic);
                let has_left =
                    !state.isr.contains(&node) || led.contains(topic) && state.leader != Some(node);
                // A reassignment can remove the replica before its directory is deleted.
                has_left && state.replicas.contains(&node)
            };
            if !load.image().nodes().serves(node) {
                stage.world.fail(format!("one disk fences broker {node}"));
            } else if let Some(topic) = unaffected.iter().find(has_suffered) {
                let state = load.state(*topic);
                stage.world.fail(format!(
                    "another disk of node {at} takes {topic:?} out of service: {state:?}"
                ));
            }
            Topic::ALL.into_iter().all(|topic| {
                let may_wait =
                    !unaffected.contains(&topic) && !has_enough_without(&load, topic, node);
                may_wait
                    || load.uses_transactions.get()
                    || load.done_at(topic, Work::AcksAll) > since
            }) && load.now() > since
        })
    }

    fn hang_disk(&mut self, at: usize, path: &Path) -> Option<()> {
        let (host, load) = (self.stage.machines[at].host, self.load.clone());
        let faults = DiskFaults {
            hangs: true,
            ..DiskFaults::default()
        };
        self.stage
            .world
            .disk_at(host, path)
            .set_faults(Some(faults));
        self.without_moves(|scenario| {
            let what = "a broker with one hung disk leaves every ISR";
            scenario.stage.expect(what, REACTION_MS, |_| {
                !is_in_shared_isr(&load, NodeId(at as i32))
            })
        })
    }

    /// A disk is missing at a start, while topics and assignments change. It then returns, or an empty disk is declared its replacement.
    fn run_without_disk(&mut self, at: usize, path: &'static Path) -> Option<()> {
        let (node, host, load) = (
            NodeId(at as i32),
            self.stage.machines[at].host,
            self.load.clone(),
        );
        self.end_process(at)?;
        let assignment = |topic| {
            load.state(topic)
                .assignment_epoch(node)
                .filter(|_| load.state(topic).replicas.contains(&node))
        };
        let name = |topic: Topic| format!("{}-0", topic.name());
        let is_there = |topic: &Topic| {
            self.stage.world.with_files(host, |files| {
                disk_set::is_only_in(&files, &name(*topic), path)
            })
        };
        // A replica that is still being added may never have been served, and may then be created elsewhere.
        let there = Topic::ALL.into_iter().filter(|topic| {
            load.state(*topic).isr.contains(&node) || !load.state(*topic).is_reassigning()
        });
        let there: Vec<_> = there
            .filter(is_there)
            .map(|topic| (topic, assignment(topic)))
            .collect();
        self.stage.counts.swapped_disks += 1;
        let id = disk_set::take_away(&self.stage.world, host, path).id();
        self.stage.machines[at].may_lack_disk = true;
        self.stage.start(at);
        let what = "a broker starts without one disk";
        self.stage.expect(what, RECOVERS_WITHIN_MS, |stage| {
            stage.machines[at].broker.serves()
        })?;
        for _ in 0..self.stage.rng.random_range(1..8) {
            self.begin_move()?;
            self.stage.run_for(600)?;
        }
        let kept = there
            .iter()
            .filter(|(topic, epoch)| epoch.is_some() && assignment(*topic) == *epoch);
        let names: Vec<_> = kept.map(|(topic, _)| name(*topic)).collect();
        disk_set::check_missing(&self.stage.world, host, path, &names);
        self.end_process(at)?;
        self.stage.world.disk(host, id).mount(Some(path));
        self.stage.machines[at].may_lack_disk = false;
        if self.stage.rng.random_bool(0.4) && self.has_other_in_sync_replicas(node) {
            self.harmed.borrow_mut().insert(at);
            disk_set::replace(&self.stage.world, host, path);
        }
        Some(())
    }

    fn has_other_in_sync_replicas(&self, node: NodeId) -> bool {
        let image = self.load.image();
        let mut partitions = image.topics().flat_map(|topic| &topic.partitions);
        partitions.all(|state| state.isr.iter().any(|other| *other != node))
    }

    /// Random faults seldom restore a disk that has had `Kept` all the time.
    pub(super) fn restore_disks_one_by_one(&mut self) -> Option<()> {
        for node in self.load.state(Topic::Kept).replicas {
            let at = node.0 as usize;
            let path = log_dir_of(&self.stage, at, "kept-0");
            if path != Path::new(DATA) {
                self.restore_one_disk(at, path)?;
            }
        }
        Some(())
    }

    /// A disk returns to its state before the broker's last start, while the other replicas of `Kept` are down.
    fn restore_one_disk(&mut self, at: usize, path: &Path) -> Option<()> {
        let host = self.stage.machines[at].host;
        let disk = self.stage.world.disk_at(host, path);
        let (id, mut snapshot) = (disk.id(), disk.snapshot());
        self.end_process(at)?;
        if self.stage.rng.random_bool(0.5) {
            snapshot = self.stage.world.disk(host, id).snapshot();
        }
        self.heal()?;
        self.stage.pause(3_000)?;
        self.without_moves(|scenario| {
            scenario.settle()?;
            let mut nodes = scenario.load.state(Topic::Kept).replicas;
            nodes.push(NodeId(at as i32));
            nodes
                .iter()
                .for_each(|node| scenario.stage.kill(node.0 as usize));
            let (stage, disk) = (&scenario.stage, scenario.stage.world.disk(host, id));
            let log_dir = disk.mount_point().expect("it is mounted");
            let has_kept = stage.world.with_files(host, |files| {
                disk_set::is_only_in(&files, "kept-0", &log_dir)
            });
            disk.restore(&snapshot);
            scenario.stage.counts.swapped_disks += 1;
            scenario.harmed.borrow_mut().insert(at);
            scenario.load.journals.borrow_mut().forget();
            scenario.expect_ineligible(if has_kept {
                std::slice::from_ref(&at)
            } else {
                &[]
            })
        })
    }

    /// The disk with the metadata log is lost, and the other disks keep their replicas.
    fn replace_home(&mut self, at: usize) {
        self.stage.counts.swapped_disks += 1;
        self.harmed.borrow_mut().insert(at);
        self.stage.kill(at);
        self.stage.machines[at].replace_home(&self.stage.world);
    }

    /// A kill or a clean stop.
    fn end_process(&mut self, at: usize) -> Option<()> {
        if self.stage.rng.random_bool(0.5) {
            self.stage.counts.stops += 1;
            self.stage.machines[at].begin_stop(&self.stage.world);
            let is_down = |stage: &mut Stage| !stage.world.is_alive(stage.machines[at].host);
            self.stage
                .expect("a broker stops", RECOVERS_WITHIN_MS, is_down)?;
        }
        self.stage.kill(at);
        Some(())
    }

    /// After the mistakes on all brokers, and without faults, each replica arrives where one request has sent it, and no other copy of it stays.
    pub(super) fn expect_moves_complete(&mut self) -> Option<()> {
        self.load.moves.pause_count.update(|count| count + 1);
        self.settle_stalls()?;
        self.err_on_all_brokers()?;
        // A copy that a fault has left behind stays until the next start.
        for at in self.stage.first_broker..self.stage.machines.len() {
            if self.ever_harmed.contains(&at)
                || self.stage.machines[at].allowed_exit_errors == DISK_ERRORS
            {
                self.stage.kill(at);
            }
        }
        self.heal()?;
        let mut targets = BTreeMap::new();
        for topic in self.load.image().topics() {
            for node in &topic.partitions[0].replicas {
                let at = node.0 as usize;
                let target = *self.disk_set(at).log_dirs().choose(&mut self.stage.rng)?;
                targets.insert((at, topic.name.to_string()), target);
            }
        }
        let wanted = targets.clone();
        let requested = self.spawn(|_| async move {
            for ((at, topic), target) in wanted {
                while !disk_moves::request(&mut Connection::to(at as i32).client, &topic, 0, target)
                    .await
                {
                    think(200).await;
                }
            }
        });
        self.finish("every move is accepted", vec![requested])?;
        self.stage
            .expect("every move leaves one copy", MOVES_WITHIN_MS, |stage| {
                targets.iter().all(|((at, topic), target)| {
                    stage.world.with_files(stage.machines[*at].host, |files| {
                        disk_set::is_only_in(&files, &format!("{topic}-0"), Path::new(target))
                            && disk_set::futures(&files).is_empty()
                    })
                })
            })?;
        self.load.moves.pause_count.update(|count| count - 1);
        self.heal()
    }
}

/// The home directory if the node has no such replica.
fn log_dir_of(stage: &Stage, at: usize, name: &str) -> &'static Path {
    let path = stage.world.with_files(stage.machines[at].host, |files| {
        disk_set::replica_path(&files, name)
    });
    let mut all = disk_set::LOG_DIRS.map(Path::new).into_iter();
    all.find(|log_dir| path.starts_with(log_dir))
        .unwrap_or(Path::new(DATA))
}
