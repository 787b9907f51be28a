//! Log levels that change at run time, through the config resource `BROKER_LOGGER`.

use kafka_protocol::ResponseError::{InvalidConfig, InvalidRequest};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};
use kafka_protocol::protocol::StrBytes;

use crate::broker::{Broker, new_directory};
use crate::wire::Client;

const BROKER_LOGGER: i8 = 8;
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;

/// The module `corelog::cli` logs this at the level INFO.
const CHANGED: &str = "changed log levels";

type Change = (i8, &'static str, &'static str);

fn request(broker: &'static str, changes: &[Change]) -> IncrementalAlterConfigsRequest {
    let configs = changes.iter().map(|&(operation, logger, level)| {
        AlterableConfig::default()
            .with_config_operation(operation)
            .with_name(StrBytes::from_static_str(logger))
            .with_value(Some(StrBytes::from_static_str(level)))
    });
    let resource = AlterConfigsResource::default()
        .with_resource_type(BROKER_LOGGER)
        .with_resource_name(StrBytes::from_static_str(broker))
        .with_configs(configs.collect());
    IncrementalAlterConfigsRequest::default().with_resources(vec![resource])
}

fn alter(client: &mut Client, changes: &[Change]) -> i16 {
    client.ask(1, &request("1", changes)).responses[0].error_code
}

fn level(client: &mut Client, logger: &'static str) -> String {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(BROKER_LOGGER)
        .with_resource_name(StrBytes::from_static_str("1"))
        .with_configuration_keys(Some(vec![StrBytes::from_static_str(logger)]));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let configs = client.ask(4, &request).results.remove(0).configs;
    assert_eq!(configs.len(), 1);
    configs[0].value.as_deref().unwrap().to_owned()
}

#[test]
fn a_level_applies_at_once_and_a_deleted_level_returns_to_that_of_the_start() {
    let directory = new_directory();
    let filter = "export RUST_LOG=error,corelog::storage=debug";
    let broker = Broker::try_start_limited(filter, directory.path(), &[]).unwrap();
    let client = &mut broker.client();
    assert_eq!(level(client, "corelog.storage"), "DEBUG");

    let changes = [(SET, "root", "WARN"), (SET, "corelog.storage", "FATAL")];
    assert_eq!(alter(client, &changes), 0);
    assert_eq!(level(client, "corelog.shard"), "WARN");
    assert_eq!(level(client, "corelog.storage"), "FATAL");

    let changes = [
        (SET, "corelog.cli", "INFO"),
        (DELETE, "corelog.storage", ""),
    ];
    assert_eq!(alter(client, &changes), 0);
    assert_eq!(level(client, "corelog.cli"), "INFO");
    assert_eq!(level(client, "corelog.storage"), "DEBUG");
    broker.await_log(CHANGED);
    assert_eq!(broker.log().matches(CHANGED).count(), 1);
    broker.stop();
}

#[test]
fn a_request_that_is_rejected_or_only_validated_changes_no_level() {
    let directory = new_directory();
    let broker = Broker::try_start_limited("unset RUST_LOG", directory.path(), &[]).unwrap();
    let client = &mut broker.client();
    let valid = (SET, "corelog.shard", "TRACE");
    for (change, error) in [
        ((SET, "kafka.server", "INFO"), InvalidConfig),
        ((SET, "root", "LOUD"), InvalidConfig),
        ((DELETE, "root", ""), InvalidRequest),
        ((APPEND, "root", "INFO"), InvalidRequest),
        (valid, InvalidRequest),
    ] {
        assert_eq!(alter(client, &[valid, change]), error.code(), "{change:?}");
    }
    let of_another = client.ask(1, &request("2", &[valid]));
    assert_eq!(of_another.responses[0].error_code, InvalidRequest.code());
    let validated = client.ask(1, &request("1", &[valid]).with_validate_only(true));
    assert_eq!(validated.responses[0].error_code, 0);
    assert_eq!(level(client, "corelog.shard"), "INFO");
    broker.stop();
}
