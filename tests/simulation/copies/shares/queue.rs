//! A queue of jobs whose topic and share group have no configs, and its workers. A violation is a
//! panic.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use corelog_base::record::encode::BatchBuilder;
use corelog_io::clock::Clock;
use corelog_io::simulation::trace_line;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::share_acknowledge_request::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
};
use kafka_protocol::messages::share_fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{
    CreatePartitionsRequest, DescribeShareGroupOffsetsRequest, FindCoordinatorRequest, GroupId,
    MetadataRequest, ProduceRequest, ShareAcknowledgeRequest, ShareFetchRequest,
    ShareGroupHeartbeatRequest,
};
use uuid::Uuid;

use crate::admin::{text, topic_name};
use crate::copies::load::{Connection, Load, think};

pub const TOPIC: &str = "jobs";
pub const GROUP: &str = "workers";

const JOIN: i32 = 0;
const LEAVE: i32 = -1;
const ACCEPT: i8 = 1;

/// A partition and an offset.
pub type Job = (i32, i64);

pub struct Queue {
    pub load: Rc<Load>,
    /// The jobs from before the group's subscription, which `latest` skips.
    old: RefCell<BTreeSet<Job>>,
    /// The acknowledged jobs that the group must get.
    due: RefCell<BTreeSet<Job>>,
    delivered: RefCell<BTreeSet<Job>>,
    accepted: RefCell<BTreeSet<Job>>,
    /// The partitions in which the group has started, or that were added after its subscription.
    read: RefCell<BTreeSet<i32>>,
    pub are_workers_stopped: Cell<bool>,
}

impl Queue {
    pub fn new(load: &Rc<Load>) -> Rc<Self> {
        Rc::new(Self {
            load: load.clone(),
            old: RefCell::default(),
            due: RefCell::default(),
            delivered: RefCell::default(),
            accepted: RefCell::default(),
            read: RefCell::default(),
            are_workers_stopped: Cell::new(true),
        })
    }

    pub fn read_partitions(&self) -> Vec<i32> {
        self.read.borrow().iter().copied().collect()
    }

    pub fn is_drained(&self) -> bool {
        self.due.borrow().is_subset(&self.delivered.borrow())
    }

    pub fn partition_count(&self) -> i32 {
        let image = self.load.image();
        image
            .topic(TOPIC)
            .map_or(0, |topic| topic.partition_count())
    }

    pub async fn grow(&self, added_count: i32) {
        let (before, count) = (self.partition_count(), self.partition_count() + added_count);
        let topic = CreatePartitionsTopic::default()
            .with_name(topic_name(TOPIC))
            .with_count(count)
            .with_assignments(None);
        let request = CreatePartitionsRequest::default().with_topics(vec![topic]);
        while self.partition_count() < count {
            self.load.any_broker().ask(3, &request).await;
            think(100).await;
        }
        if !self.read.borrow().is_empty() {
            self.read.borrow_mut().extend(before..count);
        }
    }

    /// Retries one batch until it is acknowledged.
    pub async fn produce(&self, partition: i32, job_count: i64) {
        let add = |batch: BatchBuilder, _| batch.record(Clock::system().now(), None, Some(b"job"));
        let batch = (0..job_count).fold(BatchBuilder::new(), add);
        let data = PartitionProduceData::default()
            .with_index(partition)
            .with_records(Some(batch.build().into()));
        let topic = TopicProduceData::default()
            .with_name(topic_name(TOPIC))
            .with_partition_data(vec![data]);
        let request = ProduceRequest::default()
            .with_acks(-1)
            .with_timeout_ms(3_000)
            .with_topic_data(vec![topic]);
        let base = loop {
            if let Some((broker, _)) = self.by_leader(&[partition]).await.pop_first()
                && let Some(response) = Connection::to(broker).ask(9, &request).await
                && let answer = &response.responses[0].partition_responses[0]
                && answer.error_code == 0
            {
                break answer.base_offset;
            }
            think(200).await;
        };
        let is_read = self.read.borrow().contains(&partition);
        let jobs = if is_read { &self.due } else { &self.old };
        (jobs.borrow_mut()).extend((base..base + job_count).map(|offset| (partition, offset)));
    }

