//! Combines reassignments with faults. `mover` reassigns at random times, while the steps here aim at short windows that random timing misses.

use corelog_base::model::NodeId;
use rand::RngExt;

use super::{HARMLESS_FAULT_KIND_COUNT, Scenario};
use crate::cluster::stage::RECOVERS_WITHIN_MS;
use crate::copies::load::{Topic, think};
use crate::copies::{move_rules, mover};

impl Scenario {
    /// Runs `step` without new reassignments. Those in progress complete when the step heals the cluster.
    pub(super) fn without_moves(
        &mut self,
        step: impl FnOnce(&mut Self) -> Option<()>,
    ) -> Option<()> {
        self.load.moves.pause_count.update(|count| count + 1);
        let played = step(self);
        self.load.moves.pause_count.update(|count| count - 1);
        played
    }

    /// Often starts a reassignment, so that the next fault hits it in its first milliseconds.
    pub(super) fn begin_move(&mut self) -> Option<()> {
        if self.load.moves.are_used.get() && self.stage.rng.random_bool(0.6) {
            let step = self.spawn(mover::step);
            self.move_steps.push(step);
            self.stage.pause(150)?;
        }
        Some(())
    }

    /// Plays one of the two situations below, each with a probability of 1 / `one_in`.
    pub(super) fn vary_moves(&mut self, one_in: u32) -> Option<()> {
        if !self.load.moves.are_used.get() {
            return Some(());
        }
        match self.stage.rng.random_range(0..one_in) {
            0 => self.allow_single_replicas(),
            1 => self.without_moves(Self::remove_and_return_replica),
            _ => Some(()),
        }
    }

    /// Partitions shrink to one replica, move and grow again, under the faults that destroy no records.
    fn allow_single_replicas(&mut self) -> Option<()> {
        self.settle()?;
        self.stage
            .world
            .trace_line(format_args!("partitions may have one replica"));
        self.load.moves.allows_single_replicas.set(true);
        for _ in 0..self.stage.rng.random_range(2..6) {
            let time_ms = self.stage.rng.random_range(0..3_000);
            self.stage.run_for(time_ms)?;
            self.inject_fault_among(HARMLESS_FAULT_KIND_COUNT)?;
            self.stage.pause(2_500)?;
            self.stage.start_all();
        }
        self.load.moves.allows_single_replicas.set(false);
        self.without_moves(|scenario| {
            scenario.settle()?;
            let (image, count) = (
                scenario.load.image(),
                mover::replica_count_min(&scenario.load),
            );
            for topic in image
                .topics()
                .filter(|topic| topic.partitions[0].replicas.len() < count)
            {
                let name = topic.name.to_string();
                let grow = scenario.spawn(move |load| async move {
                    while load.image().topic(&name).is_some()
                        && !mover::reassign(&load, &name, Some(mover::some_brokers(&load, count)))
                            .await
                    {
                        think(200).await;
                    }
                });
                scenario.finish("a partition grows again", vec![grow])?;
            }
            scenario.settle()
        })
    }

    /// A broker loses its replica of `Kept` and gets it back. It is down meanwhile, or is killed just after its journal has taken entries of
    /// both replicas.
    fn remove_and_return_replica(&mut self) -> Option<()> {
        self.settle()?;
        let mut replicas: Vec<_> = self
            .load
            .image()
            .nodes()
            .brokers()
            .map(|broker| broker.node)
            .collect();
        self.move_kept_to(replicas.clone())?;
        self.heal()?;
        let node = replicas.swap_remove(self.stage.rng.random_range(0..replicas.len()));
        let (at, is_down) = (node.0 as usize, self.stage.rng.random_bool(0.5));
        self.stage
            .world
            .trace_line(format_args!("node {at} loses its replica and gets it back"));
        if is_down {
            self.stage.kill(at);
        }
        self.move_kept_to(replicas.clone())?;
        let load = self.load.clone();
        self.stage
            .expect("the replica is removed", RECOVERS_WITHIN_MS, |_| {
                !load.state(Topic::Kept).replicas.contains(&node)
            })?;
        self.stage.pause(500)?;
        replicas.push(node);
        self.move_kept_to(replicas)?;
        self.stage.start(at);
        self.stage.pause(1_500)?;
        self.stage.kill(at);
        self.heal()
    }

    fn move_kept_to(&mut self, target: Vec<NodeId>) -> Option<()> {
        let request = self.spawn(move |load| async move {
            while !mover::reassign(&load, Topic::Kept.name(), Some(target.clone())).await {
                think(200).await;
            }
            load.next_poll().await;
        });
        self.stage
            .expect("a reassignment starts", RECOVERS_WITHIN_MS, |_| {
                request.is_finished()
            })
    }

    /// A broker whose disk has failed may keep a removed replica until its next start.
    pub(super) fn expect_removed_replicas_deleted(&mut self) -> Option<()> {
        let load = self.load.clone();
        self.stage.expect(
            "removed replicas are deleted",
            RECOVERS_WITHIN_MS,
            |stage| {
                stage.machines.iter().enumerate().all(|(at, machine)| {
                    !machine.allowed_exit_errors.is_empty()
                        || !move_rules::has_removed_replica(
                            &stage.world,
                            &load.image(),
                            NodeId(at as i32),
                        )
                })
            },
        )
    }
}
