//! The leader's end of a replication connection to one follower shard. One task receives the follower's reports (subscribe requests and
//! acknowledgements), and one task sends batches.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use rustc_hash::FxHashSet;

use crate::context::ShardContext;
use crate::hosted::replies::Replies;
use crate::hosted::table::PartitionTable;
use crate::replication::leader::catch_up::CatchUp;
use crate::replication::leader::outbox::Message;
use crate::replication::leader::subscription::LiveStep;
use crate::replication::leader::subscriptions::Subscriptions;
use corelog_base::model::limits::PARTITIONS_PER_CLUSTER_MAX;
use corelog_base::model::{NodeId, TopicPartition};
use corelog_io::clock::Monotonic;
use corelog_io::{archive, executor};
use corelog_partition::replication::liveness::Liveness;
use corelog_partition::replication::send_state::NeverSent;
use corelog_partition::replication::window::PriorityClass;
use corelog_peer::replication_message::{
    FollowerStatus, FromFollower, Report, Ticket, Truncation, WindowDemand,
};
use corelog_peer::{Flow, Identity, Inflow, Outflow, Refusal, StreamEnd, TaggedFields, UntilEnd};
use corelog_writer::disk_guard::Room;

pub struct FollowerConnection {
    context: Rc<ShardContext>,
    subscriptions: Rc<Subscriptions>,
    catch_up: Rc<CatchUp>,
    liveness: RefCell<Liveness>,
    /// Partitions whose new high watermark has not been sent with any batch yet. The next heartbeat sends it, which saves a message per advance.
    due_high_watermarks: RefCell<FxHashSet<TopicPartition>>,
    /// Whether the follower last reported that consumers read from it. If so, each high watermark is sent at once.
    has_consumers: Cell<bool>,
}

impl FollowerConnection {
    pub fn new(
        context: &Rc<ShardContext>,
        table: &Rc<PartitionTable>,
        replies: &Rc<Replies>,
        follower: Identity,
    ) -> Rc<Self> {
        let subscriptions = Subscriptions::new(context, table, replies, follower);
        Rc::new(Self {
            context: context.clone(),
            catch_up: CatchUp::new(context, table, &subscriptions),
            subscriptions,
            liveness: RefCell::new(Liveness::new(context.earlier_served_count())),
            due_high_watermarks: RefCell::default(),
            has_consumers: Cell::new(false),
        })
    }

    /// Completes when the connection and its subscriptions have ended.
    pub async fn run(self: &Rc<Self>, flow: Flow) -> StreamEnd {
        self.catch_up.start();
        let end = flow
            .run(
                |inflow| self.clone().receive(inflow),
                |outflow| self.clone().send(outflow),
                || self.on_heartbeat(),
            )
            .await;
        self.subscriptions.end_all();
        self.catch_up.stop();
        end
    }

    /// When the follower last sent a message. `None` unless the follower is a broker that has subscribed to a partition.
    pub fn last_heard(&self) -> Option<(NodeId, Monotonic)> {
        let heard_at = self.liveness.borrow().heard_at()?;
        Some((self.subscriptions.follower(), heard_at))
    }

    pub fn follower_room(&self) -> (NodeId, Room) {
        (self.subscriptions.follower(), self.subscriptions.room())
    }

    /// Makes `follower` replicate the whole log again. Does nothing unless it is subscribed to the partition on this connection and has disk space.
    pub fn order_recopy(&self, id: TopicPartition, follower: NodeId) {
        let subscriptions = &self.subscriptions;
        if subscriptions.follower() == follower
            && subscriptions.room() == Room::Free
            && let Some(ticket) = subscriptions.with(id, |subscription, _| subscription.ticket())
        {
            subscriptions.send_truncation(ticket, Truncation::Recopy);
        }
    }

    /// Rechecks the partition's pending subscription after a metadata change. A follower may subscribe before this shard has that metadata.
    pub fn on_new_role(&self, id: TopicPartition) {
        self.subscriptions.answer_pending(id);
    }

    async fn receive(self: Rc<Self>, mut inflow: Inflow) -> UntilEnd {
        loop {
            let (message, fields) = inflow.message_with_fields().await?;
            self.take_report(archive::decode(&message).map_err(Refusal::body)?, &fields)?;
            executor::yield_if_needed().await;
        }
    }

