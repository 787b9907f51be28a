//! The complete, validated plan of a load. The order of precedence is: flags, client properties, driver, workload, defaults.
//!
//! This module defines the precedence and the limits, and does not know how the load is generated.

mod check;
mod classes;
mod client_defaults;
mod error;
#[cfg(test)]
mod file_tests;
mod groups;
mod ignored;
mod merge;
mod offered;
mod producers;
#[cfg(test)]
mod tests;

pub use check::CLIENTS_MAX;
pub use error::PlanError;
pub use ignored::IgnoredSettings;

use std::collections::BTreeMap;
use std::time::Duration;

use corelog_client::security::Security;

use crate::input::replay_from::ReplayFrom;
use crate::kafka::client::client_id::ClientId;
use crate::kafka::client::fetch::FetchLimits;
use crate::kafka::compression::Compression;
use crate::load::consumer::group::GroupSettings;
use crate::load::keys::KeyPlan;
use crate::load::payload::Payload;
use crate::load::producer::frame::Acks;
use crate::load::producer::pattern::Pattern;
use crate::load::producer::retry::{Retries, RetryPolicy};
use crate::load::producer::transactions::TransactionPlan;
use crate::load::size_mix::SizeMix;
use crate::setup::driver::{COMMIT_LINGER, RETRIES_UNLIMITED};
use crate::setup::offer::Offer;
use crate::setup::workload::Backlog;

/// Consumers that replay existing records during the load.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ReplayPlan {
    /// Replay consumers per topic. Each reads the whole topic.
    pub consumers: u32,
    pub from: ReplayFrom,
    pub once: bool,
}

#[derive(Clone, Debug)]
pub struct LoadPlan {
    pub workload: String,
    /// The name of the OpenMessaging Benchmark driver (a file of client configs). None without a driver file.
    pub driver: Option<String>,
    /// The properties from `--command-config` and `--command-property` that the load applies. They contain no secrets.
    pub command_properties: BTreeMap<String, String>,
    pub ignored: Vec<IgnoredSettings>,
    /// How the run differs from its load file.
    pub warnings: Vec<String>,
    pub bootstrap: String,
    pub security: Security,
    pub replication: u16,
    /// The start of the names of temporary topics.
    pub topic_prefix: String,
    pub topic_settings: Vec<(String, String)>,
    pub warmup: Duration,
    pub duration: Duration,
    pub offer: Offer,
    pub topics: u32,
    /// Partitions per topic. `producers` and `subscriptions` are per topic too.
    pub partitions: u32,
    /// The record size. With a `size_mix`, this is the mix's rounded mean.
    pub message_bytes: usize,
    pub size_mix: Option<SizeMix>,
    pub payload: Payload,
    pub keys: KeyPlan,
    pub batch_bytes_max: usize,
    pub request_bytes_max: usize,
    pub producers: u32,
    pub subscriptions: u32,
    /// Consumers per subscription. A subscription is a set of consumers that together read every record, like a consumer group.
    pub consumers: u32,
    /// None if the consumers have a fixed assignment.
    pub groups: Option<GroupSettings>,
    /// Whether the groups' commit interval comes from the property `offsetCommitLingerMs` instead of `auto.commit.interval.ms`.
    pub has_commit_linger: bool,
    pub backlog: Option<Backlog>,
    pub replay: Option<ReplayPlan>,
    /// The producers' id. `fetch` has that of the consumers.
    pub client_id: ClientId,
    pub acks: Acks,
    pub linger: Duration,
    pub in_flight_max: usize,
    pub idempotence: bool,
    pub transactions: Option<TransactionPlan>,
    pub retry: RetryPolicy,
    pub compression: Compression,
    /// Empty if this process generates the load.
    pub workers: Vec<String>,
    pub fetch: FetchLimits,
    /// Empty unless the workload has classes. See [`Self::parts`].
    pub classes: Vec<LoadPlan>,
    /// The rate that the workload file gives this class, or all its classes. 0 without classes.
    pub class_records_per_s: f64,
    pub pattern: Option<Pattern>,
}

