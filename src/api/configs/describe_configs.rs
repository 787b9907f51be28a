//! DescribeConfigs (key 32), versions 1 to 4. KIP-226 (synonyms), KIP-569 (types and documentation, from version 3 on).

use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_configs_request::{
    DescribeConfigsRequest, DescribeConfigsResource,
};
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResponse, DescribeConfigsResult,
    DescribeConfigsSynonym,
};

use super::broker_loggers;
use super::config_resource::{BROKER, BROKER_LOGGER, authorize, config_resource};
use crate::admin_context::AdminContext;
use crate::gate::{DENIED, Operation};
use crate::text::{message, text};
use corelog_base::config::{BrokerConfig, DescribedSetting, IO_BACKEND};
use corelog_base::model::TopicName;
use corelog_controller::ConfigResource;
use corelog_io::executor::backend;
use corelog_io::random::KeyedSet;
use corelog_metadata::MetadataImage;

/// The first version whose response has config types and, on request, documentation.
const TYPES_FROM: i16 = 3;

/// Kafka's `ConfigSource` code for a log level.
const DYNAMIC_BROKER_LOGGER_CONFIG: i8 = 6;

pub async fn handle(
    context: impl AdminContext,
    request: DescribeConfigsRequest,
    version: i16,
) -> DescribeConfigsResponse {
    let (image, config) = (context.image(), context.config());
    let detail = Detail {
        synonyms: request.include_synonyms,
        types: version >= TYPES_FROM,
        documentation: version >= TYPES_FROM && request.include_documentation,
    };
    // Drop repeated requests for all configs of one resource, so that a small request cannot cause a huge response.
    let mut seen = KeyedSet::default();
    let resources = request.resources.into_iter().filter(|resource| {
        // Normalize a broker id before looking for repeats, because it has many spellings, such as `1` and `01`.
        let name = match (
            resource.resource_type,
            resource.resource_name.parse::<i32>(),
        ) {
            (BROKER | BROKER_LOGGER, Ok(node)) => text(node),
            _ => resource.resource_name.clone(),
        };
        let keys = resource.configuration_keys.as_ref();
        keys.is_some_and(|keys| !keys.is_empty()) || seen.insert((resource.resource_type, name))
    });
    let results = resources.map(|resource| {
        let result = DescribeConfigsResult::default().with_resource_type(resource.resource_type);
        let described = authorize(
            &context,
            Operation::DescribeConfigs,
            resource.resource_type,
            &resource.resource_name,
        )
        .map_err(|error| (error, DENIED.to_owned()))
        .and_then(|()| entries(&image, &config, &resource, &detail));
        let result = match described {
            Ok(configs) => result.with_error_message(None).with_configs(configs),
            Err((error, reason)) => result
                .with_error_code(error.code())
                .with_error_message(message(reason)),
        };
        result.with_resource_name(resource.resource_name)
    });
    DescribeConfigsResponse::default().with_results(results.collect())
}

/// The optional fields to include for each config.
struct Detail {
    synonyms: bool,
    types: bool,
    documentation: bool,
}

fn entries(
    image: &MetadataImage,
    config: &BrokerConfig,
    resource: &DescribeConfigsResource,
    detail: &Detail,
) -> Result<Vec<DescribeConfigsResourceResult>, (ResponseError, String)> {
    if resource.resource_type == BROKER_LOGGER {
        let levels = broker_loggers::describe(config.node_id, &resource.resource_name)?;
        let wanted = levels
            .into_iter()
            .filter(|(logger, _)| is_wanted(resource, logger));
        let entry = |(logger, level)| {
            DescribeConfigsResourceResult::default()
                .with_name(text(logger))
                .with_value(Some(text(level)))
                .with_config_source(DYNAMIC_BROKER_LOGGER_CONFIG)
        };
        return Ok(wanted.map(entry).collect());
    }
    let settings = describe(image, config, resource)?;
    let wanted = settings
        .iter()
        .filter(|described| is_wanted(resource, &described.name));
    Ok(wanted.map(|described| entry(described, detail)).collect())
}

