//! Sends the partition changes that this shard's replicas request to the controller, like Kafka's AlterPartition. One command is in flight
//! at a time. Requests that arise in the meantime go into the next command.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use crate::context::ShardContext;
use corelog_base::model::TopicPartition;
use corelog_controller::ControllerCommand;
use corelog_io::event::Signal;
use corelog_metadata::{Nodes, Partition, PartitionRequest, RequestedChange};

pub struct AlterPartitionQueue {
    context: Rc<ShardContext>,
    wanted: RefCell<BTreeMap<TopicPartition, PartitionRequest>>,
    added: Signal,
}

impl AlterPartitionQueue {
    pub fn new(context: &Rc<ShardContext>) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            wanted: RefCell::default(),
            added: Signal::new(),
        })
    }

    /// Replaces the partition's pending request. A request may get lost, so the caller must repeat it for as long as the change is needed.
    pub fn set(
        &self,
        partition: TopicPartition,
        state: &Partition,
        nodes: &Nodes,
        change: Option<RequestedChange>,
    ) {
        let from = self.context.me();
        match change.zip(nodes.serving_epoch(from)) {
            Some((change, broker_epoch)) => {
                self.wanted.borrow_mut().insert(
                    partition,
                    PartitionRequest {
                        partition,
                        from,
                        broker_epoch,
                        leader_epoch: state.leader_epoch,
                        change,
                    },
                );
                self.added.raise();
            }
            None => drop(self.wanted.borrow_mut().remove(&partition)),
        }
    }

    /// Runs for the lifetime of the shard.
    pub async fn run(self: Rc<Self>) {
        loop {
            self.added.wait().await;
            let requests: Vec<_> = self.wanted.take().into_values().collect();
            if !requests.is_empty() {
                let _gone = self
                    .context
                    .controller()
                    .ask(|reply| ControllerCommand::AlterPartitions { requests, reply })
                    .await;
            }
        }
    }
}
