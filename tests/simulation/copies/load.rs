//! The state that the clients of a seed share.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use corelog_base::model::{Offset, PartitionIndex, TopicId, TopicPartition};
use corelog_io::clock::Clock;
use corelog_io::executor::sleep;
use corelog_io::random::up_to;
use corelog_io::simulation::NodeId;
use corelog_metadata::{MetadataImage, Partition};
use corelog_tiering::{Key, SimulatedStore};
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::MetadataRequest;
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::protocol::Request;
use uuid::Uuid;

use super::history::History;
use super::journal::Journals;
use super::mover::Moves;
use super::transactions::ledger::Ledger;
use crate::broker::PORT;
use crate::counts::Counts;
use crate::fetch_session::FetchSession;
use crate::ledger::Place;
use crate::wire::{Client, Lost};

/// The test topics. Each has one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Topic {
    Kept,
    Deleting,
    Compacted,
}

impl Topic {
    pub const ALL: [Self; 3] = [Self::Kept, Self::Deleting, Self::Compacted];

    pub fn name(self) -> &'static str {
        ["kept", "deleting", "compacted"][self as usize]
    }
}

/// The kinds of client requests whose last success is tracked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    AcksAll,
    AcksLeader,
    Fetch,
    ListLatest,
}

pub struct Load {
    brokers: Range<usize>,
    clock: Clock,
    histories: [RefCell<History>; 3],
    /// The newest metadata image of any node. Only the checks use it: clients find leaders with Metadata requests.
    image: RefCell<Arc<MetadataImage>>,
    /// The group's acknowledged offset commits, each with its time.
    pub commits: RefCell<Vec<(i64, Duration)>>,
    /// Incremented whenever all replicas lose their unsynced records. Responses to requests of an earlier era are not checked.
    pub era: Cell<u64>,
    /// The number of changes to the image's nodes, such as a broker being fenced or unfenced.
    pub fencing_count: Cell<u64>,
    /// The number of times that the scenario has polled the nodes' metadata images.
    pub poll_count: Cell<u64>,
    /// Whether topics may have `min.insync.replicas=1`.
    pub allows_min_isr_1: bool,
    pub uses_fetch_sessions: bool,
    /// Only planned changes happen, so even acks=1 must lose nothing.
    pub is_calm: Cell<bool>,
    /// There has been no controller majority for longer than a lease lasts, so acks=1 is as safe as acks=all.
    pub is_leaseless: Cell<bool>,
    /// When each kind of work last succeeded, for each topic.
    done_at: [[Cell<Duration>; 4]; 3],
    /// Whether running replicas of each topic may have their newest records only in memory.
    is_caching: [Cell<bool>; 3],
    pub journals: RefCell<Journals>,
    pub moves: Moves,
    /// The log start offset in the checkpoint of each topic's single replica, which the metadata does not know.
    pub own_starts: [Cell<Offset>; 3],
    pub uses_transactions: Cell<bool>,
    pub transactions: RefCell<Ledger>,
    /// Only with `--tiered`.
    pub store: OnceCell<SimulatedStore>,
    /// The original content of the objects that the scenario has damaged in the store.
    pub lost_objects: RefCell<BTreeMap<Key, Bytes>>,
    pub is_over: Cell<bool>,
    pub counts: RefCell<Counts>,
}

impl Load {
    pub fn new(
        brokers: Range<usize>,
        clock: Clock,
        image: Arc<MetadataImage>,
        allows_min_isr_1: bool,
        uses_fetch_sessions: bool,
    ) -> Self {
        Self {
            brokers,
            clock,
            histories: Default::default(),
            image: RefCell::new(image),
            commits: RefCell::default(),
            era: Cell::new(0),
            fencing_count: Cell::new(0),
            poll_count: Cell::new(0),
            allows_min_isr_1,
            uses_fetch_sessions,
            is_calm: Cell::new(false),
            is_leaseless: Cell::new(false),
            done_at: Default::default(),
            is_caching: Default::default(),
            journals: RefCell::default(),
            moves: Moves::default(),
            own_starts: Default::default(),
            uses_transactions: Cell::new(false),
            transactions: RefCell::default(),
            store: OnceCell::new(),
            lost_objects: RefCell::default(),
            is_over: Cell::new(false),
            counts: RefCell::default(),
        }
    }

    pub fn now(&self) -> Duration {
        Duration::from_nanos(self.clock.monotonic().as_ns())
    }

    pub fn history(&self, topic: Topic) -> &RefCell<History> {
        &self.histories[topic as usize]
    }

    pub fn on_done(&self, topic: Topic, work: Work) {
        self.done_at[topic as usize][work as usize].set(self.now());
    }

