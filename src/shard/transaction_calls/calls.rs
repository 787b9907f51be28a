//! Sends a request to the shard that leads a partition, on this broker or on another.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::pin::Pin;
use std::rc::Rc;

use crate::command::Command;
use crate::context::ShardContext;
use crate::transaction_calls::link::{Destination, Link};
use crate::transaction_calls::local::{LocalCall, LocalShards};
use crate::transaction_calls::server::TransactionServer;
use crate::verification::{TransactionVerifier, VerifyRefusal, VerifyRequest};
use corelog_base::model::internal_topic::{OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC};
use corelog_base::model::share_state::{StateRequest, StateResponse};
use corelog_base::model::{NodeId, Offset, TopicPartition, TransactionFlow};
use corelog_coordinator::group::{GroupId, ShareOffset};
use corelog_io::executor;
use corelog_io::oneshot::OneshotReceiver;
use corelog_peer::shard_call::{RepairPiece, RepairRead, Request, Response, ShareState};
use corelog_peer::transaction_message::{Verification, Verify};

/// The most high watermark requests that one caller has in flight.
const HIGH_WATERMARKS_IN_FLIGHT_MAX: usize = 256;

/// Clones share the same connections.
#[derive(Clone)]
pub struct TransactionCalls(Rc<Routes>);

struct Routes {
    context: Rc<ShardContext>,
    local: Rc<LocalShards>,
    server: Rc<TransactionServer>,
    /// The connections to other brokers' shards. Each is removed when it ends, so there is at most one for each shard of the cluster.
    links: RefCell<BTreeMap<Destination, Rc<Link>>>,
    connection_count: Cell<u64>,
}

/// A request in flight.
pub(super) enum Sent {
    Local(LocalCall),
    Remote(OneshotReceiver<Response>),
    Failed,
}

impl TransactionCalls {
    pub fn new(context: &Rc<ShardContext>) -> Self {
        let local = Rc::new(LocalShards::new(context));
        Self(Rc::new(Routes {
            context: context.clone(),
            server: TransactionServer::new(context, &local),
            local,
            links: RefCell::default(),
            connection_count: Cell::new(0),
        }))
    }

    /// Sets the function that runs a command on this shard. Requests for this broker fail until it is set.
    pub fn set_executor(&self, execute: impl Fn(Command) + 'static) {
        self.0.local.set_executor(Box::new(execute));
    }

    pub fn server(&self) -> Rc<TransactionServer> {
        self.0.server.clone()
    }

    pub(super) fn context(&self) -> &ShardContext {
        &self.0.context
    }

    /// Completes when the request has been dispatched to `to`, which leads `partition`.
    pub(super) async fn send(
        &self,
        to: Destination,
        partition: TopicPartition,
        request: Request,
    ) -> Sent {
        let Routes { context, local, .. } = &*self.0;
        if to.node != context.me() {
            return Sent::Remote(self.push(to, partition, request));
        }
        // Do not use `to.shard`: it comes from the broker's registration, which may predate a restart with a different shard count.
        let shard = context.router().owner_of(partition);
        if shard == context.router().me() {
            // Yield first: a new task starts running inside the call that spawns it, whose caller may hold a borrow that the command needs.
            executor::yield_now().await;
        } else {
            context.router().ready().await;
        }
        if local.is_started() {
            Sent::Local(local.start(shard, request))
        } else {
            Sent::Failed
        }
    }

    fn push(
        &self,
        to: Destination,
        partition: TopicPartition,
        request: Request,
    ) -> OneshotReceiver<Response> {
        let routes = self.0.clone();
        if let Some(link) = routes.links.borrow().get(&to) {
            return link.push(partition, request);
        }
        routes.connection_count.update(|count| count + 1);
        let link = Link::new(&routes.context, to, routes.connection_count.get());
        let response = link.push(partition, request);
        routes.links.borrow_mut().insert(to, link.clone());
        executor::spawn_local(async move {
            link.run().await;
            routes.links.borrow_mut().remove(&to);
        })
        .detach();
        response
    }

    /// Sends `request` to the leader of `partition`.
    pub(super) async fn send_to_leader(&self, partition: TopicPartition, request: Request) -> Sent {
        let to = Destination::of(partition, &self.context().newest_image());
        match to.filter(|_| request.is_valid()) {
            Some(to) => self.send(to, partition, request).await,
            None => Sent::Failed,
        }
    }

