//! The calling end of a connection to one shard of another broker. Requests are pipelined, and all that are queued at the same time leave in
//! one message. No request has a timer: the connection's heartbeat fails the requests that are overdue.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use crate::context::ShardContext;
use corelog_base::model::{BrokerEpoch, NodeId, ShardId, TopicPartition};
use corelog_io::archive;
use corelog_io::clock::Monotonic;
use corelog_io::event::Signal;
use corelog_io::oneshot::{OneshotReceiver, OneshotSender, oneshot};
use corelog_metadata::{MetadataImage, shards};
use corelog_peer::shard_call::{Request, Requests, Response, Responses};
use corelog_peer::transaction_message::{RequestNumber, take_message};
use corelog_peer::{Identity, Inflow, Outflow, Refusal, ShardStream, StreamEnd, Target, UntilEnd};

/// The most unanswered requests on one connection. A further request fails at once.
pub const REQUESTS_IN_FLIGHT_MAX: usize = 4096;

/// A request fails after this time. It exceeds the 5 s for which the other shard waits for its followers.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(7);

/// A connection that has carried no request for this long is closed.
const IDLE_MAX: Duration = Duration::from_secs(300);

/// Identifies the shard that leads a partition: its broker, that broker's epoch, and the shard number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Destination {
    pub node: NodeId,
    epoch: BrokerEpoch,
    pub shard: ShardId,
}

impl Destination {
    /// `None` if the partition does not exist or has no leader.
    pub fn of(partition: TopicPartition, image: &MetadataImage) -> Option<Self> {
        Self::on(image.partition(partition)?.leader?, partition, image)
    }

    /// The shard of `node` that has its replica of the partition.
    pub fn on(node: NodeId, partition: TopicPartition, image: &MetadataImage) -> Option<Self> {
        let broker = image.nodes().broker(node)?;
        Some(Self {
            node: broker.node,
            epoch: broker.epoch,
            shard: shards::owner_on(image, broker, partition),
        })
    }
}

pub struct Link {
    context: Rc<ShardContext>,
    to: Destination,
    /// The connection's number, which is sent as `Requests::connection`. The other broker accepts requests only on this shard's newest connection.
    connection: u64,
    request_count: Cell<u64>,
    unsent: RefCell<VecDeque<(RequestNumber, Request)>>,
    /// The requests that wait for a response, including the unsent ones. Removing an entry fails its request.
    unanswered: RefCell<BTreeMap<RequestNumber, Unanswered>>,
    used_at: Cell<Monotonic>,
    is_heartbeat_due: Cell<bool>,
    /// Wakes the send task.
    due: Signal,
}

struct Unanswered {
    reply: OneshotSender<Response>,
    /// The request fails when the destination no longer leads this partition. `None` if any replica can answer.
    partition: Option<TopicPartition>,
    queued_at: Monotonic,
}

impl Link {
    pub fn new(context: &Rc<ShardContext>, to: Destination, connection: u64) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            to,
            connection,
            request_count: Cell::new(0),
            unsent: RefCell::default(),
            unanswered: RefCell::default(),
            used_at: Cell::new(context.clock().monotonic()),
            is_heartbeat_due: Cell::new(false),
            due: Signal::new(),
        })
    }

    /// Queues a request for the leader of `partition`. If the returned channel fails, the request may or may not have been executed.
    pub fn push(&self, partition: TopicPartition, request: Request) -> OneshotReceiver<Response> {
        assert!(request.is_valid());
        let (reply, response) = oneshot();
        let (mut unsent, mut unanswered) = (self.unsent.borrow_mut(), self.unanswered.borrow_mut());
        if unanswered.len().max(unsent.len()) < REQUESTS_IN_FLIGHT_MAX {
            let number = RequestNumber(self.request_count.replace(self.request_count.get() + 1));
            let queued_at = self.context.clock().monotonic();
            let entry = Unanswered {
                reply,
                partition: (!matches!(request, Request::RepairRead(_) | Request::CommitSync(_)))
                    .then_some(partition),
                queued_at,
            };
            unanswered.insert(number, entry);
            unsent.push_back((number, request));
            self.used_at.set(queued_at);
            self.due.raise();
        }
        response
    }

    /// Connects once. Completes when the connection has ended, and fails the requests that are unanswered then.
    pub async fn run(self: &Rc<Self>) {
        let end = self.connect_and_exchange().await;
        tracing::debug!(to = ?self.to, %end, "a connection for transactions closed");
        self.unanswered.take();
    }

    async fn connect_and_exchange(self: &Rc<Self>) -> StreamEnd {
        let image = self.context.newest_image();
        let [Some(me), Some(other)] =
            [self.context.me(), self.to.node].map(|node| Identity::of_broker(node, &image))
        else {
            return StreamEnd::Closed;
        };
        drop(image);
        let target = Target::Transactions(self.to.shard.0);
        let transport = self.context.cluster().peer_transport();
        match ShardStream::connect(me, other.address, target, self.context.metrics(), transport)
            .await
        {
            Ok(flow) => {
                flow.run(
                    |inflow| self.clone().receive(inflow),
                    |outflow| self.clone().send(outflow),
                    || self.on_heartbeat(),
                )
                .await
            }
            Err(end) => end,
        }
    }

    fn on_heartbeat(&self) {
        let (now, image) = (
            self.context.clock().monotonic(),
            self.context.newest_image(),
        );
        self.unanswered.borrow_mut().retain(|_, request| {
            now.since(request.queued_at) < REQUEST_TIMEOUT
                && request
                    .partition
                    .is_none_or(|id| Destination::of(id, &image) == Some(self.to))
        });
        self.is_heartbeat_due.set(true);
        self.due.raise();
    }

    async fn send(self: Rc<Self>, mut outflow: Outflow) -> UntilEnd {
        loop {
            let items = take_message(&mut self.unsent.borrow_mut(), Request::size_bytes_max);
            if items.is_empty() {
                if !self.is_heartbeat_due.take() {
                    self.due.wait().await;
                    continue;
                }
                if self.context.clock().monotonic().since(self.used_at.get()) > IDLE_MAX {
                    return Err(StreamEnd::Closed);
                }
            }
            let requests = Requests {
                from_shard: self.context.router().me().0,
                connection: self.connection,
                items,
            };
            outflow.send(&archive::encode(&requests), &[]).await?;
        }
    }

    async fn receive(self: Rc<Self>, mut inflow: Inflow) -> UntilEnd {
        loop {
            let body = inflow.message().await?;
            let responses: Responses = archive::decode(&body).map_err(Refusal::body)?;
            for (number, response) in responses {
                let request = self.unanswered.borrow_mut().remove(&number);
                if let Some(request) = request {
                    request.reply.send(response);
                }
            }
        }
    }
}
