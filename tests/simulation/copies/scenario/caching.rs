//! A period with `write.caching=true`, in which a kill can lose a replica's records as a power loss does.

use rand::RngExt;

use super::Scenario;
use crate::cluster::stage::{RECOVERS_WITHIN_MS, Stage};
use crate::copies::admin::insist_on_config;
use crate::copies::disks;
use crate::copies::load::Topic;

const MARK_FILE: &str = "write.caching";

impl Scenario {
    pub(super) fn cache_writes(&mut self) -> Option<()> {
        let mut topics = Topic::ALL.to_vec();
        topics.retain(|topic| *topic == Topic::Kept || self.stage.rng.random_bool(0.5));
        if self.is_synced {
            // `flush.messages=1` overrides `write.caching`, so all faults and all checks continue.
            return self.set_caching(&topics, "true");
        }
        self.settle_stalls()?;
        for topic in &topics {
            self.load.is_caching(*topic).set(true);
        }
        self.set_caching(&topics, "true")?;
        for _ in 0..self.stage.rng.random_range(1..4) {
            let time_ms = self.stage.rng.random_range(300..2_500);
            self.stage.run_for(time_ms)?;
            let kind = self.stage.rng.random_range(0..6);
            self.stage
                .world
                .trace_line(format_args!("strike {kind} with write caching"));
            match kind {
                0..2 => self.kill_caching_replicas()?,
                2 => self.kill_all_caching(&topics)?,
                3 => self.rolling_restart()?,
                4 => self.stop_all()?,
                _ => self.move_leaders(),
            }
        }
        self.set_caching(&topics, "false")?;
        let count = self.stage.machines.len();
        self.stage.expect(
            "the marks of write caching are removed",
            RECOVERS_WITHIN_MS,
            |stage| (0..count).all(|at| topics.iter().all(|topic| !has_mark(stage, at, *topic))),
        )?;
        for topic in &topics {
            self.load.is_caching(*topic).set(false);
        }
        Some(())
    }

    /// Completes when all nodes know the value.
    fn set_caching(&mut self, topics: &[Topic], value: &'static str) -> Option<()> {
        self.heal()?;
        for &topic in topics {
            let change = self.spawn(move |load| async move {
                insist_on_config(&load, Some(topic), "write.caching", value).await;
            });
            self.finish("write.caching is changed", vec![change])?;
        }
        self.settle()
    }

    /// Kills as many replicas of `Kept` as the cluster can tolerate, and stops the others. The killed brokers return first.
    fn kill_caching_replicas(&mut self) -> Option<()> {
        self.settle()?;
        let (mut victims, spared) = self.choose_victims();
        self.harmed.borrow_mut().extend(&victims);
        victims.iter().for_each(|at| self.kill_caching(*at));
        self.stop_together(&spared)?;
        victims.retain(|at| has_mark(&self.stage, *at, Topic::Kept));
        self.expect_ineligible(&victims)
    }

    /// Only records newer than `flush.ms` may be lost, and only those of `topics`.
    fn kill_all_caching(&mut self, topics: &[Topic]) -> Option<()> {
        self.settle()?;
        let all = 0..self.stage.machines.len();
        self.harmed.borrow_mut().extend(all.clone());
        all.for_each(|at| self.kill_caching(at));
        self.forget_newest(topics);
        self.heal()
    }

    fn kill_caching(&mut self, at: usize) {
        self.stage.kill(at);
        self.stage.counts.caching_kills += u64::from(has_mark(&self.stage, at, Topic::Kept));
    }

    /// A clean stop loses nothing.
    fn stop_all(&mut self) -> Option<()> {
        self.stop_together(&Vec::from_iter(0..self.stage.machines.len()))?;
        self.heal()
    }

    fn stop_together(&mut self, nodes: &[usize]) -> Option<()> {
        let stage = &mut self.stage;
        for at in nodes {
            stage.counts.stops += 1;
            stage.machines[*at].begin_stop(&stage.world);
        }
        stage.expect("brokers stop", RECOVERS_WITHIN_MS, |stage| {
            nodes
                .iter()
                .all(|at| !stage.world.is_alive(stage.machines[*at].host))
        })?;
        let is_marked = |at: &&usize| {
            Topic::ALL
                .into_iter()
                .any(|topic| has_mark(stage, **at, topic))
        };
        if let Some(at) = nodes.iter().find(is_marked) {
            stage.world.fail(format!(
                "a clean stop leaves a mark of write caching on node {at}"
            ));
        }
        Some(())
    }
}

fn has_mark(stage: &Stage, at: usize, topic: Topic) -> bool {
    stage.world.with_files(stage.machines[at].host, |files| {
        files
            .size_bytes(&disks::directory(&files, topic).join(MARK_FILE))
            .is_some()
    })
}
