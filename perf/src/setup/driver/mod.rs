//! Reads an OpenMessaging Benchmark driver file for Kafka, which names the cluster and configures its clients.
//!
//! This module defines the keys that a driver file may use, and knows nothing about the load.

mod catalogue;
mod clients;
mod properties;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use corelog_client::security::is_security_property;
use serde::Deserialize;

pub use self::clients::{COMMIT_LINGER, Clients, ConsumerConfig, GroupConfig};
use self::properties::Properties;
use crate::input::settings_file::{self, Count, FileError, PropertyBlock, Switch};

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct DriverFile {
    name: Option<String>,
    driver_class: Option<String>,
    replication_factor: Option<Count>,
    reset: Option<Switch>,
    topic_config: PropertyBlock,
    common_config: PropertyBlock,
    producer_config: PropertyBlock,
    consumer_config: PropertyBlock,
    // Added by forks of the benchmark.
    batch_size: Option<Count>,
    max_concurrent_transactions: Option<Count>,
    offset_commit_linger_ms: Option<String>,
    requests_per_transaction: Option<Count>,
    reset_to_latest: Option<Switch>,
    skip_create_topic: Option<Switch>,
    sync: Option<Switch>,
    topic_prefix: Option<String>,
    use_transactions: Option<Switch>,
}

/// The default of `retries`.
pub const RETRIES_UNLIMITED: u64 = i32::MAX as u64;

/// The settings of a driver file. None means that the file leaves the default.
#[derive(Clone, Debug, Default)]
pub struct Driver {
    pub security: SecurityProperties,
    pub name: Option<String>,
    /// One address or several, separated by commas.
    pub bootstrap: Option<String>,
    pub replication_factor: Option<u16>,
    /// What the names of temporary topics must start with, as under a prefixed ACL.
    pub topic_prefix: Option<String>,
    /// The topic configs. They are passed on unchecked, because only the broker knows which configs it supports.
    pub topic_config: BTreeMap<String, String>,
    /// The number of records per transaction. `None` if the file does not use transactions.
    pub transaction_records: Option<u32>,
    pub clients: Clients,
    /// Properties that are accepted although the load does not apply them.
    pub not_applied: BTreeSet<String>,
    /// Settings that are accepted and ignored, because they cannot affect the measurement.
    pub without_effect: BTreeSet<String>,
}

/// security.protocol, ssl.* and sasl.*. Debug output omits the values, which may be passwords.
#[derive(Clone, Default)]
pub struct SecurityProperties(pub BTreeMap<String, String>);

impl std::fmt::Debug for SecurityProperties {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

impl Driver {
    pub fn read(path: &Path) -> Result<Self, FileError> {
        Self::parse(&path.display().to_string(), &settings_file::read(path)?)
    }

