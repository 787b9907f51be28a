//! Tests with random schedules. Clients join, work, crash, return and stall. Writes time out or are refused, and the coordinator restarts.
//! These invariants must hold after every step:
//! - A partition has one owner in each generation.
//! - No commit from an old generation takes effect.
//! - No request waits longer than a rebalance may take.
//! - Committed offsets are not lost.
//!
//! Once the faults stop, the group must become stable with all its members.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::stage::{
    Stage, group, join_request, member_commit, protocol, seconds, subscription, topic,
};
use crate::group::record::{OffsetValue, encode_offset_key};
use crate::group::{
    Generation, GroupAnswer, GroupError, GroupRequest, GroupRules, GroupState, HeartbeatRequest,
    InstanceId, JoinRequest, Joined, LeaveRequest, LeavingMember, MemberId, SyncRequest,
    WriteRefused,
};
use corelog_base::model::PartitionIndex;

const CLIENTS: usize = 6;
const PARTITIONS: i32 = 7;
const REBALANCE_MS: i32 = 20_000;
/// The longest time that a request may wait for its response: a rebalance timeout, the initial rebalance delay and one step of the test clock.
const WAIT_MAX: Duration = Duration::from_secs(30);

enum Phase {
    Out,
    Joining(u32),
    Joined(Joined),
    Syncing(u32, Joined),
    In(Joined),
}

struct Client {
    /// Set for static members.
    instance: Option<InstanceId>,
    member: MemberId,
    topics: usize,
    phase: Phase,
}

struct Schedule {
    stage: Stage,
    random: StdRng,
    clients: Vec<Client>,
    /// The client that was assigned each partition, by generation and partition.
    owners: BTreeMap<(Generation, i32), usize>,
    /// The newest generation that any client has seen in a response.
    newest: Generation,
    /// The commits in flight, by token: the partition, the offset, and whether the commit may succeed.
    committing: BTreeMap<u32, (i32, i64, bool)>,
    committed: BTreeMap<i32, i64>,
    /// The requests that wait for other members, by token, each with the time that it has waited.
    waiting: BTreeMap<u32, Duration>,
    next_offset: i64,
}

