//! Merges the settings into a plan. From highest precedence to lowest: flags, client properties, driver file, workload, defaults.

use std::collections::BTreeMap;
use std::time::Duration;

use corelog_client::security::Security;

use super::check::{IDEMPOTENT_IN_FLIGHT_MAX, ZIPF_EXPONENT_MAX, within};
use super::client_defaults::ClientDefaults;
use super::ignored::approximated_settings;
use super::{IgnoredSettings, KeyPlan, LoadPlan, PlanError, ReplayPlan};
use crate::input::bootstrap;
use crate::input::quantity::Bytes;
use crate::input::replay_from::ReplayFrom;
use crate::kafka::client::client_id::ClientId;
use crate::kafka::client::fetch::FetchLimits;
use crate::kafka::compression::Compression;
use crate::load::keys::{KEY_COUNT_DEFAULT, KEY_COUNT_MAX, KeyDistributor, ZIPF_EXPONENT_DEFAULT};
use crate::load::payload::Payload;
use crate::load::producer::frame::Acks;
use crate::load::producer::retry::{Retries, RetryPolicy};
use crate::load::producer::transactions::{TRANSACTION_TIMEOUT_DEFAULT, TransactionPlan};
use crate::setup::command_config::CommandConfig;
use crate::setup::driver::{Clients, ConsumerConfig, Driver};
use crate::setup::offer::Offer;
use crate::setup::run_flags::{AcksArg, RunArgs};
use crate::setup::workload::{self, Backlog, Workload};

const DURATION_DEFAULT: Duration = Duration::from_secs(20);
const WARMUP_DEFAULT: Duration = Duration::from_secs(2);
const BATCH_BYTES_DEFAULT: u64 = 131_072;
const LINGER_DEFAULT: Duration = Duration::from_millis(5);
const IN_FLIGHT_DEFAULT: usize = 5;

/// The largest timeout that a Produce request can carry.
const REQUEST_TIMEOUT_MS_MAX: u64 = i32::MAX as u64;
const BATCH_BYTES_MAX: u64 = 100 * 1024 * 1024;
const MESSAGE_BYTES_MAX: u64 = 64 * 1024 * 1024;
/// Kafka's default `max.message.bytes`.
pub(super) const TOPIC_MESSAGE_BYTES_DEFAULT: u64 = 1_048_588;
/// An upper bound on the overhead of a batch with a single record, including the compression codec's framing.
const BATCH_FRAMING_BYTES: u64 = 64 * 1024;
const FETCH_BYTES_MAX: u64 = 256 * 1024 * 1024;
/// The largest accepted backlog: 1 PB.
const BACKLOG_BYTES_MAX: u64 = 1_000_000_000_000_000;
const FETCH_WAIT_MS_MAX: u64 = 60_000;

impl RunArgs {
    /// Merges the flags, the driver and the workload, and validates the result.
    pub fn plan(&self) -> Result<LoadPlan, PlanError> {
        let load = workload::find(&self.workload)?;
        let driver = match &self.driver {
            Some(path) => Driver::read(path)?,
            None => Driver::default(),
        };
        let mut config = CommandConfig::read(self, driver.security.0.clone())?;
        self.drop_overridden(&mut config, &driver.clients);
        let of_config = config.clients()?;
        let clients = of_config.clone().or(driver.clients.clone());
        let mut plan = if load.classes.is_empty() {
            self.merge(load.clone(), driver.clone(), &clients, &config)?
        } else {
            self.merge_classes(&load, &driver, &clients, &config)?
        };
        if self.compression_ratio.is_some()
            && plan
                .parts()
                .iter()
                .all(|part| part.compression == Compression::None)
        {
            return Err(PlanError::WithoutEffect {
                flag: "compression-ratio",
                reason: "without --compression",
            });
        }
        plan.check()?;

        for (name, reason) in plan.unused_settings(&of_config, &clients) {
            config.drop_property(name, reason);
        }
        config.not_applied.extend(approximated_settings(&of_config));
        let unused = plan.unused_settings(&driver.clients, &clients).into_iter();
        let of_driver = unused
            .map(|(name, reason)| format!("{name} ({reason})"))
            .chain(approximated_settings(&driver.clients))
            .chain(driver.not_applied)
            .chain(config.unused_of_driver);
        let ignored = |source: &str, not_applied, without_effect| IgnoredSettings {
            source: source.to_owned(),
            not_applied,
            without_effect,
        };
        plan.ignored = vec![
            ignored(&config.source, config.not_applied, Vec::new()),
            ignored(
                "the driver file",
                of_driver.collect(),
                Vec::from_iter(driver.without_effect),
            ),
            ignored("the workload file", load.not_applied, load.without_effect),
        ];
        plan.warnings = load.warnings;
        plan.command_properties = config.supported;
        Ok(plan)
    }