    fn take_report(&self, report: Report, fields: &TaggedFields) -> Result<(), Refusal> {
        let (subscriptions, now) = (&self.subscriptions, self.context.clock().monotonic());
        let status = FollowerStatus::of_fields(fields);
        subscriptions.set_room(Room::of_level(status.guard_level));
        self.has_consumers.set(status.has_consumers);
        subscriptions.sender().on_report(&report, now);
        let item_count = report.items.len();
        let mut evicted_ends = fields.evicted_ends();
        for (ticket, item) in report.items {
            if matches!(item, FromFollower::Compacted(_))
                && let Some(end) = evicted_ends.next()
            {
                subscriptions.on_evicted(ticket, end);
            }
            self.take_item(ticket, item)?;
        }
        subscriptions.count_probe_answers(item_count);
        let (mut liveness, is_subscribed) =
            (self.liveness.borrow_mut(), subscriptions.has_active());
        if liveness.on_report(report.has_clients, is_subscribed, now) {
            subscriptions.set_silent(false);
        }
        if subscriptions.pending_count() + self.catch_up.repair_count() > PARTITIONS_PER_CLUSTER_MAX
            || subscriptions.sender().overflows()
        {
            return Err(Refusal::body(
                "more subscriptions than there are partitions",
            ));
        }
        subscriptions.due().wake();
        self.catch_up.on_room();
        Ok(())
    }

    fn take_item(&self, ticket: Ticket, item: FromFollower) -> Result<(), Refusal> {
        match item {
            FromFollower::Cancel => {
                self.catch_up.cancel_repair(ticket.partition);
                self.subscriptions.cancel(ticket.partition);
            }
            FromFollower::Subscribe(position) => {
                self.catch_up.cancel_repair(ticket.partition);
                self.subscriptions.subscribe(ticket, position);
            }
            FromFollower::RequestRepair(span) => {
                self.subscriptions.cancel(ticket.partition);
                self.catch_up.request_repair(ticket, span);
            }
            FromFollower::Compacted(end) => self.subscriptions.on_compacted(ticket, end),
            FromFollower::Acknowledge(durable) => {
                if let Err(NeverSent) = self.subscriptions.acknowledge(ticket, durable) {
                    return Err(Refusal::body(
                        "an acknowledgement of records that were not sent",
                    ));
                }
            }
        }
        Ok(())
    }

    async fn send(self: Rc<Self>, mut outflow: Outflow) -> UntilEnd {
        loop {
            match self.next_message() {
                Some(Message { delivery, batches }) => {
                    self.catch_up.on_room();
                    let demand = self.subscriptions.sender().take_demand();
                    let fields = demand.map(WindowDemand::to_fields).unwrap_or_default();
                    outflow
                        .send_with_fields(&archive::encode(&delivery), &fields, &batches)
                        .await?;
                }
                None => self.subscriptions.due().wait().await,
            }
        }
    }

    fn next_message(&self) -> Option<Message> {
        let subscriptions = &self.subscriptions;
        while subscriptions.sender().has_room(PriorityClass::Live)
            && let Some(id) = subscriptions.due().take()
        {
            self.send_live(id);
        }
        let now = || self.context.clock().monotonic();
        subscriptions.sender().take_message(now)
    }

    fn send_live(&self, id: TopicPartition) {
        match self.subscriptions.send_live(id) {
            LiveStep::Sent => self.subscriptions.due().enqueue(id),
            LiveStep::CatchUp(priority) => self.catch_up.add(id, priority),
            LiveStep::HighWatermarkDue if self.has_consumers.get() => {
                self.subscriptions.send_high_watermark(id);
            }
            LiveStep::HighWatermarkDue => {
                self.due_high_watermarks.borrow_mut().insert(id);
            }
            LiveStep::Idle => {}
        }
    }

    fn on_heartbeat(&self) {
        let subscriptions = &self.subscriptions;
        let served_count = self.context.disk().served_count();
        let heartbeat = self.liveness.borrow_mut().on_heartbeat(served_count);
        if heartbeat.fell_silent {
            subscriptions.set_silent(true);
        }
        subscriptions.sender().on_heartbeat(heartbeat.had_clients);
        subscriptions.answer_all_pending();
        for id in self.due_high_watermarks.take() {
            subscriptions.send_high_watermark(id);
        }
        self.catch_up.on_heartbeat();
        subscriptions.due().wake();
    }
}

#[cfg(test)]
mod tests;
