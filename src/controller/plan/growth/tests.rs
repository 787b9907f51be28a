use std::sync::Arc;

use super::*;
use crate::command::{ControllerCommand, NewPartitions, Reassignment};
use crate::plan::{Planner, plan_reassignments};
use corelog_base::model::NodeId;
use corelog_metadata::{ClusterId, NodeRecord, Registration};

struct Cluster(Basis);

impl Cluster {
    /// One broker, and the topic `t`.
    fn new(partition_count: i32, replication_factor: i16) -> Self {
        let mut cluster = Self(Basis {
            image: Arc::new(MetadataImage::new(ClusterId::from_bits(1))),
            config: Arc::default(),
            following: Vec::new(),
            announcements: Default::default(),
        });
        cluster.join(1);
        let topics = vec![NewTopic {
            name: "t".into(),
            layout: NewTopicLayout::Counts {
                partition_count,
                replication_factor,
            },
            settings: Vec::new(),
        }];
        cluster.run(&ControllerCommand::CreateTopics {
            topics,
            validate_only: false,
            reply: Box::new(drop),
        });
        cluster
    }

    /// Passes each image through a snapshot.
    fn apply(&mut self, records: &[MetadataRecord]) {
        let snapshot = self.0.image.apply(records).unwrap().to_records();
        self.0.image = Arc::new(MetadataImage::from_records(&snapshot).unwrap());
    }

    fn run(&mut self, command: &ControllerCommand) {
        self.apply(&Planner::plan(command, &self.0));
    }

    fn join(&mut self, node: i32) {
        let broker = Registration::example(NodeId(node), None);
        self.apply(&[NodeRecord::BrokerRegistered(broker).into()]);
    }

    fn add_partitions(&mut self, total_count: i32) {
        let topics = vec![NewPartitions {
            name: "t".into(),
            total_count,
            assignments: None,
        }];
        self.run(&ControllerCommand::CreatePartitions {
            topics,
            validate_only: false,
            reply: Box::new(drop),
        });
    }

    /// Lets the partitions grow, and returns the size of each one's target.
    fn grow(&mut self) -> Vec<usize> {
        self.apply(&add_replicas(&self.0));
        let partitions = self.0.image.topic("t").unwrap().partitions.iter();
        partitions
            .map(|state| state.target_replicas().len())
            .collect()
    }
}

#[test]
fn only_a_default_replication_factor_grows_and_added_partitions_follow() {
    for (replication_factor, expected) in [(-1, [3, 3]), (1, [1, 1])] {
        let mut cluster = Cluster::new(1, replication_factor);
        cluster.add_partitions(2);
        assert_eq!(cluster.grow(), [1, 1]);
        (2..=4).for_each(|node| cluster.join(node));
        assert_eq!(cluster.grow(), expected);
    }
}

#[test]
fn a_cancellation_ends_the_growth_of_its_partition_and_of_those_added_after_it() {
    let mut cluster = Cluster::new(2, -1);
    cluster.join(2);
    assert_eq!(cluster.grow(), [2, 2]);
    let cancellation = Reassignment {
        topic: "t".into(),
        partition: PartitionIndex(0),
        target: None,
        may_change_replication_factor: true,
        may_replace: true,
    };
    cluster.apply(&plan_reassignments(&cluster.0, &[cancellation]).records);
    cluster.add_partitions(3);
    assert_eq!(cluster.grow(), [1, 2, 1]);
}

#[test]
fn a_limited_number_of_partitions_grow_at_once() {
    let mut cluster = Cluster::new(2 * GROWING_PARTITIONS_MAX as i32, -1);
    cluster.join(2);
    cluster.grow();
    let growing = cluster.grow().into_iter().filter(|count| *count == 2);
    assert_eq!(growing.count(), GROWING_PARTITIONS_MAX);
}
