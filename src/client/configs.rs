//! Describes and alters the configs of topics, brokers and groups.

use std::collections::BTreeMap;

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    ApiKey, DescribeConfigsRequest, IncrementalAlterConfigsRequest, ListConfigResourcesRequest,
    MetadataRequest,
};

use corelog_base::model::NodeId;

use super::acls::Operation;
use super::cluster::Cluster;
use super::error::{ClientError, ErrorCode};
use super::metadata::{text, topic_name};

/// The first version of Metadata that lists a topic's authorized operations.
const AUTHORIZED_OPERATIONS_SINCE: i16 = 8;

/// The resource that a config belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Resource {
    Topic(String),
    Broker(NodeId),
}

impl Resource {
    fn type_id(&self) -> i8 {
        match self {
            Self::Topic(_) => 2,
            Self::Broker(_) => 4,
        }
    }

    fn name(&self) -> String {
        match self {
            Self::Topic(name) => name.clone(),
            Self::Broker(node) => node.to_string(),
        }
    }
}

impl std::fmt::Display for Resource {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Topic(name) => write!(f, "topic '{name}'"),
            Self::Broker(node) => write!(f, "broker {node}"),
        }
    }
}

/// A resource as a request names it. Unlike a [`Resource`], it can be a group.
struct Target {
    type_id: i8,
    name: String,
    /// The broker that must receive the request, for a broker's own configs. `None` if any broker can answer.
    node: Option<NodeId>,
    about: String,
}

impl Target {
    fn of(resource: &Resource) -> Self {
        Self {
            type_id: resource.type_id(),
            name: resource.name(),
            node: match resource {
                Resource::Topic(_) => None,
                Resource::Broker(node) => Some(*node),
            },
            about: format!("configs of {resource}"),
        }
    }

    fn of_group(group: &str) -> Self {
        Self {
            type_id: GROUP_TYPE_ID,
            name: group.to_owned(),
            node: None,
            about: format!("configs of group '{group}'"),
        }
    }
}

/// Kafka's number for the resource type GROUP.
const GROUP_TYPE_ID: i8 = 32;

/// Kafka's number for the source of a config that is set on a group.
const GROUP_SOURCE: i8 = 8;

/// The origin of a config value, like Kafka's ConfigSource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigSource {
    Topic,
    Broker,
    AllBrokers,
    StaticBroker,
    Default,
    Other(i8),
}

impl ConfigSource {
    pub const GROUP: Self = Self::Other(GROUP_SOURCE);

