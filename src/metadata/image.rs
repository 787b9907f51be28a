//! The immutable metadata image, and how records are applied to it.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::acl_policy::AclPolicy;
use super::acls::Acls;
use super::client_quotas::ClientQuotas;
use super::cluster_id::ClusterId;
use super::deleted_topics::DeletedTopics;
use super::delta::MetadataDelta;
use super::group_configs::GroupConfigs;
use super::level::ClusterLevel;
use super::nodes::{NodeRecord, Nodes, UnfittingNode};
use super::partition::{Loss, Partition};
use super::record::{AssignmentRecord, MetadataRecord, PartitionRecord, ReplicationRecord};
use super::remote::{RemoteRecord, RemoteTable};
use super::replica_counts::ReplicaCounts;
use super::scram_credentials::ScramCredentials;
use super::security::SecurityTables;
use super::shards::ShardTables;
use super::store_identity::StoreIdentity;
use super::topic::Topic;
use super::topic_table::TopicTable;
use corelog_base::config::{BrokerConfig, ConfigError, Overrides};
use corelog_base::model::{NodeId, ProducerId, TopicId, TopicName, TopicNameError, TopicPartition};
use corelog_io::planted::Planted;

/// Debug builds check the invariants of images with at most this many partitions.
const CHECKED_PARTITIONS_MAX: usize = 256;

pub use corelog_base::model::ImageVersion;

/// The cluster's metadata at one point in the metadata log. An image is immutable: `apply` builds the next image, which shares
/// nearly all unchanged data with this one. A clone only increments reference counts.
///
/// The invariants, which hold after any records that apply without an error:
/// - A topic has at least one partition, and lookups by its name and by its id return the same state of the topic.
/// - `replica_counts` matches the replica lists of the topics.
/// - Only existing partitions have a `RemotePointer` (their state in tiered storage).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetadataImage {
    cluster_id: ClusterId,
    version: ImageVersion,
    nodes: Arc<Nodes>,
    topics: TopicTable,
    deleted_topics: Arc<DeletedTopics>,
    replica_counts: Arc<ReplicaCounts>,
    shard_tables: ShardTables,
    broker_settings: Arc<BTreeMap<Option<NodeId>, Overrides>>,
    group_configs: Arc<GroupConfigs>,
    next_producer_id: ProducerId,
    remote: RemoteTable,
    store_identity: Option<Arc<StoreIdentity>>,
    security: SecurityTables,
}

/// Why a record cannot be applied to the image. Either another program wrote the log, or the log has corruption that its checksums do not
/// detect.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ApplyError {
    #[error("topic {0} does not exist")]
    NoSuchTopic(TopicId),
    #[error("topic {0} has no partition {1}")]
    NoSuchPartition(TopicId, i32),
    #[error("topic {0} already exists")]
    TopicExists(String),
    #[error("invalid topic name {name:?}: {reason}")]
    TopicName {
        name: String,
        reason: TopicNameError,
    },
    #[error("topic {0} has no partitions")]
    NoPartitions(String),
    #[error("the next producer id decreases from {from} to {to}")]
    ProducerIdsGoBack { from: ProducerId, to: i64 },
    #[error("the cluster was formed twice")]
    ClusterFormedTwice,
    #[error("the first record does not form the cluster")]
    NotFormed,
    #[error(transparent)]
    Node(#[from] UnfittingNode),
}

impl MetadataImage {
    /// A cluster without topics.
    pub fn new(cluster_id: ClusterId) -> Self {
        Self {
            cluster_id,
            version: ImageVersion::default(),
            nodes: Arc::default(),
            topics: TopicTable::default(),
            deleted_topics: Arc::default(),
            replica_counts: Arc::default(),
            shard_tables: ShardTables::default(),
            broker_settings: Arc::default(),
            group_configs: Arc::default(),
            next_producer_id: ProducerId(0),
            remote: RemoteTable::default(),
            store_identity: None,
            security: SecurityTables::default(),
        }
    }

    /// Builds an image from a cluster's records, which must start with `ClusterFormed`.
    pub fn from_records(records: &[MetadataRecord]) -> Result<Self, ApplyError> {
        match records {
            [MetadataRecord::ClusterFormed { cluster_id }, rest @ ..] => {
                Self::new(ClusterId::from_bits(*cluster_id)).apply(rest)
            }
            _ => Err(ApplyError::NotFormed),
        }
    }