    /// Groups the partitions by the leaders that a random broker knows.
    pub async fn by_leader(&self, partitions: &[i32]) -> BTreeMap<i32, Vec<i32>> {
        let request = MetadataRequest::default().with_topics(None);
        let response = self.load.any_broker().ask(12, &request).await;
        let topics = response.into_iter().flat_map(|response| response.topics);
        let own = topics.filter(|topic| topic.name == Some(topic_name(TOPIC)));
        let mut led = BTreeMap::<_, Vec<_>>::new();
        for state in own.flat_map(|topic| topic.partitions) {
            if state.leader_id.0 >= 0 && partitions.contains(&state.partition_index) {
                (led.entry(state.leader_id.0).or_default()).push(state.partition_index);
            }
        }
        led
    }

    /// A member subscribes, fetches from one partition until the group has started there, and leaves.
    pub async fn start_in(self: &Rc<Self>, partition: i32) {
        while !(self.start_offsets().await).is_some_and(|starts| starts.contains_key(&partition)) {
            if self.heartbeat("first", JOIN).await.is_some()
                && let Some((broker, led)) = self.by_leader(&[partition]).await.pop_first()
            {
                Session::new(self, "first", broker, led).fetch(1).await;
            }
            think(200).await;
        }
        self.read.borrow_mut().insert(partition);
        self.leave("first").await;
    }

    /// Accepts every job until the workers are stopped.
    pub async fn work(self: Rc<Self>, member: &'static str) {
        while !self.are_workers_stopped.get() {
            let assigned = self.heartbeat(member, JOIN).await.unwrap_or_default();
            for (broker, led) in self.by_leader(&assigned).await {
                let mut session = Session::new(&self, member, broker, led);
                while let Some(jobs) = session.fetch(500).await.filter(|jobs| !jobs.is_empty()) {
                    session.accept(&jobs).await;
                }
            }
            self.check_nothing_skipped().await;
            think(500).await;
        }
        self.leave(member).await;
    }

    async fn check_nothing_skipped(&self) {
        let starts = self.start_offsets().await.unwrap_or_default();
        for (partition, offset) in self.due.borrow().difference(&self.delivered.borrow()) {
            assert!(
                starts.get(partition).is_none_or(|start| start <= offset),
                "a job is skipped: {offset} of partition {partition}"
            );
        }
    }

    async fn leave(&self, member: &str) {
        while self.heartbeat(member, LEAVE).await.is_none() {
            think(200).await;
        }
    }

    /// Returns the member's partitions.
    async fn heartbeat(&self, member: &str, epoch: i32) -> Option<Vec<i32>> {
        let request = ShareGroupHeartbeatRequest::default()
            .with_group_id(GroupId(text(GROUP)))
            .with_member_id(text(member))
            .with_member_epoch(epoch)
            .with_subscribed_topic_names((epoch == JOIN).then(|| vec![topic_name(TOPIC)]));
        let response = self.coordinator().await?.ask(1, &request).await?;
        match ResponseError::try_from_code(response.error_code) {
            None | Some(ResponseError::UnknownMemberId) => {}
            Some(error) if error.is_retriable() => return None,
            Some(error) => panic!("a heartbeat fails with {error:?}"),
        }
        let topics = (response.assignment.into_iter()).flat_map(|own| own.topic_partitions);
        Some(topics.flat_map(|topic| topic.partitions).collect())
    }

    async fn start_offsets(&self) -> Option<BTreeMap<i32, i64>> {
        let group = DescribeShareGroupOffsetsRequestGroup::default()
            .with_group_id(GroupId(text(GROUP)))
            .with_topics(None);
        let request = DescribeShareGroupOffsetsRequest::default().with_groups(vec![group]);
        let response = self.coordinator().await?.ask(0, &request).await?;
        let described = response.groups[0].topics.first()?.partitions.iter();
        let starts = described.map(|offset| (offset.partition_index, offset.start_offset));
        Some(starts.collect())
    }

