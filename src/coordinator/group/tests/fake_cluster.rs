//! Topics and consumer group configs that a test controls.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::group::{Cluster, ConsumerRules, GroupId, RackSet, Topics};
use corelog_base::config::{Assignor, GroupTiming, MigrationPolicy};
use corelog_base::model::{TopicId, TopicName};

#[derive(Debug)]
pub struct FakeCluster {
    pub rules: RefCell<ConsumerRules>,
    topics: RefCell<Arc<FakeTopics>>,
}

/// Even partitions are in the rack `even`, and odd ones in `odd`.
#[derive(Clone, Debug, Default)]
struct FakeTopics {
    version: u64,
    by_name: BTreeMap<TopicName, (TopicId, usize)>,
}

/// Kafka's defaults, but without an assignment interval. The topic `t` has four partitions.
impl Default for FakeCluster {
    fn default() -> Self {
        let rules = ConsumerRules {
            timing: GroupTiming {
                assignment_interval: Duration::ZERO,
                heartbeat_interval: Duration::from_secs(5),
                session_timeout: Duration::from_secs(45),
            },
            assignors: vec![Assignor::Uniform, Assignor::Range],
            max_size: usize::MAX,
            migration_policy: MigrationPolicy::Bidirectional,
            regex_refresh_interval: Duration::from_secs(600),
        };
        let topics = FakeTopics {
            version: 0,
            by_name: [(super::stage::topic(), (TopicId::ZERO, 4))].into(),
        };
        Self {
            rules: RefCell::new(rules),
            topics: RefCell::new(Arc::new(topics)),
        }
    }
}

impl FakeCluster {
    /// Creates or grows a topic, or deletes it if `partition_count` is 0.
    pub fn set_topic(&self, name: &str, partition_count: usize) {
        let mut topics = self.topics.borrow_mut();
        let topics = Arc::make_mut(&mut topics);
        topics.version += 1;
        let old = topics.by_name.remove(name).map(|(id, _)| id);
        let id = old.unwrap_or(TopicId(uuid::Uuid::from_u128(topics.version.into())));
        if partition_count > 0 {
            topics
                .by_name
                .insert(TopicName::new(name).unwrap(), (id, partition_count));
        }
    }

    pub fn names(&self) -> Vec<TopicName> {
        self.topics.borrow().by_name.keys().cloned().collect()
    }
}

impl Cluster for FakeCluster {
    fn rules(&self, _: &GroupId) -> ConsumerRules {
        self.rules.borrow().clone()
    }

    fn topics(&self) -> Arc<dyn Topics> {
        self.topics.borrow().clone()
    }

    fn names_version(&self) -> u64 {
        self.topics.borrow().version
    }
}

impl Topics for FakeTopics {
    fn version(&self) -> u64 {
        self.version
    }

    fn find(&self, name: &str) -> Option<(TopicId, usize)> {
        self.by_name.get(name).copied()
    }

    fn name_of(&self, id: TopicId) -> Option<TopicName> {
        let found = self.by_name.iter().find(|(_, topic)| topic.0 == id);
        found.map(|(name, _)| name.clone())
    }

    fn replica_racks(&self, id: TopicId) -> Vec<RackSet> {
        let found = self.by_name.values().find(|topic| topic.0 == id);
        let indexes = 0..found.map_or(0, |topic| topic.1);
        indexes.map(|index| RackSet(1 << (index % 2))).collect()
    }

    fn rack(&self, name: &str) -> RackSet {
        RackSet(u64::from(name == "even") + 2 * u64::from(name == "odd"))
    }
}
