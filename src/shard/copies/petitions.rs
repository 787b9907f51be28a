//! What the shard's copies ask of the controller. One command is under way at a time, and what comes up meanwhile goes with the next.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use crate::controller::ControllerCommand;
use crate::io::event::Signal;
use crate::metadata::{Nodes, Partition, Petition, Wish};
use crate::model::TopicPartition;
use crate::shard::context::ShardContext;

pub struct Petitions {
    context: Rc<ShardContext>,
    wanted: RefCell<BTreeMap<TopicPartition, Petition>>,
    came: Signal,
}

impl Petitions {
    pub fn new(context: &Rc<ShardContext>) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            wanted: RefCell::default(),
            came: Signal::new(),
        })
    }

    /// In the place of what was wanted before. It may get lost: who still wants it says so again.
    pub fn set(
        &self,
        partition: TopicPartition,
        state: &Partition,
        nodes: &Nodes,
        wish: Option<Wish>,
    ) {
        let from = self.context.me();
        match wish.zip(nodes.serving_epoch(from)) {
            Some((wish, broker_epoch)) => {
                self.wanted.borrow_mut().insert(
                    partition,
                    Petition {
                        partition,
                        from,
                        broker_epoch,
                        leader_epoch: state.leader_epoch,
                        wish,
                    },
                );
                self.came.raise();
            }
            None => drop(self.wanted.borrow_mut().remove(&partition)),
        }
    }

    /// Runs as long as the shard does.
    pub async fn run(self: Rc<Self>) {
        loop {
            self.came.wait().await;
            let petitions: Vec<_> = self.wanted.take().into_values().collect();
            if !petitions.is_empty() {
                let _gone = self
                    .context
                    .controller()
                    .ask(|reply| ControllerCommand::Petitions { petitions, reply })
                    .await;
            }
        }
    }
}
