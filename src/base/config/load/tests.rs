//! Tests of loading configs from a file, the environment and the command line.

use super::*;
use crate::config::config_variables;

fn file(text: &str) -> tempfile::NamedTempFile {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), text).unwrap();
    file
}

impl Loaded {
    /// Loads without environment variables and the host name lookup.
    pub(crate) fn from_command_line(
        file: Option<&Path>,
        assignments: &[String],
        data: Option<&Path>,
    ) -> Result<Self, LoadError> {
        Self::from_sources(&Sources {
            file,
            assignments,
            data,
            ..Sources::default()
        })
    }
}

fn of_file(text: &str) -> Result<Loaded, LoadError> {
    Loaded::from_command_line(Some(file(text).path()), &[], None)
}

fn of_set(set: &str) -> Result<Loaded, LoadError> {
    Loaded::from_command_line(None, &[set.to_owned()], None)
}

#[test]
fn the_command_line_overrides_the_file() {
    let file = file("node.id=7\nnum.partitions=3\nlog.dirs=/file\n");
    let sets = ["num.partitions=4".to_owned(), "broker.rack = r1".to_owned()];
    let data = Some(Path::new("/data"));
    let config = Loaded::from_command_line(Some(file.path()), &sets, data)
        .unwrap()
        .config;
    assert_eq!((config.node_id.0, config.num_partitions), (7, 4));
    assert_eq!(
        (config.log_dir, config.rack.as_deref()),
        ("/data".into(), Some("r1"))
    );
}

#[test]
fn a_topic_config_name_sets_the_broker_wide_default() {
    for set in ["flush.messages=1", "log.flush.interval.messages=1"] {
        let config = of_set(set).unwrap().config;
        assert_eq!(config.topic_defaults.flush_message_count, 1, "{set}");
    }
    for topic in TOPIC_SETTINGS {
        let Some(default) = topic.default.filter(|_| !topic.synonyms.is_empty()) else {
            continue;
        };
        let loaded = of_set(&format!("{}={default}", topic.name));
        assert!(loaded.is_ok(), "{}: {loaded:?}", topic.name);
    }
    let refused = of_set("flush.messages=none").unwrap_err().to_string();
    assert!(refused.starts_with("flush.messages=none: "), "{refused}");
}

#[test]
fn a_topic_config_without_a_broker_wide_default_is_rejected() {
    let refused = of_set("remote.storage.enable=false")
        .unwrap_err()
        .to_string();
    assert!(refused.contains("only per topic"), "{refused}");
}

#[test]
fn all_errors_are_reported_at_once_with_their_lines() {
    let text = "num.partitions=x\n\nno.such=1\nc=\\u12\nnode.id=2\nlog.segment.bytes=1\n";
    let file = file(text);
    let sets = ["nonsense".to_owned(), "num.partitons=2".to_owned()];
    let error = Loaded::from_command_line(Some(file.path()), &sets, None).unwrap_err();
    let places: Vec<&Place> = error.0.iter().map(|problem| &problem.place).collect();
    let line = |line| Place::Line(file.path().into(), line);
    assert_eq!(
        places,
        [
            &line(1),
            &line(3),
            &line(4),
            &line(6),
            &Place::CommandLine,
            &Place::CommandLine
        ]
    );
    let message = error.to_string();
    assert!(
        message.starts_with("6 configs are invalid:\n  "),
        "{message}"
    );
    assert!(
        message.contains(": line 6: log.segment.bytes=1: must be at least"),
        "{message}"
    );
    assert!(
        message.contains("did you mean num.partitions?"),
        "{message}"
    );
}

#[test]
fn a_conflict_between_configs_is_reported_with_the_line_of_the_invalid_config() {
    let error = |text: &str| of_file(text).unwrap_err().to_string();
    let wildcard = error(
        "listeners=PLAINTEXT://0.0.0.0:9092\nnode.id=1\nadvertised.listeners=PLAINTEXT://0.0.0.0:9092\n",
    );
    assert!(
        wildcard.contains(": line 3: advertised.listeners=PLAINTEXT://0.0.0.0:9092: "),
        "{wildcard}"
    );
    let secured = error(
        "listeners=SSL://h:9092\nlistener.security.protocol.map=PLAINTEXT:PLAINTEXT,SSL:SSL\n",
    );
    assert!(
        secured.contains("listener SSL: TLS needs a certificate"),
        "{secured}"
    );
}

