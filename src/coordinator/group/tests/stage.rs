//! The test fixture: a group coordinator whose clock, log and waiting clients the test controls.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;

use super::fake_cluster::FakeCluster;
use crate::group::{
    CommitRequest, Coordinator, Effects, FetchOffsetsRequest, FetchPartitions, FetchedOffset,
    Generation, GroupAnswer, GroupError, GroupId, GroupRecord, GroupRequest, GroupRules,
    GroupState, GroupWrite, GroupWriteId, HeartbeatRequest, InstanceId, Job, JoinProtocol,
    JoinRequest, Joined, LeaveRequest, LeavingMember, MemberId, OffsetToCommit, SyncRequest,
    Synced, WriteRefused,
};
use corelog_base::model::{
    LeaderEpoch, Offset, PartitionIndex, ProducerId, TimestampMs, TopicId, TopicName,
    TransactionOutcome,
};
use corelog_io::clock::Monotonic;

pub enum Logged {
    /// A record, with its producer if it is in a transactional batch.
    Record(Option<ProducerId>, GroupRecord),
    Marker(ProducerId, TransactionOutcome),
}

pub struct Stage {
    pub coordinator: Coordinator<u32>,
    pub rules: GroupRules,
    pub cluster: Rc<FakeCluster>,
    /// The jobs that have started and not finished.
    pub jobs: VecDeque<Job>,
    pub now: Monotonic,
    pub wall: TimestampMs,
    /// How far the wall clock has jumped forward. Offset expiry ignores the jump.
    pub clock_jump_ms: i64,
    /// The committed records and markers.
    pub log: Vec<Logged>,
    /// The producers of transactional writes.
    producers: BTreeMap<GroupWriteId, ProducerId>,
    /// The writes in flight.
    pub writes: VecDeque<GroupWrite>,
    /// How many of the first `writes` have timed out. They are in the log, so none of them can be refused.
    pub timed_out_count: usize,
    /// The id that topic `t` has now; other topics have `ZERO`.
    pub topic_id: Option<TopicId>,
    pub answers: BTreeMap<u32, GroupAnswer>,
    answered: BTreeSet<u32>,
    pub asked: u32,
    /// How many generations have begun.
    pub generation_count: u64,
}

impl Stage {
    pub fn new() -> Self {
        Self::with(GroupRules {
            initial_rebalance_delay: Duration::ZERO,
            ..GroupRules::default()
        })
    }

    pub fn with(rules: GroupRules) -> Self {
        let cluster = Rc::new(FakeCluster::default());
        let mut stage = Self {
            coordinator: Coordinator::in_cluster(rules.clone(), cluster.clone()),
            cluster,
            jobs: VecDeque::new(),
            rules,
            now: Monotonic::ZERO + Duration::from_secs(1),
            wall: TimestampMs(1_000_000_000_000),
            clock_jump_ms: 0,
            log: Vec::new(),
            producers: BTreeMap::new(),
            writes: VecDeque::new(),
            timed_out_count: 0,
            topic_id: Some(TopicId::ZERO),
            answers: BTreeMap::new(),
            answered: BTreeSet::new(),
            asked: 0,
            generation_count: 0,
        };
        stage.begin();
        stage
    }

    /// Finishes loading after all records were replayed.
    fn begin(&mut self) {
        self.coordinator.loaded(self.now);
        let groups = self.coordinator.group_ids();
        let effects = self
            .coordinator
            .begin_sessions(&groups, self.now, self.wall);
        self.absorb(effects);
    }

    pub fn absorb(&mut self, effects: Effects<u32>) {
        self.jobs.extend(effects.jobs);
        self.writes.extend(effects.writes);
        self.generation_count += effects.generation_count;
        for (token, answer) in effects.answers {
            assert!(
                self.answered.insert(token),
                "{token} was answered twice, now with {answer:?}"
            );
            self.answers.insert(token, answer);
        }
    }

    /// Sends a request and returns its token. Does not commit the resulting writes.
    pub fn ask(&mut self, request: GroupRequest) -> u32 {
        let token = self.asked;
        self.asked += 1;
        let producer = match &request {
            GroupRequest::Commit(commit) => commit
                .transaction
                .as_ref()
                .map(|transaction| transaction.producer_id),
            _ => None,
        };
        let effects = self
            .coordinator
            .execute(request, token, self.now, self.wall);
        self.producers
            .extend(effects.writes.iter().map(|write| write.id).zip(producer));
        self.absorb(effects);
        token
    }