    fn parse(file: &str, text: &str) -> Result<Self, FileError> {
        // Check the class first: a driver for another system would otherwise fail with a less helpful unknown-key error.
        check_class(file, text)?;
        let keys: DriverFile = settings_file::parse(file, text)?;
        for (key, switch, reason) in [
            (
                "sync",
                keys.sync,
                "corelog-perf does not support synchronous sends",
            ),
            (
                "skipCreateTopic",
                keys.skip_create_topic,
                "remove it and name the existing topic with --topic",
            ),
        ] {
            if switch == Some(Switch::On) {
                return Err(not_supported(file, key, format!("is true; {reason}")));
            }
        }
        // `reset` (delete old test topics) has no effect: a run deletes the topics that it creates.
        let mut without_effect = BTreeSet::from_iter(keys.reset.map(|_| "reset".to_owned()));
        // Nor has `resetToLatest`: consumers always start at the log end.
        without_effect.extend(keys.reset_to_latest.map(|_| "resetToLatest".to_owned()));
        let topic_prefix = topic_prefix(file, &keys)?;
        let transaction_records = transaction_records(&keys);
        let (common_security, mut common) = split_security(keys.common_config);
        let (producer_security, of_producer) = split_security(keys.producer_config);
        let (consumer_security, mut of_consumer) = split_security(keys.consumer_config);
        if let Some(linger_ms) = keys.offset_commit_linger_ms
            && of_consumer
                .insert(COMMIT_LINGER.to_owned(), linger_ms)
                .is_some()
        {
            let reason = "is also in consumerConfig; remove one of the two".to_owned();
            return Err(not_supported(file, COMMIT_LINGER, reason));
        }
        let [security, other] = [producer_security, consumer_security].map(|own| {
            let entries = common_security.clone().into_iter().chain(own);
            entries
                .map(|(name, value)| (name, substituted(&value)))
                .collect::<Block>()
        });
        if security != other {
            let reason =
                "has other security properties than producerConfig; put them in commonConfig";
            return Err(not_supported(file, "consumerConfig", reason.to_owned()));
        }
        let mut producer = Properties::new(
            file,
            "producerConfig",
            catalogue::PRODUCER,
            &common,
            of_producer,
        );
        let bootstrap = producer
            .text("bootstrap.servers")?
            .map(|servers| substituted(&servers));
        common.remove("bootstrap.servers");
        let mut consumer = Properties::new(
            file,
            "consumerConfig",
            catalogue::CONSUMER,
            &common,
            of_consumer,
        );
        if transaction_records.is_some() {
            // Ignore the file's `transactional.id`: each producer needs a unique id, so the load generates them.
            let id = producer.text("transactional.id")?;
            without_effect.extend(id.map(|_| "transactional.id".to_owned()));
        }
        let mut driver = Self {
            transaction_records,
            topic_prefix,
            security: SecurityProperties(security),
            not_applied: BTreeSet::new(),
            without_effect,
            name: keys.name,
            bootstrap,
            replication_factor: keys
                .replication_factor
                .map(|Count(factor)| u16::try_from(factor).unwrap_or(u16::MAX)),
            topic_config: keys.topic_config.0,
            clients: Clients::take(&mut producer, &mut consumer)?,
        };
        for (own, other) in [(&producer, &consumer), (&consumer, &producer)] {
            own.finish(other, &mut driver.not_applied, &mut driver.without_effect)?;
        }
        let is_many = |count| matches!(count, Some(Count(2..)));
        let uses_switch = keys.use_transactions == Some(Switch::On);
        let has_transactions = transaction_records.is_some();
        for (name, is_ignored) in [
            ("batchSize", !uses_switch && is_many(keys.batch_size)),
            (
                "maxConcurrentTransactions (each producer has one open transaction; raise --producers)",
                has_transactions && is_many(keys.max_concurrent_transactions),
            ),
            (
                "requestsPerTransaction",
                !has_transactions && is_many(keys.requests_per_transaction),
            ),
        ] {
            driver
                .not_applied
                .extend(is_ignored.then(|| name.to_owned()));
        }
        Ok(driver)
    }
}

type Block = BTreeMap<String, String>;

/// Splits properties into those for TLS and SASL, and the rest.
fn split_security(properties: PropertyBlock) -> (Block, Block) {
    let entries = properties.0.into_iter();
    entries.partition(|(name, _)| is_security_property(name))
}

/// Rejects a `driverClass` for another messaging system. The drivers for Kafka and Redpanda are accepted, because both use Kafka's Java client.
fn check_class(file: &str, text: &str) -> Result<(), FileError> {
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct AnyDriver {
        driver_class: Option<String>,
    }
    let Some(class) = settings_file::parse::<AnyDriver>(file, text)?.driver_class else {
        return Ok(());
    };
    let lowercase = class.to_lowercase();
    if lowercase.contains("kafka") || lowercase.contains("redpanda") {
        return Ok(());
    }
    let reason = format!("is {class}; corelog-perf supports only the Kafka protocol");
    Err(not_supported(file, "driverClass", reason))
}

/// The number of records per transaction, or `None` without transactions. Redpanda's fork of the benchmark enables transactions with a
/// driver class, and other forks with `useTransactions`. Their keys speak of requests or batches, but both count `send` calls, that is, records.
fn transaction_records(keys: &DriverFile) -> Option<u32> {
    let class = keys.driver_class.as_deref().unwrap_or_default();
    let records = if class.contains(".tx.") {
        keys.requests_per_transaction
    } else if keys.use_transactions == Some(Switch::On) {
        keys.batch_size
    } else {
        return None;
    };
    Some(records.map_or(1, |Count(records)| records.max(1)))
}

/// `topicPrefix`, with a separator at its end.
fn topic_prefix(file: &str, keys: &DriverFile) -> Result<Option<String>, FileError> {
    const SEPARATORS: [char; 3] = ['-', '.', '_'];
    const BYTES_MAX: usize = 200;
    let prefix = substituted(keys.topic_prefix.as_deref().unwrap_or_default());
    let is_legal = |letter: char| letter.is_ascii_alphanumeric() || SEPARATORS.contains(&letter);
    if prefix.len() > BYTES_MAX || !prefix.chars().all(is_legal) {
        return Err(FileError::Value {
            file: file.to_owned(),
            key: "topicPrefix".to_owned(),
            expected: "at most 200 letters, digits, '-', '.' and '_'",
            got: prefix,
        });
    }
    let separator = if prefix.ends_with(SEPARATORS) {
        ""
    } else {
        "-"
    };
    Ok((!prefix.is_empty()).then(|| prefix + separator))
}

fn not_supported(file: &str, key: &str, reason: String) -> FileError {
    FileError::NotSupported {
        file: file.to_owned(),
        key: key.to_owned(),
        reason,
    }
}

/// Expands `${NAME}` and `${NAME:-DEFAULT}`, which some forks of the benchmark allow in values, from the environment. If the variable is
/// unset and there is no default, the reference stays as it is.
fn substituted(mut value: &str) -> String {
    let mut result = String::new();
    while let Some((before, rest)) = value.split_once("${")
        && let Some((reference, after)) = rest.split_once('}')
    {
        let unchanged = &value[before.len()..value.len() - after.len()];
        let (name, default) = reference.split_once(":-").unwrap_or((reference, unchanged));
        result += before;
        result += std::env::var(name).as_deref().unwrap_or(default);
        value = after;
    }
    result + value
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::load::consumer::group::Assignor;
    use crate::load::producer::frame::Acks;

    fn driver(text: &str) -> Result<Driver, FileError> {
        Driver::parse("kafka.yaml", text)
    }

    const KAFKA: &str = "
name: Kafka
driverClass: io.openmessaging.benchmark.driver.kafka.KafkaBenchmarkDriver
replicationFactor: 3
reset: true
topicConfig: |
  min.insync.replicas=2
commonConfig: |
  bootstrap.servers=one:9092,two:9092
  default.api.timeout.ms=600000
producerConfig: |
  acks=all
  linger.ms=1
  batch.size=1048576
  retries=2147483647
consumerConfig: |
  auto.offset.reset=earliest
  enable.auto.commit=false
  max.partition.fetch.bytes=10485760
";

    #[test]
    fn a_driver_file_of_the_openmessaging_benchmark_is_read_whole() {
        let driver = driver(KAFKA).unwrap();
        assert_eq!(driver.bootstrap.as_deref(), Some("one:9092,two:9092"));
        assert_eq!(driver.replication_factor, Some(3));
        assert_eq!(driver.topic_config["min.insync.replicas"], "2");
        assert_eq!(driver.clients.producer.acks, Some(Acks::All));
        assert_eq!(
            driver.clients.producer.linger,
            Some(Duration::from_millis(1))
        );
        assert_eq!(driver.clients.producer.batch_bytes, Some(1_048_576));
        assert_eq!(driver.clients.producer.in_flight_max, None);
        assert_eq!(
            driver.clients.consumer.partition_fetch_bytes_max,
            Some(10_485_760)
        );
    }

    #[test]
    fn an_unknown_property_is_refused_with_its_block_and_the_nearest_known_one() {
        let message = |text| driver(text).unwrap_err().to_string();
        assert_eq!(
            message("producerConfig: 'lingr.ms=1'"),
            "kafka.yaml: unknown key 'producerConfig: lingr.ms', did you mean 'linger.ms'?"
        );
        assert_eq!(
            message("consumerConfig: 'linger.ms=1'"),
            "kafka.yaml: unknown key 'consumerConfig: linger.ms'"
        );
    }

    #[test]
    fn a_known_property_that_would_be_ignored_is_refused() {
        for text in [
            "producerConfig: 'transactional.id=a'",
            "consumerConfig: 'group.instance.id=a'",
            "producerConfig: 'security.protocol=SSL'",
        ] {
            assert!(
                matches!(driver(text), Err(FileError::NotSupported { .. })),
                "{text}"
            );
        }
    }

    #[test]
    fn both_forms_of_transactional_drivers_give_the_size_of_a_transaction() {
        for (text, records) in [
            ("useTransactions: false\nbatchSize: 9", None),
            ("useTransactions: true", Some(1)),
            (
                "useTransactions: true\nbatchSize: 9\nproducerConfig: 'transactional.id=a'",
                Some(9),
            ),
            (
                "driverClass: a.redpanda.tx.RedpandaBenchmarkDriver\nrequestsPerTransaction: 2",
                Some(2),
            ),
        ] {
            assert_eq!(driver(text).unwrap().transaction_records, records, "{text}");
        }
    }

    #[test]
    fn variables_are_replaced_within_a_login() {
        let text = "commonConfig: |\n  sasl.jaas.config=a='${CORELOG_TEST_UNSET:-b}' c='d:${PATH}' e='${CORELOG_TEST_UNSET}${';";
        let path = std::env::var("PATH").unwrap();
        assert_eq!(
            driver(text).unwrap().security.0["sasl.jaas.config"],
            format!("a='b' c='d:{path}' e='${{CORELOG_TEST_UNSET}}${{';")
        );
    }

    #[test]
    fn group_properties_are_read_by_kafkas_names() {
        let text = "consumerConfig:\n  partition.assignment.strategy: \
                    org.apache.kafka.clients.consumer.RoundRobinAssignor\n  heartbeat.interval.ms: 500\n  \
                    enable.auto.commit: true\n  auto.commit.interval.ms: 1000\n";
        let group = driver(text).unwrap().clients.consumer.group;
        assert_eq!(group.assignor, Some(Assignor::RoundRobin));
        assert_eq!(group.heartbeat_interval, Some(Duration::from_millis(500)));
        assert_eq!(group.auto_commit, Some(true));
        assert_eq!(group.auto_commit_interval, Some(Duration::from_secs(1)));
        let sticky = "consumerConfig: 'partition.assignment.strategy=CooperativeStickyAssignor'";
        assert!(driver(sticky).unwrap_err().to_string().contains("range"));
    }

    #[test]
    fn a_driver_for_redpanda_is_one_for_the_java_client() {
        let text = "driverClass: a.redpanda.swarm.RedpandaBenchmarkDriver\ntopicConfig: |\ncommonConfig: |\n  \
                    bootstrap.servers=${CORELOG_TEST_UNSET:-one:1}\n  request.timeout.ms=7000\n  linger.ms=3\n  \
                    send.buffer.bytes=1\nconsumerConfig: group.id=any\n";
        let driver = driver(text).unwrap();
        assert_eq!(driver.bootstrap.as_deref(), Some("one:1"));
        let timeouts = [
            driver.clients.producer.request_timeout,
            driver.clients.consumer.request_timeout,
        ];
        assert_eq!(timeouts, [Some(Duration::from_secs(7)); 2]);
        assert_eq!(
            driver.clients.producer.linger,
            Some(Duration::from_millis(3))
        );
        assert_eq!(Vec::from_iter(driver.not_applied), ["send.buffer.bytes"]);
    }

    #[test]
    fn a_driver_of_another_system_is_refused() {
        let text = "driverClass: io.openmessaging.benchmark.driver.pulsar.PulsarBenchmarkDriver";
        assert!(driver(text).unwrap_err().to_string().contains("Pulsar"));
    }
}