#[test]
fn a_bad_file_is_named() {
    let missing = Path::new("/no/such.properties");
    let missing = Loaded::from_command_line(Some(missing), &[], None).unwrap_err();
    assert!(
        missing.to_string().starts_with("/no/such.properties: "),
        "{missing}"
    );
}

#[test]
fn the_server_properties_of_kafka_start_a_broker() {
    let text = "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.bootstrap.servers=localhost:9093\n\
            listeners=PLAINTEXT://:9092,CONTROLLER://:9093\ninter.broker.listener.name=PLAINTEXT\n\
            advertised.listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093\n\
            controller.listener.names=CONTROLLER\n\
            listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_SSL:SASL_SSL\n\
            num.network.threads=3\nlog.dirs=/tmp/kraft-combined-logs\noffsets.topic.replication.factor=1\n";
    let Loaded {
        config,
        without_effect,
        warnings,
    } = of_file(text).unwrap();
    assert_eq!(config.listeners.len(), 1);
    assert_eq!(config.listeners[0].advertised.to_string(), "localhost:9092");
    assert_eq!(config.cluster.peer_listener.to_string(), ":9093");
    assert_eq!(config.cluster.bootstrap_servers, []);
    assert_eq!(without_effect, ["num.network.threads"]);
    assert_eq!(warnings, Vec::<String>::new());
}

#[test]
fn an_unsupported_config_that_users_could_rely_on_is_rejected() {
    for set in [
        "authorizer.class.name=org.example.Authorizer",
        "create.topic.policy.class.name=org.example.Policy",
        "log.cleaner.enable=false",
        "security.inter.broker.protocol=sasl_plaintext",
        "controller.listener.names=SASL_SSL",
        "replica.selector.class=org.example.Selector",
        "metric.reporters=org.apache.kafka.common.metrics.JmxReporter,org.example.Reporter",
        "max.connections.per.ip=0",
        "quota.producer.default=1000",
        "group.coordinator.rebalance.protocols=consumer",
        "advertised.host.name=example",
        "zookeeper.connect=localhost:2181",
    ] {
        let refused = of_set(set).unwrap_err().to_string();
        assert!(refused.starts_with(&format!("{set}: ")), "{refused}");
    }
    assert!(of_set("log.cleaner.enable=TRUE").is_ok());
}

#[test]
fn an_unsupported_config_is_accepted_if_its_value_enables_nothing() {
    let text = "authorizer.class.name=\nsuper.users=\nzookeeper.connect=\nadvertised.listeners=\nbroker.rack=\nprocess.roles=\n\
        broker.id=-1\nsecurity.inter.broker.protocol=plaintext\nlog.preallocate=False\nmax.connection.creation.rate=2147483647\n\
        group.coordinator.rebalance.protocols=CONSUMER, classic\ninter.broker.protocol.version=3.6-IV2\nconfluent.license=\n\
        port=1\nlisteners=PLAINTEXT://localhost:1\nlog.dirs=/data\nmetadata.log.dir=/data/\nconnections.max.idle.ms=-1\n";
    let config = of_file(text).unwrap().config;
    assert_eq!((config.node_id.0, config.rack), (1, None));
    assert!(config.connections_max_idle_ms > u64::from(u32::MAX));
}

#[test]
fn the_streams_protocol_is_ignored_with_a_warning() {
    for (protocols, has_consumer, warning_count) in [
        ("classic,consumer,streams,share", true, 1),
        ("classic,consumer,streams", true, 1),
        ("SHARE, Streams ,classic", false, 1),
        ("classic,consumer,share", true, 0),
    ] {
        let set = format!("group.coordinator.rebalance.protocols={protocols}");
        let loaded = of_set(&set).unwrap();
        assert_eq!(loaded.config.consumer_groups.is_enabled, has_consumer);
        let warnings = loaded.warnings.iter();
        let of_streams = warnings.filter(|warning| warning.contains("ignoring streams"));
        assert_eq!(of_streams.count(), warning_count, "{protocols}");
    }
    assert!(of_set("group.coordinator.rebalance.protocols=classic,stream").is_err());
}