    /// Sends a request, commits all writes, and returns the response.
    pub fn call(&mut self, request: GroupRequest) -> GroupAnswer {
        let token = self.ask(request);
        self.commit_all_writes();
        self.take(token)
            .expect("the answer waits for nothing but the disk")
    }

    pub fn take(&mut self, token: u32) -> Option<GroupAnswer> {
        self.answers.remove(&token)
    }

    pub fn commit_one_write(&mut self) -> bool {
        let Some(write) = self.writes.pop_front() else {
            return false;
        };
        self.timed_out_count = self.timed_out_count.saturating_sub(1);
        let producer = self.producers.remove(&write.id);
        self.log.extend(
            write
                .records
                .into_iter()
                .map(|record| Logged::Record(producer, record)),
        );
        let effects = self.coordinator.on_committed(write.id, self.now, self.wall);
        self.absorb(effects);
        true
    }

    pub fn commit_all_writes(&mut self) {
        while self.commit_one_write() {}
    }

    /// The log without its markers.
    pub fn records(&self) -> impl DoubleEndedIterator<Item = &GroupRecord> {
        self.log.iter().filter_map(|logged| match logged {
            Logged::Record(_, record) => Some(record),
            Logged::Marker(..) => None,
        })
    }

    /// Commits all writes, and then the marker.
    pub fn marker(&mut self, producer: i64, outcome: TransactionOutcome) {
        self.commit_all_writes();
        self.log.push(Logged::Marker(ProducerId(producer), outcome));
        self.coordinator.on_marker(ProducerId(producer), outcome);
    }

    pub fn refuse_one(&mut self, why: WriteRefused) -> bool {
        let Some(write) = self.writes.remove(self.timed_out_count) else {
            return false;
        };
        let effects = self
            .coordinator
            .on_refused(write.id, why, self.now, self.wall);
        self.absorb(effects);
        true
    }

    pub fn time_out_one(&mut self) -> bool {
        let Some(write) = self.writes.get(self.timed_out_count) else {
            return false;
        };
        self.timed_out_count += 1;
        let why = WriteRefused::Unavailable;
        let effects = self
            .coordinator
            .on_timed_out(write.id, why, self.now, self.wall);
        self.absorb(effects);
        true
    }

    fn topic_ids(&self) -> impl Fn(&TopicName) -> Option<TopicId> + use<> {
        let id = self.topic_id;
        move |name| {
            if *name == topic() {
                id
            } else {
                Some(TopicId::ZERO)
            }
        }
    }

    /// Tells the coordinator that a topic was deleted. Does not commit the resulting writes.
    pub fn forget_deleted_topics(&mut self) {
        let (groups, topic_ids) = (self.coordinator.group_ids(), self.topic_ids());
        let effects = self
            .coordinator
            .forget_deleted_topics(&groups, &topic_ids, self.now, self.wall);
        self.absorb(effects);
    }

    /// Advances the clock, and ticks the coordinator at each deadline. Does not commit the resulting writes.
    pub fn advance(&mut self, duration: Duration) {
        let end = self.now + duration;
        while let Some(deadline) = self.coordinator.next_deadline().filter(|it| *it <= end) {
            self.move_to(deadline.max(self.now));
            let effects = self.tick();
            self.absorb(effects);
        }
        self.move_to(end);
    }

    fn tick(&mut self) -> Effects<u32> {
        let judging = TimestampMs(self.wall.0 - self.clock_jump_ms);
        let topic_ids = self.topic_ids();
        self.coordinator
            .tick(self.now, self.wall, judging, &topic_ids)
    }

    fn move_to(&mut self, now: Monotonic) {
        self.wall.0 += now.since(self.now).as_millis() as i64;
        self.now = now;
    }

