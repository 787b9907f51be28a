//! Keeps the method names of 0.2.0 working. New code calls the methods that these forward to.

use crate::delta::TopicChange;
use crate::partition::LogEnd;
use crate::partition::Partition;
use crate::topic::Topic;
use corelog_base::model::NodeId;
use corelog_base::model::TopicPartition;
use std::sync::Arc;

impl TopicChange {
    #[doc(hidden)]
    pub fn new_copies(&self, node: NodeId) -> impl Iterator<Item = (&Arc<Topic>, TopicPartition)> {
        self.new_replicas(node)
    }
}

impl Partition {
    #[doc(hidden)]
    pub fn is_electable(&self, node: NodeId) -> bool {
        self.is_eligible(node)
    }

    #[doc(hidden)]
    pub fn told_end(&self, node: NodeId) -> Option<LogEnd> {
        self.reported_log_end(node)
    }
}
