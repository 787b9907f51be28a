//! Ends the faults of a cluster, and waits until it counts as healthy again. Also says which records a healthy cluster must have.

use std::rc::Rc;
use std::time::Duration;

use corelog_base::config::ThrottleSide;
use corelog_base::model::internal_topic::is_internal;
use corelog_base::model::{NodeId, PartitionIndex};

use super::Scenario;
use crate::cluster::health_audit::{CommittedEnds, HealthAudit};
use crate::cluster::stage::{RECOVERS_WITHIN_MS, Stage};
use crate::copies::disk_rules;
use crate::copies::disks::{self, WHOLE_TOPICS};
use crate::copies::load::{Load, Topic};

/// How often the wait for a healthy cluster starts again for a reassignment or a throttle. The seed fails after that.
const HEALTH_WAIT_EXTENSIONS_MAX: u32 = 3;

impl Scenario {
    /// Ends all faults. Completes when every partition has a leader, every replica is in sync and has all known batches, and no repair or
    /// reassignment is in progress.
    pub(super) fn heal(&mut self) -> Option<()> {
        self.without_moves(Self::await_health)
    }

    fn await_health(&mut self) -> Option<()> {
        self.stage.end_faults();
        for until in self.may_count_as_full_until.values_mut() {
            *until = (*until).min(self.stage.world.now() + disk_rules::REFUSAL_COUNTS_FOR);
        }
        if let Some(at) = self.broken.take() {
            self.stage.lose_power(at);
        }
        // A directory that was offline at a start stays so until the next one.
        for at in 0..self.stage.machines.len() {
            if self.stage.machines[at].broker.lacks_directory {
                self.stage.kill(at);
            }
        }
        self.ever_harmed.extend(self.harmed.borrow().iter());
        // A new replica copies a whole log that keeps growing. The wait is extended as long as each round leaves less to copy.
        let (load, mut missing_count) = (&self.load, usize::MAX);
        let (mut is_done, mut extension_count) = (false, 0);
        while !is_done {
            let round = Duration::from_millis(RECOVERS_WITHIN_MS);
            let until = self.stage.world.now() + round;
            // Several replicas can share one throttle. They get another round only if they gained in the second half of this one.
            let mut throttled_at_half = None;
            // The wait is also extended if a reassignment's target may have refused leadership throughout, because its disk was full.
            let may_refuse = |node| self.may_count_as_full_until.get(&node) >= Some(&until);
            self.stage
                .expect("every follower catches up", RECOVERS_WITHIN_MS, |stage| {
                    stage.start_all();
                    is_done = is_healthy(stage, load);
                    if is_done || stage.world.now() < until - round / 2 {
                        return is_done;
                    }
                    let throttled = || count_missing_batches(stage, load, is_throttled);
                    let at_half = *throttled_at_half.get_or_insert_with(throttled);
                    if stage.world.now() < until {
                        return false;
                    }
                    let before = missing_count;
                    missing_count = count_missing_batches(stage, load, is_new);
                    extension_count < HEALTH_WAIT_EXTENSIONS_MAX
                        && ((1..before).contains(&missing_count)
                            || (1..at_half).contains(&throttled())
                            || is_moving_to(load, may_refuse))
                })?;
            extension_count += 1;
        }
        if !self.harmed.take().is_empty() {
            self.disks.borrow_mut().forget();
        }
        Some(())
    }
}

/// The histories already omit the records that a loss on all replicas was allowed to take.
pub(super) fn audit(load: Rc<Load>) -> HealthAudit {
    let (mut ends, mut era) = (CommittedEnds::default(), load.era.get());
    HealthAudit::of(move |world, image| {
        // Until its first poll, the load does not know the topics.
        if load.poll_count.get() == 0 {
            return Ok(());
        }
        for topic in WHOLE_TOPICS {
            let state = load.state(topic);
            let first_missing = |node: &NodeId| disks::compare(world, &load, topic, *node).err();
            let missing: Option<Vec<_>> = state.isr.iter().map(first_missing).collect();
            if let Some(offsets) = missing {
                return Err(format!(
                    "the replicas of {topic:?} lack {offsets:?}, {state:?}"
                ));
            }
        }
        if std::mem::replace(&mut era, load.era.get()) != era {
            ends = CommittedEnds::default();
        }
        let is_compacted = |name: &str| is_internal(name) || name == Topic::Compacted.name();
        ends.check(world, image, is_compacted)
    })
}

fn is_healthy(stage: &mut Stage, load: &Load) -> bool {
    load.image()
        .topics()
        .flat_map(|it| &it.partitions)
        .all(|it| it.isr.len() == it.replicas.len() && !it.is_reassigning())
        && load.moves.in_flight_count.get() == 0
        && stage.is_healthy()
        && WHOLE_TOPICS.into_iter().all(|topic| {
            let has_all = |node: &NodeId| {
                // The history may lack the damaged batch, so `compare` alone can miss the damage.
                !disks::awaits_repair(&stage.world, topic, *node)
                    && disks::compare(&stage.world, load, topic, *node).is_ok_and(|last| {
                        last.is_none_or(|last| {
                            disks::is_intact_from(&stage.world, topic, *node, last)
                        })
                    })
            };
            load.state(topic).replicas.iter().all(has_all)
        })
}

fn is_moving_to(load: &Load, is_meant: impl Fn(NodeId) -> bool) -> bool {
    load.image()
        .topics()
        .flat_map(|it| &it.partitions)
        .any(|it| it.is_reassigning() && it.target_replicas().iter().copied().all(&is_meant))
}

fn is_new(load: &Load, topic: Topic, follower: NodeId) -> bool {
    load.state(topic).adding.contains(&follower)
}

fn is_throttled(load: &Load, topic: Topic, follower: NodeId) -> bool {
    let (image, state) = (load.image(), load.state(topic));
    let overrides = &image.topic(topic.name()).expect("it was made").overrides;
    let rates = image.broker_settings(None);
    let limits = |side: ThrottleSide, node| {
        rates.get(side.rate_config()).is_some() && side.lists(overrides, PartitionIndex(0), node)
    };
    !state.isr.contains(&follower)
        && state.leader.is_some_and(|leader| {
            limits(ThrottleSide::Leader, leader) || limits(ThrottleSide::Follower, follower)
        })
}

fn count_missing_batches(
    stage: &Stage,
    load: &Load,
    is_meant: fn(&Load, Topic, NodeId) -> bool,
) -> usize {
    let mut count = 0;
    for topic in WHOLE_TOPICS {
        let replicas = &load.state(topic).replicas;
        for &node in replicas.iter().filter(|it| is_meant(load, topic, **it)) {
            if let Err(offset) = disks::compare(&stage.world, load, topic, node) {
                count += load.history(topic).borrow().from(offset).count();
            }
        }
    }
    count
}
