//! Keeps one connection to each leader shard, for as long as this shard follows at least one of its partitions.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use crate::io::executor;
use crate::shard::context::ShardContext;
use crate::shard::copies::cutter::Cutter;
use crate::shard::copies::feeds::Feeds;
use crate::shard::copies::source::{LeadingShard, Source};
use crate::shard::hosted::partition::HostedPartition;
use crate::shard::hosted::table::PartitionTable;
use crate::shard::write::intake::Intake;

pub struct Sources {
    context: Rc<ShardContext>,
    table: Rc<PartitionTable>,
    intake: Rc<Intake>,
    cutter: Rc<Cutter>,
    feeds: Rc<Feeds>,
    ticket_count: Rc<Cell<u64>>,
    all: RefCell<BTreeMap<LeadingShard, Rc<Source>>>,
}

impl Sources {
    pub fn new(
        context: &Rc<ShardContext>,
        table: &Rc<PartitionTable>,
        intake: &Rc<Intake>,
        cutter: &Rc<Cutter>,
        feeds: &Rc<Feeds>,
    ) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            table: table.clone(),
            intake: intake.clone(),
            cutter: cutter.clone(),
            feeds: feeds.clone(),
            ticket_count: Rc::default(),
            all: RefCell::default(),
        })
    }

    /// Passes each partition whose role has changed to the connections that replicate it. Runs as long as the shard does.
    pub async fn run(self: Rc<Self>) {
        loop {
            let id = self.context.new_roles().next().await;
            self.feeds.on_new_role(id);
            if let Some(partition) = self.table.get(id)
                && let Some(leader) = LeadingShard::of(&partition, &self.context)
            {
                self.add(&partition, leader);
            }
            executor::yield_if_needed().await;
        }
    }

    fn add(self: &Rc<Self>, partition: &HostedPartition, leader: LeadingShard) {
        if let Some(source) = self.all.borrow().get(&leader) {
            return source.add(partition);
        }
        let source = Source::new(
            &self.context,
            &self.table,
            &self.intake,
            &self.cutter,
            &self.ticket_count,
            leader,
        );
        source.add(partition);
        self.all.borrow_mut().insert(leader, source.clone());
        self.share_memory();
        let sources = self.clone();
        executor::spawn_local(async move {
            source.run().await;
            sources.all.borrow_mut().remove(&leader);
            sources.share_memory();
        })
        .detach();
    }

    fn share_memory(&self) {
        let all = self.all.borrow();
        all.values()
            .for_each(|it| it.set_window_bytes(self.context.memory().copy_bytes / all.len()));
    }
}