#[test]
fn only_the_last_value_of_a_name_is_checked() {
    let file = file(
        "num.partitions=many\nauthorizer.class.name=org.example.Authorizer\nnum.partitions=2\n",
    );
    let sets = ["authorizer.class.name=".to_owned()];
    let loaded = Loaded::from_command_line(Some(file.path()), &sets, None).unwrap();
    assert_eq!(loaded.config.num_partitions, 2);
}

#[test]
fn two_ids_in_one_file_must_be_equal() {
    assert!(of_file("broker.id=2\nnode.id=2\n").is_ok());
    let refused = of_file("broker.id=2\nnode.id=3\n").unwrap_err().to_string();
    assert!(refused.contains("line 2: node.id=3: "), "{refused}");
}

#[test]
fn a_controller_may_name_its_directory_as_metadata_log_dir() {
    let loaded =
        of_file("process.roles=controller\nlog.dirs=/unused\nmetadata.log.dir=/metadata\n")
            .unwrap();
    assert_eq!(loaded.config.log_dir, Path::new("/metadata"));
}

#[test]
fn a_controller_listener_with_sasl_is_refused() {
    let text = "listeners=PLAINTEXT://a:1,CONTROLLER://a:2\ncontroller.listener.names=CONTROLLER\n\
        listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_SSL\n";
    let refused = of_file(text).unwrap_err().to_string();
    assert!(
        refused.contains("CONTROLLER has the protocol SASL_SSL"),
        "{refused}"
    );
}

fn of_environment(
    text: &str,
    environment: &[(&str, &str)],
    set: &str,
) -> Result<Loaded, LoadError> {
    let owned = environment
        .iter()
        .map(|(variable, value)| (variable.to_string(), value.to_string()));
    Loaded::from_sources(&Sources {
        file: Some(file(text).path()),
        variables: &config_variables(owned),
        assignments: &[set.to_owned()],
        ..Sources::default()
    })
}

#[test]
fn the_environment_overrides_the_file_and_not_the_command_line() {
    let environment = [
        ("KAFKA_NUM_PARTITIONS", "2"),
        ("KAFKA_CFG_BROKER_RACK", "variable"),
        ("KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://kafka:29092"),
    ];
    let config = of_environment(
        "num.partitions=5\nnode.id=7",
        &environment,
        "broker.rack=flag",
    )
    .unwrap()
    .config;
    assert_eq!((config.node_id.0, config.num_partitions), (7, 2));
    assert_eq!(config.rack.as_deref(), Some("flag"));
    assert_eq!(config.listeners[0].bind.to_string(), "0.0.0.0:29092");
}

#[test]
fn an_unknown_variable_is_refused_only_if_it_is_a_misspelt_config() {
    let loaded = of_environment("", &[("KAFKA_CREATE_TOPICS", "a:1:1")], "node.id=1").unwrap();
    assert!(
        loaded.warnings[0].contains("KAFKA_CREATE_TOPICS"),
        "{loaded:?}"
    );
    let refused = of_environment("", &[("KAFKA_NUM_PARTITONS", "2")], "node.id=1")
        .unwrap_err()
        .to_string();
    assert!(
        refused.starts_with("KAFKA_NUM_PARTITONS: unknown config"),
        "{refused}"
    );
}

#[test]
fn all_ignored_variables_share_one_warning() {
    let environment = [("KAFKA_CLIENT_USERS", "a"), ("KAFKA_TLS_TYPE", "JKS")];
    let loaded = of_environment("", &environment, "node.id=1").unwrap();
    assert_eq!(loaded.warnings.len(), 1, "{loaded:?}");
    assert!(loaded.warnings[0].ends_with("KAFKA_CLIENT_USERS, KAFKA_TLS_TYPE"));
}

#[test]
fn auto_join_is_refused_where_the_node_would_not_become_a_voter() {
    let of_servers = |servers| {
        of_file(&format!(
            "controller.quorum.auto.join.enable=true\ncontroller.quorum.bootstrap.servers={servers}"
        ))
    };
    assert!(of_servers("localhost:9093,localhost:9094").is_ok());
    assert!(of_servers("localhost:9093").is_ok());
    let refused = of_servers("localhost:9094").unwrap_err().to_string();
    assert!(refused.contains("cluster voter add"), "{refused}");
}

