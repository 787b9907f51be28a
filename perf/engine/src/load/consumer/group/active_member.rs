//! Sends a member's heartbeats and commits while its reader threads fetch.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::sleep;
use std::time::{Duration, Instant};

use super::member_positions::MemberPositions;
use super::protocol::Membership;
use super::rotation::Rotation;
use super::{MemberPlan, Shared};
use crate::kafka::client::coordinator::Coordinator;
use crate::kafka::client::error::{ClientError, ErrorCode};
use crate::load::consumer::tail::Following;
use crate::probe::histogram::LatencyHistogram;

/// How often a member checks whether a heartbeat or commit is due.
const TICK: Duration = Duration::from_millis(10);

/// How often a member asks the coordinator whether all planned members have joined. It asks only until the load begins.
const DESCRIBE_INTERVAL: Duration = Duration::from_millis(500);

/// Why a member stopped reading.
pub enum End {
    /// The group is rebalancing.
    Rebalance,
    /// The member must leave its group temporarily, because the benchmark forces a rebalance.
    Away,
    Done,
}

/// A member's committed offsets and commit statistics.
pub struct Commits {
    /// The offsets last committed in the current generation.
    last: BTreeMap<usize, i64>,
    due: Instant,
    count: u64,
    latency: LatencyHistogram,
}

impl Commits {
    pub fn new() -> Self {
        Self {
            last: BTreeMap::new(),
            due: Instant::now(),
            count: 0,
            latency: LatencyHistogram::new(),
        }
    }

    /// Starts a new generation from the group's committed offsets.
    pub fn begin(&mut self, committed: BTreeMap<usize, i64>) {
        self.last = committed;
    }

    pub fn count(&self) -> u64 {
        self.count
    }

    pub fn into_latency(self) -> LatencyHistogram {
        self.latency
    }
}

/// A member's state during one generation.
pub struct ActiveMember<'a> {
    pub(super) plan: &'a MemberPlan,
    pub(super) following: &'a Following,
    pub(super) member_positions: &'a MemberPositions,
    pub(super) shared: &'a Shared,
    pub(super) commits: &'a mut Commits,
    pub(super) rotation: Option<&'a Rotation>,
    pub(super) member: &'a mut Membership,
    pub(super) complete: &'a AtomicBool,
}

impl ActiveMember<'_> {
    /// Sends heartbeats and commits until the member must stop reading.
    pub fn heartbeat_and_commit(
        &mut self,
        coordinator: &mut Coordinator,
    ) -> Result<End, ClientError> {
        let settings = self.plan.settings;
        let mut heartbeat_due = Instant::now() + self.member.heartbeat_interval(self.plan);
        let mut describe_due = Instant::now();
        self.commits.due = Instant::now() + settings.commit_interval;
        loop {
            if self.shared.done.load(Relaxed) {
                return Ok(End::Done);
            }
            if self.is_to_be_away() {
                return Ok(End::Away);
            }
            let now = Instant::now();
            if now >= describe_due && self.following.begun.get().is_none() {
                if self.member.stable_member_count(coordinator)? == Some(self.plan.members as usize)
                {
                    self.complete.store(true, Relaxed);
                }
                describe_due = now + DESCRIBE_INTERVAL;
            }
            let mut result = Ok(());
            if now >= heartbeat_due {
                match self.member.heartbeat(coordinator) {
                    Ok(true) => return Ok(End::Rebalance),
                    response => result = response.map(drop),
                }
                heartbeat_due = now + self.member.heartbeat_interval(self.plan);
            }
            if result.is_ok() && now >= self.commits.due {
                result = self.commit(coordinator);
                self.commits.due = Instant::now() + settings.commit_interval;
            }
            match result {
                Err(error) if refusal(&error) == Some(ErrorCode::REBALANCE_IN_PROGRESS) => {
                    return Ok(End::Rebalance);
                }
                result => result?,
            }
            self.wait();
        }
    }

    /// Sleeps for one tick. With a commit interval of zero, it wakes as soon as there is an offset to commit.
    fn wait(&self) {
        match self.plan.settings.commit_interval.is_zero() {
            true => self
                .member_positions
                .wait_while(|| self.uncommitted().is_empty(), TICK),
            false => sleep(TICK),
        }
    }

    fn is_to_be_away(&self) -> bool {
        self.rotation
            .zip(self.following.elapsed())
            .is_some_and(|(rotation, elapsed)| rotation.is_due(elapsed))
    }

    fn uncommitted(&self) -> Vec<(usize, i64)> {
        let last = self.commits.last.iter();
        last.map(|(partition, last)| (*partition, self.member_positions.next(*partition), last))
            .filter(|(_, next, last)| next != *last)
            .map(|(partition, next, _)| (partition, next))
            .collect()
    }

    /// Commits the offsets of the partitions whose position has advanced since the last commit.
    pub fn commit(&mut self, coordinator: &mut Coordinator) -> Result<(), ClientError> {
        let moved = self.uncommitted();
        if moved.is_empty() {
            return Ok(());
        }
        let sent = Instant::now();
        self.member
            .commit(coordinator, &self.plan.topic.name, &moved)?;
        let latency_ns = sent.elapsed().as_nanos() as u64;
        self.commits.last.extend(moved);
        if self.following.begun.get().is_some() {
            self.commits.count += 1;
            self.commits.latency.record_ns(latency_ns);
        }
        Ok(())
    }
}

/// The broker's error code, if the error has one.
pub fn refusal(error: &ClientError) -> Option<ErrorCode> {
    match error {
        ClientError::Refused { code, .. } => Some(*code),
        _ => None,
    }
}
