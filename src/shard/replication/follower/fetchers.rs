//! Keeps one connection to each leader shard, for as long as this shard follows at least one of its partitions.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use crate::hosted::table::PartitionTable;
use crate::partition_queue::PartitionQueue;
use crate::replication::follower::fetcher::{FetcherParts, LeaderShard, ReplicaFetcher};
use crate::replication::leader::connections::FollowerConnections;
use corelog_io::executor;

pub struct ReplicaFetchers {
    context: Rc<ShardContext>,
    new_roles: Rc<PartitionQueue>,
    table: Rc<PartitionTable>,
    parts: Rc<FetcherParts>,
    follower_connections: Rc<FollowerConnections>,
    all: RefCell<BTreeMap<LeaderShard, Rc<ReplicaFetcher>>>,
}

impl ReplicaFetchers {
    pub fn new(
        context: &Rc<ShardContext>,
        new_roles: &Rc<PartitionQueue>,
        table: &Rc<PartitionTable>,
        parts: Rc<FetcherParts>,
        follower_connections: &Rc<FollowerConnections>,
    ) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            new_roles: new_roles.clone(),
            table: table.clone(),
            parts,
            follower_connections: follower_connections.clone(),
            all: RefCell::default(),
        })
    }

    /// Passes each partition whose role has changed to the connections that replicate it. Runs for the lifetime of the shard.
    pub async fn run(self: Rc<Self>) {
        loop {
            let id = self.new_roles.next().await;
            self.follower_connections.on_new_role(id);
            if let Some(partition) = self.table.get(id)
                && let Some(leader) = LeaderShard::of(&partition, &self.context)
            {
                // The replica may have left the ISR, and then its idle consumers must return to the leader.
                partition.report_to_sessions();
                self.add(&partition, leader);
            }
            executor::yield_if_needed().await;
        }
    }

    fn add(self: &Rc<Self>, partition: &HostedPartition, leader: LeaderShard) {
        if let Some(fetcher) = self.all.borrow().get(&leader) {
            return fetcher.add(partition);
        }
        let fetcher = ReplicaFetcher::new(&self.context, &self.parts, leader);
        fetcher.add(partition);
        self.all.borrow_mut().insert(leader, fetcher.clone());
        self.share_memory();
        let fetchers = self.clone();
        executor::spawn_local(async move {
            fetcher.run().await;
            fetchers.all.borrow_mut().remove(&leader);
            fetchers.share_memory();
        })
        .detach();
    }

    fn share_memory(&self) {
        let all = self.all.borrow();
        all.values()
            .for_each(|fetcher| fetcher.set_connection_count(all.len()));
    }
}