    pub(super) fn client_defaults(&self) -> ClientDefaults {
        if self.driver.is_some() || self.embedding.has_java_defaults {
            ClientDefaults::JAVA
        } else {
            ClientDefaults::OWN
        }
    }

    fn request_timeout(&self, of_driver: Option<Duration>) -> Result<Option<Duration>, PlanError> {
        let name = "request.timeout.ms";
        match of_driver.map(|timeout| timeout.as_millis() as u64) {
            None => Ok(self.client_defaults().request_timeout),
            Some(0) => Err(PlanError::Zero { name }),
            Some(timeout_ms) => within(name, timeout_ms, REQUEST_TIMEOUT_MS_MAX).map(|_| of_driver),
        }
    }

    /// Builds the plan without validating it. `clients` has the merged client properties of `config` and of the driver file.
    pub(super) fn merge(
        &self,
        load: Workload,
        driver: Driver,
        clients: &Clients,
        config: &CommandConfig,
    ) -> Result<LoadPlan, PlanError> {
        let defaults = self.client_defaults();
        let bytes = |flag: Option<Bytes>| flag.map(|size| size.0);
        let warmup = self.warmup.or(load.warmup).unwrap_or(WARMUP_DEFAULT);
        let duration = self
            .duration
            .or(load.test_duration)
            .unwrap_or(DURATION_DEFAULT);
        let producers = self.producers.unwrap_or(load.producers_per_topic);
        if producers == 0 {
            self.refuse_what_only_producers_need()?;
        }
        let batch_bytes = bytes(self.batch_bytes)
            .or(clients.producer.batch_bytes)
            .or(defaults.batch_bytes)
            .or(load.batch_bytes)
            .unwrap_or(BATCH_BYTES_DEFAULT);
        let request_bytes = bytes(self.request_bytes)
            .or(clients.producer.request_bytes)
            .unwrap_or(defaults.request_bytes);
        let in_flight_max = match (self.in_flight, clients.producer.in_flight_max) {
            (Some(flag), _) => flag,
            (None, Some(driver)) => driver as usize,
            (None, None) => IN_FLIGHT_DEFAULT,
        };
        let transactions = self.transaction_plan(&driver, clients)?;
        let needs_acks_all = transactions.is_some() || clients.producer.idempotence == Some(true);
        let default_acks = if needs_acks_all || self.embedding.is_replicated {
            Acks::All
        } else {
            defaults.acks
        };
        let acks = match self.acks {
            Some(AcksArg::None) => Acks::None,
            Some(AcksArg::Leader) => Acks::Leader,
            Some(AcksArg::All) => Acks::All,
            None => clients.producer.acks.unwrap_or(default_acks),
        };
        let retry = RetryPolicy {
            retries: match clients.producer.retries {
                Some(0) => Retries::Never,
                Some(_) => Retries::Retriable,
                None => defaults.retries,
            },
            request_timeout: self.request_timeout(clients.producer.request_timeout)?,
        };
        // As in the Java client, a property that conflicts with idempotence turns it off if it is only on by default, and is otherwise an error.
        let allows_idempotence = acks == Acks::All
            && in_flight_max <= IDEMPOTENT_IN_FLIGHT_MAX
            && retry.retries != Retries::Never;
        let mut topic_settings = driver.topic_config;
        topic_settings.extend(self.topic_settings.iter().cloned());
        // Without producers, tailing consumers would have nothing to read.
        let consumers = match producers {
            0 => 0,
            _ => self.consumers.unwrap_or(load.consumer_per_subscription),
        };
        let size_mix = load.size_mix.filter(|_| self.message_size.is_none());
        if let Some(mix) = &size_mix {
            within(
                "message size",
                mix.largest_bytes() as u64,
                MESSAGE_BYTES_MAX,
            )?;
            // Raise the topic's `max.message.bytes` to fit the largest record. A rejected batch would also fail the smaller records in it.
            let largest_batch_bytes = mix.largest_bytes() as u64 + BATCH_FRAMING_BYTES;
            if largest_batch_bytes > TOPIC_MESSAGE_BYTES_DEFAULT {
                let limit = topic_settings.entry("max.message.bytes".to_owned());
                limit.or_insert_with(|| largest_batch_bytes.max(batch_bytes).to_string());
            }
        }
        let group = &clients.consumer.group;
        let compression = self
            .compression
            .or(clients.producer.compression)
            .unwrap_or(Compression::None);
        let default_ratio = (load.is_payload_default && compression != Compression::None)
            .then_some(Payload::COMPRESSION_RATIO_DEFAULT);
        let payload = self
            .compression_ratio
            .or(default_ratio)
            .map_or(load.payload, |compression_ratio| Payload::Text {
                compression_ratio,
            });
        Ok(LoadPlan {
            security: Security::from_properties(&config.connection)?,
            workload: load.name,
            driver: self
                .driver
                .as_ref()
                .map(|path| driver.name.unwrap_or_else(|| path.display().to_string())),
            command_properties: BTreeMap::new(),
            ignored: Vec::new(),
            warnings: Vec::new(),
            bootstrap: bootstrap::with_ports(
                &self
                    .bootstrap
                    .clone()
                    .or(config.connection.get("bootstrap.servers").cloned())
                    .or(driver.bootstrap)
                    .unwrap_or_else(bootstrap::unnamed),
            ),
            replication: self.replication.or(driver.replication_factor).unwrap_or(1),
            topic_prefix: driver.topic_prefix.unwrap_or_default() + "corelog-perf-",
            topic_settings: topic_settings.into_iter().collect(),
            offer: match producers {
                0 => Offer::Rates(Vec::new()),
                _ => self.offer(load.producer_rate, warmup, duration)?,
            },
            warmup,
            duration,
            topics: self.topics.unwrap_or(load.topics),
            partitions: self.partitions.unwrap_or(load.partitions_per_topic),
            message_bytes: within(
                "message size",
                bytes(self.message_size).unwrap_or(load.message_size),
                MESSAGE_BYTES_MAX,
            )? as usize,
            size_mix,
            payload: self.payload(payload)?,
            keys: self.key_plan(load.key_distributor)?,
            // A batch size of 0 is allowed: as in Kafka's clients, it means one record per batch.
            batch_bytes_max: within("batch size", batch_bytes, BATCH_BYTES_MAX)? as usize,
            request_bytes_max: within("request size", request_bytes, BATCH_BYTES_MAX)? as usize,
            producers,
            subscriptions: self.subscriptions.unwrap_or(load.subscriptions_per_topic),
            consumers,
            groups: self.groups(load.in_groups, consumers, group)?,
            has_commit_linger: group.auto_commit == Some(false) && self.commit_interval.is_none(),
            backlog: match producers {
                0 => None,
                _ if self.skip_backlog => None,
                _ => self.backlog_plan(load.backlog)?,
            },
            replay: self.replay_plan()?,
            client_id: clients.producer.client_id.unwrap_or(ClientId::OWN),
            acks,
            linger: self
                .linger_ms
                .map(Duration::from_millis)
                .or(clients.producer.linger)
                .unwrap_or(LINGER_DEFAULT),
            in_flight_max,
            idempotence: self
                .idempotence
                .or(clients.producer.idempotence)
                .unwrap_or(transactions.is_some() || (defaults.idempotence && allows_idempotence)),
            transactions,
            retry,
            compression,
            classes: Vec::new(),
            class_records_per_s: 0.0,
            pattern: None,
            workers: self.workers.iter().map(|it| it.trim().to_owned()).collect(),
            fetch: self.fetch_limits(&clients.consumer, transactions.is_some())?,
        })
    }

