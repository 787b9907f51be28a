//! Executes the requests that shards of other brokers send to this shard.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

use crate::context::ShardContext;
use crate::transaction_calls::batch_assembly::BatchAssembly;
use crate::transaction_calls::link::REQUESTS_IN_FLIGHT_MAX;
use crate::transaction_calls::local::LocalShards;
use corelog_base::model::{BrokerEpoch, NodeId};
use corelog_io::event::Signal;
use corelog_io::{archive, executor};
use corelog_peer::shard_call::{AppendOutcome, Request, Requests, Response, Responses};
use corelog_peer::transaction_message::{RequestNumber, take_message};
use corelog_peer::{Flow, Identity, Inflow, Outflow, ShardStream, StreamEnd, UntilEnd};

pub struct TransactionServer {
    context: Rc<ShardContext>,
    local: Rc<LocalShards>,
    /// For each calling broker and shard, its newest connection, identified by the caller's broker epoch and a connection number.
    newest: RefCell<BTreeMap<(NodeId, u16), (BrokerEpoch, u64)>>,
}

struct CallerConnection {
    server: Rc<TransactionServer>,
    caller: Identity,
    /// The number of requests whose responses have not been sent. At `REQUESTS_IN_FLIGHT_MAX` the connection is not read.
    open_count: Cell<usize>,
    unsent: RefCell<VecDeque<(RequestNumber, Response)>>,
    dead_letters: RefCell<BatchAssembly>,
    is_heartbeat_due: Cell<bool>,
    /// Wakes the send task.
    due: Signal,
    /// Wakes the receive task.
    room: Signal,
}

impl TransactionServer {
    pub(super) fn new(context: &Rc<ShardContext>, local: &Rc<LocalShards>) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            local: local.clone(),
            newest: RefCell::default(),
        })
    }

    /// Completes when the connection has ended.
    pub async fn serve(self: Rc<Self>, stream: ShardStream) {
        let serve = async |caller, flow: Flow| {
            let connection = Rc::new(CallerConnection {
                server: self.clone(),
                caller,
                open_count: Cell::new(0),
                unsent: RefCell::default(),
                dead_letters: RefCell::default(),
                is_heartbeat_due: Cell::new(false),
                due: Signal::new(),
                room: Signal::new(),
            });
            flow.run(
                |inflow| connection.clone().receive(inflow),
                |outflow| connection.clone().send(outflow),
                || connection.on_heartbeat(),
            )
            .await
        };
        let context = &self.context;
        stream
            .serve(context.metrics(), context.cluster().refusals(), serve)
            .await;
    }

    /// Whether requests on this connection may be executed.
    ///
    /// Only a caller's newest connection qualifies. A caller that has given up a connection resends its markers on a new one. A late marker from
    /// the old connection could end the producer's next transaction, which has the same producer epoch unless it uses transactions V2 (KIP-890).
    fn admits(&self, caller: &Identity, from_shard: u16, connection: u64) -> bool {
        let image = self.context.newest_image();
        let registered = image.nodes().broker(caller.node).filter(|broker| {
            Some(broker.epoch) == caller.epoch && from_shard < broker.shard_count.max(1)
        });
        let Some(broker) = registered else {
            return false;
        };
        let this = (broker.epoch, connection);
        let mut newest = self.newest.borrow_mut();
        let newest = newest.entry((broker.node, from_shard)).or_insert(this);
        *newest = this.max(*newest);
        *newest == this
    }
}

impl CallerConnection {
    fn on_heartbeat(&self) {
        self.is_heartbeat_due.set(true);
        self.due.raise();
    }

    async fn receive(self: Rc<Self>, mut inflow: Inflow) -> UntilEnd {
        loop {
            let requests = Requests::decode(&inflow.message().await?)?;
            for (number, request) in requests.items {
                while self.open_count.get() >= REQUESTS_IN_FLIGHT_MAX {
                    self.room.wait().await;
                }
                let (from_shard, connection) = (requests.from_shard, requests.connection);
                if !self.server.admits(&self.caller, from_shard, connection) {
                    return Err(StreamEnd::Closed);
                }
                self.start(number, request);
            }
            executor::yield_if_needed().await;
        }
    }

    fn start(self: &Rc<Self>, number: RequestNumber, request: Request) {
        self.open_count.update(|count| count + 1);
        let request = match request {
            Request::DeadLetters(piece) => {
                let Some(batch) = self.dead_letters.borrow_mut().add(piece) else {
                    let outcome = Box::new(AppendOutcome::Incomplete);
                    return self.respond(number, Response::DeadLetters(outcome));
                };
                Request::DeadLetters(batch)
            }
            other => other,
        };
        let this_shard = self.server.context.router().me();
        let (call, connection) = (self.server.local.start(this_shard, request), self.clone());
        executor::spawn_local(async move { connection.respond(number, call.response().await) })
            .detach();
    }

    fn respond(&self, number: RequestNumber, response: Response) {
        self.unsent.borrow_mut().push_back((number, response));
        self.due.raise();
    }

    async fn send(self: Rc<Self>, mut outflow: Outflow) -> UntilEnd {
        loop {
            let responses: Responses =
                take_message(&mut self.unsent.borrow_mut(), Response::size_bytes_max);
            if responses.is_empty() && !self.is_heartbeat_due.take() {
                self.due.wait().await;
                continue;
            }
            outflow.send(&archive::encode(&responses), &[]).await?;
            self.open_count.update(|count| count - responses.len());
            self.room.raise();
        }
    }
}
