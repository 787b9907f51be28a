//! The rules of self-healing (automatic replica reassignment), as a state machine without I/O. "The delay" is `self.healing.delay.ms`.
//!
//! - A broker is *lost* when it has replicas and has been down or faulty for the delay. Its replicas are replaced, the least redundant first.
//! - A replica is lost when its log directory has been offline for the delay. It is replaced on another broker, and its broker keeps the rest.
//! - A broker is *new* if it has too few replicas after being up for the delay. Replicas are moved to it, at most once per start of that broker.
//! - Nothing starts while more than `self.healing.down.brokers.max` brokers with replicas are down, because the likelier cause is the network.
//! - No replicas move to new brokers while any replica is down or offline, or while an operator moves replicas.
//! - The replacement of lost replicas does not wait for an operator's moves.
//! - A move starts only if every healthy broker has just reported its disk usage, and the target has space for all replicas moving to it.
//! - A move in progress is left alone, unless its target includes a lost broker or replica.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::offline_replicas::{OfflineReplicas, Replica};
use super::presence::{Presence, Status};
use super::state::{HealingState, Stop};
use crate::command::Reassignment;
use corelog_base::config::HealingConfig;
use corelog_base::model::internal_topic::is_internal;
use corelog_base::model::{NodeId, TopicPartition};
use corelog_io::clock::Monotonic;
use corelog_metadata::balance::{self, BrokerState, Extras, Goal, Obstacle, Plan};
use corelog_metadata::shards::owner_on;
use corelog_metadata::{MetadataImage, Partition};
use corelog_peer::DiskReport;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How long to wait before planning again after a plan that had no moves. Planning takes time in proportion to the cluster's partitions, and
/// blocks the thread that runs Raft.
const REPLAN_INTERVAL: Duration = Duration::from_secs(5);

const REPORT_AGE_MAX: Duration = Duration::from_secs(3);

/// After waiting this long for a broker's disk usage report, self-healing reports its state as `Stopped`.
const REPORT_WAIT_MAX: Duration = Duration::from_secs(10);

/// A broker counts as new, and gets replicas moved to it, if it has less than this percentage of the mean number of replicas per broker.
const NEW_BELOW_PERCENT: usize = 80;

#[derive(Default)]
pub struct Healer {
    state: HealingState,
    presence: Presence,
    offline: OfflineReplicas,
    checks_at: Option<Monotonic>,
    plans_at: Option<Monotonic>,
    /// The new brokers to which replicas still have to be moved.
    filling: BTreeSet<NodeId>,
    /// The partitions whose reassignment self-healing has started and that are still moving.
    started: BTreeSet<TopicPartition>,
    reports: BTreeMap<NodeId, (DiskReport, Monotonic)>,
    awaits_reports_since: Option<Monotonic>,
    questions: Vec<NodeId>,
}

/// The inputs of one round of self-healing, that is, of one call of `advance`.
#[derive(Clone, Copy)]
struct Check<'a> {
    image: &'a MetadataImage,
    config: &'a HealingConfig,
    now: Monotonic,
}

/// The pending work of self-healing: either lost brokers and replicas to replace, or `new` brokers to move replicas to, but never both.
struct Work {
    lost: Vec<NodeId>,
    lost_replicas: BTreeSet<Replica>,
    new: Vec<NodeId>,
}

impl Work {
    fn first_to_repair(&self) -> Option<NodeId> {
        let of_replica = self.lost_replicas.first().map(|(node, _)| node);
        self.lost.first().or(of_replica).copied()
    }

    /// Whether one of `replicas` of partition `id` must be replaced, because its broker is lost or its log directory has stayed offline.
    fn loses_any(&self, id: TopicPartition, replicas: &[NodeId]) -> bool {
        (replicas.iter())
            .any(|node| self.lost.contains(node) || self.lost_replicas.contains(&(*node, id)))
    }
}

impl Healer {
    pub fn state(&self) -> HealingState {
        self.state
    }

    /// The brokers to ask for a disk report.
    pub fn take_questions(&mut self) -> Vec<NodeId> {
        std::mem::take(&mut self.questions)
    }