    fn of(source: i8) -> Self {
        match source {
            1 => Self::Topic,
            2 => Self::Broker,
            3 => Self::AllBrokers,
            4 => Self::StaticBroker,
            5 => Self::Default,
            other => Self::Other(other),
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Topic => "DYNAMIC_TOPIC_CONFIG",
            Self::Broker => "DYNAMIC_BROKER_CONFIG",
            Self::AllBrokers => "DYNAMIC_DEFAULT_BROKER_CONFIG",
            Self::StaticBroker => "STATIC_BROKER_CONFIG",
            Self::Default => "DEFAULT_CONFIG",
            Self::Other(GROUP_SOURCE) => "DYNAMIC_GROUP_CONFIG",
            Self::Other(_) => "UNKNOWN",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigEntry {
    pub name: String,
    /// `None` if the config is unset or sensitive.
    pub value: Option<String>,
    pub source: ConfigSource,
    pub is_read_only: bool,
    pub is_sensitive: bool,
}

impl ConfigEntry {
    fn read(entry: &DescribeConfigsResourceResult) -> Self {
        Self {
            name: entry.name.to_string(),
            value: entry.value.as_ref().map(|value| value.to_string()),
            source: ConfigSource::of(entry.config_source),
            is_read_only: entry.read_only,
            is_sensitive: entry.is_sensitive,
        }
    }
}

/// Sets one config, or resets it to its default.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConfigChange {
    Set { name: String, value: String },
    Delete { name: String },
}

impl ConfigChange {
    fn to_wire(&self) -> AlterableConfig {
        let (name, operation, value) = match self {
            Self::Set { name, value } => (name, 0, Some(text(value))),
            Self::Delete { name } => (name, 1, None),
        };
        AlterableConfig::default()
            .with_name(text(name))
            .with_config_operation(operation)
            .with_value(value)
    }
}

/// A resource and the changes to its configs.
pub type ResourceChanges = (Resource, Vec<ConfigChange>);

/// A resource and the configs that are set on it, by name.
pub type OwnConfigs = (Resource, BTreeMap<String, String>);

pub type TopicConfigs = BTreeMap<String, Result<Vec<ConfigEntry>, ErrorCode>>;

/// Longer lists of topics are sent in several requests.
const TOPICS_PER_REQUEST_MAX: usize = 500;

impl Cluster {
    /// All configs of a resource, sorted by name.
    pub fn describe_configs(
        &mut self,
        resource: &Resource,
    ) -> Result<Vec<ConfigEntry>, ClientError> {
        self.describe_target(&Target::of(resource))
    }

    /// Whether the user may describe a topic's configs. Unlike an attempt, this is not logged as a denial. Fails before Kafka 2.3.
    pub fn may_describe_configs(&mut self, topic: &str) -> Result<bool, ClientError> {
        let wanted = MetadataRequestTopic::default().with_name(Some(topic_name(topic)));
        let request = MetadataRequest::default()
            .with_topics(Some(vec![wanted]))
            .with_allow_auto_topic_creation(false)
            .with_include_topic_authorized_operations(true);
        let response = self.ask(&self.contact(), |broker| {
            broker.call_between(&request, AUTHORIZED_OPERATIONS_SINCE, i16::MAX)
        })?;
        let bit = 1 << Operation::DescribeConfigs.code();
        Ok((response.topics.iter()).any(|topic| topic.topic_authorized_operations & bit != 0))
    }

    pub fn describe_group_configs(&mut self, group: &str) -> Result<Vec<ConfigEntry>, ClientError> {
        self.describe_target(&Target::of_group(group))
    }

    /// The sorted ids of the groups that may have group configs. Kafka before 4.1 cannot list those, so on such a cluster this returns all
    /// groups that use the KIP-848 consumer protocol.
    pub fn configured_groups(&mut self) -> Result<Vec<String>, ClientError> {
        let request =
            ListConfigResourcesRequest::default().with_resource_types(vec![GROUP_TYPE_ID]);
        let listed = self.ask(&self.contact(), |broker| {
            let response = broker.call(&request)?;
            let (api, code) = (ApiKey::ListConfigResources, response.error_code);
            broker.refuse_error(api, "configs of groups", code, None)?;
            Ok(response.config_resources)
        });
        let mut ids: Vec<String> = match listed {
            Err(ClientError::Version { .. }) => {
                let groups = self.groups()?.into_iter();
                let groups =
                    groups.filter(|group| group.group_type.eq_ignore_ascii_case("consumer"));
                groups.map(|group| group.group).collect()
            }
            listed => {
                let groups = listed?.into_iter();
                groups
                    .map(|group| group.resource_name.to_string())
                    .collect()
            }
        };
        ids.sort_unstable();
        Ok(ids)
    }

    fn describe_target(&mut self, target: &Target) -> Result<Vec<ConfigEntry>, ClientError> {
        let wanted = DescribeConfigsResource::default()
            .with_resource_type(target.type_id)
            .with_resource_name(text(&target.name))
            .with_configuration_keys(None);
        let request = DescribeConfigsRequest::default().with_resources(vec![wanted]);
        let about = &target.about;
        let address = self.broker_for(target)?;
        self.ask(&address, |broker| {
            let response = broker.call(&request)?;
            let mut entries = Vec::new();
            for result in &response.results {
                let message = result.error_message.as_deref();
                broker.refuse_error(ApiKey::DescribeConfigs, about, result.error_code, message)?;
                entries.extend(result.configs.iter().map(ConfigEntry::read));
            }
            entries.sort_by(|a, b| a.name.cmp(&b.name));
            Ok(entries)
        })
    }

    /// All configs of each topic, or the reason why that topic's configs were not returned. Leaves out deleted topics.
    pub fn describe_topic_configs(
        &mut self,
        topics: &[String],
    ) -> Result<TopicConfigs, ClientError> {
        let mut found = BTreeMap::new();
        for batch in topics.chunks(TOPICS_PER_REQUEST_MAX) {
            let wanted = batch.iter().map(|topic| {
                DescribeConfigsResource::default()
                    .with_resource_type(Resource::Topic(String::new()).type_id())
                    .with_resource_name(text(topic))
                    .with_configuration_keys(None)
            });
            let request = DescribeConfigsRequest::default().with_resources(wanted.collect());
            let results = self
                .ask(&self.contact(), |broker| broker.call(&request))?
                .results;
            for result in results
                .iter()
                .filter(|result| !is_deleted_topic(result.error_code))
            {
                let configs = match ErrorCode(result.error_code) {
                    ErrorCode::NONE => Ok(result.configs.iter().map(ConfigEntry::read).collect()),
                    code => Err(code),
                };
                found.insert(result.resource_name.to_string(), configs);
            }
        }
        Ok(found)
    }

    /// Applies all changes or none.
    pub fn alter_configs(
        &mut self,
        resource: &Resource,
        changes: &[ConfigChange],
    ) -> Result<(), ClientError> {
        self.alter_target(&Target::of(resource), changes, false)
    }

    /// Fails as `alter_configs` would, but changes nothing.
    pub fn validate_configs(
        &mut self,
        resource: &Resource,
        changes: &[ConfigChange],
    ) -> Result<(), ClientError> {
        self.alter_target(&Target::of(resource), changes, true)
    }

    /// The name and the value of the config that applies once `name` is deleted from the resource.
    pub fn inherited_config(
        &mut self,
        resource: &Resource,
        name: &str,
    ) -> Result<Option<(String, String)>, ClientError> {
        let own = match resource {
            Resource::Topic(_) => ConfigSource::Topic,
            Resource::Broker(_) => ConfigSource::Broker,
        };
        let wanted = DescribeConfigsResource::default()
            .with_resource_type(resource.type_id())
            .with_resource_name(text(&resource.name()))
            .with_configuration_keys(Some(vec![text(name)]));
        let request = DescribeConfigsRequest::default()
            .with_resources(vec![wanted])
            .with_include_synonyms(true);
        let address = self.broker_for(&Target::of(resource))?;
        let response = self.ask(&address, |broker| broker.call(&request))?;
        let configs = response
            .results
            .into_iter()
            .flat_map(|result| result.configs);
        Ok(configs
            .flat_map(|config| config.synonyms)
            .filter(|synonym| ConfigSource::of(synonym.source) != own)
            .find_map(|synonym| Some((synonym.name.to_string(), synonym.value?.to_string()))))
    }

    pub fn alter_group_configs(
        &mut self,
        group: &str,
        changes: &[ConfigChange],
    ) -> Result<(), ClientError> {
        self.alter_target(&Target::of_group(group), changes, false)
    }

    fn alter_target(
        &mut self,
        target: &Target,
        changes: &[ConfigChange],
        validate_only: bool,
    ) -> Result<(), ClientError> {
        let wanted = AlterConfigsResource::default()
            .with_resource_type(target.type_id)
            .with_resource_name(text(&target.name))
            .with_configs(changes.iter().map(ConfigChange::to_wire).collect());
        let request = IncrementalAlterConfigsRequest::default()
            .with_resources(vec![wanted])
            .with_validate_only(validate_only);
        let about = &target.about;
        self.until_ready(|cluster| {
            let address = cluster.broker_for(target)?;
            cluster.ask(&address, |broker| {
                let response = broker.call(&request)?;
                response.responses.iter().try_for_each(|result| {
                    let message = result.error_message.as_deref();
                    let code = result.error_code;
                    broker.refuse_error(ApiKey::IncrementalAlterConfigs, about, code, message)
                })
            })
        })
    }

    /// Returns the configs in `names` that are set directly on each resource, rather than inherited. Skips deleted topics.
    pub fn own_configs(
        &mut self,
        resources: &[Resource],
        names: &[&str],
    ) -> Result<Vec<OwnConfigs>, ClientError> {
        let is_own = |source| matches!(source, ConfigSource::Topic | ConfigSource::Broker);
        self.selected_configs(resources, names, is_own)
    }

    /// Like `own_configs`, but returns the configs for whose `ConfigSource` `is_wanted` returns true.
    pub(super) fn selected_configs(
        &mut self,
        resources: &[Resource],
        names: &[&str],
        is_wanted: impl Fn(ConfigSource) -> bool,
    ) -> Result<Vec<OwnConfigs>, ClientError> {
        let mut found = Vec::new();
        for batch in batches(resources, |resource| resource) {
            let wanted = batch.iter().map(|resource| {
                DescribeConfigsResource::default()
                    .with_resource_type(resource.type_id())
                    .with_resource_name(text(&resource.name()))
                    .with_configuration_keys(Some(names.iter().copied().map(text).collect()))
            });
            let request = DescribeConfigsRequest::default().with_resources(wanted.collect());
            let by_name: BTreeMap<_, _> = batch
                .iter()
                .map(|resource| (resource.name(), resource))
                .collect();
            let address = self.broker_for(&Target::of(&batch[0]))?;
            self.ask(&address, |broker| {
                for result in broker.call(&request)?.results {
                    let resource = by_name.get(result.resource_name.as_str());
                    let code = result.error_code;
                    let Some(&resource) = resource.filter(|_| !is_deleted_topic(code)) else {
                        continue;
                    };
                    let (about, message) = (
                        format!("configs of {resource}"),
                        result.error_message.as_deref(),
                    );
                    broker.refuse_error(ApiKey::DescribeConfigs, &about, code, message)?;
                    let values = result
                        .configs
                        .iter()
                        .map(ConfigEntry::read)
                        .filter(|entry| is_wanted(entry.source))
                        .filter_map(|entry| Some((entry.name, entry.value?)));
                    found.push((resource.clone(), values.collect()));
                }
                Ok(())
            })?;
        }
        Ok(found)
    }

    /// Changes the configs of several resources, and stops at the first error. Skips deleted topics. Unlike `alter_configs`, this also
    /// accepts a broker that is down.
    pub fn alter_many_configs(&mut self, changes: &[ResourceChanges]) -> Result<(), ClientError> {
        for batch in batches(changes, |(resource, _)| resource) {
            let wanted = batch.iter().map(|(resource, changes)| {
                AlterConfigsResource::default()
                    .with_resource_type(resource.type_id())
                    .with_resource_name(text(&resource.name()))
                    .with_configs(changes.iter().map(ConfigChange::to_wire).collect())
            });
            let request =
                IncrementalAlterConfigsRequest::default().with_resources(wanted.collect());
            self.until_ready(|cluster| {
                let address = match cluster.broker_for(&Target::of(&batch[0].0)) {
                    Err(ClientError::UnknownNode { .. }) => cluster.contact(),
                    found => found?,
                };
                cluster.ask(&address, |broker| {
                    let responses = broker.call(&request)?.responses;
                    let mut results = responses
                        .iter()
                        .filter(|result| !is_deleted_topic(result.error_code));
                    results.try_for_each(|result| {
                        let about = format!("configs of '{}'", result.resource_name);
                        let (code, message) = (result.error_code, result.error_message.as_deref());
                        broker.refuse_error(ApiKey::IncrementalAlterConfigs, &about, code, message)
                    })
                })
            })?;
        }
        Ok(())
    }

    /// The broker to send the request to. Only a broker itself knows its own configs.
    fn broker_for(&mut self, target: &Target) -> Result<String, ClientError> {
        match target.node {
            None => Ok(self.contact()),
            Some(node) => self.node(node),
        }
    }
}

/// Splits `items` into requests. Consecutive topics share a request, and each broker has its own.
fn batches<T>(items: &[T], resource: impl Fn(&T) -> &Resource) -> impl Iterator<Item = &[T]> {
    let is_topic = move |item: &T| matches!(resource(item), Resource::Topic(_));
    let runs = items.chunk_by(move |a, b| is_topic(a) && is_topic(b));
    runs.flat_map(|run| run.chunks(TOPICS_PER_REQUEST_MAX))
}

fn is_deleted_topic(code: i16) -> bool {
    ErrorCode(code) == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
}
