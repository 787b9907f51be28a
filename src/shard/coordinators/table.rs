//! A shard's coordinators of one kind: one for each partition of their topic that the shard leads.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use rustc_hash::FxHashMap;

use crate::call::ReplyTo;
use crate::command::CoordinatorItem;
use crate::context::ShardContext;
use crate::coordinators::hosted_coordinator::{HostedCoordinator, Reply};
use crate::coordinators::leader_checks::after_leader_checks;
use crate::coordinators::tasks::resign;
use crate::coordinators::tenure::NotServing;
use crate::coordinators::writes::settle;
use crate::hosted::table::PartitionTable;
use crate::partition_error::PartitionError;
use crate::reply_group::{Complete, ReplyGroup};
use corelog_base::model::TopicPartition;
use corelog_io::executor;
use corelog_io::fifo_lock::FifoLock;

/// How long a shutdown waits for the coordinators' writes to be acknowledged. After that their clients get NOT_COORDINATOR.
const STOP_WRITES_TIMEOUT: Duration = Duration::from_secs(10);

pub struct CoordinatorTable<H> {
    context: Rc<ShardContext>,
    partitions: Rc<PartitionTable>,
    hosted: RefCell<FxHashMap<TopicPartition, Rc<H>>>,
    loads: FifoLock,
}

impl<H: HostedCoordinator> CoordinatorTable<H> {
    pub fn new(context: &Rc<ShardContext>, partitions: &Rc<PartitionTable>) -> Self {
        Self {
            context: context.clone(),
            partitions: partitions.clone(),
            hosted: RefCell::default(),
            loads: FifoLock::default(),
        }
    }

    /// The lock that lets only one coordinator at a time load its partition.
    pub fn loads(&self) -> &FifoLock {
        &self.loads
    }

    pub fn insert(&self, hosted: &Rc<H>) {
        let id = hosted.tenure().partition().id();
        let before = self.hosted.borrow_mut().insert(id, hosted.clone());
        assert!(before.is_none(), "the previous coordinator has resigned");
    }

    /// Called when this broker's leader epoch of the partition ends. Stops the partition's coordinator.
    pub fn on_resigned(&self, id: TopicPartition) {
        let hosted = self.hosted.borrow_mut().remove(&id);
        if let Some(hosted) = hosted {
            resign(&*hosted);
        }
    }

    pub fn ask(&self, items: Vec<CoordinatorItem<H::Request>>, reply: ReplyTo<Vec<Reply<H>>>) {
        let router = self.context.router();
        let ids = items.iter().map(|item| item.partition);
        let reply = after_leader_checks(
            &self.context,
            &self.partitions,
            ids,
            H::needs_leader_check,
            reply,
        );
        let slots = match ReplyGroup::open(items.len(), reply) {
            Ok(slots) => slots,
            Err(Complete { reply, replies }) => return router.answer(reply, replies),
        };
        for (item, slot) in items.into_iter().zip(slots) {
            match self.serving(item.partition) {
                Ok(hosted) => hosted.execute(item.request, slot),
                Err(why) => router.fill(slot, Err(why.into())),
            }
        }
    }

    /// The partition's coordinator, even if it is still loading.
    pub fn get(&self, id: TopicPartition) -> Option<Rc<H>> {
        self.hosted.borrow().get(&id).cloned()
    }

    pub fn serving(&self, id: TopicPartition) -> Result<Rc<H>, NotServing> {
        match self.hosted.borrow().get(&id) {
            Some(hosted) if !self.context.is_stopping() => {
                hosted.tenure().check_serving().map(|()| hosted.clone())
            }
            // This broker leads the partition but has not opened it yet. Report a load in progress, because no other broker can answer.
            None if matches!(self.partitions.led(id), Err(PartitionError::NotOpened(_))) => {
                Err(NotServing::Loading)
            }
            Some(_) | None => Err(NotServing::NotCoordinator),
        }
    }

    /// Completes when the coordinators have written what they had to write and have answered every pending request. The shard is stopping,
    /// so no new request arrives.
    pub async fn stop(&self) {
        let settled = async {
            for hosted in self.all() {
                settle(&*hosted).await;
            }
        };
        let _late = executor::timeout(STOP_WRITES_TIMEOUT, settled).await;
        self.all().iter().for_each(|hosted| resign(&**hosted));
    }

    pub fn all(&self) -> Vec<Rc<H>> {
        self.hosted.borrow().values().cloned().collect()
    }
}