    pub fn on_report(&mut self, node: NodeId, report: DiskReport, now: Monotonic) {
        // Ignore reports from unknown nodes, because they would never be read or removed.
        if self.presence.nodes().any(|known| known == node) {
            self.reports.insert(node, (report, now));
        }
    }

    /// Returns the reassignments to start. `image` must already include all valid reassignments that earlier calls returned.
    pub fn advance(
        &mut self,
        image: &MetadataImage,
        config: &HealingConfig,
        now: Monotonic,
    ) -> Vec<Reassignment> {
        if self.checks_at.is_some_and(|at| now < at) {
            return Vec::new();
        }
        self.checks_at = Some(now + CHECK_INTERVAL);
        let check = Check { image, config, now };
        let (state, moves) = match self.find_work(check) {
            Ok(work) => self.do_work(check, &work),
            Err(state) => {
                (self.awaits_reports_since, self.plans_at) = (None, None);
                self.reports.clear();
                (state, Vec::new())
            }
        };
        if state != self.state {
            state.log();
            self.state = state;
        }
        moves
    }

    /// Returns the lost replicas to replace or the new brokers to fill. If no such work may start, returns the self-healing state to report.
    fn find_work(&mut self, Check { image, config, now }: Check<'_>) -> Result<Work, HealingState> {
        if !config.is_enabled {
            self.presence.observe(image, std::iter::empty(), now);
            self.offline = OfflineReplicas::default();
            return Err(HealingState::Off);
        }
        self.started
            .retain(|id| image.partition(*id).is_some_and(Partition::is_reassigning));
        let mut replica_counts: BTreeMap<NodeId, usize> = BTreeMap::new();
        let mut is_operator_moving = false;
        for (id, partition) in partitions(image) {
            is_operator_moving |= partition.is_reassigning() && !self.started.contains(&id);
            for node in &partition.replicas {
                *replica_counts.entry(*node).or_default() += 1;
            }
        }
        let holders = || replica_counts.keys().copied();
        self.presence.observe(image, holders(), now);
        self.offline.observe(image, now);
        let down: Vec<_> = holders()
            .filter(|node| self.presence.is(*node, Status::Down))
            .collect();
        if down.len() > config.down_brokers_max {
            return Err(HealingState::Stopped(Stop::TooManyBrokersDown(down.len())));
        }
        let mut lost = down.clone();
        lost.retain(|node| {
            self.presence
                .has_been(*node, Status::Down, config.delay, now)
        });
        let repairs = Work {
            lost,
            lost_replicas: self.offline.offline_for(config.delay, now),
            new: Vec::new(),
        };
        if repairs.first_to_repair().is_some() {
            return Ok(repairs);
        }
        if let Some(node) = down.first().copied().or(self.offline.first_broker()) {
            return Err(HealingState::Waiting(node));
        }
        if !is_operator_moving {
            self.find_new_brokers(&replica_counts, config.delay, now);
        }
        if is_operator_moving || self.filling.is_empty() {
            return Err(HealingState::Idle);
        }
        let new = self.filling.iter().copied().collect();
        Ok(Work { new, ..repairs })
    }

    fn find_new_brokers(
        &mut self,
        replica_counts: &BTreeMap<NodeId, usize>,
        delay: Duration,
        now: Monotonic,
    ) {
        let presence = &mut self.presence;
        self.filling
            .retain(|node| presence.has_been(*node, Status::Open, delay, now));
        let count = |node: &NodeId| replica_counts.get(node).copied().unwrap_or(0);
        let open: Vec<_> = presence
            .nodes()
            .filter(|node| presence.is(*node, Status::Open))
            .collect();
        let total_count: usize = open.iter().map(count).sum();
        for node in &open {
            if presence.has_been(*node, Status::Open, delay, now) && !presence.is_settled(*node) {
                presence.settle(*node);
                if 100 * count(node) * open.len() < NEW_BELOW_PERCENT * total_count {
                    self.filling.insert(*node);
                }
            }
        }
    }