    /// Simulates a crash and reloads the log. Uncommitted writes and pending requests are lost.
    pub fn restart(&mut self) {
        self.writes.clear();
        self.timed_out_count = 0;
        self.answered.extend(0..self.asked);
        self.jobs.clear();
        self.coordinator = Coordinator::in_cluster(self.rules.clone(), self.cluster.clone());
        self.producers.clear();
        for logged in &self.log {
            match logged {
                Logged::Marker(producer, outcome) => {
                    self.coordinator.on_marker(*producer, *outcome)
                }
                Logged::Record(producer, record) => {
                    let replayed = self.coordinator.replay(
                        *producer,
                        &record.key,
                        record.value.as_deref(),
                        |_| record.topic_id,
                    );
                    replayed.expect("what was written can be read");
                }
            }
        }
        self.begin();
    }

    /// Stops the coordinator, and checks that every request has been answered exactly once.
    pub fn stop(&mut self) {
        for (token, answer) in self.coordinator.stop() {
            assert!(self.answered.insert(token), "{token} was answered twice");
            self.answers.insert(token, answer);
        }
        let forgotten: Vec<u32> = (0..self.asked)
            .filter(|token| !self.answered.contains(token))
            .collect();
        assert!(forgotten.is_empty(), "unanswered requests: {forgotten:?}");
    }

    // ---- shorthands

    pub fn joined(&mut self, token: u32) -> Joined {
        match self.take(token) {
            Some(GroupAnswer::Join(Ok(joined))) => joined,
            other => panic!("{other:?}"),
        }
    }

    pub fn join_error(&mut self, token: u32) -> GroupError {
        match self.take(token) {
            Some(GroupAnswer::Join(Err(refused))) => refused.error,
            other => panic!("{other:?}"),
        }
    }

    pub fn synced(&mut self, token: u32) -> Synced {
        match self.take(token) {
            Some(GroupAnswer::Sync(Ok(synced))) => synced,
            other => panic!("{other:?}"),
        }
    }

    pub fn sync_error(&mut self, token: u32) -> GroupError {
        match self.take(token) {
            Some(GroupAnswer::Sync(Err(error))) => error,
            other => panic!("{other:?}"),
        }
    }

    pub fn heartbeat(
        &mut self,
        member: &MemberId,
        generation: Generation,
    ) -> Result<(), GroupError> {
        let request = HeartbeatRequest {
            group: group(),
            generation,
            member: member.clone(),
            instance: None,
        };
        match self.call(GroupRequest::Heartbeat(request)) {
            GroupAnswer::Heartbeat(result) => result,
            other => panic!("{other:?}"),
        }
    }

    /// Creates a stable group with one member.
    pub fn stable(&mut self) -> Joined {
        let token = self.ask(join(&[]));
        let joined = self.joined(token);
        let token = self.ask(sync(&joined, &[(&joined.member, b"all")]));
        self.commit_all_writes();
        assert_eq!(&self.synced(token).assignment[..], b"all");
        joined
    }

    pub fn state(&mut self) -> GroupState {
        self.commit_all_writes();
        self.state_without_writing()
    }

    pub fn state_without_writing(&mut self) -> GroupState {
        let token = self.ask(GroupRequest::Describe(group()));
        match self.take(token) {
            Some(GroupAnswer::Describe(Ok(described))) => described.state,
            Some(GroupAnswer::Describe(Err(GroupError::GroupNotFound))) => GroupState::Dead,
            other => panic!("{other:?}"),
        }
    }

    /// Commits all writes, and then fetches the partition's offset.
    pub fn fetch(&mut self, partition: i32) -> Option<i64> {
        self.commit_all_writes();
        self.fetched(partition)
            .committed
            .map(|committed| committed.offset.0)
    }

    /// Returns the full OffsetFetch result for one partition, without committing any writes first.
    pub fn fetched(&mut self, partition: i32) -> FetchedOffset {
        let request = FetchOffsetsRequest {
            member: None,
            group: group(),
            partitions: FetchPartitions::These(vec![crate::group::TopicPartitions {
                topic: topic(),
                topic_id: TopicId::ZERO,
                partitions: vec![PartitionIndex(partition)],
            }]),
        };
        let token = self.ask(GroupRequest::FetchOffsets(request));
        match self.take(token) {
            Some(GroupAnswer::FetchOffsets(Ok(mut found))) => found.remove(0),
            other => panic!("{other:?}"),
        }
    }

