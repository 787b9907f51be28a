//! One member of a group: it joins, reads its assignment, commits its positions, and rejoins on a rebalance.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use super::active_member::{ActiveMember, Commits, End, refusal};
use super::assignor::Share;
use super::member_positions::MemberPositions;
use super::protocol::Membership;
use super::rotation::Rotation;
use super::{MemberPlan, ReceivedOffsets, Seen, Shared};
use crate::kafka::client::cluster::BrokerAddress;
use crate::kafka::client::coordinator::Coordinator;
use crate::kafka::client::error::{ClientError, ErrorCode};
use crate::load::consumer::reader::{Position, ReadPlan};
use crate::load::consumer::retries::RetryStreak;
use crate::load::consumer::tail::{Following, TailResult, tail};
use crate::probe::histogram::LatencyHistogram;

/// How often a member that has temporarily left checks whether the load is over.
const TICK: Duration = Duration::from_millis(10);

/// The back-off after a coordinator error before the load begins.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// A member's results since the start of the load.
pub struct MemberResult {
    pub group: String,
    pub topic_place: usize,
    pub read: TailResult,
    pub received_offsets: ReceivedOffsets,
    /// The generations that the member joined.
    pub generations: BTreeSet<i32>,
    /// The time from giving up partitions in a rebalance to reading again.
    pub pause: LatencyHistogram,
    pub commits: u64,
    pub commit_latency: LatencyHistogram,
    /// The number of partitions in its last assignment.
    pub partitions: usize,
}

pub struct Member {
    plan: MemberPlan,
    following: Following,
    shared: Arc<Shared>,
    member_positions: MemberPositions,
    commits: Commits,
    /// Whether all planned members have joined the group in this member's generation. The load starts only when this is true for all members.
    complete: Arc<AtomicBool>,
    member: Membership,
    paused_at: Option<Instant>,
    /// When this member leaves the group to force a rebalance. None unless `rebalance_every` is set.
    rotation: Option<Rotation>,
    read: TailResult,
    streak: RetryStreak,
    generations: BTreeSet<i32>,
    pause: LatencyHistogram,
    partitions: usize,
}

impl Member {
    pub(super) fn new(
        plan: MemberPlan,
        following: Following,
        seen: Arc<Seen>,
        shared: Arc<Shared>,
    ) -> Self {
        let rotation = |interval| Rotation::new(interval, plan.number, plan.members);
        Self {
            rotation: plan.settings.rebalance_every.map(rotation),
            member_positions: MemberPositions::new(seen, &plan.starts),
            commits: Commits::new(),
            member: Membership::new(&plan),
            plan,
            following,
            shared,
            complete: Arc::new(AtomicBool::new(false)),
            paused_at: None,
            read: TailResult::new(),
            streak: RetryStreak::default(),
            generations: BTreeSet::new(),
            pause: LatencyHistogram::new(),
            partitions: 0,
        }
    }