    fn do_work(&mut self, check: Check<'_>, work: &Work) -> (HealingState, Vec<Reassignment>) {
        let working = match work.first_to_repair() {
            Some(node) => HealingState::Repairing(node),
            None => HealingState::Spreading(work.new[0]),
        };
        // The state to report if this call plans no moves. If the last attempt to plan was blocked, keep reporting why until one succeeds.
        let unplanned = match self.state {
            HealingState::Stopped(
                stop @ (Stop::TooFewBrokers | Stop::DiskFull | Stop::NoLeader),
            ) => HealingState::Stopped(stop),
            _ => working,
        };
        if let Some(silent) = self.ask_for_reports(check) {
            let since = *self.awaits_reports_since.get_or_insert(check.now);
            if check.now.since(since) >= REPORT_WAIT_MAX {
                return (
                    HealingState::Stopped(Stop::NoDiskReport(silent)),
                    Vec::new(),
                );
            }
            return (unplanned, Vec::new());
        }
        self.awaits_reports_since = None;
        let running_count = self.running_count(check.image, work);
        let moves_max = check.config.moves_max.saturating_sub(running_count);
        if moves_max == 0 || self.plans_at.is_some_and(|at| check.now < at) {
            return (unplanned, Vec::new());
        }
        let (ids, plan) = self.plan(check, work, moves_max);
        if plan.moves.is_empty() && running_count == 0 {
            self.plans_at = Some(check.now + REPLAN_INTERVAL);
            return (self.after_empty_plan(work, &plan), Vec::new());
        }
        let start = |planned: balance::Move| {
            let id = ids[planned.partition];
            self.started.insert(id);
            let topic = check
                .image
                .topic_by_id(id.topic)
                .expect("the id is from this image");
            Reassignment {
                topic: topic.name.as_str().into(),
                partition: id.partition,
                target: Some(planned.target),
                may_change_replication_factor: false,
                may_replace: true,
            }
        };
        (working, plan.moves.into_iter().map(start).collect())
    }

    /// Queues a request for a disk usage report to every unfenced broker. Returns a non-faulty broker whose recent report is missing, if any.
    fn ask_for_reports(&mut self, Check { image, now, .. }: Check<'_>) -> Option<NodeId> {
        self.reports
            .retain(|_, (_, at)| now.since(*at) <= REPORT_AGE_MAX);
        let running = image.nodes().brokers().filter(|broker| !broker.is_fenced);
        self.questions = running.map(|broker| broker.node).collect();
        let mut asked = self.questions.iter().copied();
        asked.find(|node| !self.reports.contains_key(node) && image.nodes().fault(*node).is_none())
    }

    /// Counts the running reassignments that count against `self.healing.moves.max`, including replacements of lost replicas that an earlier
    /// controller started. A reassignment that cannot proceed does not count.
    fn running_count(&self, image: &MetadataImage, work: &Work) -> usize {
        let running = partitions(image).filter(|(id, partition)| {
            (self.started.contains(id) || work.loses_any(*id, &partition.removing))
                && !work.loses_any(*id, partition.target_replicas())
                && !partition.has_unverified_leader()
                && partition
                    .leader
                    .is_some_and(|leader| image.nodes().fault(leader).is_none())
        });
        running.count()
    }

    fn after_empty_plan(&mut self, work: &Work, plan: &Plan) -> HealingState {
        let has = |wanted| {
            plan.unrepaired
                .iter()
                .any(|(_, obstacle)| *obstacle == wanted)
        };
        if plan.lacks_room {
            HealingState::Stopped(Stop::DiskFull)
        } else if has(Obstacle::TooFewBrokers) {
            HealingState::Stopped(Stop::TooFewBrokers)
        } else if work.first_to_repair().is_none() {
            self.filling.clear();
            HealingState::Idle
        } else {
            HealingState::Stopped(Stop::NoLeader)
        }
    }