    async fn coordinator(&self) -> Option<Connection> {
        let request = FindCoordinatorRequest::default().with_key(text(GROUP));
        let found = self.load.any_broker().ask(3, &request).await?;
        (found.error_code == 0).then(|| Connection::to(found.node_id.0))
    }

    fn topic_id(&self) -> Uuid {
        self.load.image().topic(TOPIC).expect("it was made").id.0
    }
}

/// A share session, which ends with its connection.
pub struct Session {
    queue: Rc<Queue>,
    member: &'static str,
    connection: Connection,
    partitions: Vec<i32>,
    epoch: i32,
}

impl Session {
    pub fn new(queue: &Rc<Queue>, member: &'static str, broker: i32, partitions: Vec<i32>) -> Self {
        Self {
            queue: queue.clone(),
            member,
            connection: Connection::to(broker),
            partitions,
            epoch: 0,
        }
    }

    /// `None` if the session is lost.
    pub async fn fetch(&mut self, job_count: i32) -> Option<Vec<Job>> {
        let partitions = (self.partitions.iter())
            .map(|index| FetchPartition::default().with_partition_index(*index));
        let topic = FetchTopic::default()
            .with_topic_id(self.queue.topic_id())
            .with_partitions(partitions.collect());
        let request = ShareFetchRequest::default()
            .with_group_id(Some(GroupId(text(GROUP))))
            .with_member_id(Some(text(self.member)))
            .with_share_session_epoch(self.next_epoch())
            .with_max_wait_ms(30)
            .with_min_bytes(1)
            .with_max_records(job_count)
            .with_topics(vec![topic]);
        let accepted = self.queue.accepted.borrow().clone();
        let response = self.connection.ask(1, &request).await?;
        let mut jobs = Vec::new();
        for answer in response
            .responses
            .iter()
            .flat_map(|topic| &topic.partitions)
        {
            let runs = answer.acquired_records.iter();
            let offsets = runs.flat_map(|run| run.first_offset..=run.last_offset);
            jobs.extend(offsets.map(|offset| (answer.partition_index, offset)));
        }
        if !jobs.is_empty() {
            trace_line(format_args!("{} gets the jobs {jobs:?}", self.member));
        }
        for job in &jobs {
            let is_old = self.queue.old.borrow().contains(job);
            assert!(
                !is_old,
                "a job from before the subscription is delivered: {job:?}"
            );
            assert!(
                !accepted.contains(job),
                "an accepted job is delivered again: {job:?}"
            );
        }
        self.queue.delivered.borrow_mut().extend(&jobs);
        (response.error_code == 0).then_some(jobs)
    }

    /// Returns whether the broker has confirmed all acceptances.
    pub async fn accept(&mut self, jobs: &[Job]) -> bool {
        let partitions = jobs.chunk_by(|a, b| a.0 == b.0).map(|jobs| {
            let batches = jobs.iter().map(|(_, offset)| {
                AcknowledgementBatch::default()
                    .with_first_offset(*offset)
                    .with_last_offset(*offset)
                    .with_acknowledge_types(vec![ACCEPT])
            });
            AcknowledgePartition::default()
                .with_partition_index(jobs[0].0)
                .with_acknowledgement_batches(batches.collect())
        });
        let topic = AcknowledgeTopic::default()
            .with_topic_id(self.queue.topic_id())
            .with_partitions(partitions.collect());
        let request = ShareAcknowledgeRequest::default()
            .with_group_id(Some(GroupId(text(GROUP))))
            .with_member_id(Some(text(self.member)))
            .with_share_session_epoch(self.next_epoch())
            .with_topics(vec![topic]);
        let is_confirmed = (self.connection.ask(1, &request).await).is_some_and(|response| {
            let mut answers = response
                .responses
                .iter()
                .flat_map(|topic| &topic.partitions);
            response.error_code == 0 && answers.all(|answer| answer.error_code == 0)
        });
        if is_confirmed {
            self.queue.accepted.borrow_mut().extend(jobs);
            self.queue.load.counts.borrow_mut().commits += 1;
        }
        is_confirmed
    }

    fn next_epoch(&mut self) -> i32 {
        self.epoch += 1;
        self.epoch - 1
    }
}