    pub(super) fn is_complete(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.complete)
    }

    /// Runs until the load is over. Once the load has begun, every error is retried.
    pub fn run(mut self) -> MemberResult {
        while !self.is_done() {
            let Err(error) = self.belong() else {
                break;
            };
            self.complete.store(false, Relaxed);
            let code = refusal(&error);
            let must_rejoin = self.member.must_rejoin_after(&error);
            if code == Some(ErrorCode::REBALANCE_IN_PROGRESS) {
                continue;
            }
            let comes_back = must_rejoin || code.is_some_and(|code| code.is_retriable());
            if self.following.begun.get().is_some() {
                self.read
                    .back_off(&error, &mut self.streak, &self.following.live);
            } else if comes_back {
                // A new coordinator may not be ready yet. The load has not begun, so this is not counted as a failure.
                sleep(RETRY_DELAY);
            } else {
                let mut failure = self.shared.failure.lock().expect("no member panics");
                failure.get_or_insert(error);
                break;
            }
        }
        self.leave_on_exit();
        MemberResult {
            group: self.plan.group,
            topic_place: self.plan.topic_place,
            read: self.read,
            received_offsets: self.member_positions.into_received_offsets(),
            generations: self.generations,
            pause: self.pause,
            commits: self.commits.count(),
            commit_latency: self.commits.into_latency(),
            partitions: self.partitions,
        }
    }

    fn is_done(&self) -> bool {
        self.shared.done.load(Relaxed)
    }

    /// Connects to the group's coordinator. Finds it through the bootstrap broker or, if that fails, through the other brokers.
    fn open_coordinator(&self) -> Result<Coordinator, ClientError> {
        let plan = &self.plan;
        let open = |broker: &BrokerAddress| {
            Coordinator::open(&broker.0, &plan.group, plan.limits.client_id)
        };
        open(&plan.bootstrap).or_else(|error| {
            let mut others = plan
                .topic
                .brokers
                .iter()
                .filter(|broker| **broker != plan.bootstrap);
            others.find_map(|broker| open(broker).ok()).ok_or(error)
        })
    }

    /// Takes part in the group over one connection to the coordinator. Returns Ok when the load is over.
    fn belong(&mut self) -> Result<(), ClientError> {
        let mut coordinator = self.open_coordinator()?;
        while !self.is_done() {
            let share = self.member.enter(&mut coordinator, &self.plan)?;
            let end = self.take_part(&mut coordinator, share);
            self.following.live.moved(coordinator.take_traffic());
            match end? {
                End::Rebalance => self.paused_at = Some(Instant::now()),
                End::Away => {
                    self.member.leave(&mut coordinator)?;
                    self.rotation.iter_mut().for_each(Rotation::on_left);
                    self.stay_away();
                }
                End::Done => break,
            }
        }
        Ok(())
    }

    /// Reads the assigned partitions until the generation ends, then commits the positions.
    fn take_part(
        &mut self,
        coordinator: &mut Coordinator,
        share: Share,
    ) -> Result<End, ClientError> {
        let plans = self.positions(coordinator, &share)?;
        self.streak.end();
        let paused_at = self.paused_at.take();
        if self.following.begun.get().is_some() {
            self.generations
                .extend(self.member.identity().map(|identity| identity.generation));
            if let Some(since) = paused_at {
                self.pause.record_ns(since.elapsed().as_nanos() as u64);
            }
        }
        if let Some(rotation) = &mut self.rotation {
            rotation.on_assigned(self.following.elapsed().unwrap_or_default());
        }
        self.partitions = share.partitions.len();
        self.complete
            .store(share.members == self.plan.members, Relaxed);
        let revoked = AtomicBool::new(false);
        let (following, member_positions) = (&self.following, &self.member_positions);
        let mut active_member = ActiveMember {
            plan: &self.plan,
            following,
            member_positions,
            shared: &self.shared,
            commits: &mut self.commits,
            rotation: self.rotation.as_ref(),
            member: &mut self.member,
            complete: &self.complete,
        };
        let (end, tails) = thread::scope(|scope| {
            let readers: Vec<_> = plans
                .into_iter()
                .map(|plan| {
                    let is_over = || revoked.load(Relaxed);
                    scope.spawn(move || tail(plan, following, member_positions, &is_over))
                })
                .collect();
            let end = active_member.heartbeat_and_commit(coordinator);
            revoked.store(true, Relaxed);
            let tails: Vec<_> = readers
                .into_iter()
                .map(|reader| reader.join().expect("no reader panics"))
                .collect();
            (end, tails)
        });
        let end = end.and_then(|end| active_member.commit(coordinator).map(|()| end));
        tails.into_iter().for_each(|tail| self.read.merge(tail));
        end
    }

    /// Returns the start positions: the group's committed offsets, or else the offsets at which the load begins.
    fn positions(
        &mut self,
        coordinator: &mut Coordinator,
        share: &Share,
    ) -> Result<Vec<ReadPlan>, ClientError> {
        let topic = &self.plan.topic;
        let known = |partition: &&usize| **partition < topic.leaders.len();
        let mine: Vec<usize> = share.partitions.iter().filter(known).copied().collect();
        let mut begins = BTreeMap::new();
        for (partition, committed) in coordinator.committed(&topic.name, &mine)? {
            let next_offset = committed.unwrap_or(self.plan.starts[partition]);
            self.member_positions.begin(partition, next_offset);
            begins.insert(partition, next_offset);
        }
        let mut plans = Vec::new();
        for (leader, partitions) in topic.partitions_by_leader() {
            let positions: Vec<_> = partitions
                .into_iter()
                .filter_map(|partition| {
                    Some(Position {
                        partition,
                        next_offset: *begins.get(&partition)?,
                        end_offset: i64::MAX,
                    })
                })
                .collect();
            if !positions.is_empty() {
                plans.push(ReadPlan {
                    topic: topic.name.clone(),
                    leader: leader.clone(),
                    brokers: topic.brokers.clone(),
                    positions,
                    limits: self.plan.limits,
                    is_scanned: self.plan.is_scanned,
                });
            }
        }
        self.commits.begin(begins);
        Ok(plans)
    }

    /// Leaves the group, so that the other members need not wait for the session timeout. Ignores errors.
    fn leave_on_exit(&mut self) {
        if self.member.identity().is_none() {
            return;
        }
        let opened = self.open_coordinator();
        let _left = opened.and_then(|mut coordinator| self.member.leave(&mut coordinator));
    }

    /// Stays out of the group for one heartbeat interval after leaving it, so that the other members notice and rebalance before it rejoins.
    fn stay_away(&self) {
        let until = Instant::now() + self.plan.settings.heartbeat_interval;
        while Instant::now() < until && !self.is_done() {
            sleep(TICK);
        }
    }
}
