//! What operators do to a tiered cluster: they switch tiering off and on, start a node with the wrong store, and restore an old disk.

use std::ops::Range;

use corelog_base::model::{NodeId, ProducerId};
use corelog_io::planted::Planted;
use corelog_storage::directory::file_names::LOCAL_START_FILE;
use corelog_storage::local_start::LocalStart;
use corelog_tiering::SimulatedStore;
use rand::RngExt;

use super::Scenario;
use super::numbered_log::produce;
use super::unclean_elections::start_all_but;
use crate::cluster::stage::{RECOVERS_WITHIN_MS, Stage};
use crate::copies::admin;
use crate::copies::load::think;
use crate::disk_set::replica_path;

const TOPIC: &str = "operated";
const DIRECTORY: &str = "operated-0";

/// Far above the ids that the cluster issues.
const PRODUCER: ProducerId = ProducerId(1 << 42);

const SYSTEM_ENABLE: &str = "remote.log.storage.system.enable";

pub const ACTION_COUNT: u64 = 4;

/// Whether the seed plays all actions and nothing else.
pub fn are_alone(seed: u64, planted: Option<Planted>) -> bool {
    planted.is_none() && seed % 16 == 14
}

impl Scenario {
    /// Each action begins with three replicas that have the whole log on disk.
    pub(super) fn play_operator(&mut self, action: u64) -> Option<()> {
        self.settle_stalls()?;
        let configs = [
            ("remote.storage.enable", "true"),
            ("remote.log.delete.on.disable", "true"),
            ("retention.ms", "-1"),
            ("segment.ms", "1"),
        ];
        self.create_side_topic(TOPIC, 3, &configs)?;
        let replicas = self.load.image().topic(TOPIC)?.partitions[0]
            .replicas
            .clone();
        let rng = &mut self.stage.rng;
        let (node, end) = (replicas[rng.random_range(0..3)], rng.random_range(2..5));
        self.append_numbered(0..end, None)?;
        self.settle()?;
        let end = match action {
            0 => self.switch_off_after_catch_up(node, &replicas, end),
            1 => self.switch_off_after_unequal_evictions(node, &replicas, end),
            2 => self.start_with_wrong_store(node, end),
            _ => self.restore_old_disk(node, end),
        }?;
        self.stage.counts.tiering.operator_actions += 1;
        self.set_side_config("remote.storage.enable", "true", None)?;
        self.set_side_config("local.retention.ms", "1", None)?;
        self.heal()?;
        self.await_upload(TOPIC, end)?;
        self.read_from_two_leaders(TOPIC, &vec![PRODUCER; end as usize], 0..=0)?;
        self.stage.store.as_ref()?.land_late_changes();
        self.delete_side_topic(TOPIC)
    }

    /// Like the other actions, this returns the new log end.
    fn switch_off_after_catch_up(
        &mut self,
        node: NodeId,
        replicas: &[NodeId],
        end: i64,
    ) -> Option<i64> {
        self.stage.kill(node.0 as usize);
        self.append_numbered(end..4 * end, Some(node))?;
        self.stage.run_for(1_000)?;
        self.heal()?;
        if local_start(&self.stage, node) > 0 {
            self.stage.world.fail(format!(
                "node {node} skips records that local retention keeps"
            ));
        }
        self.set_side_config("remote.storage.enable", "false", None)?;
        self.expect_whole_replicas(replicas, 4 * end)
    }

    /// Only `node`, which is down during the switch, has the log's first records.
    fn switch_off_after_unequal_evictions(
        &mut self,
        node: NodeId,
        replicas: &[NodeId],
        end: i64,
    ) -> Option<i64> {
        self.stage.kill(node.0 as usize);
        self.set_side_config("local.retention.ms", "1", Some(node))?;
        self.stage.pause(4_000)?;
        self.set_side_config("remote.storage.enable", "false", Some(node))?;
        self.stage.pause(2_000)?;
        self.append_numbered(end..end + 2, Some(node))?;
        if self.stage.rng.random_bool(0.3) {
            return Some(end + 2);
        }
        self.expect_whole_replicas(replicas, end + 2)
    }

    /// Whichever replicas are killed meanwhile, the log start offset stays, and all replicas get the whole log.
    fn expect_whole_replicas(&mut self, replicas: &[NodeId], end: i64) -> Option<i64> {
        for _ in 0..self.stage.rng.random_range(0..4) {
            self.stage.start_all();
            self.stage.pause(3_000)?;
            let victim = replicas[self.stage.rng.random_range(0..replicas.len())];
            self.stage.kill(victim.0 as usize);
        }
        let load = self.load.clone();
        self.stage.expect(
            "short replicas get the whole log",
            RECOVERS_WITHIN_MS,
            |stage| {
                stage.start_all();
                let start = load
                    .image()
                    .topic(TOPIC)
                    .expect("it was created")
                    .partitions[0]
                    .log_start;
                if start.0 > 0 {
                    stage.world.fail(format!(
                        "records below {start} are deleted because another replica lacks them"
                    ));
                }
                replicas.iter().all(|node| local_start(stage, *node) == 0)
            },
        )?;
        self.heal()?;
        self.read_from_two_leaders(TOPIC, &vec![PRODUCER; end as usize], 0..=0)?;
        Some(end)
    }