    fn transaction_plan(
        &self,
        driver: &Driver,
        clients: &Clients,
    ) -> Result<Option<TransactionPlan>, PlanError> {
        let records_max = self.transaction_records.or(driver
            .transaction_records
            .filter(|_| self.transaction_duration.is_none()));
        if records_max.is_none() && self.transaction_duration.is_none() {
            return match self.abort_every {
                Some(_) => Err(PlanError::WithoutEffect {
                    flag: "abort-every",
                    reason: "without --transaction-records or --transaction-duration",
                }),
                None => Ok(None),
            };
        }
        let timeout = TRANSACTION_TIMEOUT_DEFAULT.max(
            self.transaction_duration
                .unwrap_or_default()
                .saturating_mul(2),
        );
        Ok(Some(TransactionPlan {
            records_max,
            duration_max: self.transaction_duration,
            abort_every: self.abort_every,
            timeout: clients.producer.transaction_timeout.unwrap_or(timeout),
        }))
    }

    fn payload(&self, of_workload: Payload) -> Result<Payload, PlanError> {
        match (&self.payload_file, self.random_bytes_ratio) {
            (Some(path), _) => Ok(Payload::File(path.clone())),
            (None, None) => Ok(of_workload),
            (None, Some(ratio)) if (0.0..=1.0).contains(&ratio) => Ok(Payload::Random {
                random_bytes_ratio: ratio,
                pool_size: match of_workload {
                    Payload::Random { pool_size, .. } => pool_size,
                    Payload::File(_) | Payload::Text { .. } => Payload::POOL_SIZE_DEFAULT,
                },
            }),
            (None, Some(ratio)) => Err(PlanError::RandomBytesRatio(ratio)),
        }
    }

