//! Kafka's config resource types, shared by the config APIs.

use kafka_protocol::ResponseError;

use crate::gate::{Gate, Operation, Resource};
use corelog_base::model::NodeId;
use corelog_controller::ConfigResource;

/// Kafka's codes for the config resource types.
pub const TOPIC: i8 = 2;
pub const BROKER: i8 = 4;
pub const BROKER_LOGGER: i8 = 8;
pub const CLIENT_METRICS: i8 = 16;
pub const GROUP: i8 = 32;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigResourceError {
    #[error("configs of resource type {0} are not supported")]
    Type(i8),
    #[error("{0:?} is not a broker id")]
    BrokerId(String),
    #[error("the group id is empty")]
    EmptyGroupId,
}

/// Checks the ACL for a config resource. Topics and groups have their own ACLs, and all other configs need the permission on the cluster.
pub fn authorize(
    gate: &impl Gate,
    operation: Operation,
    resource_type: i8,
    name: &str,
) -> Result<(), ResponseError> {
    let resource = match resource_type {
        TOPIC => Resource::Topic(name),
        GROUP => Resource::Group(name),
        _ => Resource::Cluster,
    };
    gate.authorize(operation, resource)
}

/// Parses the resource that a request names. An empty broker name means the cluster-wide default for all brokers.
pub fn config_resource(
    resource_type: i8,
    name: &str,
) -> Result<ConfigResource, ConfigResourceError> {
    match resource_type {
        TOPIC => Ok(ConfigResource::Topic(name.into())),
        BROKER if name.is_empty() => Ok(ConfigResource::AllBrokers),
        BROKER => match name.parse() {
            Ok(id @ 0..) => Ok(ConfigResource::Broker(NodeId(id))),
            _ => Err(ConfigResourceError::BrokerId(name.into())),
        },
        GROUP if name.is_empty() => Err(ConfigResourceError::EmptyGroupId),
        GROUP => Ok(ConfigResource::Group(name.into())),
        other => Err(ConfigResourceError::Type(other)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topics_and_brokers_have_settings() {
        assert_eq!(
            config_resource(TOPIC, "t"),
            Ok(ConfigResource::Topic("t".into()))
        );
        assert_eq!(
            config_resource(BROKER, "3"),
            Ok(ConfigResource::Broker(NodeId(3)))
        );
        assert_eq!(config_resource(BROKER, ""), Ok(ConfigResource::AllBrokers));
        assert_eq!(
            config_resource(BROKER, "x"),
            Err(ConfigResourceError::BrokerId("x".into()))
        );
        assert_eq!(
            config_resource(BROKER_LOGGER, "1"),
            Err(ConfigResourceError::Type(BROKER_LOGGER))
        );
        assert_eq!(config_resource(-1, "1"), Err(ConfigResourceError::Type(-1)));
    }
}