impl Schedule {
    fn new(seed: u64) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let stage = Stage::with(GroupRules {
            initial_rebalance_delay: seconds(random.random_range(0..4)),
            offsets_retention_check_interval: seconds(1_000_000),
            ..GroupRules::default()
        });
        let clients = (0..CLIENTS).map(|number| Client {
            instance: (number % 2 == 0).then(|| InstanceId::new(&format!("i{number}"))),
            member: MemberId::new(""),
            topics: 1,
            phase: Phase::Out,
        });
        Self {
            clients: clients.collect(),
            stage,
            random,
            owners: BTreeMap::new(),
            newest: Generation::BEFORE_FIRST,
            committing: BTreeMap::new(),
            committed: BTreeMap::new(),
            waiting: BTreeMap::new(),
            next_offset: 0,
        }
    }

    fn step(&mut self) {
        match self.random.random_range(0..100) {
            0..60 => {
                let number = self.random.random_range(0..CLIENTS);
                match self.random.random_range(0..20) {
                    0 => self.crash(number),
                    1 => self.leave(number),
                    2 => self.clients[number].topics = self.random.random_range(1..3),
                    _ => self.act(number),
                }
            }
            60..82 => {
                self.stage.commit_one_write();
            }
            82..85 => {
                self.stage.time_out_one();
            }
            85..87 => {
                self.stage.refuse_one(WriteRefused::Unavailable);
            }
            87..99 => {
                let ms = self.random.random_range(0..4_000);
                self.pass(Duration::from_millis(ms));
            }
            _ => self.restart(),
        }
        self.observe();
    }

    /// Advances the clock. The time counts against waiting requests only while no write is in flight.
    fn pass(&mut self, duration: Duration) {
        let is_written = self.stage.writes.is_empty();
        self.stage.advance(duration);
        if is_written && self.stage.writes.is_empty() {
            for waited in self.waiting.values_mut() {
                *waited += duration;
            }
        }
    }

    /// Checks the responses of this step.
    fn observe(&mut self) {
        for (token, answer) in &self.stage.answers {
            self.waiting.remove(token);
            match answer {
                GroupAnswer::Join(Ok(joined)) => self.newest = self.newest.max(joined.generation),
                GroupAnswer::Commit(results) => {
                    if let Some((partition, offset, may_succeed)) = self.committing.remove(token)
                        && results[0].is_ok()
                    {
                        assert!(may_succeed, "a commit of an old generation was taken");
                        self.committed.insert(partition, offset);
                    }
                }
                _ => {}
            }
        }
        for (token, waited) in &self.waiting {
            assert!(*waited < WAIT_MAX, "{token} has waited for {waited:?}");
        }
        for partition in 0..PARTITIONS {
            let seen = self.stage.peek(partition);
            assert_eq!(seen, self.stage.logged_offset(partition));
            assert!(seen >= self.committed.get(&partition).copied());
        }
    }

    /// Lets a client take its next step in the group protocol.
    fn act(&mut self, number: usize) {
        let phase = std::mem::replace(&mut self.clients[number].phase, Phase::Out);
        let next = match phase {
            Phase::Out => {
                self.clients[number].member = MemberId::new("");
                self.join(number)
            }
            Phase::Joining(token) => match self.stage.take(token) {
                None => Phase::Joining(token),
                Some(GroupAnswer::Join(Ok(joined))) => {
                    self.clients[number].member = joined.member.clone();
                    Phase::Joined(joined)
                }
                Some(GroupAnswer::Join(Err(refused))) => {
                    if refused.error == GroupError::MemberIdRequired {
                        self.clients[number].member = refused.member;
                        self.join(number)
                    } else {
                        Phase::Out
                    }
                }
                other => panic!("{other:?}"),
            },
            Phase::Joined(joined) => self.sync(number, joined),
            Phase::Syncing(token, joined) => match self.stage.take(token) {
                None => Phase::Syncing(token, joined),
                Some(GroupAnswer::Sync(Ok(synced))) => {
                    self.own(number, joined.generation, &synced.assignment);
                    Phase::In(joined)
                }
                Some(GroupAnswer::Sync(Err(GroupError::RebalanceInProgress))) => self.join(number),
                Some(GroupAnswer::Sync(Err(_))) => Phase::Out,
                other => panic!("{other:?}"),
            },
            Phase::In(joined) => self.work(number, joined),
        };
        self.clients[number].phase = next;
    }

    fn join(&mut self, number: usize) -> Phase {
        let client = &self.clients[number];
        let topics = &["t", "u"][..client.topics];
        let request = JoinRequest {
            member: client.member.clone(),
            instance: client.instance.clone(),
            session_timeout_ms: 10_000,
            rebalance_timeout_ms: REBALANCE_MS,
            protocols: vec![protocol("range", &subscription(topics))],
            member_id_required: number >= 3,
            can_skip_assignment: number == 2,
            ..join_request(&[])
        };
        let token = self.stage.ask(GroupRequest::Join(request));
        self.waiting.insert(token, Duration::ZERO);
        Phase::Joining(token)
    }

    fn sync(&mut self, number: usize, joined: Joined) -> Phase {
        let mut shares: Vec<Vec<u8>> = vec![Vec::new(); joined.members.len()];
        if !shares.is_empty() {
            // Any assignment will do, as long as each partition goes to exactly one member.
            let first = self.random.random_range(0..shares.len());
            for partition in 0..PARTITIONS {
                let to = (first + partition as usize) % joined.members.len();
                shares[to].push(partition as u8);
            }
        }
        if joined.skip_assignment {
            shares.clear();
        }
        let members = joined.members.iter().map(|member| member.member.clone());
        let token = self.stage.ask(GroupRequest::Sync(SyncRequest {
            group: group(),
            generation: joined.generation,
            member: joined.member.clone(),
            instance: self.clients[number].instance.clone(),
            protocol_type: Some("consumer".into()),
            protocol_name: Some("range".into()),
            assignments: members.zip(shares.into_iter().map(Bytes::from)).collect(),
        }));
        self.waiting.insert(token, Duration::ZERO);
        Phase::Syncing(token, joined)
    }

    fn own(&mut self, number: usize, generation: Generation, assignment: &[u8]) {
        for partition in assignment {
            let owner = (generation, i32::from(*partition));
            let before = self.owners.insert(owner, number);
            assert!(
                before.is_none_or(|before| before == number),
                "{owner:?} has two owners: {before:?} and {number}"
            );
        }
    }

    fn work(&mut self, number: usize, joined: Joined) -> Phase {
        if self.random.random_bool(0.5) {
            self.commit(&joined);
            return Phase::In(joined);
        }
        match self.heartbeat(number, &joined) {
            Ok(()) => Phase::In(joined),
            Err(GroupError::RebalanceInProgress) => self.join(number),
            Err(_) => Phase::Out,
        }
    }

    fn heartbeat(&mut self, number: usize, joined: &Joined) -> Result<(), GroupError> {
        let token = self.stage.ask(GroupRequest::Heartbeat(HeartbeatRequest {
            group: group(),
            generation: joined.generation,
            member: joined.member.clone(),
            instance: self.clients[number].instance.clone(),
        }));
        match self.stage.take(token) {
            Some(GroupAnswer::Heartbeat(result)) => result,
            other => panic!("{other:?}"),
        }
    }

    fn commit(&mut self, joined: &Joined) {
        let partition = self.random.random_range(0..PARTITIONS);
        let offset = self.next_offset;
        self.next_offset += 1;
        let request = member_commit(joined, partition, offset);
        let may_succeed = joined.generation >= self.newest;
        let token = self.stage.ask(GroupRequest::Commit(request));
        self.committing
            .insert(token, (partition, offset, may_succeed));
    }

    /// Crashes a client. It loses its state and never reads the responses to its pending requests.
    fn crash(&mut self, number: usize) {
        self.clients[number].phase = Phase::Out;
    }

    fn leave(&mut self, number: usize) {
        if let Phase::In(joined) = &self.clients[number].phase {
            let member = joined.member.clone();
            let instance = self.clients[number].instance.clone();
            self.stage.ask(GroupRequest::Leave(LeaveRequest {
                group: group(),
                members: vec![LeavingMember { member, instance }],
            }));
            self.clients[number].phase = Phase::Out;
        }
    }

    /// Restarts the coordinator. Clients lose their connections and retry, and members keep their ids.
    fn restart(&mut self) {
        self.stage.restart();
        self.committing.clear();
        self.waiting.clear();
        for client in &mut self.clients {
            if matches!(client.phase, Phase::Joining(_) | Phase::Syncing(..)) {
                client.phase = Phase::Out;
            }
        }
        self.stage.answers.clear();
        // No assignment of an uncommitted generation has reached a client, so the generation's number may be reused.
        self.newest = self.stage.logged_generation();
        let newest = self.newest;
        let lost = self
            .owners
            .keys()
            .find(|(generation, _)| *generation > newest);
        assert_eq!(
            lost, None,
            "a generation was handed out before it was on disk"
        );
    }

    /// Stops injecting faults and gives the group time to become stable. Only the first `alive` clients keep running.
    fn settle(&mut self, alive: usize) {
        for number in alive..CLIENTS {
            self.crash(number);
        }
        for _ in 0..100 {
            for number in 0..alive {
                for _ in 0..4 {
                    self.act(number);
                    self.stage.commit_all_writes();
                    self.observe();
                }
            }
            self.pass(seconds(1));
            self.stage.commit_all_writes();
            self.observe();
        }
        let in_generation: Vec<Generation> = self
            .clients
            .iter()
            .filter_map(|client| match &client.phase {
                Phase::In(joined) => Some(joined.generation),
                _ => None,
            })
            .collect();
        assert_eq!(in_generation.len(), alive, "a client is not in the group");
        assert!(in_generation.iter().all(|it| *it == in_generation[0]));
        for partition in 0..PARTITIONS {
            let owner = self.owners.get(&(in_generation[0], partition));
            assert!(
                owner.is_some_and(|owner| *owner < alive),
                "{partition} has no owner"
            );
        }
        assert_eq!(self.stage.state(), GroupState::Stable);
    }
}