    pub fn cluster_id(&self) -> ClusterId {
        self.cluster_id
    }

    pub fn version(&self) -> ImageVersion {
        self.version
    }

    #[must_use]
    pub fn at_version(self, version: ImageVersion) -> Self {
        Self { version, ..self }
    }

    pub fn level(&self) -> ClusterLevel {
        self.nodes.level()
    }

    pub fn nodes(&self) -> &Nodes {
        &self.nodes
    }

    pub fn topic(&self, name: &str) -> Option<&Arc<Topic>> {
        self.topics.by_name(name)
    }

    /// The partition of an internal topic whose leader coordinates `key`, a group id or a transactional id.
    pub fn coordinator_partition(&self, topic: &str, key: &str) -> Option<TopicPartition> {
        Some(self.topic(topic)?.coordinator_partition(key))
    }

    pub fn topic_by_id(&self, id: TopicId) -> Option<&Arc<Topic>> {
        self.topics.by_id(id)
    }

    pub fn partition(&self, id: TopicPartition) -> Option<&Partition> {
        self.topic_by_id(id.topic)?.partition(id.partition)
    }

    #[cfg(any(test, feature = "testing"))]
    pub fn topic_count(&self) -> usize {
        self.topics().count()
    }

    #[cfg(any(test, feature = "testing"))]
    pub fn partition_count(&self) -> usize {
        self.replica_counts.partition_count()
    }

    pub fn replica_counts(&self) -> &ReplicaCounts {
        &self.replica_counts
    }

    /// All topics, sorted by name.
    pub fn topics(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.topics.sorted_from("")
    }

    /// The ids of the topics that were deleted last.
    pub fn deleted_topics(&self) -> impl Iterator<Item = TopicId> {
        self.deleted_topics.iter()
    }

    /// Whether one of the topics that were deleted last had this name. Rarely also true otherwise.
    pub fn may_have_deleted(&self, name: &str) -> bool {
        self.deleted_topics.may_contain_name(name)
    }

    /// The number of partitions without a leader, which Kafka calls offline partitions.
    pub fn leaderless_count(&self) -> usize {
        let partitions = self.topics().flat_map(|it| &it.partitions);
        partitions.filter(|it| it.leader.is_none()).count()
    }