    pub fn done_at(&self, topic: Topic, work: Work) -> Duration {
        self.done_at[topic as usize][work as usize].get()
    }

    pub fn image(&self) -> Arc<MetadataImage> {
        self.image.borrow().clone()
    }

    pub fn see(&self, image: &Arc<MetadataImage>) {
        if image.version() > self.image.borrow().version()
            && self.image.replace(image.clone()).nodes() != image.nodes()
        {
            self.fencing_count.update(|it| it + 1);
        }
    }

    /// Waits until the scenario has polled the nodes' current metadata images.
    pub async fn next_poll(&self) {
        let before = self.poll_count.get();
        while self.poll_count.get() == before {
            sleep(Duration::from_millis(5)).await;
        }
    }

    pub fn id(&self, topic: Topic) -> Uuid {
        self.image().topic(topic.name()).expect("it was made").id.0
    }

    pub fn partition(&self, topic: Topic) -> TopicPartition {
        TopicPartition {
            topic: TopicId(self.id(topic)),
            partition: PartitionIndex(0),
        }
    }

    pub fn is_caching(&self, topic: Topic) -> &Cell<bool> {
        &self.is_caching[topic as usize]
    }

    /// Returns the partition's metadata. If it has a single replica, the log start offset comes from that replica's checkpoint.
    pub fn state(&self, topic: Topic) -> Partition {
        let image = self.image();
        let mut state = image.topic(topic.name()).expect("it was made").partitions[0].clone();
        if !state.is_replicated() || !state.has_log_start() {
            state.log_start = state.log_start.max(self.own_starts[topic as usize].get());
        }
        state
    }

    pub fn any_broker(&self) -> Connection {
        Connection::to((self.brokers.start as u64 + up_to(self.brokers.len() as u64 - 1)) as i32)
    }

    /// Backs off, and then asks a random broker for the partition's leader. Returns a connection to the leader, and the leader epoch.
    pub async fn find_leader(&self, name: &str) -> Option<(Connection, i32)> {
        think(200).await;
        let response = self
            .any_broker()
            .ask(12, &MetadataRequest::default().with_topics(None))
            .await?;
        let partition = &response
            .topics
            .iter()
            .find(|it| it.name.as_ref().is_some_and(|it| it.as_str() == name))?
            .partitions[0];
        (partition.leader_id.0 >= 0).then(|| {
            (
                Connection::to(partition.leader_id.0),
                partition.leader_epoch,
            )
        })
    }
}

/// A client's connection to one broker.
pub struct Connection {
    pub broker: i32,
    pub client: Client,
    session: FetchSession,
}

impl Connection {
    pub fn to(broker: i32) -> Self {
        Self {
            broker,
            client: Client::new(
                SocketAddr::new(NodeId(broker as u16).address(), PORT),
                "copies",
            ),
            session: FetchSession::default(),
        }
    }

    /// Fetches the one partition of `request` in this connection's session. `None`: the connection has ended.
    pub async fn fetch_in_session(
        &mut self,
        version: i16,
        request: &FetchRequest,
    ) -> Option<PartitionData> {
        let (topic, asked) = (&request.topics[0], &request.topics[0].partitions[0]);
        let place = Place {
            topic: topic.topic_id,
            partition: asked.partition,
        };
        let positions = [(place, asked.clone())].into();
        let Self {
            client, session, ..
        } = self;
        let answers = session.fetch(client, version, request, positions).await;
        assert!(
            !matches!(answers, Err(Lost::Silent)),
            "a fetch in a session is not answered by {}",
            self.broker
        );
        answers.ok()?.remove(&place)
    }

    /// Returns `None` if the connection was lost.
    pub async fn ask<R: Request<Response: Debug> + Debug>(
        &mut self,
        version: i16,
        request: &R,
    ) -> Option<R::Response> {
        self.ask_each(version, &[request]).await.remove(0)
    }

    pub async fn ask_each<R: Request<Response: Debug> + Debug>(
        &mut self,
        version: i16,
        requests: &[&R],
    ) -> Vec<Option<R::Response>> {
        let outcomes = self.client.ask_each(version, requests).await;
        assert!(
            !outcomes.iter().any(|it| matches!(it, Err(Lost::Silent))),
            "a request of API {} is not answered by {}",
            R::KEY,
            self.broker
        );
        outcomes.into_iter().map(Result::ok).collect()
    }
}

/// Sleeps for a random time of up to `most_ms`, often much less.
pub async fn think(most_ms: u64) {
    sleep(Duration::from_micros(
        up_to(most_ms * 1000) / [1, 1, 10, 100][up_to(3) as usize],
    ))
    .await;
}