    /// Fetches the partition's offset without committing any writes first.
    pub fn peek(&mut self, partition: i32) -> Option<i64> {
        self.fetched(partition)
            .committed
            .map(|committed| committed.offset.0)
    }

    /// Commits one offset and returns its result.
    pub fn commit(&mut self, request: CommitRequest) -> Result<(), GroupError> {
        match self.call(GroupRequest::Commit(request)) {
            GroupAnswer::Commit(results) => results[0],
            other => panic!("{other:?}"),
        }
    }
}

pub fn group() -> GroupId {
    GroupId::new("g")
}

pub fn topic() -> TopicName {
    TopicName::new("t").expect("a legal name")
}

/// The protocol metadata of a consumer that subscribes to `topics`.
pub fn subscription(topics: &[&str]) -> Bytes {
    let mut metadata = vec![0, 1];
    metadata.extend((topics.len() as i32).to_be_bytes());
    for topic in topics {
        metadata.extend((topic.len() as i16).to_be_bytes());
        metadata.extend(topic.as_bytes());
    }
    metadata.extend((-1i32).to_be_bytes());
    metadata.into()
}

pub fn protocol(name: &str, metadata: &Bytes) -> JoinProtocol {
    JoinProtocol {
        name: name.into(),
        metadata: metadata.clone(),
    }
}

/// The first JoinGroup of a dynamic member, without the MEMBER_ID_REQUIRED step. The protocol is `range` if `protocols` is empty.
pub fn join_request(protocols: &[&str]) -> JoinRequest {
    let names = match protocols {
        [] => &["range"],
        named => named,
    };
    let metadata = subscription(&["t"]);
    JoinRequest {
        group: group(),
        member: MemberId::new(""),
        instance: None,
        client_id: "client".into(),
        client_host: "/127.0.0.1".into(),
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 60_000,
        protocol_type: "consumer".into(),
        protocols: names.iter().map(|name| protocol(name, &metadata)).collect(),
        member_id_required: false,
        can_skip_assignment: false,
        fresh: uuid::Uuid::new_v4(),
    }
}

pub fn join(protocols: &[&str]) -> GroupRequest {
    GroupRequest::Join(join_request(protocols))
}

pub fn rejoin(member: &MemberId) -> GroupRequest {
    GroupRequest::Join(JoinRequest {
        member: member.clone(),
        ..join_request(&[])
    })
}

pub fn join_static(instance: &str) -> JoinRequest {
    JoinRequest {
        instance: Some(InstanceId::new(instance)),
        ..join_request(&[])
    }
}

pub fn sync(joined: &Joined, assignments: &[(&MemberId, &'static [u8])]) -> GroupRequest {
    let assignments = assignments.iter();
    GroupRequest::Sync(SyncRequest {
        group: group(),
        generation: joined.generation,
        member: joined.member.clone(),
        instance: None,
        protocol_type: None,
        protocol_name: None,
        assignments: assignments
            .map(|(member, assignment)| ((*member).clone(), Bytes::from_static(assignment)))
            .collect(),
    })
}

pub fn leave(members: &[&MemberId]) -> GroupRequest {
    let members = members.iter().map(|member| LeavingMember {
        member: (*member).clone(),
        instance: None,
    });
    GroupRequest::Leave(LeaveRequest {
        group: group(),
        members: members.collect(),
    })
}

pub fn offset(partition: i32, offset: i64) -> OffsetToCommit {
    OffsetToCommit {
        topic: topic(),
        topic_id: TopicId::ZERO,
        partition: PartitionIndex(partition),
        offset: Offset(offset),
        leader_epoch: LeaderEpoch(3),
        metadata: "meta".into(),
    }
}

/// A commit from a client that is not a member of the group.
pub fn simple_commit(partition: i32, at: i64) -> CommitRequest {
    CommitRequest {
        group: group(),
        generation: Generation::NONE,
        member: MemberId::new(""),
        instance: None,
        retention_ms: None,
        offsets: vec![offset(partition, at)],
        transaction: None,
        supports_member_epoch: false,
    }
}

pub fn member_commit(joined: &Joined, partition: i32, at: i64) -> CommitRequest {
    CommitRequest {
        generation: joined.generation,
        member: joined.member.clone(),
        ..simple_commit(partition, at)
    }
}

pub fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}
