//! Tracks the replication connections that follower shards have opened to this shard.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use crate::context::ShardContext;
use crate::hosted::replies::Replies;
use crate::hosted::table::PartitionTable;
use crate::replication::leader::connection::FollowerConnection;
use corelog_base::model::{NodeId, TopicPartition};
use corelog_io::clock::Monotonic;
use corelog_peer::ShardStream;
use corelog_writer::disk_guard::Room;

pub struct FollowerConnections {
    context: Rc<ShardContext>,
    table: Rc<PartitionTable>,
    replies: Rc<Replies>,
    open: RefCell<Vec<Rc<FollowerConnection>>>,
    /// When each follower broker last sent a message on a connection that has since closed.
    heard_at: RefCell<BTreeMap<NodeId, Monotonic>>,
}

impl FollowerConnections {
    pub fn new(
        context: &Rc<ShardContext>,
        table: &Rc<PartitionTable>,
        replies: &Rc<Replies>,
    ) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            table: table.clone(),
            replies: replies.clone(),
            open: RefCell::default(),
            heard_at: RefCell::default(),
        })
    }

    /// Completes when the connection has ended.
    pub async fn serve(self: Rc<Self>, stream: ShardStream) {
        let serve = async |follower, flow| {
            let connection =
                FollowerConnection::new(&self.context, &self.table, &self.replies, follower);
            self.open.borrow_mut().push(connection.clone());
            let end = connection.run(flow).await;
            self.open
                .borrow_mut()
                .retain(|it| !Rc::ptr_eq(it, &connection));
            self.heard_at.borrow_mut().extend(connection.last_heard());
            end
        };
        stream
            .serve(
                self.context.metrics(),
                self.context.cluster().refusals(),
                serve,
            )
            .await;
    }

    /// Rechecks pending subscriptions for the partition. A subscription may arrive before the metadata image that it refers to.
    pub fn on_new_role(&self, id: TopicPartition) {
        self.open
            .borrow()
            .iter()
            .for_each(|connection| connection.on_new_role(id));
    }

    /// Makes a follower that lacks the log's first records replicate the whole log again, if it is subscribed and has disk space.
    pub fn order_recopy(&self, id: TopicPartition, follower: NodeId) {
        for connection in self.open.borrow().iter() {
            connection.order_recopy(id, follower);
        }
    }

    /// How full the broker's disk is, as it last reported. `None` while the broker has no connection to this shard.
    pub fn room_of(&self, node: NodeId) -> Option<Room> {
        let open = self.open.borrow();
        let rooms = open.iter().map(|connection| connection.follower_room());
        rooms
            .filter(|(of, _)| *of == node)
            .map(|(_, room)| room)
            .max()
    }

    /// Whether any follower's disk is above `log.dirs.high.watermark`.
    pub fn is_any_short_of_space(&self) -> bool {
        let open = self.open.borrow();
        open.iter()
            .any(|connection| connection.follower_room().1 != Room::Free)
    }

    /// When each follower broker last sent a message to this shard.
    pub fn last_heard(&self) -> BTreeMap<NodeId, Monotonic> {
        let mut heard_at = self.heard_at.borrow().clone();
        heard_at.extend(self.open.borrow().iter().filter_map(|it| it.last_heard()));
        heard_at
    }
}