    fn backlog_plan(&self, of_workload: Option<Backlog>) -> Result<Option<Backlog>, PlanError> {
        let Some(bytes) = self
            .backlog
            .map(|size| size.0)
            .or(of_workload.map(|it| it.bytes))
        else {
            return match self.backlog_drain_ratio {
                Some(_) => Err(PlanError::WithoutEffect {
                    flag: "backlog-drain-ratio",
                    reason: "without --backlog",
                }),
                None => Ok(None),
            };
        };
        let drain_ratio = self
            .backlog_drain_ratio
            .or(of_workload.map(|it| it.drain_ratio))
            .unwrap_or(Backlog::DRAIN_RATIO_DEFAULT);
        if !(0.0..=1.0).contains(&drain_ratio) {
            return Err(PlanError::BacklogDrainRatio(drain_ratio));
        }
        let bytes = within("backlog", bytes, BACKLOG_BYTES_MAX)?;
        Ok(Some(Backlog { bytes, drain_ratio }))
    }

    fn replay_plan(&self) -> Result<Option<ReplayPlan>, PlanError> {
        if self.replay_consumers > 0 {
            return Ok(Some(ReplayPlan {
                consumers: self.replay_consumers,
                from: self.replay_from.unwrap_or(ReplayFrom::Earliest),
                once: self.replay_once,
            }));
        }
        let flags = [
            ("replay-from", self.replay_from.is_some()),
            ("replay-once", self.replay_once),
        ];
        match flags.into_iter().find(|(_, is_given)| *is_given) {
            Some((flag, _)) => Err(PlanError::WithoutEffect {
                flag,
                reason: "without --replay-consumers",
            }),
            None => Ok(None),
        }
    }

