//! Configs on a running broker: from its environment, changed online as an operator's tools do it, and described.

use std::collections::BTreeMap;

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::messages::{
    ApiVersionsRequest, DescribeConfigsRequest, IncrementalAlterConfigsRequest,
};
use kafka_protocol::protocol::StrBytes;

use crate::broker::{Broker, new_directory};
use crate::wire::Client;

const TOPIC: i8 = 2;
const BROKER: i8 = 4;

/// Sets topic configs. Panics if the broker refuses.
pub fn alter_topic(client: &mut Client, topic: &str, settings: &[(&str, &str)]) {
    alter(client, TOPIC, topic, settings);
}

/// Sets cluster-wide broker configs.
pub fn alter_brokers(client: &mut Client, settings: &[(&str, &str)]) {
    alter(client, BROKER, "", settings);
}

/// Tries to set topic configs, and returns the response.
pub fn try_alter_topic(
    client: &mut Client,
    topic: &str,
    settings: &[(&str, &str)],
) -> AlterConfigsResourceResponse {
    try_alter(client, TOPIC, topic, settings)
}

fn alter(client: &mut Client, kind: i8, name: &str, settings: &[(&str, &str)]) {
    let response = try_alter(client, kind, name, settings);
    assert_eq!(response.error_code, 0, "{response:?}");
}

fn try_alter(
    client: &mut Client,
    kind: i8,
    name: &str,
    settings: &[(&str, &str)],
) -> AlterConfigsResourceResponse {
    let string = |text: &str| StrBytes::from_string(text.to_owned());
    let settings = settings.iter().map(|(name, value)| {
        AlterableConfig::default()
            .with_name(string(name))
            .with_config_operation(0)
            .with_value(Some(string(value)))
    });
    let resource = AlterConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(string(name))
        .with_configs(settings.collect());
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    client.ask(1, &request).responses.remove(0)
}

fn described(client: &mut Client) -> BTreeMap<String, Option<String>> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(BROKER)
        .with_resource_name(StrBytes::from_static_str("1"))
        .with_configuration_keys(None);
    let response = client.ask(
        4,
        &DescribeConfigsRequest::default().with_resources(vec![resource]),
    );
    let configs = response.results[0].configs.iter();
    configs
        .map(|config| {
            (
                config.name.to_string(),
                config.value.as_deref().map(str::to_owned),
            )
        })
        .collect()
}

fn served_clients(broker: &Broker, count: usize) -> Vec<Client> {
    let mut clients: Vec<Client> = (0..count).map(|_| broker.client()).collect();
    for client in &mut clients {
        assert_eq!(client.ask(0, &ApiVersionsRequest::default()).error_code, 0);
    }
    clients
}

#[test]
fn connections_per_address_are_limited_over_all_shards_and_the_limit_changes_online() {
    let data = new_directory();
    let broker = Broker::start(data.path(), &["max.connections.per.ip=4"]);
    let mut clients = served_clients(&broker, 4);
    for _ in 0..8 {
        broker.client().expect_closed();
    }
    assert_eq!(broker.metric("corelog_connections_refused_total"), 8);
    let refused = try_alter(
        &mut clients[0],
        BROKER,
        "",
        &[("max.connections.per.ip", "0")],
    );
    assert_ne!(refused.error_code, 0);
    alter_brokers(&mut clients[0], &[("max.connections.per.ip", "5")]);
    let _fifth = served_clients(&broker, 1);
    broker.client().expect_closed();
}

#[test]
fn an_override_replaces_the_limit_of_its_host() {
    let data = new_directory();
    let configs = [
        "max.connections.per.ip=0",
        "max.connections.per.ip.overrides=localhost:2",
    ];
    let broker = Broker::start(data.path(), &configs);
    let _both = served_clients(&broker, 2);
    broker.client().expect_closed();
}

#[test]
fn only_configs_without_a_default_are_described_as_null() {
    let data = new_directory();
    let broker = Broker::start(data.path(), &[]);
    let mut configs = described(&mut broker.client());
    assert_eq!(configs["default.replication.factor"].as_deref(), Some("1"));
    let is_password = |name: &str| {
        let mut settings = corelog_base::config::BROKER_SETTINGS.iter();
        settings.any(|setting| setting.name == name && setting.value_type.name() == "password")
    };
    configs.retain(|name, _| !is_password(name) && !name.ends_with("store.location"));
    configs.retain(|_, value| value.is_none());
    assert_eq!(
        Vec::from_iter(configs.keys()),
        [
            "admin.client.config",
            "admin.records.visible",
            "broker.rack",
            "cluster.level.pin",
            "metadata.log.dir",
            "remote.storage.endpoint",
            "remote.storage.takeover",
            "remote.storage.url",
            "replica.selector.class",
            "unclean.recovery.timeout.ms"
        ]
    );
}

#[test]
fn kafka_variables_are_read_with_the_flag_and_named_in_a_warning_without_it() {
    let data = new_directory();
    for (flag, partitions, is_warned) in [("", "1", true), ("--config-from-env", "7", false)] {
        let shell =
            format!("export KAFKA_NUM_PARTITIONS=7 KAFKA_HEAP_OPTS=-Xmx1G && set -- \"$@\" {flag}");
        let broker = Broker::try_start_limited(&shell, data.path(), &[]).unwrap();
        assert_eq!(
            described(&mut broker.client())["num.partitions"].as_deref(),
            Some(partitions)
        );
        broker.await_log("ready: ");
        let log = broker.log();
        assert_eq!(
            log.contains("without --config-from-env") && log.contains("KAFKA_NUM_PARTITIONS"),
            is_warned,
            "{log}"
        );
        assert!(!log.contains("KAFKA_HEAP_OPTS"), "{log}");
    }
}