    /// Plans up to `moves_max` moves. Also returns the list of partitions, because the plan refers to them by their index in that list.
    fn plan(&self, check: Check<'_>, work: &Work, moves_max: usize) -> (Vec<TopicPartition>, Plan) {
        let nodes = check.image.nodes();
        // A move whose partition leader is faulty (disk fault or crash loop) may never complete. So such moves have their own limit of
        // `self.healing.moves.max`, and cannot block the other moves.
        let has_faulty_leader = |partition: &Partition| {
            partition
                .leader
                .is_some_and(|node| nodes.fault(node).is_some())
        };
        let from_faulty_count = partitions(check.image)
            .filter(|(_, partition)| partition.is_reassigning() && has_faulty_leader(partition))
            .count();
        let (mut ids, mut inputs, mut lost) = (Vec::new(), Vec::new(), Vec::new());
        let mut shards = balance::Shards::default();
        (shards.counts).extend(
            nodes
                .brokers()
                .map(|broker| (broker.node, broker.shard_count)),
        );
        let mut incoming_bytes: BTreeMap<NodeId, u64> = BTreeMap::new();
        for (topic, all) in check.image.topics().enumerate() {
            for (id, partition) in all.partitions_from(0) {
                let report = partition
                    .leader
                    .and_then(|leader| self.reports.get(&leader));
                let size_bytes = report.map_or(0, |(report, _)| report.size_bytes_max(id));
                for node in &partition.adding {
                    *incoming_bytes.entry(*node).or_default() += size_bytes;
                }
                let replicas = partition.target_replicas();
                let is_steady =
                    !partition.is_reassigning() && partition.isr.len() == replicas.len();
                // Do not move a partition whose new replica list would still contain an unregistered broker, because that reassignment would be
                // rejected.
                let is_valid =
                    |node: &NodeId| nodes.broker(*node).is_some() || work.lost.contains(node);
                let may_move = report.is_some()
                    // No replica follows a read-only leader.
                    && !partition.has_unverified_leader()
                    && (!has_faulty_leader(partition)
                        || from_faulty_count < check.config.moves_max)
                    && replicas.iter().all(is_valid)
                    && (is_steady || work.loses_any(id, replicas));
                let lost_here = replicas
                    .iter()
                    .filter(|node| work.lost_replicas.contains(&(**node, id)));
                lost.extend(lost_here.map(|node| (ids.len(), *node)));
                for broker in replicas.iter().filter_map(|node| nodes.broker(*node)) {
                    let shard = owner_on(check.image, broker, id);
                    shards.owners.insert((ids.len(), broker.node), shard);
                }
                (shards.internal).extend(is_internal(all.name.as_str()).then_some(ids.len()));
                ids.push(id);
                inputs.push(balance::Partition {
                    topic,
                    replicas: replicas.to_vec(),
                    replication_factor: replicas.len(),
                    size_bytes,
                    is_pinned: !may_move,
                });
            }
        }
        let broker = |node: NodeId| {
            let state = if work.lost.contains(&node) {
                BrokerState::Leaving
            } else if self.presence.is(node, Status::Open) {
                BrokerState::Open
            } else {
                BrokerState::Closed
            };
            let room_bytes = self.reports.get(&node).map_or(0, |(report, _)| {
                let limit_bytes = (report.total_bytes as f64 * check.config.disk_usage_max) as u64;
                limit_bytes.saturating_sub(report.used_bytes)
            });
            balance::Broker {
                node,
                rack: nodes.broker(node).and_then(|broker| broker.rack.clone()),
                state,
                room_bytes: room_bytes
                    .saturating_sub(incoming_bytes.get(&node).copied().unwrap_or(0)),
            }
        };
        let brokers: Vec<_> = self.presence.nodes().map(broker).collect();
        let goal = if work.new.is_empty() {
            Goal::Repair
        } else {
            Goal::Fill(&work.new)
        };
        let extras = Extras {
            lost,
            moves_max: Some(moves_max),
            shards,
        };
        (ids, balance::plan_with(&extras, &brokers, &inputs, goal))
    }
}

fn partitions(image: &MetadataImage) -> impl Iterator<Item = (TopicPartition, &Partition)> {
    image.topics().flat_map(|topic| topic.partitions_from(0))
}

#[cfg(test)]
mod tests;