#[test]
fn configs_that_had_no_effect_on_a_plaintext_broker_still_load() {
    for set in [
        "allow.everyone.if.no.acl.found=",
        "listener.name.plaintext.ssl.engine.factory.class=com.example.Factory",
        "ssl.engine.factory.class=com.example.Factory",
        "transaction.partition.verification.enable=false",
    ] {
        assert!(of_set(set).is_ok(), "{set}");
    }
    let with_tls =
        "listeners=SSL://localhost:1\nssl.keystore.location=k\nssl.engine.factory.class=a.B\n";
    let refused = of_file(with_tls).unwrap_err().to_string();
    assert!(refused.contains("Java classes"), "{refused}");
}

#[test]
fn an_override_for_an_unknown_listener_is_reported() {
    let warnings = |listener: &str| {
        let set = format!("listener.name.{listener}.ssl.client.auth=required");
        of_set(&set).unwrap().warnings
    };
    assert!(warnings("plaintxt")[0].contains("listener.name.plaintxt.ssl.client.auth"));
    for known in ["plaintext", "admin", "peer"] {
        assert!(warnings(known).is_empty(), "{known}");
    }
}

#[test]
fn no_dynamic_store_config_keeps_a_node_from_starting() {
    let text = "listeners=SSL://localhost:1\nsecurity.inter.broker.protocol=SSL\nssl.keystore.location=k\nssl.truststore.location=t\n";
    let config = of_file(text).unwrap().config;
    let node = Overrides::from_iter([("listener.name.ssl.ssl.keystore.type", "P12")]);
    let changed = config.with_online(&Overrides::default(), &node).unwrap();
    assert_eq!(changed.peer_tls, config.peer_tls);
}

#[test]
fn the_store_variables_of_the_images_name_files_and_yield_to_explicit_configs() {
    let password = file("hunter2\n");
    let environment = [
        ("KAFKA_SSL_KEYSTORE_FILENAME", "a.jks"),
        (
            "KAFKA_SSL_KEYSTORE_CREDENTIALS",
            password.path().to_str().unwrap(),
        ),
        ("KAFKA_SSL_KEY_CREDENTIALS", "hunter2"),
        ("KAFKA_SSL_TRUSTSTORE_FILENAME", "b.jks"),
    ];
    let loaded = of_environment(
        "listeners=SSL://h:1",
        &environment,
        "ssl.truststore.location=c",
    )
    .unwrap();
    let value = |name| Values::new(loaded.config.layers()).text(name).unwrap();
    assert_eq!(value("ssl.keystore.location"), "/etc/kafka/secrets/a.jks");
    assert_eq!(value("ssl.keystore.password"), "hunter2");
    assert_eq!(value("ssl.truststore.location"), "c");
    let warnings = loaded.warnings.concat();
    assert!(warnings.contains("ssl.key.credentials") && !warnings.contains("hunter2"));
}

#[test]
fn a_broken_line_of_a_jaas_config_is_explained() {
    let refused = of_file("sasl.jaas.config=M required \\ \n user_a=\"hunter2\";");
    let refused = refused.unwrap_err().to_string();
    assert!(refused.contains("backslash") && !refused.contains("hunter2"));
}

#[test]
fn tls_between_brokers_with_a_plaintext_controller_listener_gets_a_warning() {
    let common =
        "listeners=SSL://h:1\nsecurity.inter.broker.protocol=SSL\ncontroller.listener.names=C
        ssl.keystore.location=k\nssl.truststore.location=t\nlistener.security.protocol.map=C:";
    for (rest, is_expected) in [
        ("PLAINTEXT", true),
        ("SSL", false),
        ("PLAINTEXT\npeer.security.protocol=SSL", false),
    ] {
        let warnings = of_file(&format!("{common}{rest}")).unwrap().warnings;
        assert_eq!(
            warnings.concat().contains("controller-only"),
            is_expected,
            "{rest}"
        );
    }
}