    /// Asks the replica on `node` for batches.
    pub async fn read_for_repair(&self, node: NodeId, read: RepairRead) -> RepairPiece {
        let (id, image) = (read.partition, self.context().newest_image());
        let Some(to) = Destination::on(node, id, &image).filter(|_| image.nodes().serves(node))
        else {
            return RepairPiece::Unavailable;
        };
        drop(image);
        let sent = self.send(to, id, Request::RepairRead(Box::new(read))).await;
        match sent.response().await {
            Some(Response::RepairRead(piece)) => *piece,
            _ => RepairPiece::Unavailable,
        }
    }

    pub async fn ask_share_coordinator(
        &self,
        group: &GroupId,
        request: StateRequest,
    ) -> StateResponse {
        let coordinator = self
            .context()
            .newest_image()
            .coordinator_partition(OFFSETS_TOPIC, group.as_str());
        let Some(coordinator) = coordinator else {
            return StateResponse::UnknownGroup;
        };
        let request = Request::ShareState(Box::new(ShareState {
            coordinator,
            group: group.to_string(),
            request,
        }));
        match self
            .send_to_leader(coordinator, request)
            .await
            .response()
            .await
        {
            Some(Response::ShareState(response)) => *response,
            _ => StateResponse::Unavailable,
        }
    }

    /// The offsets of a share group whose coordinator is on this shard. Empty if they are not known now.
    pub async fn own_share_offsets(
        &self,
        coordinator: TopicPartition,
        group: &GroupId,
    ) -> Vec<ShareOffset> {
        // Yield first, for the same reason as in `send`.
        executor::yield_now().await;
        self.0.local.share_offsets(coordinator, group).await
    }

    /// Asks each partition's leader for its high watermark. `None` for a partition whose leader does not answer.
    pub async fn high_watermarks(&self, partitions: &[TopicPartition]) -> Vec<Option<Offset>> {
        let mut offsets = Vec::new();
        for chunk in partitions.chunks(HIGH_WATERMARKS_IN_FLIGHT_MAX) {
            let mut all_sent = Vec::new();
            for &id in chunk {
                all_sent.push(self.send_to_leader(id, Request::HighWatermark(id)).await);
                executor::yield_if_needed().await;
            }
            for sent in all_sent {
                offsets.push(match sent.response().await {
                    Some(Response::HighWatermark(offset)) => offset.map(|offset| *offset),
                    _ => None,
                });
            }
        }
        offsets
    }

    /// Asks the transaction coordinator to verify or add the partition. `None` if the coordinator is unknown or has not answered.
    async fn ask_coordinator(&self, request: VerifyRequest) -> Option<Response> {
        let image = self.context().newest_image();
        let id = request.transactional_id.as_str();
        let coordinator = image.coordinator_partition(TRANSACTION_STATE_TOPIC, id)?;
        let to = Destination::of(coordinator, &image)?;
        drop(image);
        let request = Request::Verify(Verify {
            coordinator,
            transactional_id: id.to_owned(),
            producer_id: request.producer_id.0,
            producer_epoch: request.producer_epoch.0,
            partition: request.partition,
            is_v2: request.flow == TransactionFlow::V2,
        });
        if !request.is_valid() {
            return Some(Response::Verify(Verification::WrongProducerId));
        }
        self.send(to, coordinator, request).await.response().await
    }
}

impl TransactionVerifier for TransactionCalls {
    fn verify(
        &self,
        request: VerifyRequest,
    ) -> Pin<Box<dyn Future<Output = Result<(), VerifyRefusal>>>> {
        let calls = self.clone();
        Box::pin(async move {
            let Some(Response::Verify(verification)) = calls.ask_coordinator(request).await else {
                return Err(VerifyRefusal::CoordinatorUnavailable);
            };
            match verification {
                Verification::InTransaction => Ok(()),
                Verification::NotInTransaction => Err(VerifyRefusal::NotInTransaction),
                Verification::Fenced => Err(VerifyRefusal::Fenced),
                Verification::WrongProducerId => Err(VerifyRefusal::WrongProducerId),
                Verification::Concurrent => Err(VerifyRefusal::Concurrent),
                Verification::CoordinatorUnavailable => Err(VerifyRefusal::CoordinatorUnavailable),
                Verification::LimitReached => Err(VerifyRefusal::TooManyPartitions),
            }
        })
    }
}

impl Sent {
    /// Returns `None` if no response arrived. The request may or may not have been executed then.
    pub(super) async fn response(self) -> Option<Response> {
        match self {
            Self::Local(call) => Some(call.response().await),
            Self::Remote(response) => response.await.ok(),
            Self::Failed => None,
        }
    }
}