fn describe(
    image: &MetadataImage,
    config: &BrokerConfig,
    resource: &DescribeConfigsResource,
) -> Result<Vec<DescribedSetting>, (ResponseError, String)> {
    let invalid = |reason: String| (ResponseError::InvalidRequest, reason);
    let asked = config_resource(resource.resource_type, &resource.resource_name);
    match asked.map_err(|error| invalid(error.to_string()))? {
        ConfigResource::Topic(name) => {
            TopicName::new(&name)
                .map_err(|error| (ResponseError::InvalidTopicException, error.to_string()))?;
            let unknown = || {
                (
                    ResponseError::UnknownTopicOrPartition,
                    format!("topic '{name}' does not exist"),
                )
            };
            let topic = image.topic(&name).ok_or_else(unknown)?;
            Ok(config.describe_topic(&topic.overrides, topic.replication_factor()))
        }
        ConfigResource::Broker(node) if node == config.node_id => {
            let mut described = config.describe_broker(image.nodes().brokers().count());
            // The config was fixed before the shards started.
            if backend::has_fallen_back_late()
                && let Some(entry) = described
                    .iter_mut()
                    .find(|entry| entry.setting.name == IO_BACKEND)
            {
                entry.value = Some(backend::current().to_string());
            }
            described.extend(broker_id(&described));
            Ok(described)
        }
        ConfigResource::Broker(node) => Err(invalid(format!(
            "this is broker {}, but the request is for broker {node}",
            config.node_id
        ))),
        ConfigResource::AllBrokers => Ok(config.describe_all_brokers()),
        ConfigResource::Group(group) => {
            Ok(config.describe_group(image.group_configs().get(&group)))
        }
    }
}

/// `broker.id` is the older name of `node.id`, and Kafka describes both.
fn broker_id(described: &[DescribedSetting]) -> Option<DescribedSetting> {
    let node_id = described.iter().find(|entry| entry.name == "node.id")?;
    Some(DescribedSetting {
        name: "broker.id".into(),
        ..node_id.clone()
    })
}

/// A null or empty list of keys selects all configs.
fn is_wanted(resource: &DescribeConfigsResource, name: &str) -> bool {
    match &resource.configuration_keys {
        Some(keys) if !keys.is_empty() => keys.iter().any(|key| key.as_str() == name),
        _ => true,
    }
}