    /// `node` runs without a store, or with an empty one as after a missing mount. It may lead, or be behind its leader's first segment.
    fn start_with_wrong_store(&mut self, node: NodeId, end: i64) -> Option<i64> {
        let (at, rng) = (node.0 as usize, &mut self.stage.rng);
        let other = rng
            .random_bool(0.6)
            .then(|| SimulatedStore::new(rng.random()));
        let down = rng.random_bool(0.5).then_some(node);
        self.replace_store(at, other.clone());
        self.set_side_config("local.retention.ms", "1", down)?;
        self.append_numbered(end..end + 3, down)?;
        for _ in 0..3 {
            self.stage.pause(3_000)?;
            self.stage.start_all();
            self.move_leaders();
        }
        self.stage.run_for(2_000)?;
        let first_segment = format!("{:020}.log", 0);
        let (world, host) = (&self.stage.world, self.stage.machines[at].host);
        if world
            .with_files(host, |files| {
                files.size_bytes(&replica_path(&files, DIRECTORY).join(first_segment))
            })
            .unwrap_or(0)
            == 0
        {
            world.fail(format!("node {node} drops records that its store lacks"));
        }
        if let Some(key) = other
            .iter()
            .flat_map(SimulatedStore::keys)
            .find(|key| key.parse().is_some())
        {
            world.fail(format!("node {node} uploads to another store: {key}"));
        }
        self.replace_store(at, self.stage.store.clone());
        Some(end + 3)
    }

    fn replace_store(&mut self, at: usize, store: Option<SimulatedStore>) {
        self.stage
            .world
            .trace_line(format_args!("node {at} gets another store, or none"));
        self.stage.kill(at);
        let machine = &mut self.stage.machines[at];
        machine.set(SYSTEM_ENABLE, &store.is_some().to_string());
        machine.broker.store = store;
    }

    /// `node` returns with a snapshot of its disk, whose metadata points to manifests that later commits have replaced.
    fn restore_old_disk(&mut self, node: NodeId, end: i64) -> Option<i64> {
        // Fewer voters cannot replace the metadata that one of them has lost.
        if self.load.image().nodes().voters().count() < 3 {
            return Some(end);
        }
        self.restore_disk_after(node, |scenario| {
            scenario.set_side_config("local.retention.ms", "1", None)?;
            scenario.append_numbered(end..end + 3, None)?;
            scenario.await_upload(TOPIC, end + 3)?;
            scenario.settle()
        })?;
        Some(end + 3)
    }

    /// Kills `node` and takes a snapshot of its disk. After `meanwhile`, the node starts from that snapshot.
    pub(super) fn restore_disk_after(
        &mut self,
        node: NodeId,
        meanwhile: impl FnOnce(&mut Self) -> Option<()>,
    ) -> Option<()> {
        let at = node.0 as usize;
        let directory = self.stage.machines[at].broker.view()?.directory;
        self.stage.kill(at);
        let snapshot = self.stage.world.copy_disk(self.stage.machines[at].host);
        meanwhile(self)?;
        self.stage
            .world
            .trace_line(format_args!("node {at} gets an old snapshot of its disk"));
        self.harmed.borrow_mut().insert(at);
        self.stage.machines[at].swap_disk(&self.stage.world, &snapshot);
        let allowed_exit_errors = std::mem::replace(
            &mut self.stage.machines[at].allowed_exit_errors,
            &["outdated copy"],
        );
        self.stage.watcher.forget(directory);
        self.load.journals.borrow_mut().forget();
        self.stage.pause(3_000)?;
        self.heal()?;
        self.stage.machines[at].allowed_exit_errors = allowed_exit_errors;
        Some(())
    }

    fn append_numbered(&mut self, offsets: Range<i64>, down: Option<NodeId>) -> Option<()> {
        let client = self.spawn(move |load| async move {
            for offset in offsets {
                assert_eq!(produce(&load, TOPIC, PRODUCER, offset).await, offset);
                think(200).await;
            }
        });
        self.stage
            .expect("a tiered topic is written", RECOVERS_WITHIN_MS, |stage| {
                start_all_but(stage, down);
                client.is_finished()
            })
    }

    fn set_side_config(
        &mut self,
        name: &'static str,
        value: &'static str,
        down: Option<NodeId>,
    ) -> Option<()> {
        self.stage
            .world
            .trace_line(format_args!("{TOPIC} gets {name}={value}"));
        let client = self.spawn(move |load| async move {
            while admin::set_config_of(&load, Some(TOPIC), name, value).await != Some(0) {
                think(200).await;
            }
        });
        self.stage
            .expect("a config is changed", RECOVERS_WITHIN_MS, |stage| {
                start_all_but(stage, down);
                client.is_finished()
            })
    }
}

/// 0 if the replica on `node` has evicted nothing.
fn local_start(stage: &Stage, node: NodeId) -> i64 {
    let host = stage.machines[node.0 as usize].host;
    let file = stage.world.with_files(host, |files| {
        files.read_all(&replica_path(&files, DIRECTORY).join(LOCAL_START_FILE))
    });
    file.and_then(|file| LocalStart::decode(&file).ok())
        .map_or(0, |start| start.offset.0)
}