impl LoadPlan {
    /// Whether the load has no producers, so that consumers read existing topics.
    pub fn only_reads(&self) -> bool {
        self.producers == 0
    }

    pub fn mean_message_bytes(&self) -> f64 {
        if !self.classes.is_empty() {
            return self
                .classes
                .iter()
                .map(Self::class_bytes_per_s)
                .sum::<f64>()
                / self.class_records_per_s;
        }
        let mix = self.size_mix.as_ref();
        mix.map_or(self.message_bytes as f64, SizeMix::mean_bytes)
    }

    pub fn largest_message_bytes(&self) -> usize {
        let mix = self.size_mix.as_ref();
        mix.map_or(self.message_bytes, SizeMix::largest_bytes)
    }

    /// The producers' settings under Kafka's names.
    pub fn producer_config(&self) -> BTreeMap<String, String> {
        let mut settings = named([
            ("acks", self.acks.on_wire().to_string()),
            ("batch.size", self.batch_bytes_max.to_string()),
            ("max.request.size", self.request_bytes_max.to_string()),
            (
                "linger.ms",
                (self.linger.as_nanos() as f64 / 1e6).to_string(),
            ),
            (
                "max.in.flight.requests.per.connection",
                self.in_flight_max.to_string(),
            ),
            ("enable.idempotence", self.idempotence.to_string()),
            ("compression.type", self.compression.name().to_owned()),
        ]);
        settings.extend(named_client_id(self.client_id));
        if let Some(plan) = self.transactions {
            let limits = [
                ("transaction.records", plan.records_max.map(u128::from)),
                (
                    "transaction.duration.ms",
                    plan.duration_max.map(|time| time.as_millis()),
                ),
                ("transaction.abort.every", plan.abort_every.map(u128::from)),
            ];
            settings.extend(
                limits
                    .into_iter()
                    .filter_map(|(name, limit)| Some((name.to_owned(), limit?.to_string()))),
            );
        }
        // List `request.timeout.ms` and `retries` only if the load applies them, which it does only with a driver file or a client property.
        if let Some(timeout) = self.retry.request_timeout {
            settings.extend(named([(
                "request.timeout.ms",
                timeout.as_millis().to_string(),
            )]));
        }
        let retries = match self.retry.retries {
            Retries::Never => Some(0),
            Retries::Retriable => Some(RETRIES_UNLIMITED),
            Retries::LeaderChanges => None,
        };
        settings.extend(retries.map(|count| ("retries".to_owned(), count.to_string())));
        settings
    }

    /// The consumers' settings under Kafka's names.
    pub fn consumer_config(&self) -> BTreeMap<String, String> {
        let fetch = &self.fetch;
        let mut settings = named([
            ("fetch.max.bytes", fetch.response_bytes_max.to_string()),
            (
                "max.partition.fetch.bytes",
                fetch.partition_bytes_max.to_string(),
            ),
            ("fetch.min.bytes", fetch.response_bytes_min.to_string()),
            ("fetch.max.wait.ms", fetch.wait_ms_max.to_string()),
        ]);
        settings.extend(named_client_id(fetch.client_id));
        if let Some(timeout) = fetch.request_timeout {
            settings.extend(named([(
                "request.timeout.ms",
                timeout.as_millis().to_string(),
            )]));
        }
        if fetch.is_read_committed {
            settings.extend(named([("isolation.level", "read_committed".to_owned())]));
        }
        if let Some(group) = &self.groups {
            settings.extend(groups::consumer_config(group));
        }
        if self.has_commit_linger
            && let Some(linger_ms) = settings.remove("auto.commit.interval.ms")
        {
            settings.extend(named([
                ("enable.auto.commit", false.to_string()),
                (COMMIT_LINGER, linger_ms),
            ]));
        }
        settings
    }
}

fn named_client_id(id: ClientId) -> Option<(String, String)> {
    (id != ClientId::OWN).then(|| ("client.id".to_owned(), id.name().to_owned()))
}

fn named<const N: usize>(settings: [(&str, String); N]) -> BTreeMap<String, String> {
    settings
        .map(|(name, value)| (name.to_owned(), value))
        .into()
}