fn entry(described: &DescribedSetting, detail: &Detail) -> DescribeConfigsResourceResult {
    let setting = described.setting;
    let mut entry = DescribeConfigsResourceResult::default()
        .with_name(text(&described.name))
        .with_value(described.value.as_deref().map(text))
        .with_read_only(described.is_read_only())
        .with_is_sensitive(described.is_sensitive())
        .with_config_source(described.source.wire_code());
    if detail.synonyms {
        let synonyms = described.candidates.iter().map(|candidate| {
            DescribeConfigsSynonym::default()
                .with_name(text(&candidate.name))
                .with_value((!described.is_sensitive()).then(|| text(&candidate.value)))
                .with_source(candidate.source.wire_code())
        });
        entry = entry.with_synonyms(synonyms.collect());
    }
    if detail.types {
        entry = entry.with_config_type(setting.value_type.wire_code());
        entry.documentation = detail.documentation.then(|| text(setting.doc));
    }
    entry
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::configs::config_resource::TOPIC;
    use crate::test_context::{TestContext, read_back, run, string};
    use corelog_base::config::{BROKER_SETTINGS, TOPIC_SETTINGS};
    use kafka_protocol::protocol::StrBytes;

    fn resource(resource_type: i8, name: &str, keys: Option<&[&str]>) -> DescribeConfigsResource {
        let keys = keys.map(|keys| keys.iter().copied().map(string).collect::<Vec<StrBytes>>());
        DescribeConfigsResource::default()
            .with_resource_type(resource_type)
            .with_resource_name(string(name))
            .with_configuration_keys(keys)
    }

    fn describe_one(
        context: &TestContext,
        resource: DescribeConfigsResource,
        version: i16,
    ) -> DescribeConfigsResult {
        let request = DescribeConfigsRequest::default()
            .with_resources(vec![resource])
            .with_include_synonyms(true)
            .with_include_documentation(version >= 3);
        read_back(&run(handle(context.clone(), request, version)), version)
            .results
            .remove(0)
    }

    #[test]
    fn all_defaults_are_described_with_source_type_and_doc() {
        let context = TestContext::new().with_topic("t", 1);
        for version in 1..=4 {
            for (resource, settings) in [
                (resource(TOPIC, "t", None), TOPIC_SETTINGS),
                (resource(BROKER, "1", None), BROKER_SETTINGS),
            ] {
                let result = describe_one(&context, resource, version);
                assert_eq!(result.error_code, 0);
                for setting in settings {
                    let mut entries = result.configs.iter();
                    let Some(entry) = entries.find(|entry| entry.name.as_str() == setting.name)
                    else {
                        // Only the replication throttle configs may be missing, because DescribeConfigs omits them while they are unset.
                        assert!(
                            setting.name.ends_with(".throttled.rate")
                                || setting.name.starts_with("replica.alter.log.dirs."),
                            "{}",
                            setting.name
                        );
                        continue;
                    };
                    if setting.default.is_some() {
                        assert_eq!(entry.value.as_deref(), setting.default, "{}", setting.name);
                    }
                    assert_eq!(
                        (entry.config_source, entry.read_only),
                        (5, setting.is_read_only())
                    );
                    if version >= 3 {
                        assert_eq!(entry.config_type, setting.value_type.wire_code());
                        assert_eq!(entry.documentation.as_deref(), Some(setting.doc));
                    }
                }
            }
        }
    }

    #[test]
    fn only_the_requested_configs_are_described() {
        let context = TestContext::new().with_topic("t", 1);
        let names = |keys| {
            let result = describe_one(&context, resource(TOPIC, "t", keys), 4);
            result
                .configs
                .into_iter()
                .map(|entry| entry.name.to_string())
                .collect::<Vec<_>>()
        };
        assert_eq!(
            names(Some(&["retention.ms", "no.such", "flush.ms"])),
            ["flush.ms", "retention.ms"]
        );
        assert_eq!(names(Some(&[])).len(), TOPIC_SETTINGS.len());
    }

    #[test]
    fn synonyms_show_the_layers() {
        let context =
            TestContext::with_settings(&[("log.retention.hours", "2")]).with_topic("t", 1);
        let result = describe_one(&context, resource(TOPIC, "t", Some(&["retention.ms"])), 4);
        let entry = &result.configs[0];
        assert_eq!(
            (entry.value.as_deref(), entry.config_source),
            (Some("7200000"), 4)
        );
        let synonyms: Vec<_> = entry
            .synonyms
            .iter()
            .map(|it| (it.name.as_str(), it.source))
            .collect();
        assert_eq!(
            synonyms,
            [("log.retention.hours", 4), ("log.retention.hours", 5)]
        );
    }

    #[test]
    fn each_refusal_has_its_code_and_echoes_the_resource() {
        let context = TestContext::new();
        let cases = [
            (
                resource(TOPIC, "none", None),
                ResponseError::UnknownTopicOrPartition,
            ),
            (
                resource(TOPIC, "no/name", None),
                ResponseError::InvalidTopicException,
            ),
            (resource(BROKER, "2", None), ResponseError::InvalidRequest),
            (resource(BROKER, "x", None), ResponseError::InvalidRequest),
            (
                resource(BROKER_LOGGER, "1", None),
                ResponseError::InvalidRequest,
            ),
        ];
        for (asked, error) in cases {
            let result = describe_one(&context, asked.clone(), 4);
            assert_eq!(result.error_code, error.code(), "{asked:?}");
            assert_eq!(
                (result.resource_type, result.resource_name),
                (asked.resource_type, asked.resource_name)
            );
        }
        assert!(
            describe_one(&context, resource(BROKER, "", None), 4)
                .configs
                .is_empty()
        );
    }
}