impl Stage {
    /// The partition's last offset below the high watermark.
    fn logged_offset(&self, partition: i32) -> Option<i64> {
        let key = encode_offset_key(&group(), &topic(), PartitionIndex(partition));
        let last = self.records().rfind(|record| record.key == key)?;
        let value = OffsetValue::decode(last.value.as_ref()?);
        Some(value.expect("what was written can be read").offset.0)
    }

    /// The group's generation in the committed log.
    fn logged_generation(&self) -> Generation {
        let is_group = |key: &[u8]| key.starts_with(b"\0\x02");
        let mut records = self.records().rev();
        let last = records.find(|record| is_group(&record.key));
        let value = last.and_then(|record| record.value.clone());
        value.map_or(Generation::BEFORE_FIRST, |value| {
            let decoded = crate::group::record::GroupValue::decode(&value);
            decoded.expect("what was written can be read").generation
        })
    }
}

fn run(seed: u64) {
    println!("seed {seed}");
    let mut schedule = Schedule::new(seed);
    for _ in 0..600 {
        schedule.step();
    }
    let alive = schedule.random.random_range(1..=CLIENTS);
    schedule.settle(alive);
    let committed = schedule.committed.clone();
    schedule.restart();
    schedule.observe();
    assert_eq!(schedule.committed, committed);
    schedule.stage.stop();
}

#[test]
fn the_group_invariants_hold_under_random_schedules() {
    let first = corelog_io::random::test_seed();
    (first..first + 20).for_each(run);
}
