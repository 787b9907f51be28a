//! Gives a shard's group coordinators access to the metadata and the configs.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;
use std::sync::{Arc, OnceLock, Weak};

use crate::context::ShardContext;
use crate::groups::known_losses::KnownLosses;
use crate::transaction_calls::calls::TransactionCalls;
use corelog_base::config::share_settings::ShareRules;
use corelog_base::model::{NodeId, TopicId, TopicName};
use corelog_coordinator::group::{Cluster, ConsumerRules, GroupId, RackSet, Topics};
use corelog_metadata::{Acls, MetadataDelta, MetadataImage};

pub struct ShardCluster {
    context: Rc<ShardContext>,
    names_version: Cell<u64>,
    /// The ACLs when `names_version` was last updated, compared by pointer to detect a change. The weak reference keeps their
    /// address from being reused.
    acls: RefCell<Weak<Acls>>,
    losses: Rc<KnownLosses>,
}

impl ShardCluster {
    pub fn new(context: &Rc<ShardContext>, calls: &TransactionCalls) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            names_version: Cell::new(0),
            acls: RefCell::default(),
            losses: Rc::new(KnownLosses::new(context, calls)),
        })
    }

    pub fn known_losses(&self) -> &Rc<KnownLosses> {
        &self.losses
    }

    pub fn follow(&self, delta: &MetadataDelta) {
        let acls = Arc::downgrade(self.context.committed_image().acls());
        let has_new_acls = !self.acls.replace(acls.clone()).ptr_eq(&acls);
        if delta.deleted_topics().next().is_some() {
            self.losses.forget_deleted_topics();
        }
        let mut created_or_deleted = delta.created_topics().chain(delta.deleted_topics());
        if has_new_acls || created_or_deleted.next().is_some() {
            self.names_version.update(|version| version + 1);
        }
    }
}

impl fmt::Debug for ShardCluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ShardCluster").finish_non_exhaustive()
    }
}

impl Cluster for ShardCluster {
    fn rules(&self, group: &GroupId) -> ConsumerRules {
        let (config, image) = (self.context.config(), self.context.committed_image());
        let config = &config.consumer_groups;
        ConsumerRules {
            timing: config.timing(image.group_configs().get(group.as_str())),
            assignors: config.assignors.clone(),
            max_size: config.max_size,
            migration_policy: config.migration_policy,
            regex_refresh_interval: config.regex_refresh_interval,
        }
    }

    fn share_rules(&self, group: &GroupId) -> ShareRules {
        let image = self.context.committed_image();
        self.context
            .config()
            .share_groups
            .rules(image.group_configs().get(group.as_str()))
    }

    fn topics(&self) -> Arc<dyn Topics> {
        Arc::new(ImageTopics {
            image: self.context.committed_image(),
            broker_racks: OnceLock::new(),
        })
    }

    fn names_version(&self) -> u64 {
        self.names_version.get()
    }
}

#[derive(Debug)]
struct ImageTopics {
    image: Arc<MetadataImage>,
    /// The rack of each broker that has one. Computed on first use, because most heartbeats do not need it.
    broker_racks: OnceLock<BTreeMap<NodeId, RackSet>>,
}

impl Topics for ImageTopics {
    fn version(&self) -> u64 {
        self.image.version().0
    }

    fn find(&self, name: &str) -> Option<(TopicId, usize)> {
        let topic = self.image.topic(name)?;
        Some((topic.id, topic.partitions.len()))
    }

    fn name_of(&self, id: TopicId) -> Option<TopicName> {
        Some(self.image.topic_by_id(id)?.name.clone())
    }

    fn replica_racks(&self, id: TopicId) -> Vec<RackSet> {
        let broker_racks = self.broker_racks.get_or_init(|| {
            let brokers = self.image.nodes().brokers();
            brokers
                .filter_map(|broker| Some((broker.node, self.rack(broker.rack.as_ref()?))))
                .collect()
        });
        let topic = self.image.topic_by_id(id);
        let partitions = topic.into_iter().flat_map(|topic| topic.partitions.iter());
        partitions
            .map(|partition| {
                let racks = partition
                    .replicas
                    .iter()
                    .filter_map(|node| broker_racks.get(node));
                RackSet(racks.fold(0, |all, rack| all | rack.0))
            })
            .collect()
    }

    /// The `RackSet` (a bit mask of racks) that has only the rack `name`. A rack's bit is the position of its first broker among all brokers.
    fn rack(&self, name: &str) -> RackSet {
        let mut brokers = self.image.nodes().brokers();
        let position = brokers.position(|broker| broker.rack.as_deref() == Some(name));
        RackSet(
            position
                .and_then(|position| 1u64.checked_shl(position as u32))
                .unwrap_or(0),
        )
    }
}
