//! The properties of Kafka's producers and consumers that the load applies.

use std::collections::BTreeMap;
use std::time::Duration;

use super::catalogue;
use super::properties::Properties;
use crate::input::settings_file::FileError;
use crate::kafka::client::client_id::ClientId;
use crate::kafka::compression::Compression;
use crate::load::consumer::group::{Assignor, GroupProtocol};
use crate::load::producer::frame::Acks;

/// The pause between offset commits. Kafka has no such property, but the consumers in some forks of the OpenMessaging Benchmark do.
pub const COMMIT_LINGER: &str = "offsetCommitLingerMs";

/// The producer and consumer properties that were set. A field that is `None` keeps its default.
#[derive(Clone, Debug, Default)]
pub struct Clients {
    pub producer: ProducerConfig,
    pub consumer: ConsumerConfig,
}

#[derive(Clone, Debug, Default)]
pub struct ProducerConfig {
    pub client_id: Option<ClientId>,
    pub acks: Option<Acks>,
    pub linger: Option<Duration>,
    pub batch_bytes: Option<u64>,
    pub request_bytes: Option<u64>,
    pub in_flight_max: Option<u64>,
    pub idempotence: Option<bool>,
    pub compression: Option<Compression>,
    pub retries: Option<u64>,
    pub transaction_timeout: Option<Duration>,
    pub request_timeout: Option<Duration>,
}

#[derive(Clone, Debug, Default)]
pub struct ConsumerConfig {
    pub client_id: Option<ClientId>,
    pub fetch_bytes_max: Option<u64>,
    pub partition_fetch_bytes_max: Option<u64>,
    pub fetch_bytes_min: Option<u64>,
    pub fetch_wait_ms_max: Option<u64>,
    pub request_timeout: Option<Duration>,
    pub is_read_committed: Option<bool>,
    pub group: GroupConfig,
}

/// The properties that apply only to members of consumer groups.
#[derive(Clone, Debug, Default)]
pub struct GroupConfig {
    pub protocol: Option<GroupProtocol>,
    pub assignor: Option<Assignor>,
    pub remote_assignor: Option<Assignor>,
    pub session_timeout: Option<Duration>,
    pub heartbeat_interval: Option<Duration>,
    /// From `max.poll.interval.ms`, which Kafka's consumers send as their rebalance timeout.
    pub rebalance_timeout: Option<Duration>,
    /// If false, the consumer commits after each fetch, as the OpenMessaging Benchmark's consumers do.
    pub auto_commit: Option<bool>,
    pub auto_commit_interval: Option<Duration>,
    /// Without auto-commit, the time from a commit's response to the next commit. Negative: do not wait for the response.
    pub commit_linger_ms: Option<i64>,
}

impl Clients {
    pub(super) fn take(
        producer: &mut Properties<'_>,
        consumer: &mut Properties<'_>,
    ) -> Result<Self, FileError> {
        Ok(Self {
            producer: ProducerConfig {
                client_id: producer.client_id()?,
                acks: producer.acks()?,
                linger: producer.linger()?,
                batch_bytes: producer.whole("batch.size")?,
                request_bytes: producer.whole("max.request.size")?,
                in_flight_max: producer.whole("max.in.flight.requests.per.connection")?,
                idempotence: producer.switch("enable.idempotence")?,
                compression: producer.compression()?,
                retries: producer.whole("retries")?,
                transaction_timeout: producer.milliseconds("transaction.timeout.ms")?,
                request_timeout: producer.milliseconds("request.timeout.ms")?,
            },
            consumer: ConsumerConfig {
                client_id: consumer.client_id()?,
                fetch_bytes_max: consumer.whole("fetch.max.bytes")?,
                partition_fetch_bytes_max: consumer.whole("max.partition.fetch.bytes")?,
                fetch_bytes_min: consumer.whole("fetch.min.bytes")?,
                fetch_wait_ms_max: consumer.whole("fetch.max.wait.ms")?,
                request_timeout: consumer.milliseconds("request.timeout.ms")?,
                is_read_committed: consumer.is_read_committed()?,
                group: GroupConfig {
                    protocol: consumer.group_protocol()?,
                    assignor: consumer.assignor()?,
                    remote_assignor: consumer.remote_assignor()?,
                    session_timeout: consumer.milliseconds("session.timeout.ms")?,
                    heartbeat_interval: consumer.milliseconds("heartbeat.interval.ms")?,
                    rebalance_timeout: consumer.milliseconds("max.poll.interval.ms")?,
                    auto_commit: consumer.switch("enable.auto.commit")?,
                    auto_commit_interval: consumer.milliseconds("auto.commit.interval.ms")?,
                    commit_linger_ms: consumer.signed(COMMIT_LINGER)?,
                },
            },
        })
    }

    /// Builds the producer and consumer configs from one list of properties for both. It skips the properties that `supports` rejects.
    pub fn of_properties(
        source: &str,
        entries: &BTreeMap<String, String>,
    ) -> Result<Self, FileError> {
        let [mut producer, mut consumer] = both(source, entries);
        Self::take(&mut producer, &mut consumer)
    }

    /// Whether the load applies this property. An invalid value counts as supported, so that it causes an error.
    pub fn supports(name: &str, value: &str) -> bool {
        let entries = BTreeMap::from([(name.to_owned(), value.to_owned())]);
        let [mut producer, mut consumer] = both("", &entries);
        match Self::take(&mut producer, &mut consumer) {
            Ok(_) => producer.has_taken(name) || consumer.has_taken(name),
            // Exception: an unknown assignor counts as unsupported, not invalid. Kafka has more assignors than the load, and users have their own.
            Err(_) => !["partition.assignment.strategy", "group.remote.assignor"].contains(&name),
        }
    }

    /// Merges two sets of properties: `self` wins, and `lower` fills in what `self` leaves unset.
    pub fn or(self, lower: Self) -> Self {
        macro_rules! merged {
            ($type:ident, $upper:expr, $lower:expr, $($field:ident)+ $(, $rest:ident)?) => {
                $type { $($field: $upper.$field.or($lower.$field),)+ $($rest)? }
            };
        }
        let group = merged!(GroupConfig, self.consumer.group, lower.consumer.group,
            protocol assignor remote_assignor session_timeout heartbeat_interval rebalance_timeout
            auto_commit auto_commit_interval commit_linger_ms);
        Self {
            producer: merged!(ProducerConfig, self.producer, lower.producer,
                acks linger batch_bytes request_bytes in_flight_max idempotence compression retries
                transaction_timeout request_timeout client_id),
            consumer: merged!(ConsumerConfig, self.consumer, lower.consumer,
                fetch_bytes_max partition_fetch_bytes_max fetch_bytes_min fetch_wait_ms_max
                request_timeout is_read_committed client_id, group),
        }
    }
}

fn both<'a>(source: &'a str, entries: &BTreeMap<String, String>) -> [Properties<'a>; 2] {
    [catalogue::PRODUCER, catalogue::CONSUMER]
        .map(|catalogue| Properties::new(source, "", catalogue, &BTreeMap::new(), entries.clone()))
}