    fn refuse_what_only_producers_need(&self) -> Result<(), PlanError> {
        let flags = [
            ("rate", !self.rate.is_empty()),
            ("hold", self.hold.is_some()),
            ("try-duration", self.try_duration.is_some()),
            ("consumers", self.consumers.is_some()),
            ("backlog", self.backlog.is_some()),
            ("partitions", self.partitions.is_some()),
        ];
        match flags.into_iter().find(|(_, is_given)| *is_given) {
            Some((flag, _)) => Err(PlanError::WithoutEffect {
                flag,
                reason: "with --producers 0, which only reads an existing topic",
            }),
            None if self.topic.is_none() => Err(PlanError::ReadsWithoutTopic),
            None => Ok(()),
        }
    }

    fn key_plan(&self, of_workload: KeyDistributor) -> Result<KeyPlan, PlanError> {
        let plan = KeyPlan {
            distributor: self.keys.unwrap_or(of_workload),
            count: self.key_count.unwrap_or(KEY_COUNT_DEFAULT),
            zipf_exponent: self.zipf_exponent.unwrap_or(ZIPF_EXPONENT_DEFAULT),
        };
        let flags = [
            (
                "key-count",
                self.key_count.is_some(),
                plan.distributor != KeyDistributor::NoKey,
            ),
            (
                "zipf-exponent",
                self.zipf_exponent.is_some(),
                plan.distributor == KeyDistributor::Zipf,
            ),
        ];
        if let Some((flag, ..)) = flags.into_iter().find(|(_, said, used)| *said && !used) {
            return Err(PlanError::WithoutKeys {
                flag,
                distributor: plan.distributor,
            });
        }
        if !(plan.zipf_exponent > 0.0 && plan.zipf_exponent <= ZIPF_EXPONENT_MAX) {
            return Err(PlanError::ZipfExponent(plan.zipf_exponent));
        }
        within("key count", u64::from(plan.count), u64::from(KEY_COUNT_MAX))?;
        if plan.count == 0 {
            return Err(PlanError::Zero { name: "key count" });
        }
        Ok(plan)
    }

    fn fetch_limits(
        &self,
        driver: &ConsumerConfig,
        has_transactions: bool,
    ) -> Result<FetchLimits, PlanError> {
        let defaults = self.client_defaults();
        let flag = self.fetch_bytes.map(|size| size.0);
        let fetch_bytes = flag
            .or(driver.fetch_bytes_max)
            .unwrap_or(defaults.fetch_bytes);
        let partition_bytes = flag
            .or(driver.partition_fetch_bytes_max)
            .or(defaults.partition_fetch_bytes)
            .unwrap_or(fetch_bytes);
        let bytes_min = driver.fetch_bytes_min.unwrap_or(1);
        let wait_ms = driver.fetch_wait_ms_max.unwrap_or(defaults.fetch_wait_ms);
        Ok(FetchLimits {
            client_id: driver.client_id.unwrap_or(ClientId::OWN),
            response_bytes_max: within("fetch size", fetch_bytes, FETCH_BYTES_MAX)? as i32,
            partition_bytes_max: within("partition fetch size", partition_bytes, FETCH_BYTES_MAX)?
                as i32,
            response_bytes_min: within("fetch.min.bytes", bytes_min, FETCH_BYTES_MAX)? as i32,
            wait_ms_max: within("fetch.max.wait.ms", wait_ms, FETCH_WAIT_MS_MAX)? as i32,
            request_timeout: self.request_timeout(driver.request_timeout)?,
            is_read_committed: has_transactions || driver.is_read_committed == Some(true),
        })
    }
}