    /// The topics whose name is `first` or sorts after it, sorted by name.
    pub fn topics_from<'a>(&'a self, first: &str) -> impl Iterator<Item = &'a Arc<Topic>> {
        self.topics.sorted_from(first)
    }

    /// The dynamic config of one broker, or the cluster-wide default if `node` is `None`.
    pub fn broker_settings(&self, node: Option<NodeId>) -> Overrides {
        self.broker_settings.get(&node).cloned().unwrap_or_default()
    }

    pub(super) fn all_broker_settings(&self) -> impl Iterator<Item = (Option<NodeId>, &Overrides)> {
        (self.broker_settings.iter()).map(|(node, configs)| (*node, configs))
    }

    /// The node's static config with the dynamic config applied on top.
    pub fn config_of(&self, node: &BrokerConfig) -> Result<BrokerConfig, ConfigError> {
        node.with_online(
            &self.broker_settings(None),
            &self.broker_settings(Some(node.node_id)),
        )
    }

    pub fn group_configs(&self) -> &GroupConfigs {
        &self.group_configs
    }

    /// The first producer id that has never been allocated.
    pub fn next_producer_id(&self) -> ProducerId {
        self.next_producer_id
    }

    /// The random ids (claims) that mark a remote store as this cluster's. `None` until a store is used.
    pub fn store_identity(&self) -> Option<&StoreIdentity> {
        self.store_identity.as_deref()
    }

    #[inline]
    pub(super) fn shard_tables(&self) -> &ShardTables {
        &self.shard_tables
    }

    pub(super) fn remote(&self) -> &RemoteTable {
        &self.remote
    }

    /// The ACLs. Images share the same `Arc` until the ACLs change. The same holds for the SCRAM credentials and the client quotas.
    pub fn acls(&self) -> &Arc<Acls> {
        &self.security.acls
    }

    pub fn scram_credentials(&self) -> &Arc<ScramCredentials> {
        &self.security.scram_credentials
    }

    /// Whether the cluster has ever stored a SCRAM credential. Stays true after the last credential is deleted.
    pub fn has_had_scram_credential(&self) -> bool {
        self.security.has_had_scram_credential
    }

    pub fn client_quotas(&self) -> &Arc<ClientQuotas> {
        &self.security.client_quotas
    }

    /// Returns the image with `records` applied. Either all of the records apply or none does. Apply each entry of the metadata log
    /// on its own, because the replicas that one call adds are placed on shards together.
    pub fn apply(&self, records: &[MetadataRecord]) -> Result<Self, ApplyError> {
        let mut next = self.clone();
        records
            .iter()
            .try_for_each(|record| next.apply_one(record))?;
        let changes = next.topics.changes_since(&self.topics);
        for change in &changes {
            ReplicaCounts::follow(&mut next.replica_counts, change);
        }
        next.shard_tables = ShardTables::after(self, records, &changes, &next);
        let policy = AclPolicy::derive(&next);
        if policy != next.security.acls.policy {
            Arc::make_mut(&mut next.security.acls).policy = policy;
        }
        next.assert_invariants();
        Ok(next)
    }

    fn assert_invariants(&self) {
        if !cfg!(debug_assertions) || self.replica_counts.partition_count() > CHECKED_PARTITIONS_MAX
        {
            return;
        }
        let mut counts = ReplicaCounts::default();
        for topic in self.topics() {
            let by_id = self.topic_by_id(topic.id);
            assert!(
                topic.partition_count() > 0 && by_id.is_some_and(|other| Arc::ptr_eq(topic, other)),
                "a topic has partitions, and is found by its id"
            );
            for partition in &topic.partitions {
                counts.count(&partition.replicas, 1);
            }
        }
        assert_eq!(
            counts, *self.replica_counts,
            "the replica counts are current"
        );
        assert!(
            self.remote
                .partitions()
                .all(|id| self.partition(id).is_some()),
            "a remote pointer belongs to a partition"
        );
    }

    /// The differences from an earlier image, however many changes lie between the two images.
    pub fn delta_since(&self, earlier: &Self) -> MetadataDelta {
        MetadataDelta {
            topics: self.topics.changes_since(&earlier.topics),
            broker_settings_changed: self.broker_settings != earlier.broker_settings,
        }
    }

    /// The records that rebuild this image. A snapshot of the metadata log consists of these records.
    pub fn to_records(&self) -> Vec<MetadataRecord> {
        let mut records = vec![MetadataRecord::ClusterFormed {
            cluster_id: self.cluster_id.to_bits(),
        }];
        // Node records come before the topics, because applying them afterwards would change the partitions' leaders.
        records.extend(self.nodes.to_records());
        for (node, settings) in self.broker_settings.iter() {
            let node_id = node.map(|node| node.0);
            records.push(MetadataRecord::BrokerSettingsReplaced {
                node_id,
                settings: pairs(settings),
            });
        }
        records.extend(self.topics().map(|topic| MetadataRecord::TopicCreated {
            topic_id: topic.id.0.as_u128(),
            name: topic.name.as_str().into(),
            partitions: topic.partitions.iter().map(PartitionRecord::from).collect(),
            settings: pairs(&topic.overrides),
        }));
        let partitions = self.topics().flat_map(|it| it.partitions_from(0));
        records.extend(partitions.flat_map(|(id, it)| MetadataRecord::extending(id, it)));
        let growth_of = |topic: &Arc<Topic>| topic.growth.as_deref().cloned();
        let topics = self.topics();
        records.extend(topics.filter_map(|topic| Some(growth_of(topic)?.into_record(topic.id))));
        records.extend(self.deleted_topics.to_record());
        records.extend(self.shard_tables.to_records());
        records.extend(self.group_configs.to_records());
        records.extend(self.remote.to_records().into_iter().map(Into::into));
        let identity = self.store_identity().cloned().map(Box::new);
        records.extend(identity.map(MetadataRecord::StoreIdentitySet));
        records.push(MetadataRecord::ProducerIdsAllocated {
            next_producer_id: self.next_producer_id.0,
        });
        if !Planted::SnapshotWithoutSecurity.is_here() {
            records.extend(self.security.to_records());
        }
        records
    }

    fn apply_one(&mut self, record: &MetadataRecord) -> Result<(), ApplyError> {
        match record {
            MetadataRecord::ClusterFormed { .. } => Err(ApplyError::ClusterFormedTwice),
            MetadataRecord::TopicCreated {
                topic_id,
                name,
                partitions,
                settings,
            } => {
                let id = topic_id_from(*topic_id);
                self.create_topic(id, name, partitions, settings)
            }
            MetadataRecord::TopicDeleted { topic_id } => {
                let id = topic_id_from(*topic_id);
                let topic = self.topics.remove(id).ok_or(ApplyError::NoSuchTopic(id))?;
                self.remote.remove_topic(&topic);
                if self.level().allows(ClusterLevel::SafeDefaults) {
                    Arc::make_mut(&mut self.deleted_topics).add(id, topic.name.as_str());
                }
                Ok(())
            }
            MetadataRecord::DeletedTopicsSet(topics) => {
                let deleted = Arc::make_mut(&mut self.deleted_topics);
                for (id, name_checksum) in topics {
                    deleted.add_stored(topic_id_from(*id), *name_checksum);
                }
                Ok(())
            }
            MetadataRecord::GrowthSet { topic_id, growth } => {
                self.topic_mut(topic_id_from(*topic_id))?.growth = Some(growth.clone().into());
                Ok(())
            }
            MetadataRecord::PartitionsAdded {
                topic_id,
                partitions,
            } => {
                let id = topic_id_from(*topic_id);
                self.topic_mut(id)?
                    .partitions
                    .extend(partitions.iter().map(Partition::from));
                Ok(())
            }
            MetadataRecord::PartitionChanged {
                topic_id,
                index,
                partition,
            } => {
                *self.partition_mut(*topic_id, *index)? = partition.as_ref().into();
                Ok(())
            }
            MetadataRecord::ReplicasSet {
                topic_id,
                index,
                copies,
            } => {
                let it = self.partition_mut(*topic_id, *index)?;
                ReplicationRecord {
                    elr: it.elr,
                    last_known: it.last_known,
                    candidates: it.candidates,
                    successor: it.successor,
                    log_start: it.log_start,
                } = copies.as_ref().clone();
                Ok(())
            }
            MetadataRecord::AssignmentSet {
                topic_id,
                index,
                assignment,
            } => {
                let partition = self.partition_mut(*topic_id, *index)?;
                AssignmentRecord {
                    adding: partition.adding,
                    removing: partition.removing,
                    history: partition.history,
                } = assignment.as_ref().clone();
                Ok(())
            }
            MetadataRecord::VerificationSet {
                topic_id,
                index,
                verification,
            } => {
                self.partition_mut(*topic_id, *index)?.verification = verification.as_ref().clone();
                Ok(())
            }
            MetadataRecord::BoundsSet {
                topic_id,
                index,
                bounds,
            } => {
                self.partition_mut(*topic_id, *index)?.bounds.apply(bounds);
                Ok(())
            }
            MetadataRecord::Node(record) => self.apply_to_nodes(record),
            MetadataRecord::Remote(record) => {
                let topic = match **record {
                    RemoteRecord::PointerSet { partition: id, .. } => {
                        let missing = ApplyError::NoSuchPartition(id.topic, id.partition.0);
                        self.partition(id).ok_or(missing)?;
                        id.topic
                    }
                    RemoteRecord::Discarded { topic, .. }
                    | RemoteRecord::DeletionFinished { topic, .. } => topic,
                };
                self.remote
                    .apply(record, self.topics.by_id(topic).map(Arc::as_ref));
                Ok(())
            }
            MetadataRecord::StoreIdentitySet(identity) => {
                self.store_identity = Some(identity.clone().into());
                Ok(())
            }
            // `ShardTables::after` reads it.
            MetadataRecord::ShardsSet(_) => Ok(()),
            MetadataRecord::Security(record) => {
                self.security.apply(record);
                Ok(())
            }
            MetadataRecord::TopicSettingsReplaced { topic_id, settings } => {
                let id = topic_id_from(*topic_id);
                self.topic_mut(id)?.overrides = settings.iter().cloned().collect();
                Ok(())
            }
            MetadataRecord::BrokerSettingsReplaced { node_id, settings } => {
                let all = Arc::make_mut(&mut self.broker_settings);
                if settings.is_empty() {
                    all.remove(&node_id.map(NodeId));
                } else {
                    all.insert(node_id.map(NodeId), settings.iter().cloned().collect());
                }
                Ok(())
            }
            MetadataRecord::GroupSettingsReplaced(record) => {
                Arc::make_mut(&mut self.group_configs).apply(record);
                Ok(())
            }
            MetadataRecord::ProducerIdsAllocated { next_producer_id } => {
                if *next_producer_id < self.next_producer_id.0 {
                    return Err(ApplyError::ProducerIdsGoBack {
                        from: self.next_producer_id,
                        to: *next_producer_id,
                    });
                }
                self.next_producer_id = ProducerId(*next_producer_id);
                Ok(())
            }
        }
    }

    fn apply_to_nodes(&mut self, record: &NodeRecord) -> Result<(), ApplyError> {
        let before = self.nodes.clone();
        if let Some((broker, loss)) = Arc::make_mut(&mut self.nodes).apply(record)? {
            self.follow_fencing(broker, loss);
        }
        if let NodeRecord::LogDirsReported(report) = record {
            for (id, after) in self.changes_after_report(report.node, &before) {
                *self.partition_mut(id.topic.0.as_u128(), id.partition.0)? = after;
            }
        }
        Ok(())
    }

    fn create_topic(
        &mut self,
        id: TopicId,
        name: &str,
        partitions: &[PartitionRecord],
        settings: &[(String, String)],
    ) -> Result<(), ApplyError> {
        let name = TopicName::new(name).map_err(|reason| ApplyError::TopicName {
            name: name.into(),
            reason,
        })?;
        if self.topic(name.as_str()).is_some() || self.topic_by_id(id).is_some() {
            return Err(ApplyError::TopicExists(name.to_string()));
        }
        if partitions.is_empty() {
            return Err(ApplyError::NoPartitions(name.to_string()));
        }
        let topic = Topic {
            id,
            name,
            partitions: partitions.iter().map(Partition::from).collect(),
            overrides: settings.iter().cloned().collect(),
            growth: None,
        };
        // A restored topic keeps its id.
        if self.deleted_topics.contains(id) {
            Arc::make_mut(&mut self.deleted_topics).remove(id);
        }
        self.topics.insert(topic);
        Ok(())
    }

    /// Updates the partitions after `broker` was fenced or unfenced: removes a fenced broker from their ISRs, and elects leaders where needed and
    /// possible. The image derives these changes itself, so one small record is enough for any number of partitions. A failover is therefore a
    /// single log entry, and a broker's start needs almost no space in the metadata log, which matters on a full disk.
    fn follow_fencing(&mut self, broker: NodeId, loss: Loss) {
        let unchanged = self.topics.clone();
        let keeps_single_replicas = self.nodes.keeps_single_replicas(broker);
        for topic in unchanged.sorted_from("") {
            let mut led_counts: BTreeMap<NodeId, usize> = BTreeMap::new();
            for leader in topic.partitions.iter().filter_map(|it| it.leader) {
                *led_counts.entry(leader).or_default() += 1;
            }
            for (id, before) in topic.partitions_from(0) {
                if !before.is_replicated() && before.leader == Some(broker) && keeps_single_replicas
                {
                    continue;
                }
                let burden = |node| led_counts.get(&node).copied().unwrap_or(0);
                let nodes = self.nodes.for_partition(id);
                let Some(after) = before.after_fencing(broker, loss, &nodes, burden) else {
                    continue;
                };
                if let Some(leader) = after.leader.filter(|_| after.leader != before.leader) {
                    *led_counts.entry(leader).or_default() += 1;
                }
                *self
                    .partition_mut(topic.id.0.as_u128(), id.partition.0)
                    .expect("it was just read") = after;
            }
        }
    }

    fn partition_mut(&mut self, topic_id: u128, index: i32) -> Result<&mut Partition, ApplyError> {
        let id = topic_id_from(topic_id);
        let partitions = &mut self.topic_mut(id)?.partitions;
        let place = usize::try_from(index)
            .ok()
            .and_then(|at| partitions.get_mut(at));
        place.ok_or(ApplyError::NoSuchPartition(id, index))
    }

    fn topic_mut(&mut self, id: TopicId) -> Result<&mut Topic, ApplyError> {
        self.topics.get_mut(id).ok_or(ApplyError::NoSuchTopic(id))
    }
}

fn topic_id_from(bits: u128) -> TopicId {
    TopicId(uuid::Uuid::from_u128(bits))
}

pub(super) fn pairs(settings: &Overrides) -> Vec<(String, String)> {
    settings
        .iter()
        .map(|(name, value)| (name.into(), value.into()))
        .collect()
}

#[cfg(test)]
mod tests;
